//! In-flight requests, from routing to the response.

mod authorization;
pub(super) mod in_flight;
mod lifecycle;
pub(super) mod purgatory;
pub(super) mod shedding;
