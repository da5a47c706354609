//! Storage: the logs of the partitions hosted on this shard, and the journal that makes them durable.
//!
//! What is appended goes into the journal, in one block a turn with one sync, and is written behind into
//! segments later. What a completed block releases is told in order ([`Released`]); nobody else knows what is
//! durable. Clients, and who waits for what, are no matter of this room.
//!
//! - `journal.rs`, `blocks.rs` frames are staged, go out as blocks, and release what waited for them
//! - `journal_file.rs` the journal's file; `recovery.rs` what a start reads from it
//! - `checkpoints.rs`, `carry_forward.rs` what frees the ring; `flushing.rs` topics that opt out of syncing
//! - `hosting.rs` partitions come and go with the metadata; `producing.rs` a batch goes into its log
//! - `retention.rs`, `steady.rs` what may go, and when; `unlinked.rs`, `unlinking.rs` its files
//! - `dropped.rs`, `removal.rs` partitions that are gone, and their folders
//! - `moves.rs`, `rehoming.rs` another number of shards

mod blocks;
mod carry_forward;
mod checkpoints;
mod dropped;
mod flushing;
mod hosted;
mod hosting;
mod journal;
mod journal_file;
mod moves;
mod producing;
mod recovery;
mod rehoming;
mod removal;
mod retention;
mod steady;
mod unlinked;
mod unlinking;

pub(crate) use producing::Appending;
pub use rehoming::shards_to_run;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use hosted::Hosted;
use journal::{Journal, StagedChange};
use moves::{Arrivals, Leaving, Rehoming};
use steady::SteadyClock;
use unlinked::Unlinking;

use crate::config::Config;
use crate::contract::Halt;
use crate::disk::{DiskRequest, DiskResult};
use crate::ids::{OpId, PartitionId};
use crate::log::frame::Frame;
use crate::log::journal::Ring;
use crate::log::rows::Row;
use crate::log::Log;
use crate::partition::Replica;
use crate::seed::Stream;
use crate::time::{Instant, Now};
use crate::turn::Turn;

/// How often retention and producer expiry are looked at.
const RETENTION_EVERY_MS: u64 = 5_000;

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

/// What a disk operation was for.
#[derive(Clone, Debug)]
enum DiskTask {
    FindFounded,
    ListJournal,
    ReadJournal,
    Format,
    Open,
    Block,
    Grow(u64),
    /// A copy of the journal's header, which names so many pages; these are left.
    Header {
        left: Vec<u64>,
        pages: u64,
    },
    Job(PartitionId, u64),
    /// A folder that may hold files nobody lists.
    Strays(PartitionId, u64),
    /// A journal that was never whole.
    Draft,
    SyncJobs(Vec<(PartitionId, u64)>),
    WriteFounded {
        named: bool,
    },
    Leave,
    /// The folder of a partition that is gone.
    Remove(PartitionId),
    SyncRemoved(Vec<PartitionId>),
    /// Files of dropped segments.
    Unlink(PartitionId),
}

/// What others are told, in the order in which it came about.
#[derive(Clone, Debug)]
pub(crate) enum Released {
    /// So much of a partition can be seen.
    Visible {
        id: PartitionId,
        high_watermark: i64,
        /// It is more than before.
        moved: bool,
    },
    /// A log start that this ask waits for is durable: where the log starts, or nothing if it is gone.
    Start {
        id: PartitionId,
        ask: (u64, u32),
        start: Option<i64>,
    },
    /// The partition is gone.
    Gone(PartitionId),
    /// Ledger records below this offset are durable.
    Ledger(i64),
    /// A file in the data folder says that the broker has started before, or that it has not.
    FoundedBefore(bool),
    /// It says so now.
    Founded,
    /// The journal is read back: the ledger's frames in it, with their blocks. It goes on when they are good
    /// ([`Storage::open_recovered`]).
    Recovered {
        ledger: Vec<(u64, Frame)>,
        stale_headers: Vec<u64>,
    },
}

/// What the journal keeps of the metadata ledger.
#[derive(Clone, Copy, Debug)]
struct LedgerFrames {
    /// The oldest block that it needs; [`u64::MAX`] before there is any.
    oldest_seq: u64,
    /// A snapshot is staged or in flight.
    snapshot_staged: bool,
}

