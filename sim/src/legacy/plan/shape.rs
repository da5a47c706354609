//! The plan of a seed. Each dimension is drawn under a key of its own, so that none depends on another and
//! one that is added moves none.

use super::{Choices, Clock, Ending, Fault, FaultKind, Feature, HOUR_US, Plan, Topic};

/// Three faults of four happen in this span, from the first start on, microseconds. The fourth comes later,
/// when retention looks for the first time and after.
const EARLY_US: u64 = 4_000_000;
const LATE_US: u64 = 12_000_000;

fn draw(seed: u64, dimension: &str) -> Choices {
    Choices::new(seed, dimension, 0)
}

impl Plan {
    /// The plan of a seed. One seed in sixteen has no faults, one in sixteen runs as tasks, three in
    /// eight end with damage beyond the bound, and in one of 24 hours pass: mostly more than a day.
    pub fn of(seed: u64) -> Plan {
        let clients = draw(seed, "clients").between(4, 8) as usize;
        let quiet = draw(seed, "quiet").chance(1, 16);
        let mut hours = draw(seed, "idle-hours");
        let idle_hours = match hours.below(72) {
            0 => hours.between(1, 20),
            1 | 2 => 25,
            _ => 0,
        };
        let has = |feature: &Feature| draw(seed, feature.name()).chance(1, 3);
        let mut faults = Vec::new();
        if !quiet {
            let kinds = FaultKind::ALL.iter();
            faults.extend(kinds.flat_map(|kind| faults_of(seed, *kind)));
            if idle_hours > 0 {
                faults.extend(later_faults(seed, idle_hours * HOUR_US));
            }
            faults.sort_by_key(|fault| (fault.at_us, fault.kind));
        }
        let mut last = draw(seed, "ending");
        let ending =
            (!quiet && last.chance(3, 8)).then(|| (last.pick(Ending::ALL), last.below(1 << 32)));
        let count = draw(seed, "topics").between(2, 3);
        Plan {
            seed,
            node: draw(seed, "node").below(3) as i32,
            clock: clock_of(seed),
            idle_hours,
            features: Feature::ALL.iter().copied().filter(has).collect(),
            shards: draw(seed, "shards").between(2, 4) as u16,
            topics: (0..count).map(|n| topic_of(seed, n, clients)).collect(),
            clients,
            operations: draw(seed, "operations").between(350, 500),
            tasks: draw(seed, "tasks").chance(1, 16),
            faults,
            ending,
            expect: Vec::new(),
        }
    }

    /// The broker's `Limits::through_bytes`.
    pub fn through_bytes(&self) -> u64 {
        match self.features.contains(&Feature::WriteThrough) {
            true => draw(self.seed, "through-bytes").pick(&[1, 300, 1_000]),
            false => 0,
        }
    }
}

/// Half of the machines have been up for up to a year, half are up to two seconds off, and half drift by as much
/// as NTP would put right.
fn clock_of(seed: u64) -> Clock {
    let within = |dimension, most: u64| {
        let mut choice = draw(seed, dimension);
        match choice.chance(1, 2) {
            true => choice.below(2 * most + 1) as i64 - most as i64,
            false => 0,
        }
    };
    Clock {
        uptime_s: within("uptime", 365 * 86_400).unsigned_abs(),
        skew_ms: within("skew", 2_000),
        drift_ppm: within("drift", 500),
    }
}

/// The faults of clients' second round, which begins then.
fn later_faults(seed: u64, from_us: u64) -> impl Iterator<Item = Fault> {
    let seed = draw(seed, "later-faults").below(u64::MAX);
    let faults = FaultKind::ALL
        .iter()
        .flat_map(move |kind| faults_of(seed, *kind));
    faults.map(move |fault| Fault {
        at_us: from_us + fault.at_us,
        ..fault
    })
}

