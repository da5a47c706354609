//! Runs the shards of one broker as madsim's tasks.

use super::report::Report;
use super::world::World;
use crate::kernel::Step;
pub use crate::kernel::tasks::Lives;
use crate::kernel::tasks::{Tasked, run};

/// A plan has one node.
impl Tasked for World {
    fn step(&mut self) -> Step {
        World::step(self)
    }

    fn nodes(&self) -> usize {
        1
    }

    fn life(&self, node: usize) -> Option<(u64, usize)> {
        World::life(self, node)
    }

    fn owed(&self, node: usize) -> Vec<usize> {
        World::owed(self, node).collect()
    }

    fn task_turn(&mut self, node: usize, life: u64, shard: usize) {
        World::task_turn(self, node, life, shard);
    }

    fn violate(&mut self, rule: &'static str, text: String) {
        World::violate(self, 0, rule, text);
    }
}

/// Run a world with its shards as tasks.
pub fn as_tasks(seed: u64, world: impl FnOnce() -> World) -> Report {
    let with_tasks = || {
        let mut world = world();
        world.leave_turns_to_tasks(0);
        world
    };
    run(seed, with_tasks, |world, _| world.finish(0))
}
