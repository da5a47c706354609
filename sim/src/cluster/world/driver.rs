//! Runs a world to its end: directly, inside madsim, or with each shard as a madsim task.

use std::time::Duration;

use super::{Options, World, catching_panics};
use crate::cluster::report::findings::{Findings, Verdict};
use crate::cluster::scenario::plan::Plan;
use crate::kernel::tasks::{self, Tasked};
use crate::kernel::{self, Step};

/// Runs a plan until its last phase ends or a rule is broken.
pub fn run(plan: &Plan, options: Options) -> Findings {
    run_until(World::new(plan, options), u64::MAX).findings
}

/// Runs a world to its end, or to `until_us`, and completes its findings.
pub fn run_until(mut world: World, until_us: u64) -> World {
    if world.plan.tasks > 0 {
        return on_a_new_thread(move || run_as_tasks(world, until_us));
    }
    world.judge(|world| step_until(world, until_us, |_| {}));
    world
}

/// Runs a plan like [`run`], but inside madsim, which exposes any use of a real clock, real randomness or a thread.
pub fn run_inside_madsim(plan: &Plan, options: Options) -> Findings {
    if plan.tasks > 0 {
        return run(plan, options);
    }
    let plan = plan.clone();
    on_a_new_thread(move || {
        let runtime = madsim::runtime::Runtime::with_seed_and_config(plan.seed, Default::default());
        runtime.block_on(async move {
            let mut world = World::new(&plan, options);
            world.judge(|world| step_until(world, u64::MAX, madsim::time::advance));
            world.findings
        })
    })
}

fn step_until(world: &mut World, until_us: u64, passed: impl Fn(Duration)) -> Verdict {
    while !world.is_over() && world.now_us < until_us {
        let before_us = world.now_us;
        world.step()?;
        passed(Duration::from_micros(world.now_us - before_us));
    }
    Ok(())
}

/// Runs `run` on a new thread, because madsim seeds the hash maps of a thread only once.
fn on_a_new_thread<T: Send + 'static>(run: impl FnOnce() -> T + Send + 'static) -> T {
    std::thread::spawn(run)
        .join()
        .expect("a world catches its own panics")
}

/// A world whose shards are madsim tasks, with its first violation.
struct WithTasks {
    world: World,
    until_us: u64,
    verdict: Verdict,
}

impl Tasked for WithTasks {
    fn step(&mut self) -> Step {
        let world = &mut self.world;
        let now_us = world.now_us;
        let next_us = world.queue.next_us();
        if self.verdict.is_err() || world.is_over() || now_us >= self.until_us {
            return Step::Over;
        }
        let mut nodes = world.nodes.iter();
        if nodes.any(|it| kernel::waits_for_tasks(it, now_us, next_us)) {
            return Step::Idle;
        }
        self.verdict = catching_panics(|| world.step());
        Step::Passed(world.now_us - now_us)
    }

    fn nodes(&self) -> usize {
        self.world.nodes.len()
    }

    fn life(&self, node: usize) -> Option<(u64, usize)> {
        let node = &self.world.nodes[node];
        node.is_up().then_some((node.life, node.shards.len()))
    }

    fn owed(&self, node: usize) -> Vec<usize> {
        self.world.nodes[node].owed.iter().copied().collect()
    }

    fn task_turn(&mut self, node: usize, life: u64, shard: usize) {
        let world = &mut self.world;
        if self.verdict.is_ok()
            && world.nodes[node].life == life
            && world.nodes[node].owed.remove(&shard)
        {
            self.verdict = catching_panics(|| {
                kernel::turn(&mut world.host(node), shard);
                world.broken.take().map_or(Ok(()), Err)
            });
        }
    }

    fn violate(&mut self, rule: &'static str, text: String) {
        self.verdict = Err((rule, text));
    }
}

fn run_as_tasks(mut world: World, until_us: u64) -> World {
    world.nodes.iter_mut().for_each(|it| it.has_tasks = true);
    let seed = world.plan.seed;
    let verdict = Ok(());
    tasks::run(
        seed,
        || WithTasks {
            world,
            until_us,
            verdict,
        },
        |ended, killed| {
            let mut world = ended.world.clone();
            world.findings.count_many("madsim-kill", killed);
            world.judge(|_| ended.verdict.clone());
            world
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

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
