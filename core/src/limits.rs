//! Every bound on the memory and time that clients can take from a broker, with Kafka's name and default where Kafka
//! has one.
//!
//! Bytes are charged to a pool ([`crate::pools`]) from their arrival until they are released. A bound on bytes is for
//! the whole broker, and [`Limits::for_shards`] divides it evenly among the shards.

use crate::api::table::ApiRequest;
use crate::api::{DescribeConfigsRequest, ListPartitionReassignmentsRequest};
use crate::work::PLAIN_BATCH_MAX;

/// Producers remembered per partition, or fewer while all partitions' together are too many
/// ([`Limits::producers`]). Each costs its client one batch and us some 200 bytes in memory
/// and up to 99 in the checkpoint log; Kafka has no bound but time. One that is forgotten is taken back at any
/// sequence, so a batch that it sends again is written twice. That takes so many other producers in between, or, at the
/// broker's bound, as many as a partition then keeps: seven where there are 100,000 partitions.
pub const PRODUCERS_MAX: usize = 5_000;

/// What clients may hold is shared out among so many shards at most. Of less a shard could not serve a fetch that
/// asks many others, or a request of the largest size, beside anything else.
const SHARES_MAX: u16 = 8;

/// Bounds on what clients may ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `socket.request.max.bytes`: the largest request, its four bytes of length not counted. A larger
    /// one closes its connection. 100 MiB, as in Kafka.
    pub request_max_bytes: usize,
    /// `queued.max.request.bytes`: Produce requests that wait or are being worked on, in bytes. One
    /// more is taken while there is any room, as Kafka's `SimpleMemoryPool` does. Kafka's default is no
    /// bound; here 128 MiB for the broker.
    pub produce_bytes: u64,
    /// The same for all other requests, so that they go on while produces wait. 32 MiB for the broker.
    pub request_bytes: u64,
    /// A request of no more than this is small: larger ones have three quarters of the two pools above at
    /// most. 64 KiB.
    pub small_request_bytes: u64,
    /// Fetches that wait for records, as requests in memory, in bytes: apart from requests that are
    /// worked on, which would wait for room until somebody else's records come. Beyond this the one that
    /// has waited longest is answered with what there is. 128 MiB for the broker. Kafka's purgatory has no
    /// such bound.
    pub parked_bytes: u64,
    /// Bytes of requests that have arrived and are not decoded yet, unfinished ones among them.
    /// 128 MiB for the broker. Kafka counts these in `queued.max.request.bytes`.
    pub frame_bytes: u64,
    /// Bytes of records on their way to consumers: being read, or waiting for their sockets. 128 MiB
    /// for the broker. Kafka has no such bound, as its sockets read from the page cache.
    pub fetch_bytes: u64,
    /// Bytes of all other answers that wait for their sockets. 32 MiB for the broker.
    pub reply_bytes: u64,
    /// An answer of no more than this is small. Small ones have a quarter of [`Limits::reply_bytes`] to
    /// themselves, and a part of it is kept for clients that have read all that was answered before.
    /// Larger ones begin one in a turn. 64 KiB: a socket takes that at once.
    pub small_answer_bytes: u64,
    /// `fetch.max.bytes` of the broker: no answer to a Fetch holds more, its first batch excepted.
    /// 55 MiB, as in Kafka.
    pub fetch_max_bytes: usize,
    /// Calls of one connection that are not answered yet; the next is not read before. Kafka reads one
    /// at a time.
    pub calls_per_connection: usize,
    /// Produce requests among them. Kafka has one at a time; more than some would only fill the queues
    /// that others' batches stand in, too.
    pub produces_per_connection: usize,
    /// One more is taken while they hold less than this, in bytes: what is under way while a block of the journal
    /// is written becomes the next, and with 4 MiB, blocks were so small that a producer got 11 % less through.
    pub produce_bytes_per_connection: u64,
    /// Bytes of answers that one connection has not taken; its next call is not begun before.
    pub unsent_per_connection: u64,
    /// Rows of segments that are kept in memory, and as many again while they are read: 48 bytes for each batch of a
    /// page that is being filled or read. Without them a reader has to read them first. 64 MiB for the broker.
    pub row_bytes: u64,
    /// Rows that are read together, and have one entry in the index that is always in memory. With 4,096, 100 GB in
    /// batches of 70 bytes, the smallest there are, have an index of 11 MB.
    pub rows_per_page: u64,
    /// Segments beside the last of each partition; beyond that they grow instead of rolling, unless they are their
    /// partition's only one. 300,000 for the broker.
    pub segments: u64,
    /// Producers remembered over all partitions, beside those with a batch in the journal. Beyond that the partitions
    /// with most forget their oldest. 750,000 for the broker: 160 MB at most. As many again may owe a refused batch.
    pub producers: u64,
    /// Batches that are not in segments yet; beyond that the oldest are written behind though the ring has room, and its
    /// growth is put off. Each takes some 300 bytes beside its own, and a microsecond of a start. 200,000 for the broker.
    pub tail_batches: u64,
    /// Their bytes. From half as many on they are written behind. While that goes on, large requests wait from so many on, and
    /// all from twice as many. Small tails, and those that cannot be written, do not count. 48 MiB for the broker.
    pub tail_bytes: u64,
    /// Once so many bytes of one partition wait for the journal they are written through to its segment, and the journal takes only
    /// their heads; 0 for never.
    pub through_bytes: u64,
    /// Groups, their members and their offsets, in bytes; beyond that nothing is added to them. 512 MiB for the broker:
    /// 2.5 million offsets. Kafka has no such bound.
    pub group_bytes: u64,
    /// Partitions in fetch sessions, some 100 bytes each; beyond that a session is granted only in place of one that
    /// is not used. 400,000 for the broker. Kafka counts sessions, however large they are.
    pub session_partitions: u64,
    /// `log.cleaner.dedupe.buffer.size`: bytes for the keys of a compaction, 16 for each. With more keys than that a
    /// log takes several passes. 256 MiB for the broker, of which only what is needed is taken.
    pub key_bytes: u64,
    /// Compressed batches that a shard has looked into at once, and lookups by time; heavy ones one at a
    /// time. Each holds a batch in memory, and others wait.
    pub jobs_per_shard: usize,
    /// A compressed batch may hold so many times its size to be light work: text and JSON of many records are
    /// packed ten to twenty times. 250 KB out of each of many batches of 350 bytes kept others waiting for
    /// seconds.
    pub light_growth: u64,
    /// Elements of all arrays of one request together: an empty string takes a byte on the wire and
    /// 24 in memory. More of them close the connection.
    pub items_per_request: u32,
    /// `connections.max.idle.ms`: a connection without a byte either way for so long is closed, a
    /// parked Fetch notwithstanding. 10 minutes, as in Kafka.
    pub idle_ms: u64,
    /// A request that has begun and gets no byte more for so long closes its connection.
    pub stalled_request_ms: u64,
    /// A client that takes no byte of an answer for so long loses its connection.
    pub stalled_reader_ms: u64,
    /// Where a pool is used up, whoever holds some of it and has not moved for so long loses its
    /// connection, the longest stalled first: it must not hold up those that move.
    pub pressed_stall_ms: u64,
    /// There, to take or to send less than this in that time is to stand still: a byte now and then
    /// would keep the room of many. 16 KiB.
    pub pressed_pace_bytes: u64,
    /// A Produce, and what changes topics, is answered REQUEST_TIMED_OUT after its own `timeout_ms`,
    /// but not sooner than this: Kafka's clock starts after its write, which waits for no disk.
    pub timeout_min_ms: u64,
    /// Producer ids are handed to shards in blocks of this many: 1,000, as in Kafka (`ProducerIdsBlock.java`).
    /// No bound that an operator reads, so it is not in [`Limits::list`].
    pub producer_id_block: i64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits::DEFAULT
    }
}

