//! The clients of `with http`. They share the one producer in `History::proxy`.
//!
//! A simulated client waits for one broker at a time, so each of the producer's connections is a client of its own.

mod connection;
mod requests;
mod sequenced;

pub use connection::ProxyConnection;
pub use requests::Requests;
