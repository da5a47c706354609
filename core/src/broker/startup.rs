//! A start, as the quorum's shard leads it: all journals are open, the metadata is loaded, partitions move if the
//! number of shards has changed, the local store counts a new incarnation, and the broker registers.

use std::collections::{BTreeMap, BTreeSet};

use super::local_store::{LocalStore, NodeState};
use crate::config::Config;
use crate::contract::{HaltCause, NeighbourMessage, Note};
use crate::disk::DiskResult;
use crate::ids::{OpId, ShardId};
use crate::log::Log;
use crate::metadata::{partitions_max, store_settings, Image, Record, RegisterBrokerRecord};
use crate::turn::Turn;

/// What a start needs next.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// The metadata log is led in this epoch, and loaded. Nothing is appended before the vote is durable.
    Load(i32),
    /// It is: the epoch begins with this record.
    Register(Vec<Record>),
    /// In a cluster, in place of both: it takes part in the quorum, with these facts.
    Join(NodeState),
    /// The broker cannot go on.
    Halt(HaltCause),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// Waiting for every shard's journal.
    #[default]
    Opening,
    /// Waiting for the metadata, if there is any: a start that is refused has written nothing.
    Checking,
    /// Noting that partitions move.
    BeforeRehoming,
    /// They move; these shards are done.
    Rehoming(BTreeSet<ShardId>),
    /// Noting that they have moved. The broker is booted again then.
    AfterRehoming,
    /// Noting the incarnation and the vote.
    Voting,
    /// Nothing is left to do.
    Over,
}

/// A shard's journal as it was found.
#[derive(Clone, Copy, Debug)]
struct Opened {
    /// It has no block.
    fresh: bool,
    /// It holds partitions.
    holds: bool,
    /// The furthest metadata offset at which one of them was seen.
    seen: i64,
}

/// How far a start is.
#[derive(Clone, Debug, Default)]
pub(crate) struct Startup {
    phase: Phase,
    opened: BTreeMap<ShardId, Opened>,
    store: LocalStore,
}

impl Startup {
    /// Ask the disk for the local store.
    pub fn begin(&mut self, turn: &mut Turn) {
        self.store.open(turn);
    }

    /// The disk operation that it waits for.
    pub fn running(&self) -> Option<OpId> {
        self.store.running()
    }

    /// That has ended. Returns why the broker cannot go on, if so.
    pub fn disk_done(&mut self, turn: &mut Turn, result: DiskResult) -> Option<HaltCause> {
        self.store.done(turn, result).err()
    }

    /// What the local store holds, unless it is being written.
    pub fn durable(&self) -> Option<NodeState> {
        self.store.facts().filter(|_| self.running().is_none())
    }

    /// It is to hold these.
    pub fn store(&mut self, turn: &mut Turn, facts: NodeState) {
        self.store.write(turn, facts);
    }

    /// A shard's journal is open.
    pub fn shard_opened(&mut self, from: ShardId, fresh: bool, holds: bool, seen: i64) {
        self.opened.insert(from, Opened { fresh, holds, seen });
    }

    /// A shard holds nothing any more that is not at home there.
    pub fn shard_resharded(&mut self, from: ShardId) {
        if let Phase::Rehoming(done) = &mut self.phase {
            done.insert(from);
        }
    }

    /// Go on as far as it can. `log` is the metadata's, if there is one, and `image` what is loaded of it.
    pub fn advance(
        &mut self,
        turn: &mut Turn,
        log: Option<&Log>,
        image: Option<&Image>,
    ) -> Option<Step> {
        if self.store.running().is_some() {
            return None;
        }
        let (facts, config) = (self.store.facts().unwrap_or_default(), turn.config);
        match &self.phase {
            _ if self.opened.len() <= usize::from(config.running) => {}
            Phase::Opening => return self.all_opened(turn, log),
            Phase::Checking => return self.choose_way(turn, image?),
            Phase::BeforeRehoming => {
                self.phase = Phase::Rehoming(BTreeSet::new());
                (0..config.running)
                    .for_each(|shard| turn.tell(ShardId(shard), NeighbourMessage::Rehome));
            }
            Phase::Rehoming(done) if done.len() == usize::from(config.running) => {
                self.phase = Phase::AfterRehoming;
                let (journals, home) = (config.shards, config.shards);
                self.store.write(
                    turn,
                    NodeState {
                        journals,
                        home,
                        ..facts
                    },
                );
            }
            Phase::AfterRehoming => {
                self.phase = Phase::Over;
                turn.tell_all(&NeighbourMessage::Reboot);
            }
            Phase::Voting if !config.is_alone() => {
                self.phase = Phase::Over;
                return Some(Step::Join(facts));
            }
            Phase::Voting if log.is_none() => return Some(Step::Load(facts.vote_epoch)),
            Phase::Voting if image.is_some() => {
                self.phase = Phase::Over;
                let start = Record::RegisterBroker(RegisterBrokerRecord {
                    node: config.node,
                    directory: config.directory_id,
                    incarnation: facts.incarnation,
                });
                return Some(Step::Register(
                    [vec![start], store_settings(config, image?)].concat(),
                ));
            }
            Phase::Rehoming(_) | Phase::Voting | Phase::Over => {}
        }
        None
    }

