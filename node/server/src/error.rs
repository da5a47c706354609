//! The reasons why a broker fails to start, or stops with an error.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use seedlog_base::config::listeners::ListenerError;
use seedlog_base::random::RandomError;
use seedlog_core::contract::HaltCause;
use seedlog_core::ids::NodeId;
use seedlog_disk::data_dir::DataDirError;
use seedlog_format2::migration::MigrationError;

/// An error that ends the broker process.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error(transparent)]
    Migration(#[from] MigrationError),
    #[error(transparent)]
    Listener(#[from] ListenerError),
    #[error(transparent)]
    RemoteStore(#[from] seedlog_remote::flags::OpenError),
    #[error(transparent)]
    Random(#[from] RandomError),
    #[error("cannot listen on {address}: {source}{}", port_advice(source))]
    Listen {
        address: SocketAddr,
        source: io::Error,
    },
    #[error("cannot serve metrics on {address}: {source}; choose another port with --metrics-port")]
    Metrics {
        address: SocketAddr,
        source: io::Error,
    },
    #[error("cannot {action}: {source}")]
    System {
        action: &'static str,
        source: io::Error,
    },
    #[error(
        "the open file limit of {limit} is too low for {shards} shards and one client; raise it with ulimit -n"
    )]
    TooFewFiles { limit: u64, shards: u16 },
    #[error("{shard} stopped: {reason}")]
    Halted { shard: String, reason: String },
    #[error("{0}")]
    Decommissioned(String),
    #[error("cannot create the user of --bootstrap-user: {0}")]
    Bootstrap(String),
    #[error("{0}")]
    Settings(String),
    #[error("the shard threads ended unexpectedly")]
    ShardsGone,
    #[error(
        "the clean shutdown did not finish within {} s, because the disk or pending client requests blocked it; \
         acknowledged records are kept",
        .0.as_secs()
    )]
    ShutdownTimeout(Duration),
    #[error("broker {}: {source}", .node.0)]
    OfBroker {
        node: NodeId,
        source: Box<ServerError>,
    },
}

impl ServerError {
    /// A shard has halted. A decommissioning is the node's planned end, and no fault of that shard.
    pub fn halted(node: NodeId, shard: String, reason: String) -> ServerError {
        if reason == HaltCause::Decommissioned(node).to_string() {
            return ServerError::Decommissioned(reason);
        }
        ServerError::Halted { shard, reason }
    }

    /// Returns a function for `map_err` that names the system call's purpose.
    pub fn cannot(action: &'static str) -> impl Fn(io::Error) -> ServerError {
        move |source| ServerError::System { action, source }
    }
}

fn port_advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => "; stop the process that uses the port, or choose another port",
        _ => "",
    }
}
