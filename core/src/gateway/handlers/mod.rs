//! Requests that the gateway answers from the metadata image, or passes to a group coordinator.

pub(super) mod describe;
mod groups;
mod hints;
pub(super) mod listeners;
mod log_dirs;
pub(super) mod metadata;
mod transactions;
