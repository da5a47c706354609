//! The broker's log, and the escaping of user-supplied text in all output.

pub mod escape;
pub mod events;
pub mod nonblocking;
pub mod rate_limit;
pub mod writer;
