//! The mirrors that copy topics within the simulated cluster, and their operator.

mod operator;
mod process;

pub use operator::MirrorOperator;
pub use process::MirrorProcess;
