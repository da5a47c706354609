//! What the mirrors and their operator know together.

use std::collections::BTreeSet;

use seedlog_core::ids::Uuid;

#[derive(Clone, Debug, Default)]
pub struct Mirrors {
    /// The topic whose promotion the operator has requested.
    pub promoted: Option<Uuid>,
    /// The topics that have stopped, each with the number of its mirror.
    pub stopped: BTreeSet<(Uuid, u64)>,
}
