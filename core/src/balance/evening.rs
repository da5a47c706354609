//! The steps that balance brokers: racks first, then the number of replicas, then bytes, then preferred leaders.
//!
//! No step undoes an earlier one. The first two move the fewest replicas possible, unless racks prevent that. Balancing
//! bytes with the fewest moves is a bin packing problem, so that step greedily takes the best exchange.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::{BrokerState, Load, Planner};
use crate::ids::NodeId;

/// A move chooses among at most this many partitions, so that a plan's time is linear in its moves.
const SAMPLE: usize = 256;
/// Two brokers are balanced in bytes if they differ by at most the larger load divided by this.
const BYTES_TOLERANCE: u64 = 20;
/// The smallest difference in bytes that can justify a move.
const BYTES_MIN: u64 = 1 << 20;
/// An exchange must shift at least the size of the larger replica divided by this.
const GAIN_MIN: u64 = 10;

impl Planner {
    /// Moves replicas until the brokers that are up have equal replica counts and about equal bytes.
    pub fn balance_replicas(&mut self) {
        self.spread_over_racks();
        self.even_out(|it| it.replicas, |_| 1, Planner::move_one);
        let tolerance = |bytes: u64| (bytes / BYTES_TOLERANCE).max(BYTES_MIN);
        self.even_out(|it| it.bytes, tolerance, Planner::exchange);
    }

    /// Reorders replica lists until the brokers that are up have equal numbers of preferred leaders, in total and for
    /// each topic. No data is copied.
    pub fn balance_leaders(&mut self) {
        let up = self.up();
        let mut has_changed = true;
        while std::mem::take(&mut has_changed) {
            self.even_out(|it| it.leaders, |_| 1, Planner::hand_over_one);
            for (from, to) in up
                .iter()
                .flat_map(|from| up.iter().map(move |to| (*from, *to)))
            {
                has_changed |= from != to && self.spread_leaders(from, to);
            }
        }
    }

    fn up(&self) -> Vec<NodeId> {
        let up = self.brokers.iter();
        up.filter_map(|(node, it)| (it.state == BrokerState::Up).then_some(*node))
            .collect()
    }

    /// Applies `step` to the two brokers that differ most, until it can improve no pair that exceeds the tolerance.
    fn even_out(
        &mut self,
        measure: fn(&Load) -> u64,
        tolerance: impl Fn(u64) -> u64,
        step: fn(&mut Planner, NodeId, NodeId) -> bool,
    ) {
        let up = self.up();
        // A failed search reads all of a broker's partitions, so a stuck pair is retried only once per round.
        let mut stuck = BTreeSet::new();
        let mut has_stepped = false;
        while !self.is_full() {
            let pairs = up
                .iter()
                .flat_map(|from| up.iter().map(move |to| (*from, *to)));
            let uneven = pairs.filter(|it| !stuck.contains(it)).filter_map(|pair| {
                let [more, less] = [pair.0, pair.1].map(|it| measure(&self.brokers[&it].load));
                (more > less + tolerance(more)).then(|| (more - less, pair))
            });
            match uneven.min_by_key(|it| Reverse(it.0)) {
                Some((_, (from, to))) if step(self, from, to) => has_stepped = true,
                Some((_, pair)) => drop(stuck.insert(pair)),
                None if std::mem::take(&mut has_stepped) => stuck.clear(),
                None => return,
            }
        }
    }

    /// Gives each partition a replica in every rack before any rack has two (KIP-36).
    fn spread_over_racks(&mut self) {
        let up = self.up();
        // While racks are being configured one broker at a time, every partition would move to the first rack.
        if up.iter().any(|it| self.brokers[it].rack.is_none()) {
            return;
        }
        for index in 0..self.partitions.len() {
            while self.partitions[index].is_settled && !self.is_full() {
                let replicas = &self.partitions[index].replicas;
                let held = |node: &&NodeId| self.brokers[*node].load.replicas;
                let in_rack = |node: &NodeId| self.in_rack_of(*node, replicas);
                let crowded = replicas.iter().filter(|it| in_rack(it) > 1);
                let vacant = up.iter().filter(|it| in_rack(it) == 0);
                match crowded.max_by_key(held).zip(vacant.min_by_key(held)) {
                    Some((&from, &to)) => self.replace(index, from, to),
                    None => break,
                }
            }
        }
    }

    /// Whether a partition's replica may move from `from` to `to` without worsening its spread over racks.
    fn may_move(&self, index: usize, from: NodeId, to: NodeId) -> bool {
        let partition = &self.partitions[index];
        let in_rack = |node| self.in_rack_of(node, &partition.replicas);
        partition.is_settled
            && !partition.replicas.contains(&to)
            && (self.brokers[&from].rack == self.brokers[&to].rack || in_rack(to) < in_rack(from))
    }

    fn replace(&mut self, index: usize, from: NodeId, to: NodeId) {
        let replicas = self.partitions[index].replicas.iter();
        let replicas = replicas.map(|it| if *it == from { to } else { *it });
        self.set(index, replicas.collect());
    }

    /// Returns up to `size` of a broker's partitions that are `wanted`. Successive samples begin at scattered indexes.
    fn sample(
        &mut self,
        node: NodeId,
        size: usize,
        wanted: impl Fn(&Planner, usize) -> bool,
    ) -> Vec<usize> {
        // A large prime visits every index before it repeats one.
        self.cursor = (self.cursor + 1_000_003) % self.partitions.len().max(1);
        let held = &self.brokers[&node].partitions;
        let all = held.range(self.cursor..).chain(held.range(..self.cursor));
        let wanted = all.copied().filter(|it| wanted(self, *it));
        wanted.take(size).collect()
    }