impl Limits {
    /// A broker's bounds if nobody says otherwise.
    pub const DEFAULT: Limits = Limits {
        request_max_bytes: 100 << 20,
        produce_bytes: 128 << 20,
        request_bytes: 32 << 20,
        small_request_bytes: 64 << 10,
        parked_bytes: 128 << 20,
        frame_bytes: 128 << 20,
        fetch_bytes: 160 << 20,
        reply_bytes: 32 << 20,
        small_answer_bytes: 64 << 10,
        fetch_max_bytes: 55 << 20,
        calls_per_connection: 256,
        produces_per_connection: 16,
        produce_bytes_per_connection: 12 << 20,
        unsent_per_connection: 1 << 20,
        row_bytes: 64 << 20,
        rows_per_page: 4_096,
        segments: 300_000,
        producers: 750_000,
        tail_batches: 200_000,
        tail_bytes: 48 << 20,
        through_bytes: 512 << 10,
        group_bytes: 512 << 20,
        session_partitions: 400_000,
        key_bytes: 256 << 20,
        jobs_per_shard: 8,
        light_growth: 32,
        items_per_request: 100_000,
        idle_ms: 600_000,
        stalled_request_ms: 30_000,
        stalled_reader_ms: 30_000,
        pressed_stall_ms: 500,
        pressed_pace_bytes: 16 << 10,
        timeout_min_ms: 5_000,
        producer_id_block: 1_000,
    };

