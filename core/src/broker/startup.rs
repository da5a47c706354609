//! The start of a broker, which the quorum's shard leads. It waits for all journals, checks that nothing is lost, and
//! reshards if the shard count has changed. The local store then counts a new incarnation, and the broker joins the
//! quorum.
//!
//! Older builds ran a single broker without a quorum, and left a standalone directory. Its first start converts it in
//! two atomic steps: the write of the incarnation makes the node a voter, and the first batch of its epoch makes it a
//! member (`quorum/view.rs`). A start after a crash between them is that of any sole voter.

use std::collections::{BTreeMap, BTreeSet};

use super::local_store::{LocalStore, NodeState};
use crate::config::Config;
use crate::contract::{HaltCause, ShardEvent, ShardMessage};
use crate::disk::DiskResult;
use crate::ids::{OpId, ShardId};
use crate::log::Log;
use crate::metadata::journals_capacity;
use crate::turn::Turn;

/// What the shard must do next for the start.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// Read the metadata log, and call [`Startup::metadata_checked`] if the broker may append to it.
    Check,
    /// Join the quorum with this state.
    Join(NodeState),
    /// The broker must halt.
    Halt(HaltCause),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// Waiting for every shard's journal.
    #[default]
    Opening,
    /// A sole voter reads its metadata, so that a refused start has written nothing.
    Checking,
    /// The metadata is intact. Shards that have seen newer metadata are notified that it was rolled back.
    Checked,
    /// Storing that partitions are about to move.
    BeforeReshard,
    /// Partitions are moving, and these shards are done.
    Resharding(BTreeSet<ShardId>),
    /// Storing that they have moved. The broker then reboots.
    AfterReshard,
    /// Storing the incarnation.
    Joining,
    /// The start is complete.
    Over,
}

/// What a shard has found in its journal.
#[derive(Clone, Copy, Debug)]
struct Opened {
    /// The journal has no block.
    fresh: bool,
    /// The journal holds partitions.
    holds: bool,
    /// The highest metadata offset at which one of those partitions saw its topic.
    seen: i64,
}

/// The partitions in a shard's journal.
#[derive(Clone, Copy, Debug)]
struct Hosted {
    all: u64,
    uncommitted: u64,
}

/// The progress of a start.
#[derive(Clone, Debug, Default)]
pub(crate) struct Startup {
    phase: Phase,
    opened: BTreeMap<ShardId, Opened>,
    hosted: BTreeMap<ShardId, Hosted>,
    store: LocalStore,
}

impl Startup {
    /// Begins to read the local store.
    pub fn begin(&mut self, turn: &mut Turn) {
        self.store.open(turn);
    }

    /// The disk operation in flight.
    pub fn running(&self) -> Option<OpId> {
        self.store.running()
    }

    /// Handles the result of the disk operation in flight. Returns the cause if the broker must halt.
    pub fn disk_done(&mut self, turn: &mut Turn, result: DiskResult) -> Option<HaltCause> {
        self.store.done(turn, result).err()
    }

    /// The state in the local store, unless a write is in flight.
    pub fn durable(&self) -> Option<NodeState> {
        self.store.state().filter(|_| self.running().is_none())
    }

    /// Begins to store a new state.
    pub fn store(&mut self, turn: &mut Turn, state: NodeState) {
        self.store.write(turn, state);
    }

    /// Records that a shard's journal is open.
    pub fn shard_opened(&mut self, from: ShardId, fresh: bool, holds: bool, seen: i64) {
        self.opened.insert(from, Opened { fresh, holds, seen });
    }

    /// Records how many partitions a shard's journal holds, and how many of them have an uncommitted tail.
    pub fn shard_hosts(&mut self, from: ShardId, all: u64, uncommitted: u64) {
        self.hosted.insert(from, Hosted { all, uncommitted });
    }

    /// Records that [`Step::Check`] has found nothing to refuse.
    pub fn metadata_checked(&mut self) {
        self.phase = Phase::Checked;
    }

