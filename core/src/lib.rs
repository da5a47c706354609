//! Seedlog's core: every decision that can lose or reorder a record, as deterministic state
//! machines that do no I/O and read no clock.
//!
//! A [`shard::Shard`] is one thread's worth of broker. [`contract`] says what goes in and comes out. A shard
//! has rooms that know nothing of each other; it moves what one says to the next.
//!
//! # Where is what
//!
//! | | |
//! |---|---|
//! | `shard/` | the rooms of one thread: who hears what (`dispatch.rs`), the end of a turn (`settle.rs`) |
//! | `broker/` | the broker as a whole: how its shards start and stop together, and its local store |
//! | `gateway/` | clients: connections, their calls in order, what they may make a shard hold |
//! | `requests/` | what is asked of partitions hosted here, until it is answered |
//! | `storage/` | the logs of a shard, its journal and checkpoint log, and what is durable |
//! | `partition/` | a replica: a log, its role, and the rule that moves the high watermark (`partition/role.rs`) |
//! | `replication/` | followers pull their leaders' logs, and who is in sync (`replication/isr.rs`) |
//! | `quorum/` | a cluster's brokers elect a controller (`quorum/election.rs`), register with it and pass requests on |
//! | `ledger/` | state that is the fold of a log: loading by leader epoch, answers that wait for their commit |
//! | `metadata/` | the first ledger: records, the image they make, the controller's decisions |
//! | `group/` | the second ledger: consumer groups of both protocols, and their offsets |
//! | `log/` | one partition's log (append, read, truncate, segments, epochs, producers), and the formats on disk |
//! | `contract/`, `config/`, `turn.rs` | what a shard is told and tells, how it is set, what a room works with |
//! | `api/`, `batch/`, `codec/`, `error_code.rs`, `ids.rs`, `time.rs`, `timers.rs`, `seed.rs` | requests, record batches, encoding, Kafka's codes, small types, randomness |
//! | `disk.rs`, `work/` | what the disk is asked for, and jobs for other threads |
//! | `limits.rs`, `pools.rs` | bounds on what clients may ask for, and what they hold |
//! | `planted/`, `legacy/` | planted bugs; the released names of items that have moved |
//! | `decoders/` | every decoder of foreign bytes, for fuzzers |
//!
//! # A produced record
//!
//! 1. `gateway/connection/events.rs` hears the request. `gateway/connection/admission.rs` begins it when there is room for its
//!    answer, `gateway/fanout/split.rs` makes partitions of names, and `gateway/request/lifecycle.rs` asks their shards.
//! 2. There it waits for its turn (`requests/fair_queue.rs`). `requests/produce/append.rs` has a job look into a compressed batch
//!    first, and `shard/requests.rs` lets it wait for room in the journal.
//! 3. `storage/producing.rs` appends it (`log/append.rs`: bytes, times, the producer's sequence) and
//!    stages its frame (`storage/journal.rs`). Where much of one partition is staged, it is synced in its segment
//!    first, and its frames shrink to its heads (`storage/write_through.rs`).
//! 4. The turn's frames go out as one block with one sync (`storage/blocks.rs`). When that is done the high
//!    watermark moves (`partition/role.rs`), which ends its wait (`partition/waiters.rs`), and
//!    `gateway/request/lifecycle.rs` joins the answers of all shards.
//! 5. Later `storage/checkpoints.rs` has it written behind into a segment (`log/write_behind.rs`), a manifest says
//!    so (`storage/checkpoint_log.rs`), and the journal's block is free.
//!
//! # A fetched record
//!
//! 1. `gateway/fetch/rounds.rs` asks the shards of the partitions for as many bytes as there is room for.
//! 2. `requests/fetch/records.rs` reads from memory (`log/read.rs`), or from the disk (`requests/fetch/cold_reads.rs`), where
//!    a page of rows (`log/segment.rs`) says what to read and every batch is held against its seal.
//! 3. If there is too little, the call waits (`gateway/request/purgatory.rs`) until `requests/fetch/waiters.rs` wakes it.
//! 4. What shards found together is cut to what the client takes (`gateway/fetch/state.rs`).
//!
//! # A restart
//!
//! 1. `storage/journal_file.rs` looks for the journal, `log/recovery.rs` finds its whole blocks, and
//!    `storage/recovery.rs` makes logs of their manifests (`log/manifest.rs`) and frames (`log/replay.rs`). No
//!    segment is scanned.
//! 2. Once every journal is open, the quorum's shard (`shard/quorum.rs`) loads the metadata log
//!    (`ledger/loading.rs`). With another number of shards `storage/rehoming.rs` moves partitions first.
//! 3. `broker/startup.rs` counts an incarnation (`broker/local_store.rs`) and registers it, which raises the leader
//!    epochs (`image/state.rs`).
//! 4. `metadata/publisher.rs` tells all shards: `storage/hosting.rs` makes what is new and drops what was deleted, and
//!    clients are served (`shard/dispatch.rs`).

// First, so that every module has its macro.
#[macro_use]
pub mod planted;

pub mod api;
pub mod batch;
mod broker;
pub mod codec;
pub mod config;
pub mod contract;
#[doc(hidden)]
pub mod decoders;
pub mod disk;
pub mod error_code;
mod gateway;
pub mod group;
pub mod ids;
pub mod image;
pub mod ledger;
mod legacy;
pub mod limits;
pub mod log;
pub mod metadata;
pub mod partition;
pub mod pools;
mod quorum;
mod replication;
mod requests;
#[cfg(test)]
mod search;
pub mod seed;
pub mod shard;
pub mod storage;
pub mod time;
mod timers;
pub mod turn;
pub mod work;
