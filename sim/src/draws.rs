//! Gives every random draw of a run a stable key, such as "the n-th write to this file".
//! A key has a site (the purpose of the draw), an actor (such as a link or a file), and the use count of that pair.
//! Removing a fault from a plan, or adding a draw to the code, therefore leaves all other draws unchanged.

use std::collections::BTreeMap;

use crate::choices::Choices;

pub use crate::choices::number_of;

/// The random draws of one run, with a use count for each pair of site and actor.
#[derive(Clone, Debug)]
pub struct Draws {
    seed: u64,
    used: BTreeMap<(u64, u64), u64>,
}

impl Draws {
    /// Creates the draws for this seed, with all use counts at 0.
    pub fn new(seed: u64) -> Draws {
        Draws {
            seed,
            used: BTreeMap::new(),
        }
    }

    /// Returns the next stream for this site and actor. Any number of values from that stream count as one use.
    pub fn of(&mut self, site: &'static str, actor: u64) -> Choices {
        let site = number_of(site);
        let used = self.used.entry((site, actor)).or_default();
        *used += 1;
        Choices::of_key([self.seed, actor, *used, site])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::choices::keyed;

    #[test]
    fn a_draw_is_moved_by_no_other() {
        let values = |others: bool| {
            let mut draws = Draws::new(7);
            let mut found = Vec::new();
            for at in 0..20 {
                if others {
                    draws.of("packet", at % 3).below(10);
                    draws.of("write", 9).seed();
                }
                let mut one = draws.of("write", 5);
                found.push((one.below(1 << 40), one.below(1 << 40)));
            }
            found
        };
        assert_eq!(values(false), values(true));
        let mut sorted = values(false);
        sorted.sort();
        sorted.dedup();
        assert_eq!(sorted.len(), 20, "each use draws anew");
    }

    #[test]
    fn every_part_of_a_key_counts() {
        let base = keyed(1, "write", 2, 3).seed();
        for mut other in [
            keyed(2, "write", 2, 3),
            keyed(1, "writes", 2, 3),
            keyed(1, "write", 3, 3),
            keyed(1, "write", 2, 4),
            keyed(1, "write", 3, 2),
        ] {
            assert_ne!(other.seed(), base);
        }
    }
}