    /// Returns by how much the first broker of `pair` exceeds the second in `measure`, for this partition's topic.
    fn topic_surplus(&self, index: usize, pair: [NodeId; 2], measure: fn(&Load) -> u64) -> i64 {
        let topic = self.partitions[index].topic;
        let [from, to] = pair.map(|it| self.brokers[&it].by_topic.get(&topic).map_or(0, measure));
        from as i64 - to as i64
    }

    /// Moves one replica. Prefers the size that would also balance the two brokers' bytes if all their moves had it.
    fn move_one(&mut self, from: NodeId, to: NodeId) -> bool {
        let [more, less] = [from, to].map(|it| self.brokers[&it].load);
        let ideal = more.bytes.saturating_sub(less.bytes) / (more.replicas - less.replicas);
        let candidates = self.sample(from, SAMPLE, |planner, it| planner.may_move(it, from, to));
        let best = candidates.into_iter().min_by_key(|index| {
            let surplus = self.topic_surplus(*index, [from, to], |it| it.replicas);
            let misfit = self.partitions[*index].bytes.abs_diff(ideal) / BYTES_MIN;
            (misfit, Reverse(surplus))
        });
        best.map(|index| self.replace(index, from, to)).is_some()
    }

    /// Exchanges a replica of `from` for a smaller one of `to`, or for none if `from` has more replicas.
    fn exchange(&mut self, from: NodeId, to: NodeId) -> bool {
        // A sample may miss the few large partitions.
        self.exchange_among(from, to, SAMPLE) || self.exchange_among(from, to, usize::MAX)
    }

    fn exchange_among(&mut self, from: NodeId, to: NodeId, sample: usize) -> bool {
        let [more, less] = [from, to].map(|it| self.brokers[&it].load);
        let [offers, mut returns] = [(from, to), (to, from)].map(|(from, to)| {
            let movable = self.sample(from, sample, |planner, it| planner.may_move(it, from, to));
            Vec::from_iter(
                movable
                    .into_iter()
                    .map(|it| (self.partitions[it].bytes, Some(it))),
            )
        });
        let gap = more.bytes - less.bytes;
        returns.extend((more.replicas > less.replicas).then_some((0, None)));
        returns.sort_unstable();
        let exchanges = offers.into_iter().flat_map(|(bytes, index)| {
            let at = returns.partition_point(|it| it.0 + gap / 2 < bytes);
            let nearest = returns.iter().skip(at.saturating_sub(1)).take(2);
            nearest.filter_map(move |(back_bytes, back)| {
                let gain = bytes.checked_sub(*back_bytes)?;
                let is_worth = (1..gap).contains(&gain) && gain >= bytes / GAIN_MIN;
                is_worth.then_some((gap.abs_diff(2 * gain), bytes, index?, *back))
            })
        });
        let Some((_, _, index, back)) = exchanges.min() else {
            return false;
        };
        if back.is_some() && self.originals.len() + 2 > self.changes_max {
            return false;
        }
        self.replace(index, from, to);
        back.into_iter().for_each(|it| self.replace(it, to, from));
        true
    }

    /// Makes `to` the preferred leader of one partition in place of `from`.
    fn hand_over_one(&mut self, from: NodeId, to: NodeId) -> bool {
        let candidates = self.sample(from, SAMPLE, |planner, it| {
            planner.may_hand_over(it, from, to)
        });
        let best = candidates.into_iter().max_by_key(|index| {
            let surplus = self.topic_surplus(*index, [from, to], |it| it.leaders);
            (surplus, self.originals.contains_key(index))
        });
        best.map(|index| self.prefer(index, to)).is_some()
    }

    /// Moves preferred leaders to `to`, for each topic of which `from` leads too many partitions. Unless `from` also
    /// leads more in total, it takes as many back, of topics that `to` leads more of. Returns whether anything changed.
    fn spread_leaders(&mut self, from: NodeId, to: NodeId) -> bool {
        let [offers, mut returns] = [(from, to), (to, from)].map(|(from, to)| {
            self.sample(from, usize::MAX, |planner, it| {
                planner.may_hand_over(it, from, to)
            })
            .into_iter()
        });
        let mut has_changed = false;
        for index in offers {
            let surplus = |index| self.topic_surplus(index, [from, to], |it| it.leaders);
            if surplus(index) < 2 {
                continue;
            }
            let needs_return = self.brokers[&from].load.leaders <= self.brokers[&to].load.leaders;
            if self.originals.len() + usize::from(needs_return) >= self.changes_max {
                break;
            }
            if needs_return {
                let Some(back) = returns.find(|it| surplus(*it) < 0) else {
                    break;
                };
                self.prefer(back, from);
            }
            self.prefer(index, to);
            has_changed = true;
        }
        has_changed
    }

    fn may_hand_over(&self, index: usize, from: NodeId, to: NodeId) -> bool {
        let it = &self.partitions[index];
        it.is_settled && it.replicas[0] == from && it.replicas.contains(&to)
    }

    /// Makes `to` the partition's preferred leader.
    fn prefer(&mut self, index: usize, to: NodeId) {
        let mut replicas = self.partitions[index].replicas.clone();
        replicas.sort_by_key(|it| *it != to);
        self.set(index, replicas);
    }
}
