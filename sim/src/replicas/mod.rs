//! Tests replicas whose leaders change. A single broker never follows, truncates or unloads a ledger, so its world
//! misses that code. Here the core's `storage` and `ledger` modules run on the simulated disk with its faults.
//! `acts.rs` plays the other two brokers, and `model.rs` judges the result. One partition holds the toy ledger of
//! `counters.rs`. The others hold producers' batches, with gaps in their offsets.
//!
//! Every single-broker seed has such a run after its main one. The run depends only on the seed: it has no plan, is not
//! in the trace, and cannot be shrunk. It has no network and no election protocol either.

mod acts;
mod counters;
mod model;
mod process;
#[cfg(test)]
mod stories;

use std::collections::BTreeMap;

use seedlog_core::config::Knobs;
use seedlog_core::contract::Note;
use seedlog_core::ids::{PartitionId, Uuid};
use seedlog_core::ledger::Event;
use seedlog_core::metadata::TopicConfig;
use seedlog_core::partition::{CommitRule, Replica};
use seedlog_core::seed::Seed;
use seedlog_core::storage::Released;
use seedlog_core::time::{Instant, Now};

use crate::choices::Choices;
use crate::disk::{SimDisk, path_of};
use crate::draws::Draws;
use model::{Broken, Model, same};
use process::Process;

const STEPS: usize = 2_000;
/// The index of the ledger's partition.
const LEDGER: usize = 0;

fn id(index: usize) -> PartitionId {
    PartitionId {
        topic: Uuid([7; 16]),
        index: index as u32,
    }
}

struct Run {
    choices: Choices,
    knobs: Knobs,
    disk: SimDisk,
    process: Process,
    models: [Model; 3],
    /// The time at which the ledger was last loaded.
    loaded_at: Instant,
    marks: BTreeMap<&'static str, u64>,
}

/// Runs this seed with this `Limits::through_bytes`. Returns the counts of notable events by name.
///
/// # Errors
/// Returns the first broken rule with a description.
pub fn run(
    seed: u64,
    knobs: Knobs,
    through_bytes: u64,
) -> Result<BTreeMap<&'static str, u64>, Broken> {
    let mut run = Run::new(seed, knobs, through_bytes);
    for step in 0..=STEPS {
        let done = if step < STEPS {
            run.step()
        } else {
            run.finish()
        };
        done.map_err(|(rule, text)| (rule, format!("replicas, step {step}: {text}")))?;
    }
    Ok(run.marks)
}

impl Run {
    fn new(seed: u64, knobs: Knobs, through_bytes: u64) -> Run {
        let mut choices = Choices::new(seed, "replicas", 0);
        let rules = [CommitRule::InSync, CommitRule::Majority];
        Run {
            process: Process::boot(Seed(choices.seed()), Now::default(), knobs, through_bytes),
            models: [choices.below(2) as usize, 0, 1].map(|rule| Model::new(rules[rule])),
            choices,
            knobs,
            disk: SimDisk::default(),
            loaded_at: Instant(0),
            marks: BTreeMap::new(),
        }
    }

    fn mark(&mut self, name: &'static str) {
        *self.marks.entry(name).or_default() += 1;
    }

    fn replica(&self, index: usize) -> &Replica {
        self.process
            .storage
            .replica(id(index))
            .expect("all are hosted once the process is open")
    }

    fn pass(&mut self, millis: u64) {
        let now = &mut self.process.lanes.now;
        (now.mono, now.wall_ms) = (now.mono.plus_millis(millis), now.wall_ms + millis as i64);
    }

    /// Completes the oldest in-flight disk operation of a random file. Returns false if there is none.
    fn disk_step(&mut self) -> bool {
        let Process {
            lanes,
            storage,
            ledgers,
            may_halt,
            ..
        } = &mut self.process;
        let ops = &mut lanes.out.disk;
        let Some(drawn) = ops.get(self.choices.below(ops.len().max(1) as u64) as usize) else {
            return false;
        };
        let first = ops
            .iter()
            .position(|op| path_of(&op.request) == path_of(&drawn.request));
        let op = ops.remove(first.unwrap_or(0));
        let result = self.disk.run(&op.request);
        let struck = !std::mem::take(&mut self.disk.fired).is_empty();
        *may_halt |= struck
            && result.is_err()
            && (!storage.is_ready() || path_of(&op.request).starts_with("journal"));
        match ledgers.reads(op.op).and_then(|id| storage.replica_mut(id)) {
            Some(replica) => {
                ledgers.read_done(&mut lanes.turn(), replica, result);
                self.mark("ledger-cold-read");
            }
            None => storage.disk_done(&mut lanes.turn(), op.op, result),
        }
        true
    }

    /// Kills the process, also cuts the power if `cut` is set, and starts a new process.
    fn crash(&mut self, cut: bool) {
        let mut draws = Draws::new(self.choices.below(u64::MAX));
        let open = Vec::from_iter(self.process.lanes.out.disk.drain(..).map(|op| op.request));
        self.disk.abandon(&open, &mut draws);
        if cut {
            self.disk.power_loss(&mut draws);
        }
        self.disk.fired.clear();
        self.process = Process::boot(
            Seed(self.choices.seed()),
            self.process.lanes.now,
            self.knobs,
            self.process.lanes.config.limits.through_bytes,
        );
    }

