//! What a log writes to the journal and the checkpoint log, and how it is recovered from them.

pub(super) mod journaled;
pub(super) mod manifest;
pub(super) mod replay;