    /// Records that a shard has moved all its outgoing partitions.
    pub fn shard_resharded(&mut self, from: ShardId) {
        if let Phase::Resharding(done) = &mut self.phase {
            done.insert(from);
        }
    }

    /// Advances the start as far as possible. `log` is the metadata log if it exists.
    pub fn advance(&mut self, turn: &mut Turn, log: Option<&Log>) -> Option<Step> {
        if self.store.running().is_some() {
            return None;
        }
        let state = self.store.state().unwrap_or_default();
        let config = turn.config;
        match &self.phase {
            _ if self.opened.len() <= usize::from(config.running) => {}
            Phase::Opening => return self.all_opened(turn, log),
            Phase::Checked => {
                if !self.notify_shards_ahead(turn, log.map_or(-1, Log::end)) {
                    self.begin_incarnation(turn);
                }
            }
            Phase::BeforeReshard => {
                self.phase = Phase::Resharding(BTreeSet::new());
                (0..config.running)
                    .for_each(|shard| turn.send_to_shard(ShardId(shard), ShardMessage::Rehome));
            }
            Phase::Resharding(done) if done.len() == usize::from(config.running) => {
                self.phase = Phase::AfterReshard;
                let resharded = NodeState {
                    journals: config.shards,
                    home: config.shards,
                    ..state
                };
                self.store.write(turn, resharded);
            }
            Phase::AfterReshard => {
                self.phase = Phase::Over;
                turn.broadcast(&ShardMessage::Reboot);
            }
            Phase::Joining => {
                self.phase = Phase::Over;
                return Some(Step::Join(state));
            }
            Phase::Checking | Phase::Resharding(_) | Phase::Over => {}
        }
        None
    }

    fn all_opened(&mut self, turn: &mut Turn, log: Option<&Log>) -> Option<Step> {
        let lost = self.find_loss(turn, log);
        let lost = lost.filter(|_| !planted!(turn, LostJournalIsNew));
        let refusal = || {
            let state = self.store.state()?;
            check_voters(turn.config, &state).or_else(|| self.check_shards(turn.config, &state))
        };
        if let Some(reason) = lost.or_else(refusal) {
            return Some(Step::Halt(reason));
        }
        // A new journal gets an empty first block before the local store counts it. From then on, a journal without a
        // block is a lost one.
        if self.opened.values().any(|journal| journal.fresh) {
            for (shard, _) in self.opened.iter().filter(|(_, journal)| journal.fresh) {
                turn.send_to_shard(*shard, ShardMessage::BeginJournal);
            }
            self.opened.retain(|_, journal| !journal.fresh);
            return None;
        }
        // With other voters the quorum restores what this copy of the metadata lacks.
        let voters = self.store.state().map(|it| it.voter_set.nodes);
        let voters = voters.filter(|it| !it.is_empty());
        let is_sole_voter =
            voters.as_deref().unwrap_or(turn.config.initial_voters()) == [turn.config.node];
        if is_sole_voter && log.is_some() {
            self.phase = Phase::Checking;
            return Some(Step::Check);
        }
        self.begin_incarnation(turn);
        None
    }

    /// Looks for lost files. A journal that is blank although it may hold partitions is lost data, and so is a missing
    /// metadata log or local store. Treating such a file as new would lose records silently, as in NATS #7556.
    fn find_loss(&self, turn: &Turn, log: Option<&Log>) -> Option<HaltCause> {
        let Some(state) = self.store.state() else {
            let used = self.opened.values().any(|it| it.holds);
            return used.then_some(HaltCause::LocalStoreLost);
        };
        let quorum = turn.config.quorum();
        let is_blank = |shard| self.opened.get(&shard).is_none_or(|it| it.fresh);
        if let Some(shard) =
            (0..state.journals).find(|it| *it >= quorum.0 || is_blank(ShardId(*it)))
        {
            return Some(HaltCause::JournalLost {
                path: format!("journal/shard-{shard}.ring").into(),
            });
        }
        let holds = self.opened.range(..quorum).any(|(_, it)| it.holds);
        if is_blank(quorum) || (holds && log.is_none_or(|log| log.end() == 0)) {
            return Some(HaltCause::JournalLost {
                path: "journal/metadata.ring".into(),
            });
        }
        let (led, _) = log?
            .epochs()
            .last()
            .filter(|(led, _)| *led > state.vote_epoch)?;
        Some(HaltCause::LocalStoreOutdated {
            vote_epoch: state.vote_epoch,
            log_epoch: *led,
        })
    }

