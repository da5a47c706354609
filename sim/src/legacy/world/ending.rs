//! How far the damage after a run's end is: see `endings.rs`.

use bytes::Bytes;

use crate::legacy::plan::{Ending, Plan};

/// How far the ending is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    pub wanted: Option<(Ending, u64)>,
    pub stage: Stage,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    Before,
    Quiet,
    /// This file of the running broker is damaged.
    InUse(String),
    /// The damage is done: this file had these bytes. The broker has refused so many times.
    Damaged(Ending, String, Option<Bytes>, u32),
    Over,
}

impl State {
    pub fn of(plan: &Plan) -> State {
        State {
            wanted: plan.ending,
            stage: Stage::Before,
        }
    }

    /// The last reader is done: does an ending follow?
    pub fn begins(&self) -> bool {
        self.wanted.is_some()
    }

    /// The broker refused: nothing follows.
    pub fn is_over(&self) -> bool {
        self.stage == Stage::Over
    }

    /// What was read is judged: no fault of the plan follows.
    pub fn has_begun(&self) -> bool {
        self.stage != Stage::Before
    }

    /// The damage is done, and the broker has not decided yet.
    pub fn is_on(&self) -> bool {
        matches!(self.stage, Stage::Damaged(..))
    }
}
