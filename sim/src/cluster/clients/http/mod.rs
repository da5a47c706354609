//! The clients of `with http`. They share the one producer in `History::proxy`.
//!
//! A client of the simulator has one call open at a time. So each of the producer's connections is a client of its own.

mod connection;
mod requests;
mod sequenced;

pub use connection::ProxyConnection;
pub use requests::Requests;
