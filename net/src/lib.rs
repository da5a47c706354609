//! Converts between Kafka's wire protocol and the core's version-free types, without I/O.
//!
//! [`server::Connection`] is the broker's side of a connection and [`client::Connection`] the client's. They handle
//! frames, headers and ordering. The messages are defined in [`seedlog_core::api`], and [`seedlog_core::api::table`]
//! lists the versions that are served.

pub mod client;
mod compat;
#[doc(hidden)]
pub mod consumer;
#[doc(hidden)]
pub mod dead_letters;
#[doc(hidden)]
pub mod decoders;
mod handshake;
mod legacy;
mod login;
#[doc(hidden)]
pub mod mirror;
pub mod peer;
pub mod proxy;
pub mod records;
pub mod server;
#[doc(hidden)]
pub mod tap;
