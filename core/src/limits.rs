//! Every bound on the memory and time that clients can take from a broker, with Kafka's name and default where Kafka
//! has one.
//!
//! Bytes are charged to a pool ([`crate::pools`]) from their arrival until they are released. A bound on bytes is for
//! the whole broker, and [`Limits::for_shards`] divides it evenly among the shards.

use crate::api::table::ApiRequest;
use crate::api::{DescribeConfigsRequest, ListPartitionReassignmentsRequest};
use crate::work::PLAIN_BATCH_MAX;

/// The most producers that a partition remembers, or fewer while the broker exceeds [`Limits::producers`]. Kafka bounds
/// them only by time.
///
/// A producer costs its client one batch, and the broker about 200 bytes of memory and up to 99 in the checkpoint log.
/// A forgotten producer is accepted at any sequence, so a batch that it retries is stored twice. That takes this many
/// other producers in between, or at the broker's bound as many as a partition then keeps: seven with 100,000
/// partitions.
pub const PRODUCERS_MAX: usize = 5_000;
/// The most transactions that are open in one partition. Every manifest of the partition lists them all.
pub const OPEN_TRANSACTIONS_MAX: usize = 5_000;

/// The broker knows a client by so many characters of its client id, which may have 32 KiB.
pub const CLIENT_ID_CHARS: usize = 128;

/// The pools are divided among at most so many shards. With a smaller share, a shard could not serve a fetch across
/// many shards, or a request of the largest size, beside other work.
pub(crate) const SHARES_MAX: u16 = 8;