/// The logs of one shard.
#[derive(Clone, Debug)]
pub(crate) struct Storage {
    stage: Stage,
    ops: BTreeMap<OpId, DiskTask>,
    journal: Journal,
    replicas: Hosted,
    /// Partitions that owe the journal a manifest.
    owed: BTreeSet<PartitionId>,
    /// On shard 0 alone.
    ledger: Option<LedgerFrames>,
    retention_at: Instant,
    clock: SteadyClock,
    /// Something waits for room in the journal.
    waited_for: bool,
    /// A clean stop is asked for.
    stopping: bool,
    rehoming: Option<Rehoming>,
    arrivals: Arrivals,
    /// Those of them that wait for room in the journal, and the block from which on there was none.
    moving_in: VecDeque<PartitionId>,
    no_room_since: Option<u64>,
    leaving: Option<Leaving>,
    unlinking: Unlinking,
    released: VecDeque<Released>,
    draws: Stream,
}

impl Storage {
    /// Before anything is read.
    pub fn new(config: &Config, now: Now, draws: Stream) -> Storage {
        let path = format!("journal/shard-{}.ring", config.shard.0).into();
        let ledger = LedgerFrames {
            oldest_seq: u64::MAX,
            snapshot_staged: false,
        };
        Storage {
            stage: Stage::Listing,
            ops: BTreeMap::new(),
            journal: Journal::new(path, Ring::fresh(0, 0)),
            replicas: Hosted::default(),
            owed: BTreeSet::new(),
            ledger: (config.shard.0 == 0).then_some(ledger),
            retention_at: now.mono.plus_millis(RETENTION_EVERY_MS),
            clock: SteadyClock::new(now),
            waited_for: false,
            stopping: false,
            rehoming: None,
            arrivals: Arrivals::new(),
            moving_in: VecDeque::new(),
            no_room_since: None,
            leaving: None,
            unlinking: Unlinking::default(),
            released: VecDeque::new(),
            draws,
        }
    }

