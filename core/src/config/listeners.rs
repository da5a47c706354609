//! Named listeners, which give one broker several addresses for clients.

use crate::sasl::Mechanism;

/// The name of the listener that a broker without named listeners has.
pub const DEFAULT_LISTENER: &str = "default";
/// The feature level from which the metadata holds the brokers' listeners.
pub const LISTENERS_SINCE: i16 = 4;

/// An address at which a broker accepts clients.
///
/// A client learns the addresses that all brokers advertise under the name of the listener that it asked. A broker's
/// first listener is the one in [`super::Config::advertised`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientListener {
    /// The same on all brokers.
    pub name: String,
    /// The host and port that it is bound to (Kafka's `listeners`).
    pub bound: (String, u16),
    /// The host and port that clients are told (`advertised.listeners`).
    pub advertised: (String, u16),
    /// Whether the driver speaks TLS on it. The core only describes that.
    pub has_tls: bool,
    /// A client must log in with one of these. If there is none, it needs no login.
    pub mechanisms: Vec<Mechanism>,
    /// It serves the HTTP API. The core checks its logins, and tells no Kafka client of it. Such listeners come last.
    pub is_http: bool,
}

impl ClientListener {
    /// Kafka's `security.protocol` for its clients.
    pub fn protocol(&self) -> &'static str {
        match (self.has_tls, self.mechanisms.is_empty()) {
            (false, true) => "PLAINTEXT",
            (true, true) => "SSL",
            (false, false) => "SASL_PLAINTEXT",
            (true, false) => "SASL_SSL",
        }
    }
}
