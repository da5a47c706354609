//! The released commands of the frozen world of one broker.

pub mod bench;
pub mod campaign;
pub mod mutate;
pub mod record;
pub mod replay;
