//! Kafka's wire protocol to and from the core's version-free types. Sans-IO: bytes in, bytes out.
//!
//! [`server::Connection`] is a broker's side of a connection, [`client::Connection`] a client's: frames, headers
//! and order. The messages are stated in [`seedlog_core::api`], and which of them are served, at which versions, in
//! [`seedlog_core::api::table`] alone. What differs between versions beyond their fields is in `compat.rs`.

pub mod client;
mod compat;
#[doc(hidden)]
pub mod decoders;
mod handshake;
pub mod peer;
pub mod records;
pub mod server;
