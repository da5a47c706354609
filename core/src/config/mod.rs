//! The static configuration of a broker, from its operator or from the simulator. It never changes while a shard runs.

mod broker;
mod listeners;
mod settings;
mod topic_defaults;

pub use crate::planted::Knobs;
pub use broker::{Config, check_batch_size};
pub use listeners::{ClientListener, DEFAULT_LISTENER, LISTENERS_SINCE};
pub use settings::{Setting, Settings, TRANSACTION_CONNECTION_CHECK, boolean, number};
pub use topic_defaults::TopicDefaults;
