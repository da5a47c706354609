//! Storage: the logs of the partitions hosted on this shard, and the journal that makes them durable.
//!
//! What is appended goes into the journal, in one block a turn with one sync, and is written behind into
//! segments later. What a completed block releases is told in order ([`Released`]); nobody else knows what is
//! durable. Clients, and who waits for what, are no matter of this room. The rules are design.md section 3.
//!
//! - `journal.rs`, `blocks.rs` frames are staged, go out as blocks, and release what waited for them
//! - `journal_file.rs` the journal's file; `recovery.rs` what a start reads from it
//! - `checkpoints.rs`, `jobs.rs`, `checkpoint_log.rs`, `carry_forward.rs` what frees the ring; `tail_memory.rs` and memory
//! - `hosting.rs`, `hosted.rs` partitions come and go with the metadata; `changes.rs` roles, truncation, log start
//! - `replicated.rs`, `unreplicated.rs`, `continuing.rs` what replication needs beside that
//! - `producing.rs` a batch goes into its log; `write_through.rs`, `through.rs` large ones pass the journal by; `flushing.rs` topics that opt out of syncing
//! - `retention.rs`, `steady.rs` what may go, and when; `unlinked.rs`, `unlinking.rs` its files
//! - `cleaner.rs`, `cleaning.rs`, `pass.rs` compaction; `scrubber.rs`, `scrubbing.rs`, `repair.rs` damage, in a cluster
//! - `dropped.rs`, `removal.rs` partitions that are gone, and their folders
//! - `moves.rs`, `rehoming.rs` another number of shards

mod append;
mod changes;
mod checkpoint;
mod cleanup;
mod clock;
mod compaction;
mod disk_ops;
mod dropped;
mod journal;
mod repair;
mod replicas;
mod replication;
mod reshard;
mod through;
mod unlinked;
mod write_behind;

#[doc(hidden)]
pub use crate::legacy::storage::Appending;
pub use append::{AppendOutcome, Appended};
pub(crate) use repair::rewrite::piece_bytes;
pub(crate) use replication::follower::{FetchedBatches, Stall};
pub(crate) use replication::progress::ReplicaUpdate;
pub use reshard::moves::shards_to_run;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use checkpoint::log::CheckpointLog;
use clock::SteadyClock;
use compaction::Cleaner;
use disk_ops::DiskTask;
use dropped::Dropping;
use journal::{Change, Journal};
use repair::Scrubber;
use replicas::Hosted;
use replication::Unreplicated;
use reshard::{Leaving, Rehoming};
use through::WritingThrough;
use unlinked::Unlinking;

use crate::config::Config;
use crate::contract::{DiskAction, Halt, HaltCause, Note};
use crate::disk::{DiskError, DiskRequest, DiskResult, Path};
use crate::ids::{OpId, PartitionId, ShardId};
use crate::log::format::batch_index::BatchEntry;
use crate::log::format::checkpoint::Manifest;
use crate::log::format::ring::{Proof, Ring};
use crate::log::{Log, Position};
use crate::partition::{Replica, Watermark};
use crate::seed::Stream;
use crate::time::{Instant, Now};
use crate::turn::Turn;

/// How often retention and producer expiry are looked at.
const RETENTION_EVERY_MS: u64 = 5_000;
/// Replicas that a broker at work checks at once.
const REPLICAS_IN_SAMPLE: usize = 256;

/// How far a shard is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Looking for the journal file.
    Listing,
    /// Reading it.
    Reading,
    /// Making a new one: so many operations are left.
    Formatting { left: usize },
    /// Syncing what was recovered, before anything is promised on it.
    Opening { fresh: bool },
    /// The journal takes frames.
    Ready,
    /// Over.
    Halted,
}

/// What others are told, in the order in which it came about.
#[derive(Clone, Debug)]
pub enum Released {
    /// A partition's high watermark or role may have changed.
    Visible {
        /// Which.
        id: PartitionId,
        /// What they are.
        watermark: Watermark,
        /// More can be seen than before.
        moved: bool,
    },
    /// A log start is durable.
    Start {
        /// The partition.
        id: PartitionId,
        /// Who waits for it.
        ask: (u64, u32),
        /// Where the log starts, or nothing if it is gone.
        start: Option<i64>,
    },
    /// The partition is gone.
    Gone(PartitionId),
}

