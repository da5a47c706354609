//! Named listeners, which give one broker several addresses for clients.

use crate::sasl::Mechanism;

/// The name of a broker's only listener, if no named listeners are configured.
pub const DEFAULT_LISTENER: &str = "default";
/// The feature level from which the metadata holds the brokers' listeners.
pub const LISTENERS_SINCE: i16 = 4;

/// An address at which a broker accepts clients.
///
/// A client learns the addresses that the brokers advertise for the listener that it connected to. A broker's first
/// listener is the one in [`super::Config::advertised`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientListener {
    /// The listener's name, which is the same on all brokers.
    pub name: String,
    /// The host and port that the listener binds (Kafka's `listeners`).
    pub bound: (String, u16),
    /// The host and port that are advertised to clients (`advertised.listeners`).
    pub advertised: (String, u16),
    /// Whether the driver uses TLS on this listener. The core only reports it.
    pub has_tls: bool,
    /// The SASL mechanisms that a client may log in with. An empty list means that no login is needed.
    pub mechanisms: Vec<Mechanism>,
    /// Whether this listener serves the HTTP API. The core checks its logins, and hides it from Kafka clients. Such
    /// listeners come last in the list.
    pub is_http: bool,
}

impl ClientListener {
    /// Returns the `security.protocol` that this listener's clients must use.
    pub fn protocol(&self) -> &'static str {
        match (self.has_tls, self.mechanisms.is_empty()) {
            (false, true) => "PLAINTEXT",
            (true, true) => "SSL",
            (false, false) => "SASL_PLAINTEXT",
            (true, false) => "SASL_SSL",
        }
    }
}
