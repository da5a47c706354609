//! Tracks the voter set on each node's disk, and checks that elections and voter changes have a majority.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::contract::peer::VoterSet;

use super::commits::Commits;
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::report::words::InWords;

/// Returns the voters as a bit mask.
fn mask_of(set: &VoterSet) -> u8 {
    set.nodes.iter().fold(0, |all, it| all | 1 << it.0)
}

pub fn is_majority(some: u8, voters: u8) -> bool {
    2 * (some & voters).count_ones() > voters.count_ones()
}

#[derive(Clone, Debug, Default)]
pub struct Voters {
    pub held: BTreeMap<usize, VoterSet>,
    /// The bit masks of each set's voters and of the nodes that have ever stored the set, by epoch and version.
    sets: BTreeMap<(i32, i32), (u8, u8)>,
    /// The epoch, the candidate and the voter of each announced vote.
    pub ballots: BTreeSet<(i32, i32, i32)>,
}

impl Voters {
    pub fn of(&self, node: usize) -> u8 {
        self.held.get(&node).map_or(0, mask_of)
    }

    pub fn newest(&self) -> u8 {
        self.sets.values().next_back().map_or(0, |it| it.0)
    }

    /// Whether `holds` is true of the voter set of every node.
    pub fn all(&self, holds: impl Fn(u8) -> bool) -> bool {
        self.held.values().map(mask_of).all(holds)
    }

    /// Records a node's voter set. Returns whether the node has made this change itself, as the leader of `log`.
    pub fn look(&mut self, node: usize, set: &VoterSet, log: &Commits) -> Result<bool, Violation> {
        if self.held.get(&node) == Some(set) {
            return Ok(false);
        }
        let before = self.held.insert(node, set.clone()).unwrap_or_default();
        let key = (set.epoch, set.version);
        let (_, holders) = self.sets.entry(key).or_insert((mask_of(set), 0));
        let is_change = *holders == 0 && set.version != before.version;
        *holders |= 1 << node;
        if is_change {
            let led = log.leaders.iter().rfind(|(_, (leader, _))| *leader == node);
            let epoch = led.map_or(0, |(epoch, _)| *epoch);
            let previous = self.sets.get(&(epoch, set.version - 1));
            let (old, holders) = previous.copied().unwrap_or_default();
            let is_step = (old ^ mask_of(set)).count_ones() == 1;
            require!(
                is_step && is_majority(holders, old),
                "early-change",
                "n{node} makes {} the voters in epoch {epoch}, before most voters have the last change",
                set.nodes.words()
            );
            // A later leader commits with its own voter set.
            let is_last = log.leaders.range(epoch + 1..).next().is_none();
            require!(
                !is_last || is_majority(log.holders(0), old),
                "early-change",
                "n{node} makes {} the voters, and most of the old ones lack offset {}",
                set.nodes.words(),
                log.end
            );
        }
        Ok(is_change)
    }

    pub fn have_elected(&self, node: usize, epoch: i32) -> Verdict {
        let ballots = self
            .ballots
            .range((epoch, node as i32, 0)..(epoch, node as i32 + 1, 0));
        let votes = ballots.fold(1 << node, |all, it| all | 1 << it.2);
        let voters = self.of(node);
        require!(
            is_majority(votes, voters),
            "too-few-votes",
            "n{node} wins epoch {epoch} with {} of {} votes",
            (votes & voters).count_ones(),
            voters.count_ones()
        );
        Ok(())
    }
}
