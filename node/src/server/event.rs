//! What a shard's thread hears from others: completions, other shards, the acceptor.

use std::sync::mpsc::Sender;

use seedlog_core::api::{Request, Response};
use seedlog_core::contract::peer::Datagram;
use seedlog_core::contract::Input;
use tokio::sync::OwnedSemaphorePermit;

use crate::server::acceptor::Place;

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
    /// The metrics port asks.
    Inquiry(Inquiry),
}

/// A topic's name and a partition's index.
pub type Partition = (String, i32);

/// What the metrics port asks a shard.
#[derive(Debug)]
pub enum Inquiry {
    /// A client's request, without a socket.
    Call(Box<Request>, Sender<Response>),
    /// The high watermarks of these partitions, from any broker. The shard drops the sender after the last.
    HighWatermarks(Vec<Partition>, Sender<(Partition, i64)>),
}
