//! Logs the client connections that the broker closes.

use std::net::SocketAddr;
use std::time::Duration;

use seedlog_core::contract::CloseReason;
use tracing::Level;

use crate::logging::line::Line;
use crate::logging::rate_limit::RateLimited;

/// Describes why the core has closed a connection.
pub fn reason(why: CloseReason) -> &'static str {
    match why {
        CloseReason::UnansweredFailure => {
            "a produce request with acks=0 failed, and closing is the only way to report that"
        }
        CloseReason::Idle => {
            "the client was idle for connections.max.idle.ms, or seemed to wait for a \
             group coordinator that has left"
        }
        CloseReason::StalledRequest => "the client stalled in the middle of a request",
        CloseReason::StalledReader => "the client does not read its responses",
        CloseReason::LoginFailed => "the login failed",
        CloseReason::NotLoggedIn => "the client sent a request before it had logged in",
        CloseReason::LoginTimeout => {
            "the client did not log in within connection.authentication.timeout.ms"
        }
        CloseReason::LoginsBusy => "too many logins are waiting to be checked",
        CloseReason::SessionExpired => {
            "the client's SASL session has ended, and it did not log in again"
        }
        CloseReason::LateEndTxn => {
            "it has sent an EndTxn after its producer had moved to a newer connection"
        }
        CloseReason::UserDeleted => "its user was deleted",
        CloseReason::ConnectionRate => "its address exceeds its connection_creation_rate",
    }
}

/// The closes of one thread. Any client can cause them, so few are logged.
#[derive(Debug)]
pub struct CloseLog(RateLimited);

impl Default for CloseLog {
    fn default() -> CloseLog {
        CloseLog(RateLimited::every(Duration::from_secs(5)))
    }
}

impl CloseLog {
    /// Logs one close.
    pub fn log(&mut self, peer: SocketAddr, why: &str) {
        let text = format!("closed the connection from {peer}: {why}");
        let line = Line::event(Level::INFO, "connection_closed", text);
        self.0
            .log_line(line.with("client_address", peer.to_string()));
    }
}