    fn open(&mut self) -> Result<(), Broken> {
        let Process {
            lanes,
            storage,
            open,
            ..
        } = &mut self.process;
        *open = true;
        for (index, model) in self.models.iter_mut().enumerate() {
            let config = TopicConfig {
                // Write-through needs a segment that has space left.
                segment_bytes: match lanes.config.limits.through_bytes {
                    0 | 1_000 => 3_000,
                    _ => 30_000,
                },
                internal_segment: true,
                ..TopicConfig::default()
            };
            storage.host(
                &lanes.turn(),
                id(index),
                format!("topics/a-{index}"),
                config,
            );
            storage
                .replica(id(index))
                .map_or(Ok(()), |replica| model.recovered(replica, &self.disk))?;
            (model.epoch, model.empty_epoch) = (model.epoch + 1, None);
            storage.resign(id(index), model.epoch);
        }
        Ok(())
    }

    /// Passes on the events of storage and of the ledger, as a shard does after every input, and judges them.
    fn deliver(&mut self) -> Result<(), Broken> {
        if let Some(halt) = self.process.lanes.out.halt.take() {
            same("halt", (!self.process.may_halt).then_some(halt), None)?;
            self.crash(false);
        }
        if self.process.storage.is_ready() && !self.process.open {
            self.open()?;
        }
        let Process {
            lanes,
            storage,
            ledgers,
            open: true,
            ..
        } = &mut self.process
        else {
            return Ok(());
        };
        while let Some(released) = storage.next_released() {
            if matches!(released, Released::Visible { id: of, .. } if of == id(LEDGER)) {
                ledgers.follow(&lanes.turn(), id(LEDGER), storage.replica(id(LEDGER)));
            }
        }
        for (model, replica) in self.models.iter_mut().zip(storage.replicas()) {
            model.look(replica)?;
        }
        while let Some((_, event)) = self.process.ledgers.next_event() {
            let model = &mut self.models[LEDGER];
            match event {
                Event::Loaded => self.loaded_at = self.process.lanes.now.mono,
                Event::Failed(reason) => return Err(("ledger", reason)),
                Event::Committed(end, _) => same("ledger-early", end, end.min(model.committed))?,
                Event::Snapshot(start) => {
                    model.start = model.start.max(start);
                    self.process
                        .storage
                        .stage_log_start(id(LEDGER), start, None);
                    self.mark("ledger-snapshot");
                }
                Event::Reply(call, response) => {
                    same("ledger", response, call.response)?;
                    same(
                        "ledger-early",
                        (model.epoch, model.committed.min(call.rests_on)),
                        (call.epoch, call.rests_on),
                    )?;
                    self.process.unanswered -= 1;
                }
                Event::Parked(call) => return Err(("ledger", format!("{call:?} is not answered"))),
                Event::Refused(..) => self.process.unanswered -= 1,
                Event::Maybe(call) => {
                    same("ledger", call.epoch < model.epoch, true)?;
                    self.process.unanswered -= 1;
                    self.mark("ledger-maybe");
                }
            }
        }
        Ok(())
    }

    /// Ends a turn.
    fn settle(&mut self) -> Result<(), Broken> {
        let Process {
            lanes,
            storage,
            ledgers,
            ..
        } = &mut self.process;
        if let Some(replica) = ledgers.to_load().and_then(|id| storage.replica(id)) {
            ledgers.load(&mut lanes.turn(), replica);
        }
        storage.settle(&mut lanes.turn(), false);
        if storage.is_ready() {
            storage.check();
        }
        let notes = std::mem::take(&mut lanes.out.notes);
        if notes.contains(&Note::Carried) {
            self.mark("replica-carried");
        }
        if notes
            .iter()
            .any(|it| matches!(it, Note::WrittenThrough { .. }))
        {
            self.mark("replica-written-through");
        }
        self.deliver()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seed_count::seed_count;

    /// These seeds are short, so the tests run more of them.
    fn seeds() -> std::ops::Range<u64> {
        0..5 * seed_count()
    }

    #[test]
    fn the_model_of_a_replica_finds_its_planted_bugs() {
        use seedlog_core::planted::Bug;
        for bug in [
            Bug::StaleBlockCoversNewBatches,
            Bug::ManifestOmitsEpochAtEnd,
            Bug::ReplaySkipsEpochStart,
            Bug::CountProgressOfOldEpoch,
            Bug::TruncatedDuringWriteThrough,
        ] {
            let fails = |seed: u64, knobs| {
                !matches!(
                    std::panic::catch_unwind(|| run(seed, knobs, seed % 2)),
                    Ok(Ok(_))
                )
            };
            let seed = (0..2_000).find(|it| fails(*it, Knobs::with(bug)));
            assert!(
                seed.is_some_and(|it| !fails(it, Knobs::default())),
                "{bug:?}"
            );
        }
    }

    #[test]
    fn replicas_and_the_toy_ledger_hold_while_leaders_change() {
        // The fixed seeds cover two cases. A truncation or a carry-forward must not wait for journal space while it
        // pins the block that would free some. In the last seed, a block cut off as torn is whole at the next start.
        for seed in seeds().chain([10219701923504, 921347668660, 612271408617]) {
            assert_eq!(run(seed, Knobs::default(), 0).err(), None, "seed {seed}");
        }
        assert_eq!(run(7, Knobs::default(), 0), run(7, Knobs::default(), 0));
    }

    #[test]
    fn they_hold_where_batches_are_written_through() {
        let mut count = 0;
        for seed in seeds() {
            let marks = run(seed, Knobs::default(), 1 + seed % 2 * 300);
            assert_eq!(marks.as_ref().err(), None, "seed {seed}");
            count += marks.map_or(0, |it| {
                it.get("replica-written-through").copied().unwrap_or(0)
            });
        }
        assert!(count > 10 * seeds().end, "{count}");
    }
}