    /// Returns the reason why the partitions cannot move to the configured number of shards, if any.
    fn check_shards(&self, config: &Config, state: &NodeState) -> Option<HaltCause> {
        if state.home == config.shards {
            return None;
        }
        // Resharding needs empty tails, and only committed batches can leave a tail.
        if self.hosted.values().any(|it| it.uncommitted > 0) {
            return Some(HaltCause::ShardCountFixed(state.home));
        }
        let partitions = self.hosted.values().map(|it| it.all).sum();
        let shards = config.shards;
        let capacity = journals_capacity(config);
        (partitions > capacity).then_some(HaltCause::TooManyPartitions {
            partitions,
            shards,
            capacity,
        })
    }

    /// Stores a new incarnation, or begins resharding if that must come first.
    fn begin_incarnation(&mut self, turn: &mut Turn) {
        let shards = turn.config.shards;
        let running = turn.config.running;
        let new = NodeState {
            journals: shards,
            home: shards,
            voters: voters_checksum(turn.config),
            ..NodeState::default()
        };
        let mut state = self.store.state().unwrap_or(new);
        if [running, state.journals, state.home] == [shards; 3] {
            self.phase = Phase::Joining;
            state.incarnation += 1;
            // The broker of a standalone directory has been its own quorum.
            state.is_voter |= state.voters == 0;
            state.voters = voters_checksum(turn.config);
        } else {
            self.phase = Phase::BeforeReshard;
            turn.note(ShardEvent::Resharding);
            // If the partitions are in the right journals already, nothing moves, and only empty journals are removed.
            if state.home != shards && !planted!(turn, LocalStoreOmitsReshard) {
                (state.journals, state.home) = (running, 0);
            }
        }
        self.store.write(turn, state);
    }

    /// Notifies the shards that have seen metadata beyond `offset` that it was rolled back, and waits for them again.
    /// Every start appends to the metadata log, so the log will pass their offsets, and their topics would then seem
    /// deleted. Returns whether there is such a shard.
    fn notify_shards_ahead(&mut self, turn: &mut Turn, offset: i64) -> bool {
        let before = self.opened.len();
        self.opened.retain(|shard, journal| {
            if journal.seen > offset {
                turn.send_to_shard(*shard, ShardMessage::MetadataEnds { offset });
            }
            journal.seen <= offset
        });
        self.opened.len() < before
    }
}

fn voters_checksum(config: &Config) -> u32 {
    crc32c::crc32c(&Vec::from_iter(
        config
            .initial_voters()
            .iter()
            .flat_map(|it| it.0.to_be_bytes()),
    ))
}

/// Returns the reason why a data directory with this state cannot start with the configured voters, if any.
fn check_voters(config: &Config, state: &NodeState) -> Option<HaltCause> {
    if state.voters == 0 {
        // A majority of other voters need not know what this broker has committed.
        return (config.initial_voters() != [config.node])
            .then_some(HaltCause::StandaloneDirectory);
    }
    // Once a leader has published the voter set, the config only says whom to contact.
    match state.voter_set.epoch {
        0 => (state.voters != voters_checksum(config)).then_some(HaltCause::OtherVoters),
        _ => (config.voters.is_empty() && state.voter_set.nodes != [config.node])
            .then_some(HaltCause::ClusterDirectory),
    }
}