fn faults_of(seed: u64, kind: FaultKind) -> Vec<Fault> {
    let mut choice = draw(seed, kind.name());
    let count = match kind {
        FaultKind::Crash | FaultKind::PowerLoss => choice.between(1, 3),
        FaultKind::LongStall => u64::from(choice.chance(1, 6)),
        FaultKind::Disconnect => choice.between(4, 10),
        FaultKind::Reshard | FaultKind::BrokenFolder | FaultKind::ForeignSegment => choice.below(3),
        FaultKind::WriteError
        | FaultKind::SyncError
        | FaultKind::ShortWrite
        | FaultKind::BootReadError
        | FaultKind::MisdirectedWrite
        | FaultKind::ListError
        | FaultKind::RenameError
        | FaultKind::SyncDirError
        | FaultKind::GrowthError
        | FaultKind::SealRot
        | FaultKind::SealLost
        | FaultKind::ClockJump => choice.below(2),
        _ => choice.between(1, 3),
    };
    let fault = |_| Fault {
        at_us: match choice.chance(3, 4) {
            // Among the early faults a crash would end nearly every wait before its timeout does.
            _ if kind == FaultKind::LongStall => EARLY_US + choice.below(500_000),
            true => choice.below(EARLY_US),
            false => choice.between(EARLY_US, LATE_US),
        },
        kind,
        value: choice.below(1 << 32),
    };
    (0..count).map(fault).collect()
}

/// Topic number `number`: the first has retention, by size or by time; the records of the second are
/// stamped by their producers or by the broker. The third may have `flush.*` configs, which must not weaken a sync.
fn topic_of(seed: u64, number: u64, clients: usize) -> Topic {
    let mut choice = Choices::new(seed, "topic", number);
    let partitions = choice.between(3, 5) as u32;
    let by_time = choice.chance(1, 2);
    let often = choice.chance(1, 2);
    let stamped = choice.chance(1, 2);
    let configs: &[(&str, &str)] = match number {
        0 if by_time => &[("retention.ms", "4000"), ("segment.ms", "1000")],
        0 => &[("retention.bytes", "40000")],
        1 if stamped => &[("message.timestamp.type", "LogAppendTime")],
        2 if clients > 4 && often => &[("flush.messages", "5"), ("flush.ms", "300")],
        2 if clients > 4 => &[("flush.messages", "20"), ("flush.ms", "300")],
        _ => &[],
    };
    let all = [("internal.segment.bytes", "12000")];
    let all = all.iter().chain(configs);
    Topic {
        partitions,
        configs: all.map(|(k, v)| (k.to_string(), v.to_string())).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of 2,000 seeds, those for which a dimension is so.
    fn where_so(so: impl Fn(&Plan) -> bool) -> Vec<bool> {
        (0..2_000).map(|seed| so(&Plan::of(seed))).collect()
    }

    #[test]
    fn no_two_dimensions_go_together() {
        let dimensions = [
            where_so(|plan| plan.faults.is_empty()),
            where_so(|plan| plan.tasks),
            where_so(|plan| plan.ending.is_some()),
            where_so(|plan| plan.topics[0].kept_ms().is_some()),
            where_so(|plan| plan.shards == 3),
            where_so(|plan| plan.idle_hours > 0),
            where_so(|plan| plan.clock.skew_ms > 0),
            where_so(|plan| plan.clock.drift_ppm > 0),
            where_so(|plan| plan.features.contains(&Feature::Bursts)),
            where_so(|plan| plan.features.contains(&Feature::JournalDisk)),
            where_so(|plan| plan.seed % 2 == 0),
        ];
        for (at, one) in dimensions.iter().enumerate() {
            for (to, other) in dimensions.iter().enumerate().skip(at + 1) {
                // Without faults nothing is damaged.
                if (at, to) == (0, 2) {
                    continue;
                }
                let count = |it: &[bool]| it.iter().filter(|so| **so).count();
                let both = one.iter().zip(other).filter(|(a, b)| **a && **b).count();
                let apart = count(one) as f64 * count(other) as f64 / 2_000.0;
                let off = (both as f64 - apart).abs();
                assert!(
                    off < 4.0 * apart.sqrt().max(1.0),
                    "{at} and {to}: {both} for {apart}"
                );
            }
        }
    }

    #[test]
    fn a_kind_of_fault_moves_no_other() {
        for seed in 0..50 {
            let plan = Plan::of(seed);
            for kind in FaultKind::ALL {
                let of_kind = |fault: &&Fault| fault.kind == *kind && fault.at_us < HOUR_US;
                let mut alone = faults_of(seed, *kind);
                alone.sort_by_key(|fault| fault.at_us);
                let found: Vec<Fault> = plan.faults.iter().filter(of_kind).copied().collect();
                assert!(
                    found.is_empty() || found == alone,
                    "{seed}: {}",
                    kind.name()
                );
            }
        }
    }
}