    /// Ask the disk for what is there.
    pub fn begin(&mut self, turn: &mut Turn) {
        match self.ledger {
            Some(_) => self.look_for_founded(turn),
            None => self.list_journal(turn),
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
    pub fn is_leaving(&self) -> bool {
        self.leaving.is_some()
    }

    /// A clean stop is asked for.
    pub fn stop(&mut self) {
        self.stopping = true;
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
            DiskTask::FindFounded => self.founded_before(turn, result),
            DiskTask::ListJournal => self.journal_listed(turn, result),
            DiskTask::ReadJournal => self.journal_read(turn, result),
            DiskTask::Format => self.formatted(turn, result),
            DiskTask::Open => self.journal_open(turn, result),
            DiskTask::Block => self.block_done(turn, result),
            DiskTask::Grow(pages) => self.grown(turn, pages, result),
            DiskTask::Header { left, pages } => self.header_written(turn, left, pages, result),
            DiskTask::Job(id, number) => self.job_step(turn, (id, number), result),
            DiskTask::Strays(id, number) => self.look_step(turn, (id, number), result),
            // If it cannot be removed, the next start tries again.
            DiskTask::Draft => {}
            DiskTask::SyncJobs(jobs) => {
                for job in jobs {
                    self.job_step(turn, job, result.clone());
                }
            }
            DiskTask::WriteFounded { named } => self.founded(turn, named, result),
            DiskTask::Leave => self.left(turn, result),
            DiskTask::Remove(id) => self.removal_step(turn, id, result),
            DiskTask::SyncRemoved(ids) => self.removed_synced(turn, ids, result),
            DiskTask::Unlink(id) => self.unlink_step(turn, id, result),
        }
    }

    /// The broker is new: the journal may begin, with a block of its own.
    pub fn begin_journal(&mut self) {
        self.journal.stage([], StagedChange::Founded);
    }

    /// The broker is booted again: this shard ends.
    pub fn leave_next(&mut self) {
        self.leaving = Some(Leaving::Asked);
    }

    /// Go on with what moves out, and with what is to be removed.
    pub fn remove(&mut self, turn: &mut Turn) {
        self.move_on(turn);
        self.remove_folders(turn);
        self.unlink_gone(turn);
    }

    fn disk(&mut self, turn: &mut Turn, request: DiskRequest, task: DiskTask) {
        self.ops.insert(turn.disk(request), task);
    }

    /// It cannot go on: the text names the file and the reason.
    pub fn halt(&mut self, turn: &mut Turn, reason: String) {
        self.stage = Stage::Halted;
        turn.out.halt = Some(Halt::Fatal(reason));
    }

    /// End a turn: the ring is freed, and the frames of this turn go out.
    /// `waited_for`: something waits for room in the journal. `snapshot`: the ledger's state in a frame.
    pub fn settle(&mut self, turn: &mut Turn, waited_for: bool, snapshot: impl FnOnce() -> Bytes) {
        self.take_arrivals(turn);
        self.waited_for = waited_for || !self.moving_in.is_empty();
        let rows = turn.config.limits.row_bytes / size_of::<Row>() as u64;
        self.replicas.bound_rows(rows as usize);
        self.checkpoint(turn, snapshot);
        self.write_block(turn);
    }

    /// A pause that is over is no deadline any more.
    pub fn end_pauses(&mut self, now: Now) {
        let journal = &mut self.journal;
        for until in [&mut journal.no_growth_until, &mut journal.no_jobs_until] {
            if *until <= now.mono {
                *until = Instant(0);
            }
        }
    }

    /// When a turn is needed even without input.
    pub fn next_deadline(&self, has_metadata: bool) -> Option<Instant> {
        let ready = self.is_ready();
        let retention = (ready && !self.replicas.is_empty()).then_some(self.retention_at);
        let journal = &self.journal;
        let owed = journal.attested < journal.ring.durable_seq && journal.staged.is_empty();
        let attest = journal
            .attest_at
            .filter(|_| owed && journal.in_flight.is_none());
        let pause = |until: Instant| Some(until).filter(|until| until.0 > 0);
        let (growth, jobs) = (pause(journal.no_growth_until), pause(journal.no_jobs_until));
        let flush = self.flush_deadline();
        let removes = ready && !self.stopping;
        let folders = journal.dropping.deadline().filter(|_| removes);
        let files = self
            .unlinking
            .deadline()
            .filter(|_| removes && has_metadata);
        let all = [retention, attest, flush, growth, jobs, folders, files];
        all.into_iter().flatten().min()
    }

    /// Nothing is on its way to the disk, and the journal says that all of it is there.
    pub fn is_at_rest(&self) -> bool {
        let journal = &self.journal;
        let quiet = journal.in_flight.is_none() && journal.staged.is_empty() && journal.jobs == 0;
        let attested = journal.attested >= journal.ring.durable_seq;
        quiet && attested && !journal.ring.unsynced_acks && journal.unsynced.is_empty()
    }

    /// A clean stop is over, if it may be: a journal that does not take frames yet only has to be left alone.
    pub fn end(&mut self) -> bool {
        let over = self.is_ready() || self.ops.is_empty();
        if over {
            self.stage = Stage::Halted;
        }
        over
    }

    /// How far this shard is, for reports.
    pub fn stage_name(&self) -> String {
        let ring = &self.journal.ring;
        let (free, all) = (ring.free_pages(), ring.capacity);
        format!("{:?}, {free} of {all} pages free", self.stage)
    }

    /// Panics if an invariant is broken.
    pub fn check(&self) {
        let replicas = || self.replicas.values();
        replicas().for_each(Replica::check);
        let jobs = replicas()
            .filter(|replica| replica.log().job().is_some())
            .count();
        assert_eq!(jobs, self.journal.jobs, "write-behind jobs are miscounted");

        self.journal.dropping.check();
        let needed = self.replicas.logs().map(Log::oldest_seq);
        let needed = needed.chain(self.ledger.map(|ledger| ledger.oldest_seq));
        let needed = needed.chain(self.journal.dropping.oldest());
        let ring = &self.journal.ring;
        let oldest = ring.live.front().map_or(ring.next_seq, |block| block.seq);
        let gone = needed.filter(|seq| (1..oldest).contains(seq)).min();
        assert_eq!(gone, None, "a block that is needed may be overwritten");
    }

    /// Panics if the index over all partitions is not what they say.
    pub fn check_index(&self) {
        self.replicas.check();
    }

    /// What stands in tables that only work in progress fills. Every field is named, so that whoever adds a
    /// table decides whether a row that is left there is one too many.
    pub fn rows(&self) -> [(&'static str, usize); 6] {
        let Storage {
            ops,
            journal,
            owed,
            arrivals,
            moving_in,
            leaving,
            unlinking,
            released,
            stage: _,
            replicas: _,
            ledger: _,
            retention_at: _,
            clock: _,
            waited_for: _,
            stopping: _,
            rehoming: _,
            no_room_since: _,
            draws: _,
        } = self;
        [
            ("disk operations", ops.len()),
            ("frames for the journal", journal.unfinished()),
            ("manifests owed", owed.len()),
            (
                "moves",
                arrivals.len() + moving_in.len() + usize::from(leaving.is_some()),
            ),
            ("files to unlink", unlinking.len()),
            ("things to tell", released.len()),
        ]
    }

    /// A partition that is not at rest.
    pub fn busy(&self) -> Option<String> {
        let busy =
            |log: &&Log| !log.is_idle() || !log.to_drop().is_empty() || !log.gone().is_empty();
        let busy = self.replicas.logs().find(busy)?;
        let (dir, job) = (busy.dir(), busy.job());
        let (to_drop, gone) = (busy.to_drop(), busy.gone());
        Some(format!("{dir}: {job:?}, to go: {to_drop:?} and {gone:?}"))
    }
}
