//! The start and the clean stop of a broker as a whole, on which all its shards must agree.
//!
//! This component touches no file but the local store and appends no record. It returns the next step, and the shard
//! reports back when that step is durable.

mod local_store;
mod startup;
mod stopping;
mod takeover;

pub use crate::contract::{LOCAL_STORE, OTHER_VOTERS};
pub(crate) use local_store::NodeState;
pub use local_store::standalone_local_store;
pub(crate) use startup::{Startup, Step};
pub(crate) use stopping::Stopping;
pub use takeover::{RecoveryRefusal, Takeover};