/// The logs of one shard.
#[derive(Clone, Debug)]
pub struct Storage {
    stage: Stage,
    halt_cause: Option<HaltCause>,
    ops: BTreeMap<OpId, DiskTask>,
    released: VecDeque<Released>,
    draws: Stream,
    /// A clean stop is asked for.
    stopping: bool,
    /// The start waits to hear that the manifests of [`Storage::metadata_rolled_back`] are proved.
    owes_opened: bool,
    replicas: Hosted,
    unreplicated: Unreplicated,
    /// Those whose first frame is not staged yet.
    to_create: BTreeSet<PartitionId>,

    journal: Journal,
    attest_at: Option<Instant>,
    /// Written and acknowledged, not synced: of topics that opted out. And when it must be (`flush.ms`).
    unsynced: BTreeMap<PartitionId, Position>,
    flush_at: Option<Instant>,
    growing: bool,
    no_growth_until: Instant,
    /// Something waits for room in the journal.
    waited_for: bool,
    disk_full: bool,
    /// Producers that have sent a batch which this broker did not lead: see [`Storage::record_misdirected`].
    misdirected: std::collections::BTreeSet<i64>,

    through: WritingThrough,
    checkpoints: CheckpointLog,
    /// Blocks before this one are being freed.
    horizon: u64,
    /// Bytes of tails at the end of the last turn, and those of them that the last round for memory has left out.
    tail_bytes: u64,
    left_out_bytes: u64,
    /// Partitions that owe a manifest.
    owed: BTreeSet<PartitionId>,
    jobs: usize,
    no_jobs_until: Instant,
    /// Jobs whose files wait to be synced together.
    written: Vec<PartitionId>,
    /// Partitions of which the last write-behind failed, and not for want of space.
    failing: BTreeSet<PartitionId>,
    /// The one of them that was tried again last.
    last_tried: PartitionId,
    /// There were too many segments when they were last counted.
    segments_grow: bool,
    /// There were too many producers in this life.
    forgot_producers: bool,

    clock: SteadyClock,
    retention_at: Instant,
    /// The wall time of retention's last round, and the partitions that are left of it.
    retained_ms: i64,
    to_retain: Vec<PartitionId>,
    cleaner: Cleaner,
    scrubber: Scrubber,
    unlinking: Unlinking,
    dropping: Dropping,
    leftovers: Vec<Path>,

    rehoming: Option<Rehoming>,
    /// What other shards have sent, and who waits to hear that it is durable here.
    moving_in: Vec<(ShardId, PartitionId, Manifest)>,
    arrivals: Vec<(ShardId, PartitionId)>,
    leaving: Option<Leaving>,
}

impl Storage {
    /// Before anything is read.
    pub fn new(config: &Config, now: Now, draws: Stream) -> Storage {
        let path = format!("journal/{}.ring", config.shard_name()).into();
        Storage {
            stage: Stage::Listing,
            halt_cause: None,
            ops: BTreeMap::new(),
            released: VecDeque::new(),
            draws,
            stopping: false,
            owes_opened: false,
            replicas: Hosted::default(),
            unreplicated: Unreplicated::new(config),
            to_create: BTreeSet::new(),
            journal: Journal::new(path, Ring::fresh(0, 0), 0),
            attest_at: None,
            unsynced: BTreeMap::new(),
            flush_at: None,
            growing: false,
            no_growth_until: Instant(0),
            waited_for: false,
            disk_full: false,
            misdirected: Default::default(),
            through: WritingThrough::new(config),
            checkpoints: CheckpointLog::new(Proof::default()),
            horizon: 0,
            tail_bytes: 0,
            left_out_bytes: 0,
            owed: BTreeSet::new(),
            jobs: 0,
            no_jobs_until: Instant(0),
            written: Vec::new(),
            failing: BTreeSet::new(),
            last_tried: PartitionId::default(),
            segments_grow: false,
            forgot_producers: false,
            clock: SteadyClock::new(now),
            retention_at: now.mono.plus_millis(RETENTION_EVERY_MS),
            retained_ms: i64::MIN,
            to_retain: Vec::new(),
            cleaner: Cleaner::default(),
            scrubber: Scrubber::new(config, now.mono),
            unlinking: Unlinking::default(),
            dropping: Dropping::default(),
            leftovers: Vec::new(),
            rehoming: None,
            moving_in: Vec::new(),
            arrivals: Vec::new(),
            leaving: None,
        }
    }

