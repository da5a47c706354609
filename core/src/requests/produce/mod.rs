//! Produce: validates a batch, holds it while the journal is full, and responds once it is committed.

mod append;
pub(super) mod blocked;
mod planted;
pub(super) mod validation;
