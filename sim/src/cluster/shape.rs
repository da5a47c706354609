//! The plan of a seed. Each seed has only some kinds of faults (swarm testing), and they come in bursts: what breaks a
//! protocol is the second fault, while it deals with the first.

use super::plan::{Cue, Fault, Kind, Plan, Target};
use crate::choices::Choices;

impl Plan {
    /// The plan of this seed.
    pub fn of_seed(seed: u64) -> Plan {
        let mut draw = Choices::new(seed, "cluster-plan", 0);
        let brokers = draw.pick(&[3, 3, 3, 3, 3, 3, 3, 5, 5, 7]);
        let mut plan = Plan {
            seed,
            brokers,
            shards: draw.pick(&[1, 1, 2, 3]),
            journal_kib: draw.pick(&[256, 256, 1024]),
            least_copies: draw.between(1, 2),
            hints_percent: draw.pick(&[0, 50, 100, 100]),
            latency_us: draw.pick(&[200, 1_000, 5_000, 20_000]),
            pace_ms: draw.pick(&[40, 100, 200, 400]),
            chaos_ms: draw.between(6, 24) * 1_000,
            dead: draw.pick(&[0, 0, brokers / 2]),
            faults: Vec::new(),
        };
        let mut kinds = vec![draw.pick(&[Kind::Crash, Kind::PowerLoss, Kind::Isolate])];
        kinds.extend((0..draw.between(1, 9)).map(|_| draw.pick(Kind::ALL)));
        // Where one copy may be the only one, no folder can be spared.
        kinds.retain(|kind| *kind != Kind::Wipe);
        if plan.least_copies > 1 && draw.chance(1, 2) {
            kinds.push(Kind::Wipe);
        }
        let mut at_ms = draw.pick(&[0, 1_000, 2_000, 2_000]);
        while at_ms < plan.chaos_ms {
            for _ in 0..draw.between(1, 5) {
                plan.faults.push(Fault {
                    at_ms,
                    kind: draw.pick(&kinds),
                    target: target(&mut draw, brokers),
                    for_ms: up_to_one_of(&mut draw, &[30, 300, 300, 2_000, 3_000, 5_000, 13_000]),
                    value: draw.below(10_000),
                });
                at_ms += up_to_one_of(&mut draw, &[4, 50, 400, 1_800]);
            }
            at_ms += draw.between(200, 4_000);
        }
        plan.faults.retain(|fault| fault.at_ms < plan.chaos_ms);
        plan
    }
}

fn up_to_one_of(draw: &mut Choices, bounds: &[u64]) -> u64 {
    let most = draw.pick(bounds);
    draw.between(most / 4, most)
}

fn target(draw: &mut Choices, brokers: u64) -> Target {
    match draw.below(12) {
        0 | 1 => Target::Node(draw.below(brokers) as usize),
        2 | 3 => Target::Controller,
        4 | 5 => Target::Leader,
        6 => Target::Follower,
        7 => Target::Same,
        _ => Target::Next(draw.pick(Cue::ALL)),
    }
}
