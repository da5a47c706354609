//! A blocking Kafka client, used by the command line.
//!
//! `connection.rs` talks to one broker, and `routing.rs` sends each request to the broker that can serve it. `topics.rs`,
//! `groups.rs` and `cluster.rs` wrap the requests that commands need.

pub mod cluster;
pub mod connection;
pub mod groups;
pub mod routing;
pub mod topics;
