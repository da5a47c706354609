//! A start, as shard 0 leads it: all journals are open, a new data folder is marked as used, partitions move if the
//! number of shards has changed, and a new incarnation begins.

use std::collections::{BTreeMap, BTreeSet};

use crate::contract::{NeighbourMessage, Note};
use crate::ids::ShardId;
use crate::metadata::{partitions_max, Image, IncarnationRecord, Record, ShardsRecord};
use crate::turn::Turn;

/// What a start needs next.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// These go into the metadata log; [`Startup::recorded`] follows.
    Record(Vec<Record>),
    /// The data folder is to say that the broker has started; [`Startup::founded`] follows.
    WriteFounded,
    /// The broker cannot go on.
    Halt(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// Waiting for every shard's journal.
    #[default]
    Opening,
    /// Noting in the data folder that the broker has started.
    Founding,
    /// Noting that partitions move.
    BeforeRehoming,
    /// They move; these shards are done.
    Rehoming(BTreeSet<ShardId>),
    /// Noting that they have moved. The broker is booted again then.
    AfterRehoming,
    /// An incarnation of the broker has begun.
    Started,
}

/// A shard's journal as it was found.
#[derive(Clone, Copy, Debug)]
struct Opened {
    /// It has no block.
    fresh: bool,
    /// It holds partitions.
    holds: bool,
}

/// How far a start is. `metadata` in its methods is what was read back.
#[derive(Clone, Debug, Default)]
pub(crate) struct Startup {
    phase: Phase,
    opened: BTreeMap<ShardId, Opened>,
    /// A file in the data folder says that the broker has started before.
    founded: bool,
}

fn shards_record(journals: u16, home: u16) -> Record {
    Record::Shards(ShardsRecord { journals, home })
}

impl Startup {
    /// The data folder says whether the broker has started before.
    pub fn founded_before(&mut self, founded: bool) {
        self.founded = founded;
    }

    /// It says so now.
    pub fn founded(&mut self, turn: &mut Turn, metadata: &Image) -> Step {
        self.founded = true;
        self.begin(turn, metadata)
    }

    /// A shard's journal is open. Once all are, the start goes on.
    pub fn shard_opened(
        &mut self,
        turn: &mut Turn,
        metadata: &Image,
        from: ShardId,
        (fresh, holds): (bool, bool),
    ) -> Option<Step> {
        self.opened.insert(from, Opened { fresh, holds });
        if self.opened.len() < usize::from(turn.config.running) || self.phase != Phase::Opening {
            return None;
        }
        let lost = self.what_is_lost(metadata);
        if let Some(reason) = lost.filter(|_| !turn.config.knobs.lost_is_new) {
            return Some(Step::Halt(reason));
        }
        // A journal begins with a block of its own, before the metadata knows of it: from then on one without a block
        // is a lost one.
        if self.opened.values().any(|journal| journal.fresh) {
            for (shard, _) in self.opened.iter().filter(|(_, journal)| journal.fresh) {
                turn.tell(*shard, NeighbourMessage::BeginJournal);
            }
            self.opened.retain(|_, journal| !journal.fresh);
            return None;
        }
        if !self.founded {
            self.phase = Phase::Founding;
            return Some(Step::WriteFounded);
        }
        Some(self.begin(turn, metadata))
    }

    /// Unreadable is never absent (NATS #7556): a journal that is blank although it may hold something is lost data,
    /// and so is data that no metadata knows. The file's name and the reason.
    fn what_is_lost(&self, metadata: &Image) -> Option<String> {
        let journals = metadata.journals.max(u16::from(self.founded));
        let blank = |shard: &u16| self.opened.get(&ShardId(*shard)).is_none_or(|it| it.fresh);
        if let Some(shard) = (0..journals).find(blank) {
            return Some(format!(
                "journal/shard-{shard}.ring: it is missing or blank"
            ));
        }
        let (shard, _) = self
            .opened
            .iter()
            .find(|(_, it)| metadata.journals == 0 && it.holds)?;
        let text = "holds partitions, but the metadata in journal/shard-0.ring is missing or blank";
        Some(format!("journal/shard-{}.ring: {text}", shard.0))
    }

    /// All journals are open: a new incarnation begins, unless partitions must move first.
    fn begin(&mut self, turn: &mut Turn, metadata: &Image) -> Step {
        let (shards, running) = (turn.config.shards, turn.config.running);
        let at_home = (metadata.journals, metadata.home) == (shards, shards);
        let new = metadata.journals == 0;
        if running == shards && (at_home || new) {
            self.phase = Phase::Started;
            let number = metadata.incarnation + 1;
            let begun = Record::Incarnation(IncarnationRecord { number });
            let count = new.then(|| shards_record(shards, shards));
            return Step::Record(count.into_iter().chain([begun]).collect());
        }
        self.phase = Phase::BeforeRehoming;
        let (all, most) = (metadata.partitions, partitions_max(turn.config));
        if all > most {
            return Step::Halt(format!(
                "{all} partitions cannot move to {shards} journals, which have room for {most}: start with more \
                 shards, or with a larger --journal-max-bytes"
            ));
        }
        turn.out.notes.push(Note::Resharding);
        Step::Record(vec![shards_record(running, 0)])
    }

    /// A shard holds nothing any more that is not at home there.
    pub fn shard_rehomed(&mut self, turn: &Turn, from: ShardId) -> Option<Step> {
        let Phase::Rehoming(done) = &mut self.phase else {
            return None;
        };
        done.insert(from);
        if done.len() < usize::from(turn.config.running) {
            return None;
        }
        self.phase = Phase::AfterRehoming;
        let shards = turn.config.shards;
        Some(Step::Record(vec![shards_record(shards, shards)]))
    }

    /// Metadata records are durable.
    pub fn recorded(&mut self, turn: &mut Turn) {
        let message = match self.phase {
            Phase::BeforeRehoming => {
                self.phase = Phase::Rehoming(BTreeSet::new());
                NeighbourMessage::Rehome
            }
            Phase::AfterRehoming => NeighbourMessage::Reboot,
            Phase::Opening | Phase::Founding | Phase::Rehoming(_) | Phase::Started => return,
        };
        turn.tell_all(turn.config.running, &message);
    }

    /// Metadata that is durable may be published, and clients served.
    pub fn has_started(&self) -> bool {
        self.phase == Phase::Started
    }
}
