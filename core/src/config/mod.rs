//! What an operator, or the simulator, decides: nothing here changes while a shard runs.

mod broker;
mod knobs;
mod listeners;
mod settings;

pub use broker::Config;
pub use knobs::Knobs;
pub use listeners::{ClientListener, DEFAULT_LISTENER, LISTENERS_SINCE};
pub use settings::{number, Setting, Settings};