/// The bounds of a broker, or of one shard after [`Limits::for_shards`]. [`Limits::DEFAULT`] has the values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `socket.request.max.bytes`: the largest request, without its length prefix. A larger one closes its connection.
    pub request_max_bytes: usize,
    /// `queued.max.request.bytes`: the bytes of queued and running Produce requests. Kafka's default is unbounded.
    pub produce_bytes: u64,
    /// The same for all other requests, so that they proceed while Produce requests wait.
    pub request_bytes: u64,
    /// The largest small request. Larger ones may fill only three quarters of the two pools above.
    pub small_request_bytes: u64,
    /// The bytes of parked requests. They have their own pool, because running requests would otherwise wait for
    /// somebody else's records. Beyond it, the oldest fetch responds with what there is.
    pub parked_bytes: u64,
    /// The bytes of requests that have arrived, wholly or partly, and are not decoded. Kafka counts them in
    /// `queued.max.request.bytes`.
    pub frame_bytes: u64,
    /// The bytes of records on their way to consumers: being read, or waiting for a socket. Kafka needs no such bound,
    /// because its sockets read from the page cache.
    pub fetch_bytes: u64,
    /// The bytes of all other responses that wait for their sockets.
    pub reply_bytes: u64,
    /// The largest small response, which a socket takes at once. Small ones have a quarter of [`Limits::reply_bytes`]
    /// to themselves, partly reserved for clients that have read all earlier responses. Only one large response starts
    /// per turn.
    pub small_answer_bytes: u64,
    /// The broker's `fetch.max.bytes`: the largest Fetch response, apart from its first batch.
    pub fetch_max_bytes: usize,
    /// The unanswered requests of one connection, beyond which the broker stops reading it. Kafka reads one at a time.
    pub calls_per_connection: usize,
    /// The Produce requests among those. More would only lengthen the queues that other clients' batches wait in.
    pub produces_per_connection: usize,
    /// The broker takes another Produce request of a connection while its unanswered ones hold less than this. They
    /// become the next journal block, and a bound of 4 MiB costs a producer 11 % of its throughput.
    pub produce_bytes_per_connection: u64,
    /// The unread response bytes of one connection, beyond which its next request does not start.
    pub unsent_per_connection: u64,
    /// The cache of batch index pages, at 48 bytes per batch. As many bytes again may be in running reads.
    pub row_bytes: u64,
    /// The entries of one batch index page. Each page has one entry in the sparse index that is always in memory, so
    /// 100 GB of the smallest batches need 11 MB.
    pub rows_per_page: u64,
    /// The segments apart from each partition's last. Beyond this, segments grow instead of rolling, unless their
    /// partition has only one.
    pub segments: u64,
    /// The producers that all partitions remember, apart from those with a batch in the journal; at most 160 MB. Beyond
    /// this, the partitions with the most forget their oldest. As many again can be remembered as owing a refused
    /// batch.
    pub producers: u64,
    /// The batches in all tails. Beyond this, the oldest are written behind even if the journal has space, and its
    /// growth waits. Each costs about 300 bytes of memory beside its own, and a microsecond of a start.
    pub tail_batches: u64,
    /// The bytes in all tails. Write-behind starts at half of this. While it runs, large requests wait from this size
    /// on, and all requests from twice as much. Small tails and unwritable ones do not count. A higher limit makes
    /// bulk loads slower, because more batches are written twice.
    pub tail_bytes: u64,
    /// When so many bytes of one partition wait for the journal, they are written through to its segment, and the
    /// journal takes only their headers. 0 turns that off. A lower threshold costs more syncs, which pays only on a
    /// fast disk.
    pub through_bytes: u64,
    /// A frame stays in the journal's file for at most about twice this time.
    pub wipe_ms: u64,
    /// The bytes of groups, members and offsets, beyond which nothing is added. The default holds 2.5 million offsets.
    pub group_bytes: u64,
    /// The bytes of transactional ids and their partitions at the coordinators. Beyond this, the oldest ids without an
    /// open transaction expire early.
    pub transaction_bytes: u64,
    /// The partitions in all fetch sessions, at about 400 bytes each. Beyond this, a new session must evict an unused
    /// one. Kafka counts sessions instead, whatever their size.
    pub session_partitions: u64,
    /// `log.cleaner.dedupe.buffer.size`: the memory for the keys of a compaction, at 16 bytes each, allocated as
    /// needed. A log with more keys takes several passes.
    pub key_bytes: u64,
    /// The light validation jobs, and the light timestamp lookups, that a shard runs at once. Each holds a batch in
    /// memory. Heavy ones run one at a time.
    pub jobs_per_shard: usize,
    /// A job is light while its batch expands at most so many times. Text and JSON compress ten to twenty times. With a
    /// fixed bound instead, many tiny batches that each expand to it would delay others for seconds.
    pub light_growth: u64,
    /// The elements of all arrays of one request. An empty string takes one byte on the wire and 24 in memory. A
    /// request with more closes its connection.
    pub items_per_request: u32,
    /// `connections.max.idle.ms`: a connection without a byte in either direction for so long is closed, even with a
    /// parked Fetch.
    pub idle_ms: u64,
    /// A connection is closed if a partly received request gets no further byte for so long.
    pub stalled_request_ms: u64,
    /// A connection is closed if its client reads no byte of a response for so long.
    pub stalled_reader_ms: u64,
    /// When a pool is nearly full, a connection that holds some of it and has stalled for so long is closed, the
    /// longest stalled first.
    pub pressed_stall_ms: u64,
    /// Moving fewer bytes than this in that time counts as stalling. Otherwise a trickle could hold the memory of many
    /// clients.
    pub pressed_pace_bytes: u64,
    /// The least time before a Produce or an admin request gets REQUEST_TIMED_OUT, whatever its `timeout_ms`. Kafka's
    /// clock starts after its write, which waits for no sync.
    pub timeout_min_ms: u64,
    /// The producer ids that a shard takes at once, as in Kafka (`ProducerIdsBlock.java`). It is not in
    /// [`Limits::all`].
    pub producer_id_block: i64,
    /// The producer epoch that no client gets: it gets a new producer id instead. It is not in [`Limits::all`].
    pub producer_epoch_max: i16,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits::DEFAULT
    }
}

impl Limits {
    /// The default bounds of a broker.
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
        wipe_ms: 120_000,
        group_bytes: 512 << 20,
        transaction_bytes: 128 << 20,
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
        producer_epoch_max: i16::MAX,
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

    /// Every bound with its value, under the name that the manual uses. That is Kafka's name where Kafka has one.
    pub fn all(&self) -> Vec<(&'static str, u64)> {
        let mut all = self.list().to_vec();
        all.push(("max.transaction.bytes", self.transaction_bytes));
        all.push(("journal.wipe.ms", self.wipe_ms));
        all
    }

    /// The first 34 of [`Limits::all`]. The length is part of the type, so a new bound is not added here.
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

    /// One shard's part of a broker's bounds. Beyond `SHARES_MAX` shards the parts stop shrinking, so the broker holds
    /// more in all.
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
            transaction_bytes: self.transaction_bytes / shards,
            session_partitions: self.session_partitions / shards,
            key_bytes: self.key_bytes / shards,
            ..self
        }
    }
}