    /// [`Limits::items_per_request`] for this API. `kafka-topics --describe` names every topic and a config or partition
    /// of each in one request, and has no option to ask for fewer.
    pub fn items_in(&self, api_key: i16) -> u32 {
        let names_all = [
            DescribeConfigsRequest::API.key,
            ListPartitionReassignmentsRequest::API.key,
        ];
        let times = if names_all.contains(&api_key) { 2 } else { 1 };
        self.items_per_request.saturating_mul(times)
    }

    /// Every bound by name, as an operator reads it: Kafka's name where Kafka has it, and the value.
    pub fn list(&self) -> [(&'static str, u64); 34] {
        [
            ("socket.request.max.bytes", self.request_max_bytes as u64),
            ("queued.max.request.bytes", self.produce_bytes),
            ("queued.max.other.request.bytes", self.request_bytes),
            ("small.request.bytes", self.small_request_bytes),
            ("queued.max.parked.fetch.bytes", self.parked_bytes),
            ("queued.max.frame.bytes", self.frame_bytes),
            ("queued.max.fetch.response.bytes", self.fetch_bytes),
            ("queued.max.other.response.bytes", self.reply_bytes),
            ("small.response.bytes", self.small_answer_bytes),
            ("fetch.max.bytes", self.fetch_max_bytes as u64),
            ("max.calls.per.connection", self.calls_per_connection as u64),
            (
                "max.produces.per.connection",
                self.produces_per_connection as u64,
            ),
            (
                "max.produce.bytes.per.connection",
                self.produce_bytes_per_connection,
            ),
            (
                "max.unsent.bytes.per.connection",
                self.unsent_per_connection,
            ),
            ("segment.rows.bytes", self.row_bytes),
            ("max.segments", self.segments),
            ("max.producers", self.producers),
            ("journal.batches", self.tail_batches),
            ("journal.memory.bytes", self.tail_bytes),
            ("journal.bypass.bytes", self.through_bytes),
            ("max.group.bytes", self.group_bytes),
            ("max.fetch.session.partitions", self.session_partitions),
            ("log.cleaner.dedupe.buffer.size", self.key_bytes),
            ("max.jobs.per.shard", self.jobs_per_shard as u64),
            ("max.light.batch.growth", self.light_growth),
            ("max.request.elements", u64::from(self.items_per_request)),
            ("connections.max.idle.ms", self.idle_ms),
            ("stalled.request.ms", self.stalled_request_ms),
            ("stalled.reader.ms", self.stalled_reader_ms),
            ("stalled.pressed.ms", self.pressed_stall_ms),
            ("stalled.pressed.bytes", self.pressed_pace_bytes),
            ("request.timeout.min.ms", self.timeout_min_ms),
            ("max.producers.per.partition", PRODUCERS_MAX as u64),
            ("max.uncompressed.batch.bytes", PLAIN_BATCH_MAX),
        ]
    }

    /// One shard's part of a broker's bounds. They are shared out among `SHARES_MAX` at most, so that more shards
    /// hold more in all.
    pub fn for_shards(self, shards: u16) -> Limits {
        let shards = u64::from(shards.clamp(1, SHARES_MAX));
        Limits {
            produce_bytes: self.produce_bytes / shards,
            request_bytes: self.request_bytes / shards,
            parked_bytes: self.parked_bytes / shards,
            frame_bytes: self.frame_bytes / shards,
            fetch_bytes: self.fetch_bytes / shards,
            reply_bytes: self.reply_bytes / shards,
            row_bytes: self.row_bytes / shards,
            segments: self.segments / shards,
            producers: self.producers / shards,
            tail_batches: self.tail_batches / shards,
            // Less than a few blocks would hold up a shard that has all of the load.
            tail_bytes: self.tail_bytes / shards.min(4),
            group_bytes: self.group_bytes / shards,
            session_partitions: self.session_partitions / shards,
            key_bytes: self.key_bytes / shards,
            ..self
        }
    }
}
