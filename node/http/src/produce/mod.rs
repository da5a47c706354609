//! The routes that produce. `producer.rs` drives the sans-IO producer of `seedlog_net::proxy`.

mod data;
mod headers;
mod producer;
mod request;
pub mod v2;
pub mod v3;
mod writers;

pub use producer::Producer;
pub use request::new_producer;
