//! The judge of a plan with `security`. It sees each request of the tenants and of the security admin, and the turn
//! that produces the response.
//!
//! - `model.rs`, `needs.rs`: each client's rights at each metadata offset, and the rights that each API needs
//! - `exchange.rs`: one request with its response
//! - `verdicts.rs`, `visibility.rs`, `logins.rs`, `quotas.rs`: the checks of an exchange
//! - `judge.rs`: the state of those checks for each connection

mod exchange;
mod judge;
mod logins;
mod model;
mod needs;
mod quotas;
mod verdicts;
mod visibility;

pub use exchange::Sent;
pub use judge::{Judge, Settled};
pub use needs::COUNTERS;
