//! Client connections: their state, the order in which their requests start, and their timeouts.

mod admission;
mod events;
mod lost_coordinator;
pub(super) mod state;
pub(super) mod timeouts;
pub(super) mod work_list;
