//! In-flight requests, from routing to the response.

mod authorization;
pub(super) mod in_flight;
mod lifecycle;
pub(super) mod purgatory;
mod sequences;
pub(super) mod shedding;
