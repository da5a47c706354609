//! The life of a broker as a whole: how its shards agree that it has started, and that it may stop.
//!
//! It touches no file but the local store and appends no record: it says what is to be done next, and is told when that is
//! durable. The rules are those of design.md section 3: unreadable is never absent, and a start with another number
//! of shards drains the journals first.

mod local_store;
mod startup;
mod stopping;

pub use crate::contract::{LOCAL_STORE, OTHER_VOTERS};
pub use local_store::standalone_local_store;
pub(crate) use local_store::NodeState;
pub(crate) use startup::{Startup, Step};
pub(crate) use stopping::Stopping;
