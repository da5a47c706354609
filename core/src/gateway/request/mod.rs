//! In-flight requests, from routing to the response.

pub(super) mod in_flight;
mod lifecycle;
pub(super) mod purgatory;
pub(super) mod shedding;
mod timed_out;
