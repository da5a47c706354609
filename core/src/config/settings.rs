//! The settings that an operator can give a broker at its start, with Kafka's names and defaults
//! (`GroupCoordinatorConfig.java`).

use super::TopicDefaults;

/// One setting, as DescribeConfigs reports it.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// Kafka's name.
    pub name: &'static str,
    /// Its value on this broker.
    pub value: u64,
    /// Its default.
    pub default: u64,
    /// Whether Kafka's type is LONG. Otherwise it is INT.
    pub is_long: bool,
    /// The text that describes the setting.
    pub documentation: &'static str,
}

/// The name and the meaning of [`Settings::checks_transaction_connections`].
pub const TRANSACTION_CONNECTION_CHECK: (&str, &str) = (
    "transaction.connection.check",
    "Refuse an EndTxn below version 5 if a newer connection has added to the open transaction. Kafka has no such check.",
);

const INT: u64 = i32::MAX as u64;
const LONG: u64 = i64::MAX as u64;

macro_rules! settings {
    ($(#[doc = $doc:literal] $field:ident = $name:literal, $default:expr, $range:expr;)*) => {
        /// The settings of groups, transactions, connections, the scrubber and topics.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub struct Settings {
            $(#[doc = concat!("`", $name, "`.", $doc)] pub $field: u64,)*
            /// `transaction.connection.check`. The coordinator refuses an EndTxn below version 5 if a connection that
            /// was accepted later has added to the open transaction (KAFKA-17754).
            pub checks_transaction_connections: bool,
            /// The defaults for topics.
            pub topic_defaults: TopicDefaults,
            /// Whether the node's peer port requires no cluster key. Anyone who reaches it can act as a broker, so the
            /// node refuses to enforce ACLs.
            pub has_keyless_peer_port: bool,
        }

        impl Settings {
            /// Kafka's defaults.
            pub const DEFAULT: Settings = Settings {
                $($field: $default,)*
                checks_transaction_connections: true,
                topic_defaults: TopicDefaults::NONE,
                has_keyless_peer_port: false,
            };

            /// Returns the numeric settings.
            pub fn list(&self) -> Vec<Setting> {
                vec![$(Setting {
                    name: $name,
                    value: self.$field,
                    default: $default,
                    is_long: *$range.end() > INT,
                    documentation: $doc.trim_start(),
                }),*]
            }

            /// Returns these settings with the setting `name` changed.
            ///
            /// # Errors
            /// A text for the operator, if the name is unknown or the value is invalid.
            pub fn with(self, name: &str, value: &str) -> Result<Settings, String> {
                match name {
                    $($name => Ok(Settings { $field: number(name, value, $range)?, ..self }),)*
                    _ if name == TRANSACTION_CONNECTION_CHECK.0 => {
                        Ok(Settings { checks_transaction_connections: boolean(name, value)?, ..self })
                    }
                    _ => Ok(Settings { topic_defaults: self.topic_defaults.with(name, value)?, ..self }),
                }
            }
        }
    };
}

settings! {
    /// How long the first rebalance of an empty classic group waits for more members, ms.
    initial_rebalance_delay_ms = "group.initial.rebalance.delay.ms", 3_000, 0..=INT;
    /// The shortest session timeout that a classic member may ask for, ms.
    min_session_ms = "group.min.session.timeout.ms", 6_000, 1..=INT;
    /// The longest session timeout that a classic member may ask for, ms.
    max_session_ms = "group.max.session.timeout.ms", 1_800_000, 1..=INT;
    /// Members of a classic group at most.
    max_size = "group.max.size", INT, 1..=INT;
    /// Members of a consumer group at most.
    consumer_max_size = "group.consumer.max.size", INT, 1..=INT;
    /// A member of a consumer group is removed after so long without a heartbeat, ms.
    consumer_session_ms = "group.consumer.session.timeout.ms", 45_000, 1..=INT;
    /// The least that a group's consumer.session.timeout.ms may be set to.
    consumer_min_session_ms = "group.consumer.min.session.timeout.ms", 45_000, 1..=INT;
    /// The most that a group's consumer.session.timeout.ms may be set to.
    consumer_max_session_ms = "group.consumer.max.session.timeout.ms", 60_000, 1..=INT;
    /// How often members of a consumer group are told to send a heartbeat, ms.
    consumer_heartbeat_ms = "group.consumer.heartbeat.interval.ms", 5_000, 1..=INT;
    /// The least that a group's consumer.heartbeat.interval.ms may be set to.
    consumer_min_heartbeat_ms = "group.consumer.min.heartbeat.interval.ms", 5_000, 1..=INT;
    /// The most that a group's consumer.heartbeat.interval.ms may be set to.
    consumer_max_heartbeat_ms = "group.consumer.max.heartbeat.interval.ms", 15_000, 1..=INT;
    /// Bytes that a client may commit beside an offset.
    metadata_max_bytes = "offset.metadata.max.bytes", 4_096, 0..=INT;
    /// How long offsets are kept once their group is empty, or reads their topic no more.
    offsets_retention_minutes = "offsets.retention.minutes", 10_080, 1..=INT;
    /// How often expired offsets, groups and transactional ids are looked for, ms.
    offsets_check_ms = "offsets.retention.check.interval.ms", 600_000, 1..=LONG;
    /// Partitions of __consumer_offsets when it is created. They never change.
    offsets_partitions = "offsets.topic.num.partitions", 50, 1..=10_000;
    /// The segment.bytes of __consumer_offsets when it is created. A start reads about so much of each partition.
    offsets_segment_bytes = "offsets.topic.segment.bytes", 100 << 20, 1_024..=INT;
    /// The longest transaction.timeout.ms that a producer may ask for.
    transaction_max_timeout_ms = "transaction.max.timeout.ms", 900_000, 1..=INT;
    /// How long the coordinator remembers a transactional id that has no open transaction, ms.
    transactional_id_expiration_ms = "transactional.id.expiration.ms", 604_800_000, 1..=INT;
    /// Partitions of __transaction_state when it is created. They never change.
    transaction_partitions = "transaction.state.log.num.partitions", 50, 1..=10_000;
    /// The segment.bytes of __transaction_state when it is created. A start reads about so much of each partition.
    transaction_segment_bytes = "transaction.state.log.segment.bytes", 100 << 20, 1_024..=INT;
    /// Bytes of segments that a broker reads in a second at most, to find damage. Kafka has no scrubber.
    scrub_bytes = "log.scrubber.bytes.per.second", 8 << 20, 1..=LONG;
    /// How long it pauses once it has read them all, ms.
    scrub_interval_ms = "log.scrubber.backoff.ms", 86_400_000, 1..=INT;
    /// The most client connections that the broker holds. Further clients wait until one closes.
    max_connections = "max.connections", 20_000, 1..=INT;
    /// The most client connections from one IP address. Further ones are closed at once.
    max_connections_per_ip = "max.connections.per.ip", INT, 1..=INT;
    /// The most connections that have not finished their TLS handshake and their login.
    max_unauthenticated = "max.unauthenticated.connections", 2_048, 1..=INT;
    /// The time that a new connection has for its TLS handshake and its login together, ms.
    login_timeout_ms = "connection.authentication.timeout.ms", 10_000, 1..=INT;
    /// How long the response to a failed login waits, ms.
    failed_login_delay_ms = "connection.failed.authentication.delay.ms", 100, 0..=INT;
    /// A client that has logged in with SASL must do so again after so long, ms. 0 is no limit.
    reauth_ms = "connections.max.reauth.ms", 0, 0..=LONG;
    /// How long a token is accepted before its start and after its expiry, in seconds.
    token_skew_seconds = "sasl.oauthbearer.clock.skew.seconds", 30, 0..=INT;
}

/// The value of the setting `name`, which must lie in `range`.
///
/// # Errors
/// A text for the operator that names the setting and its range.
pub fn number(
    name: &str,
    value: &str,
    range: std::ops::RangeInclusive<u64>,
) -> Result<u64, String> {
    let number = value.trim().parse().ok().filter(|it| range.contains(it));
    let (low, high) = range.into_inner();
    let value = value.escape_debug();
    number.ok_or_else(|| format!("{name} is a number from {low} to {high}, not '{value}'"))
}

/// The value of the setting `name`. Kafka reads booleans in any case.
///
/// # Errors
/// A text for the operator that names the setting.
pub fn boolean(name: &str, value: &str) -> Result<bool, String> {
    let parsed = value.trim().to_ascii_lowercase().parse();
    parsed.map_err(|_| {
        format!(
            "{name} must be true or false, not '{}'",
            value.escape_debug()
        )
    })
}

impl Default for Settings {
    fn default() -> Settings {
        Settings::DEFAULT
    }
}

impl Settings {
    /// Returns the reason why the settings contradict each other, if they do.
    pub fn fault(&self) -> Option<&'static str> {
        if self.min_session_ms > self.max_session_ms {
            return Some("group.min.session.timeout.ms is above group.max.session.timeout.ms");
        }
        let beats_in_time = self.consumer_heartbeat_ms < self.consumer_session_ms;
        (!beats_in_time).then_some(
            "group.consumer.heartbeat.interval.ms must be below group.consumer.session.timeout.ms",
        )
    }
}
