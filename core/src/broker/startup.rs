//! The start of a broker, which the quorum's shard leads. It waits for all journals, checks that nothing is lost, loads
//! the metadata, and reshards if the shard count has changed. The local store then counts a new incarnation, and the
//! broker registers.

use std::collections::{BTreeMap, BTreeSet};

use super::local_store::{LocalStore, NodeState};
use crate::config::Config;
use crate::contract::{HaltCause, ShardEvent, ShardMessage};
use crate::disk::DiskResult;
use crate::ids::{OpId, ShardId};
use crate::image::{Image, Record, RegisterBrokerRecord};
use crate::log::Log;
use crate::metadata::{partitions_max, store_settings};
use crate::turn::Turn;

/// What the shard must do next for the start.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// Standalone: lead the metadata log in this epoch, and load it. Nothing is appended before the vote is durable.
    Load(i32),
    /// Standalone: the vote is durable, so begin the epoch with these records.
    Register(Vec<Record>),
    /// In a cluster: join the quorum with this state.
    Join(NodeState),
    /// The broker must halt.
    Halt(HaltCause),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// Waiting for every shard's journal.
    #[default]
    Opening,
    /// Waiting for the metadata, if there is any, so that a refused start has written nothing.
    Checking,
    /// Storing that partitions are about to move.
    BeforeReshard,
    /// Partitions are moving, and these shards are done.
    Resharding(BTreeSet<ShardId>),
    /// Storing that they have moved. The broker then reboots.
    AfterReshard,
    /// Storing the incarnation and the vote.
    Voting,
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
    /// The highest metadata offset at which one of them saw its topic.
    seen: i64,
}

/// The progress of a start.
#[derive(Clone, Debug, Default)]
pub(crate) struct Startup {
    phase: Phase,
    opened: BTreeMap<ShardId, Opened>,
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

    /// That operation has completed. Returns the cause if the broker must halt.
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

    /// Records that a shard has moved all its outgoing partitions.
    pub fn shard_resharded(&mut self, from: ShardId) {
        if let Phase::Resharding(done) = &mut self.phase {
            done.insert(from);
        }
    }

    /// Advances the start as far as possible. `log` is the metadata log if it exists, and `image` its loaded state.
    pub fn advance(
        &mut self,
        turn: &mut Turn,
        log: Option<&Log>,
        image: Option<&Image>,
    ) -> Option<Step> {
        if self.store.running().is_some() {
            return None;
        }
        let (state, config) = (self.store.state().unwrap_or_default(), turn.config);
        match &self.phase {
            _ if self.opened.len() <= usize::from(config.running) => {}
            Phase::Opening => return self.all_opened(turn, log),
            Phase::Checking => return self.begin_incarnation(turn, image?),
            Phase::BeforeReshard => {
                self.phase = Phase::Resharding(BTreeSet::new());
                (0..config.running)
                    .for_each(|shard| turn.send_to_shard(ShardId(shard), ShardMessage::Rehome));
            }
            Phase::Resharding(done) if done.len() == usize::from(config.running) => {
                self.phase = Phase::AfterReshard;
                let (journals, home) = (config.shards, config.shards);
                self.store.write(
                    turn,
                    NodeState {
                        journals,
                        home,
                        ..state
                    },
                );
            }
            Phase::AfterReshard => {
                self.phase = Phase::Over;
                turn.broadcast(&ShardMessage::Reboot);
            }
            Phase::Voting if !config.is_alone() => {
                self.phase = Phase::Over;
                return Some(Step::Join(state));
            }
            Phase::Voting if log.is_none() => return Some(Step::Load(state.vote_epoch)),
            Phase::Voting if image.is_some() => {
                self.phase = Phase::Over;
                let start = Record::RegisterBroker(RegisterBrokerRecord {
                    node: config.node,
                    directory: config.directory_id,
                    incarnation: state.incarnation,
                });
                return Some(Step::Register(
                    [vec![start], store_settings(config, image?)].concat(),
                ));
            }
            Phase::Resharding(_) | Phase::Voting | Phase::Over => {}
        }
        None
    }

    fn all_opened(&mut self, turn: &mut Turn, log: Option<&Log>) -> Option<Step> {
        let lost = self.find_loss(turn, log);
        let lost = lost.filter(|_| !planted!(turn, LostJournalIsNew));
        if let Some(reason) = lost.or_else(|| check_config(turn.config, self.store.state()?)) {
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
        self.phase = Phase::Checking;
        match log.filter(|_| turn.config.is_alone()) {
            Some(_) => Some(Step::Load(
                self.store.state().unwrap_or_default().vote_epoch + 1,
            )),
            None => self.begin_incarnation(turn, &Image::NONE),
        }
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

    /// Stores a new incarnation, or begins resharding if that must come first.
    fn begin_incarnation(&mut self, turn: &mut Turn, image: &Image) -> Option<Step> {
        if let Some(fault) = image.fault() {
            return Some(Step::Halt(HaltCause::Metadata(format!(
                "journal/metadata: {fault}"
            ))));
        }
        let (shards, running) = (turn.config.shards, turn.config.running);
        let new = NodeState {
            journals: shards,
            home: shards,
            voters: voters_checksum(turn.config),
            ..NodeState::default()
        };
        let mut state = self.store.state().unwrap_or(new);
        let (all, most) = (image.partitions(), partitions_max(turn.config));
        let is_sharded = [running, state.journals, state.home] == [shards; 3];
        if !is_sharded && all > most {
            return Some(Step::Halt(HaltCause::TooManyPartitions {
                partitions: all,
                shards,
                capacity: most,
            }));
        }
        // In a cluster, shards get no metadata before this start's registration.
        if turn.config.is_alone() && self.notify_shards_ahead(turn, image.offset()) {
            return None;
        }
        if is_sharded {
            self.phase = Phase::Voting;
            state.incarnation += 1;
            // A standalone broker has been its own quorum.
            state.is_voter |= state.voters == 0 && !turn.config.is_alone();
            state.voters = voters_checksum(turn.config);
            if turn.config.is_alone() {
                (state.vote_epoch, state.voted_for) = (state.vote_epoch + 1, turn.config.node);
            }
        } else {
            self.phase = Phase::BeforeReshard;
            turn.out.notes.push(ShardEvent::Resharding);
            if !planted!(turn, LocalStoreOmitsReshard) && turn.config.is_alone() {
                (state.journals, state.home) = (running, 0);
            }
        }
        self.store.write(turn, state);
        None
    }

    /// Tells the shards that have seen metadata beyond `offset` that it was rolled back, and waits for them again.
    /// Every start appends to the metadata log, so it will pass their offsets, and their topics would then seem
    /// deleted. Returns true if there is such a shard.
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
        config.voters.iter().flat_map(|it| it.0.to_be_bytes()),
    ))
}

/// Why a data directory with this state cannot start with this config.
fn check_config(config: &Config, state: NodeState) -> Option<HaltCause> {
    match state.voters {
        0 if config.is_alone() => None,
        // A majority of other voters need not know what this broker has committed.
        0 if config.voters != [config.node] => Some(HaltCause::StandaloneDirectory),
        1.. if config.is_alone() => Some(HaltCause::ClusterDirectory),
        // Once a leader has published the voter set, the config only says whom to contact.
        voters @ 1.. if voters != voters_checksum(config) && state.voter_set.epoch == 0 => {
            Some(HaltCause::OtherVoters)
        }
        // Resharding needs empty tails, and only committed batches can leave a tail.
        _ if state.home != config.shards => Some(HaltCause::ShardCountFixed(state.home)),
        _ => None,
    }
}
