//! Breadth-first search over all states of a small model, for the `exploration` tests.
//!
//! `cargo test -p seedlog-core --lib exploration -- --nocapture` prints the bounds and the counts. States are
//! identified by a 64-bit hash, as in TLC.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};

use crate::config::Config;
use crate::contract::Effects;
use crate::image::Image;
use crate::time::{Instant, Now};
use crate::turn::Turn;

/// Whether the variable `FULL_SEARCH` asks for the largest bounds.
pub fn is_full() -> bool {
    std::env::var_os("FULL_SEARCH").is_some()
}

/// A model of a protocol, with bounds that keep its states finite.
pub trait Model {
    type State: Hash;
    type Step: Copy + Debug;

    /// Returns every step that any state may take.
    fn steps(&self) -> Vec<Self::Step>;

    /// Returns the next state, or `None` if the step is impossible or would exceed the bounds.
    fn take(&mut self, state: &Self::State, step: Self::Step) -> Option<Self::State>;

    /// The rule that this state breaks.
    fn broken(state: &Self::State) -> Option<&'static str>;
}

/// Returns the number of reachable states, or a broken rule with a shortest path to it.
pub fn explore<M: Model>(mut model: M, first: M::State) -> Result<usize, String> {
    let steps = model.steps();
    let mut seen = BTreeSet::new();
    // For each state found so far: its predecessor's index, and the step from there.
    let mut ways: Vec<(Option<usize>, M::Step)> = Vec::new();
    let mut open = VecDeque::from([(None, first)]);
    while let Some((at, state)) = open.pop_front() {
        if let Some(rule) = M::broken(&state) {
            let mut way = Vec::from_iter(
                std::iter::successors(at, |it: &usize| ways[*it].0).map(|it| ways[it].1),
            );
            way.reverse();
            return Err(format!("{rule}, after {way:?}"));
        }
        for (step, next) in steps
            .iter()
            .filter_map(|it| Some((*it, model.take(&state, *it)?)))
        {
            let mut hasher = DefaultHasher::new();
            next.hash(&mut hasher);
            if seen.insert(hasher.finish()) {
                open.push_back((Some(ways.len()), next));
                ways.push((at, step));
            }
        }
    }
    Ok(seen.len())
}

/// Runs `act` in a turn at time zero, and discards the turn's effects.
pub fn in_turn<T>(config: &Config, image: &Image, act: impl FnOnce(&Turn) -> T) -> T {
    act(&Turn {
        lease: Default::default(),
        now: Now {
            mono: Instant(0),
            wall_ms: 0,
        },
        config,
        image,
        out: &mut Effects::default(),
        mailbox: &mut VecDeque::new(),
        next_op: &mut 0,
    })
}