    /// What has come about since, first things first.
    pub fn next_released(&mut self) -> Option<Released> {
        self.released.pop_front()
    }

    /// The journal takes frames.
    pub fn is_ready(&self) -> bool {
        self.stage == Stage::Ready
    }

    /// It is over.
    pub fn is_halted(&self) -> bool {
        self.stage == Stage::Halted
    }

    /// The shard ends because the broker is booted again.
    pub fn is_rebooting(&self) -> bool {
        self.leaving.is_some()
    }

    /// A clean stop is asked for.
    pub fn stop(&mut self) {
        self.stopping = true;
        self.resign_shared();
    }

    /// A partition's log.
    pub fn replica(&self, id: PartitionId) -> Option<&Replica> {
        self.replicas.get(&id)
    }

    /// The same, for what changes nothing durable: rows that were read, times that were looked up.
    pub fn replica_mut(&mut self, id: PartitionId) -> Option<&mut Replica> {
        self.replicas.get_mut(&id)
    }

    /// All of them.
    pub fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.values()
    }

    /// A disk operation ended.
    pub fn disk_done(&mut self, turn: &mut Turn, op: OpId, result: DiskResult) {
        let Some(task) = self.ops.remove(&op) else {
            return;
        };
        match task {
            DiskTask::ListJournal => self.journal_listed(turn, result),
            DiskTask::ReadJournal(read, size) => self.journal_read(turn, read, size, result),
            DiskTask::ReadCheckpoints(recovered, file) => {
                self.checkpoints_read(turn, recovered, file, result)
            }
            DiskTask::Checkpoint(file) => self.checkpoint_done(turn, file, result),
            DiskTask::Format => self.formatted(turn, result),
            DiskTask::Open => self.journal_open(turn, result),
            DiskTask::Block => self.block_done(turn, result),
            DiskTask::Grow(pages) => self.grown(turn, pages, result),
            DiskTask::Header { left, pages } => self.header_written(turn, left, pages, result),
            DiskTask::Job(id, number) => self.job_step(turn, (id, number), result),
            DiskTask::Through(id) => self.through_step(turn, id, result),
            DiskTask::Strays(id, number) => self.look_step(turn, (id, number), result),
            DiskTask::Leftover(file) => self.leftovers.extend(result.is_err().then_some(file)),
            DiskTask::SyncJobs(jobs) => {
                for job in jobs {
                    self.job_step(turn, job, result.clone());
                }
            }

            DiskTask::Leave => self.left(turn, result),
            DiskTask::Remove(id) => self.removal_step(turn, id, result),
            DiskTask::SyncRemoved(ids) => self.removed_synced(turn, ids, result),
            DiskTask::Unlink(id) => self.unlink_step(turn, id, result),
            DiskTask::Scrub(_) => self.scrub_step(turn, result),
            DiskTask::Clean(_, number, what) => self.clean_step(turn, number, what, result),
        }
    }

    /// The broker is new: the journal may begin, with a block of its own.
    pub fn begin_journal(&mut self) {
        self.journal
            .stage(PartitionId::default(), [], Change::Founded);
    }

    /// The broker is booted again: this shard ends.
    pub fn begin_reboot(&mut self) {
        self.leaving = Some(Leaving::Asked);
    }

    fn disk(&mut self, turn: &mut Turn, request: DiskRequest, task: DiskTask) {
        self.ops.insert(turn.disk(request), task);
    }

    /// Halts the shard for this cause.
    pub fn fail(&mut self, turn: &mut Turn, cause: HaltCause) {
        if cause.is_unrepairable() {
            turn.out.notes.push(Note::Unrepairable);
        }
        self.stage = Stage::Halted;
        turn.out.halt = Some(Halt::Fatal(cause.to_string()));
        self.halt_cause = Some(cause);
    }

    /// The cause of the last [`Storage::fail`].
    pub fn halt_cause(&self) -> Option<&HaltCause> {
        self.halt_cause.as_ref()
    }

    fn journal_failed(&mut self, turn: &mut Turn, action: DiskAction, error: DiskError) {
        let path = self.journal.path().clone();
        self.fail(
            turn,
            HaltCause::Disk {
                path,
                action,
                error,
            },
        );
    }

    /// End a turn: what is due is removed, the ring is freed, and the frames of this turn go out.
    /// `waited_for`: something waits for room in the journal.
    pub fn settle(&mut self, turn: &mut Turn, waited_for: bool) {
        self.take_arrivals(turn);
        if !self.is_ready() {
            return;
        }
        // A pause that is over is no deadline any more.
        for until in [&mut self.no_growth_until, &mut self.no_jobs_until] {
            if *until <= turn.now.mono && !planted!(turn, ElapsedPauseStaysDeadline) {
                *until = Instant(0);
            }
        }
        if self.checkpoints.is_proved() && std::mem::take(&mut self.owes_opened) {
            self.tell_opened(turn, false);
        }
        self.scrub(turn);
        self.retain_when_due(turn);
        self.clean(turn);
        self.move_on(turn);
        self.remove_folders(turn);
        self.unlink_gone(turn);
        self.host_returning(turn);
        self.stage_creates();
        self.waited_for = waited_for || self.journal.is_stuck();
        let limits = &turn.config.limits;
        let rows = limits.row_bytes as usize / size_of::<BatchEntry>();
        let forgot = self.replicas.bound(rows, limits.producers as usize);
        if forgot && !std::mem::replace(&mut self.forgot_producers, true) {
            turn.out.notes.push(Note::ProducersForgotten);
        }
        self.write_through(turn);
        let between_rounds = self.jobs == 0;
        self.checkpoint(turn);
        self.free_memory(turn, between_rounds);
        self.write_block(turn);
    }

    /// When a turn is needed even without input.
    pub fn next_deadline(&self, has_metadata: bool) -> Option<Instant> {
        let ready = self.is_ready();
        let retention = (ready && !self.replicas.is_empty()).then_some(self.retention_at);
        let retention = if self.to_retain.is_empty() && !self.has_changed() {
            retention
        } else {
            Some(Instant(0))
        };
        let attest = self
            .attest_at
            .filter(|_| self.journal.owes_attestation() && !self.journal.is_writing());
        let pause = |until: Instant| Some(until).filter(|until| until.0 > 0);
        let (growth, jobs) = (pause(self.no_growth_until), pause(self.no_jobs_until));
        let flush = self.flush_deadline();
        let removes = ready && !self.stopping;
        let folders = self.dropping.deadline().filter(|_| removes);
        let files = self
            .unlinking
            .deadline()
            .filter(|_| removes && has_metadata);
        let all = [retention, attest, flush, growth, jobs, folders, files];
        let scrubber = [self.scrubber.due, self.scrubber.full_until];
        all.into_iter().chain(scrubber).flatten().min()
    }

    /// Nothing is on its way to the disk, and the journal says that all of it is there.
    pub fn is_at_rest(&self) -> bool {
        let journal = &self.journal;
        // Manifests only spare the next start some work.
        let listed =
            self.checkpoints.is_idle() || self.checkpoints.is_refused() || !self.is_ready();
        let quiet = journal.unfinished() == 0 && self.jobs == 0 && self.through.is_idle() && listed;
        quiet && !journal.owes_attestation() && !journal.unsynced_acks() && self.unsynced.is_empty()
    }

    /// A clean stop is over, if it may be: a journal that does not take frames yet only has to be left alone.
    pub fn try_finish_stop(&mut self) -> bool {
        let over = self.is_ready() || self.ops.is_empty();
        if over {
            self.stage = Stage::Halted;
        }
        over
    }

    /// How far this shard is, for reports.
    pub fn stage_name(&self) -> String {
        let ring = self.journal.ring();
        let (free, all) = (ring.free_pages(), ring.capacity());
        format!("{:?}, {free} of {all} pages free", self.stage)
    }

    /// Panics if an invariant is broken.
    pub fn check(&self) {
        let replicas = || self.replicas.values();
        replicas().for_each(Replica::check);
        let jobs = replicas()
            .filter(|replica| replica.log().job().is_some())
            .count();
        assert_eq!(jobs, self.jobs, "write-behind jobs are miscounted");

        self.check_cleaning();
        self.dropping.check();
        let needed = self
            .replicas
            .logs()
            .filter_map(Log::oldest_seq)
            .chain(self.checkpoints.needed_seq());
        let ring = self.journal.ring();
        let oldest = ring
            .live()
            .front()
            .map_or(ring.next_seq(), |block| block.seq);
        let gone = needed.filter(|seq| (1..oldest).contains(seq)).min();
        assert_eq!(gone, None, "a block that is needed may be overwritten");
    }

    /// Panics if the index over all partitions is not what they say.
    pub fn check_index(&self) {
        self.replicas.check();
    }

    /// Panics if an invariant is broken of one of the next few replicas after this one, or of the first few. Returns
    /// where to go on. If there are no others, all is checked.
    pub fn check_sample(&self, after: Option<PartitionId>) -> Option<PartitionId> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let last = self.replicas.check_from(from, REPLICAS_IN_SAMPLE);
        if after.or(last).is_none() {
            self.check();
            self.check_index();
        }
        last
    }

    /// What stands in tables that only work in progress fills. Every field is named, so that whoever adds a
    /// table decides whether a row that is left there is one too many.
    pub fn pending_counts(&self) -> [(&'static str, usize); 7] {
        let Storage {
            ops,
            journal,
            owed,
            arrivals,
            moving_in,
            leaving,
            cleaner,
            unlinking,
            released,
            to_create,
            checkpoints,
            written,
            to_retain,
            dropping,
            leftovers,
            stage: _,
            halt_cause: _,
            scrubber,
            replicas: _,
            unreplicated: _,
            retention_at: _,
            retained_ms: _,
            clock: _,
            waited_for: _,
            stopping: _,
            owes_opened: _,
            rehoming: _,
            draws: _,
            attest_at: _,
            unsynced: _,
            flush_at: _,
            growing: _,
            no_growth_until: _,
            disk_full: _,
            misdirected: _,
            through: _,
            horizon: _,
            tail_bytes: _,
            left_out_bytes: _,
            jobs: _,
            no_jobs_until: _,
            failing: _,
            last_tried: _,
            segments_grow: _,
            forgot_producers: _,
        } = self;
        // The scrubber reads also at rest.
        let at_disk = ops.len() - usize::from(scrubber.waits);
        [
            ("disk operations", at_disk + written.len()),
            (
                "frames for the journal",
                journal.unfinished() + to_create.len(),
            ),
            (
                "manifests owed",
                owed.len() + usize::from(!checkpoints.is_proved()),
            ),
            (
                "moves",
                arrivals.len() + moving_in.len() + usize::from(leaving.is_some()),
            ),
            (
                "partitions to look at or remove",
                to_retain.len() + cleaner.len() + dropping.count() as usize,
            ),
            ("files to unlink", unlinking.len() + leftovers.len()),
            ("things to tell", released.len()),
        ]
    }

    /// A partition that is not at rest.
    pub fn busy_partition(&self) -> Option<String> {
        let busy =
            |log: &&Log| !log.is_idle() || !log.to_drop().is_empty() || !log.to_unlink().is_empty();
        let busy = self.replicas.logs().find(busy)?;
        let (dir, job) = (busy.dir(), busy.job());
        let (to_drop, gone) = (busy.to_drop(), busy.to_unlink());
        Some(format!("{dir}: {job:?}, to go: {to_drop:?} and {gone:?}"))
    }
}
