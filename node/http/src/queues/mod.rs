//! The broker's own clients of share groups: the routes by which curl can be a worker, and the writer of dead letters.
//!
//! Each fetch has a member id of its own, which holds its locks. A receipt names that id, so any broker can take it.

mod acknowledge;
pub mod dead_letters;
mod receive;
mod worker;

pub(crate) use acknowledge::acknowledge;
pub(crate) use receive::{receive, Memberships};
