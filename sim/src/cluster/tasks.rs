//! Runs a cluster with each broker process as a madsim node, and each shard as a task on it.
//!
//! The world still owns time, links and disks. It only marks a turn as due, and madsim's scheduler decides which of the
//! due shards goes first. When a process dies, madsim kills its node, and the next process gets a new one.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use madsim::runtime::Handle;
use madsim::task::{yield_now, NodeId};

use super::findings::{require, Verdict};
use super::node::Place;
use super::world::{catching_panics, World};

/// What the driver and the tasks share.
struct Shared {
    world: World,
    /// The first broken rule.
    verdict: Verdict,
    /// The tasks that wait for a turn.
    waiting: BTreeMap<Place, Waker>,
}

#[derive(Clone)]
struct Cell(Arc<Mutex<Shared>>);

impl Cell {
    fn with<R>(&self, act: impl FnOnce(&mut Shared) -> R) -> R {
        act(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Shared {
    fn attempt(&mut self, act: impl FnOnce(&mut World) -> Verdict) {
        if self.verdict.is_ok() {
            self.verdict = catching_panics(|| act(&mut self.world));
        }
    }
}

/// A shard's task: it takes a turn whenever one is due and the scheduler polls it.
async fn shard_task(cell: Cell, place: Place) {
    poll_fn(|context| {
        cell.with(|shared| {
            shared.attempt(|world| world.take_due_turn(place));
            shared.waiting.insert(place, context.waker().clone());
        });
        Poll::<()>::Pending
    })
    .await
}

/// The madsim node of each running process, by broker and life.
#[derive(Default)]
struct Processes(BTreeMap<(usize, u64), NodeId>);

impl Processes {
    /// Kills the nodes of processes that have died, and creates those of processes that have started.
    fn follow(&mut self, cell: &Cell) {
        let running: BTreeMap<(usize, u64), usize> = cell.with(|shared| {
            let nodes = shared
                .world
                .nodes
                .iter()
                .enumerate()
                .filter(|it| it.1.is_up());
            nodes
                .map(|(index, it)| ((index, it.life), it.shards.len()))
                .collect()
        });
        let handle = Handle::current();
        self.0.retain(|process, node| {
            let is_running = running.contains_key(process);
            if !is_running {
                handle.kill(*node);
                cell.with(|shared| shared.world.findings.count("madsim-kill"));
            }
            is_running
        });
        for ((node, life), shards) in running {
            self.0.entry((node, life)).or_insert_with(|| {
                let process = handle.create_node().name(format!("n{node}-{life}")).build();
                for shard in 0..shards {
                    process.spawn(shard_task(cell.clone(), Place { node, life, shard }));
                }
                process.id()
            });
        }
    }
}

impl World {
    /// Steps until turns are due and all other events of that microsecond have happened.
    fn step_to_turns(&mut self, until_us: u64) -> Verdict {
        while !self.is_over() && self.now_us < until_us {
            let has_due = self.due_turns.as_ref().is_some_and(|it| !it.is_empty());
            if has_due && self.queue.next_us() != Some(self.now_us) {
                break;
            }
            self.step()?;
        }
        Ok(())
    }

    fn take_due_turn(&mut self, place: Place) -> Verdict {
        let is_due = self.due_turns.as_mut().is_some_and(|it| it.remove(&place));
        match is_due && self.lives(place) {
            true => self.turn(place),
            false => Ok(()),
        }
    }

    /// The turns that are due in processes which still run.
    fn living_due_turns(&mut self) -> Vec<Place> {
        let mut due = self.due_turns.take().unwrap_or_default();
        due.retain(|it| self.lives(*it));
        Vec::from_iter(self.due_turns.insert(due).iter().copied())
    }
}

/// A ready task is polled within a few yields. After so many, a turn that is still due has no task.
const YIELDS_MAX: u32 = 1_000;

/// Runs a world to its end, or to `until_us`, and completes its findings.
pub async fn run(mut world: World, until_us: u64) -> World {
    world.due_turns = Some(Default::default());
    let (verdict, waiting) = (Ok(()), BTreeMap::new());
    let cell = Cell(Arc::new(Mutex::new(Shared {
        world,
        verdict,
        waiting,
    })));
    let (mut processes, mut now_us, mut yields) = (Processes::default(), 0, 0);
    loop {
        let is_over = cell.with(|shared| {
            if shared.world.living_due_turns().is_empty() {
                shared.attempt(|world| world.step_to_turns(until_us));
                yields = 0;
            }
            let due = shared.world.living_due_turns();
            shared.attempt(|_| {
                require!(yields < YIELDS_MAX, "no-task", "{due:?}");
                Ok(())
            });
            due.iter()
                .filter_map(|it| shared.waiting.remove(it))
                .for_each(Waker::wake);
            let before_us = std::mem::replace(&mut now_us, shared.world.now_us);
            madsim::time::advance(Duration::from_micros(now_us - before_us));
            shared.verdict.is_err() || shared.world.is_over() || now_us >= until_us
        });
        if is_over {
            break;
        }
        processes.follow(&cell);
        yields += 1;
        yield_now().await;
    }
    // A waker keeps its task, and each task keeps the shared world.
    drop(cell.with(|it| std::mem::take(&mut it.waiting)));
    let (mut world, verdict) = cell.with(|it| (it.world.clone(), it.verdict.clone()));
    world.judge(|_| verdict);
    world
}

#[cfg(test)]
mod tests {
    use crate::cluster::{run, Options, Plan};

    #[test]
    fn madsim_kills_each_process_that_dies_and_its_schedule_repeats() {
        let text = "sim 3\nshards 3\ntopic orders partitions=3\nat 1s crash n1 for 1s\nat 2500ms power-loss all\n";
        let run_of = |text: &str| {
            run(
                &text.parse::<Plan>().expect("it is valid"),
                Options::default(),
            )
        };
        let [first, second] = [(); 2].map(|()| run_of(&format!("{text}tasks 1")));
        assert_eq!(first.violation, None);
        assert_eq!(first.counters.get("madsim-kill"), Some(&4));
        assert_eq!(first.hash, second.hash);
        assert_ne!(first.hash, run_of(text).hash);
    }
}
