//! Steps a world to its end: plainly, inside madsim, or with its shards as madsim's tasks.

use std::future::Future;
use std::time::Duration;

use super::findings::Findings;
use super::plan::Plan;
use super::tasks;
use super::world::{Options, World};

/// Runs a plan until all has come to rest, or a rule is broken.
pub fn run(plan: &Plan, options: Options) -> Findings {
    run_until(World::new(plan, options), u64::MAX).findings
}

/// Runs a world to its end, or to `until_us`, and completes its findings.
pub fn run_until(mut world: World, until_us: u64) -> World {
    if world.plan.tasks > 0 {
        return in_madsim(world.plan.seed, move || tasks::run(world, until_us));
    }
    world.judge(|world| {
        while !world.is_over() && world.now_us < until_us {
            world.step()?;
        }
        Ok(())
    });
    world
}

/// Like [`run`], but inside madsim, whose clock follows the world's. A stray clock, draw or thread would show, or panic.
pub fn run_inside_madsim(plan: &Plan, options: Options) -> Findings {
    if plan.tasks > 0 {
        return run(plan, options);
    }
    let plan = plan.clone();
    let steps = |world: &mut World| {
        while !world.is_over() {
            let before_us = world.now_us;
            world.step()?;
            madsim::time::advance(Duration::from_micros(world.now_us - before_us));
        }
        Ok(())
    };
    in_madsim(plan.seed, move || async move {
        let mut world = World::new(&plan, options);
        world.judge(steps);
        world.findings
    })
}

/// Runs a future in a runtime on a new thread, because madsim seeds the hash maps of a thread only once.
fn in_madsim<F>(seed: u64, future: impl FnOnce() -> F + Send + 'static) -> F::Output
where
    F: Future<Output: Send> + 'static,
{
    let thread = std::thread::spawn(move || {
        let runtime = madsim::runtime::Runtime::with_seed_and_config(seed, Default::default());
        runtime.block_on(future())
    });
    thread.join().expect("a world catches its own panics")
}