    fn all_opened(&mut self, turn: &mut Turn, log: Option<&Log>) -> Option<Step> {
        let lost = self.what_is_lost(turn, log);
        let lost = lost.filter(|_| !planted!(turn, LostJournalIsNew));
        if let Some(reason) = lost.or_else(|| what_cannot_change(turn.config, self.store.facts()?))
        {
            return Some(Step::Halt(reason));
        }
        // A journal begins with a block of its own, before the local store counts it: from then on one without a block
        // is a lost one.
        if self.opened.values().any(|journal| journal.fresh) {
            for (shard, _) in self.opened.iter().filter(|(_, journal)| journal.fresh) {
                turn.tell(*shard, NeighbourMessage::BeginJournal);
            }
            self.opened.retain(|_, journal| !journal.fresh);
            return None;
        }
        self.phase = Phase::Checking;
        match log.filter(|_| turn.config.is_alone()) {
            Some(_) => Some(Step::Load(
                self.store.facts().unwrap_or_default().vote_epoch + 1,
            )),
            None => self.choose_way(turn, &Image::NONE),
        }
    }

    /// Unreadable is never absent (NATS #7556): a journal that is blank although it may hold something is lost data,
    /// and so is data that no metadata knows. The file's name and the reason.
    fn what_is_lost(&self, turn: &Turn, log: Option<&Log>) -> Option<HaltCause> {
        let Some(facts) = self.store.facts() else {
            let used = self.opened.values().any(|it| it.holds);
            return used.then_some(HaltCause::LocalStoreLost);
        };
        let quorum = turn.config.quorum();
        let is_blank = |shard| self.opened.get(&shard).is_none_or(|it| it.fresh);
        if let Some(shard) =
            (0..facts.journals).find(|it| *it >= quorum.0 || is_blank(ShardId(*it)))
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
            .filter(|(led, _)| *led > facts.vote_epoch)?;
        Some(HaltCause::LocalStoreOutdated {
            vote_epoch: facts.vote_epoch,
            log_epoch: *led,
        })
    }

    /// A new incarnation begins, unless partitions must move first.
    fn choose_way(&mut self, turn: &mut Turn, image: &Image) -> Option<Step> {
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
        let mut facts = self.store.facts().unwrap_or(new);
        let (all, most) = (image.partitions(), partitions_max(turn.config));
        let at_home = [running, facts.journals, facts.home] == [shards; 3];
        if !at_home && all > most {
            return Some(Step::Halt(HaltCause::TooManyPartitions {
                partitions: all,
                shards,
                capacity: most,
            }));
        }
        // In a cluster shards are told of no metadata before this start's registration.
        if turn.config.is_alone() && self.tell_shards_ahead(turn, image.offset()) {
            return None;
        }
        if at_home {
            self.phase = Phase::Voting;
            facts.incarnation += 1;
            // A broker that was alone has been its own quorum.
            facts.is_voter |= facts.voters == 0 && !turn.config.is_alone();
            facts.voters = voters_checksum(turn.config);
            if turn.config.is_alone() {
                (facts.vote_epoch, facts.voted_for) = (facts.vote_epoch + 1, turn.config.node);
            }
        } else {
            self.phase = Phase::BeforeRehoming;
            turn.out.notes.push(Note::Resharding);
            if !planted!(turn, LocalStoreOmitsReshard) && turn.config.is_alone() {
                (facts.journals, facts.home) = (running, 0);
            }
        }
        self.store.write(turn, facts);
        None
    }

    /// Shards that have seen metadata beyond this offset are told that it has gone back, and are waited for. Every
    /// start appends to it, so it will pass their offsets again, and their topics would then seem deleted. True if there
    /// are any.
    fn tell_shards_ahead(&mut self, turn: &mut Turn, offset: i64) -> bool {
        let before = self.opened.len();
        self.opened.retain(|shard, journal| {
            if journal.seen > offset {
                turn.tell(*shard, NeighbourMessage::MetadataEnds { offset });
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

/// Why a folder with these facts cannot start with this config.
fn what_cannot_change(config: &Config, facts: NodeState) -> Option<HaltCause> {
    match facts.voters {
        0 if config.is_alone() => None,
        // A majority of other voters need not know what this broker has committed.
        0 if config.voters != [config.node] => Some(HaltCause::StandaloneDirectory),
        1.. if config.is_alone() => Some(HaltCause::ClusterDirectory),
        // Once a leader has published the voter set, the config only says whom to contact.
        voters @ 1.. if voters != voters_checksum(config) && facts.voter_set.epoch == 0 => {
            Some(HaltCause::OtherVoters)
        }
        // Resharding needs empty tails, and only committed batches can leave a tail.
        _ if facts.home != config.shards => Some(HaltCause::ShardCountFixed(facts.home)),
        _ => None,
    }
}
