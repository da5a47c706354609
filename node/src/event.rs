//! What a shard's thread hears from others: completions, other shards, the acceptor.

use seedlog_core::contract::peer::Datagram;
use seedlog_core::contract::Input;
use tokio::sync::OwnedSemaphorePermit;

use crate::acceptor::Place;

/// What can happen to a shard apart from client bytes.
#[derive(Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "nearly all events are inputs: a box would cost each of them an allocation"
)]
pub enum Event {
    /// An input for the core.
    Input(Input),
    /// Another broker speaks. Its link has that much room again once this is dropped.
    Peer(Box<Datagram>, OwnedSemaphorePermit),
    /// A client connected.
    Accepted(std::net::TcpStream, Place),
}
