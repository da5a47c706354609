//! Runs each shard as a madsim task, on one madsim node per incarnation. A few per cent of the seeds do so.
//!
//! The world still owns time, links and disks. But a shard takes its turn when madsim's scheduler picks its task, in an
//! order that the simulator does not choose. A crash is `Handle::kill`, after which the runtime calls
//! [`Lives::reset_node`]. The next incarnation gets a fresh node, so no task of a dead one ever runs.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};
use std::time::Duration;

use madsim::plugin::{Simulator, simulator};
use madsim::rand::GlobalRng;
use madsim::runtime::{Handle, NodeHandle, Runtime};
use madsim::task::NodeId;
use madsim::time::TimeHandle;

use super::Step;

/// A madsim plugin that counts the nodes which madsim has reset.
#[derive(Debug, Default)]
pub struct Lives {
    reset: AtomicU64,
}

impl Simulator for Lives {
    fn new(_: &GlobalRng, _: &TimeHandle, _: &madsim::Config) -> Lives {
        Lives::default()
    }

    fn reset_node(&self, _: NodeId) {
        self.reset.fetch_add(1, Ordering::Relaxed);
    }
}

/// A world whose shards take their turns as tasks.
pub(crate) trait Tasked: Send + 'static {
    fn step(&mut self) -> Step;
    fn nodes(&self) -> usize;
    /// Returns the incarnation and the shard count of a node's process, if one is running.
    fn life(&self, node: usize) -> Option<(u64, usize)>;
    /// Returns the shards of a node that have a turn due.
    fn owed(&self, node: usize) -> Vec<usize>;
    /// Runs a shard's turn, if one is due in this incarnation.
    fn task_turn(&mut self, node: usize, life: u64, shard: usize);
    fn violate(&mut self, rule: &'static str, text: String);
}

struct Shared<W> {
    world: W,
    /// The tasks that wait for a turn, by node and shard.
    waiting: BTreeMap<(usize, usize), Waker>,
}

type Cell<W> = Arc<Mutex<Shared<W>>>;

fn with<W, R>(cell: &Cell<W>, act: impl FnOnce(&mut Shared<W>) -> R) -> R {
    act(&mut cell.lock().unwrap_or_else(PoisonError::into_inner))
}

/// Runs a shard's turn whenever one is due and the scheduler polls this task.
async fn shard_task(cell: Cell<impl Tasked>, node: usize, life: u64, shard: usize) {
    poll_fn(|context| {
        with(&cell, |shared| {
            shared.world.task_turn(node, life, shard);
            shared
                .waiting
                .insert((node, shard), context.waker().clone());
            Poll::<()>::Pending
        })
    })
    .await;
}

/// Yields once, so that the ready tasks run in the order that the scheduler draws.
async fn give_way() {
    let mut gave = false;
    poll_fn(|context| {
        if std::mem::replace(&mut gave, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// The madsim node of each running process, and the number of killed nodes.
#[derive(Default)]
struct Processes {
    running: BTreeMap<usize, ((u64, usize), NodeHandle)>,
    killed: u64,
}

impl Processes {
    /// Kills the madsim node of a dead process, creates one for a new process, and wakes the shards that are due.
    fn follow(&mut self, cell: &Cell<impl Tasked>, node: usize) {
        let process = with(cell, |shared| shared.world.life(node));
        let known = self.running.get(&node).map(|it| it.0);
        if known != process {
            if let Some((_, gone)) = self.running.remove(&node) {
                Handle::current().kill(gone.id());
                self.killed += 1;
            }
            with(cell, |shared| shared.waiting.retain(|it, _| it.0 != node));
        }
        if let Some((life, shards)) = process.filter(|_| known != process) {
            let handle = Handle::current()
                .create_node()
                .name(format!("n{node}-{life}"))
                .build();
            for shard in 0..shards {
                handle.spawn(shard_task(cell.clone(), node, life, shard));
            }
            self.running.insert(node, ((life, shards), handle));
        }
        with(cell, |Shared { world, waiting }| {
            let due = world.owed(node).into_iter();
            due.filter_map(|shard| waiting.remove(&(node, shard)))
                .for_each(Waker::wake);
        });
    }
}

/// Runs a world to its end. `finish` also gets the number of nodes that madsim has killed.
pub(crate) fn run<W: Tasked, R>(
    seed: u64,
    world: impl FnOnce() -> W,
    finish: impl FnOnce(&mut W, u64) -> R,
) -> R {
    let runtime = Runtime::with_seed_and_config(seed, madsim::Config::default());
    runtime.add_simulator::<Lives>();
    runtime.block_on(async move {
        let world = world();
        let waiting = BTreeMap::new();
        let nodes = world.nodes();
        let mut processes = Processes::default();
        let cell = Arc::new(Mutex::new(Shared { world, waiting }));
        loop {
            let step = with(&cell, |shared| shared.world.step());
            (0..nodes).for_each(|node| processes.follow(&cell, node));
            match step {
                Step::Over => break,
                Step::Idle => {}
                Step::Passed(time) => madsim::time::advance(Duration::from_micros(time)),
            }
            give_way().await;
        }
        let killed = processes.killed;
        let reset = simulator::<Lives>().reset.load(Ordering::Relaxed);
        with(&cell, |shared| {
            // Break the reference cycle: a waker keeps its task alive, and each task keeps the world alive.
            shared.waiting.clear();
            if reset != killed {
                shared.world.violate(
                    "madsim",
                    format!("{killed} nodes were killed, {reset} reset"),
                );
            }
            finish(&mut shared.world, killed)
        })
    })
}
