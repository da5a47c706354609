//! Carries the results of disk operations back to their shard.

use std::fmt;
use std::sync::Arc;

use seedlog_core::contract::Input;
use tokio::sync::mpsc::UnboundedSender;

/// The queue of a shard, whose other messages the disk threads need not know.
#[derive(Clone)]
pub struct Completions(Arc<dyn Fn(Input) -> bool + Send + Sync>);

impl Completions {
    pub fn to<Event: From<Input> + Send + 'static>(shard: UnboundedSender<Event>) -> Completions {
        Completions(Arc::new(move |input| shard.send(input.into()).is_ok()))
    }

    /// Returns false if the shard has ended.
    pub(crate) fn send(&self, input: Input) -> bool {
        (self.0)(input)
    }
}

impl fmt::Debug for Completions {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Completions")
    }
}
