//! The routes by which curl can be a worker of a share group.
//!
//! Each fetch has a member id of its own, which holds its locks. A receipt names that id, so any broker can take it.

mod acknowledge;
mod delivery;
mod receive;
mod worker;

pub(crate) use acknowledge::acknowledge;
pub(crate) use receive::{Memberships, receive};
