//! The client's errors, and the retry loop for those that are temporary.

use std::time::{Duration, Instant, SystemTime};
use std::{io, thread};

use seedlog_base::random::RandomError;
use seedlog_base::tls::errors::describe_io;
use seedlog_core::api::Response;
use seedlog_core::error_code::ErrorCode;

use crate::outage;

/// How long a temporary error is retried, such as one during a leader election.
const RETRY_WINDOW: Duration = Duration::from_secs(15);
/// How long an unknown topic is retried. A topic that was just created may not have reached every broker.
const UNKNOWN_TOPIC_WINDOW: Duration = Duration::from_secs(2);
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// A request has failed.
#[derive(Debug, thiserror::Error)]
#[error("{kind}")]
pub struct ClientError {
    /// What went wrong.
    #[source]
    pub kind: ClientErrorKind,
    /// How long retrying may help. It is zero for a permanent error.
    pub retry_for: Duration,
}

/// What follows the name of a secret in the message that refuses to send it.
pub const IN_CLEAR_TEXT: &str = "would cross the network in clear text; use TLS, or on a private network give \
     --insecure, or insecure=true in the client properties";

/// The cause of a [`ClientError`].
#[derive(Debug, thiserror::Error)]
pub enum ClientErrorKind {
    #[error("{address}: {source}")]
    Unreachable {
        address: String,
        source: ConnectionError,
    },
    #[error(transparent)]
    Login(LoginError),
    #[error("{address}: the new password {}", IN_CLEAR_TEXT)]
    PasswordInClearText { address: String },
    #[error(transparent)]
    Random(RandomError),
    #[error("no broker is known")]
    NoBroker,
    #[error("{subject}{} [{}]", detail(*code, message.as_deref()), code.name())]
    Broker {
        code: ErrorCode,
        subject: String,
        message: Option<String>,
    },
    #[error(
        "{address}: the server supports no version of {api} that this build knows; it may be too old, or this may \
         be a controller port"
    )]
    Unsupported { address: String, api: String },
    #[error("unexpected response from the broker: {0:?}")]
    UnexpectedResponse(Box<Response>),
    #[error("{0}")]
    Malformed(String),
    /// The responses may be incomplete, so they prove nothing.
    #[error("{0}")]
    Doubt(String),
    #[error(
        "no controller is available; a majority of the voters must be able to reach each other"
    )]
    NoController,
    #[error("topic {topic}: the broker returned no metadata")]
    NoMetadata { topic: String },
    #[error("topic {topic} was deleted and recreated")]
    TopicRecreated { topic: String },
    #[error("group {group} has no errors.deadletterqueue.topic.name, and so no dead letters")]
    NoDeadLetters { group: String },
    #[error("{topic}/{index}: no such partition")]
    NoSuchPartition { topic: String, index: i32 },
    #[error("{topic}: no such topic or partition")]
    NothingSelected { topic: String },
    #[error("topic {topic}: {source}")]
    TimeAsOffset { topic: String, source: TimeAsOffset },
}

/// A number was given as an offset, but is more likely a time.
#[derive(Debug, thiserror::Error)]
#[error(
    "offset {offset} is beyond the end, which is at {end}, and looks like a time; give that time as {}",
    humantime::format_rfc3339_millis(*time).to_string().replace(".000Z", "Z")
)]
pub struct TimeAsOffset {
    pub offset: i64,
    pub end: i64,
    pub time: SystemTime,
}

/// The broker has refused a login, or has not proved that it knows the user.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{address}: cannot log in as {user}: {reason} [{}]", code.name())]
pub struct LoginError {
    pub address: String,
    pub user: String,
    pub code: ErrorCode,
    pub reason: String,
}

impl From<&LoginError> for ClientError {
    fn from(error: &LoginError) -> ClientError {
        ClientErrorKind::Login(error.clone()).into()
    }
}

/// The reason why a broker cannot be reached.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    #[error(transparent)]
    Resolve(io::Error),
    #[error("the host name has no address")]
    NoAddress,
    #[error(transparent)]
    Socket(io::Error),
    #[error(
        "no response within {} s; the server may still be starting, or may not be a Kafka broker",
        .0.as_secs()
    )]
    Timeout(Duration),
    #[error("the server does not speak the Kafka protocol: {0}")]
    NotKafka(#[source] io::Error),
    #[error("the broker closed the connection")]
    Closed,
    /// A SASL listener does this to a client that has not logged in.
    #[error("the broker closed the connection at the first request")]
    ClosedWithoutLogin,
    #[error("the server expects TLS")]
    ExpectsTls,
    #[error("TLS failed: {}", describe_io(.0))]
    Tls(#[source] io::Error),
    #[error("the connection broke: {}", describe_io(.0))]
    Broken(#[source] io::Error),
}

impl ConnectionError {
    /// Whether the client has refused the broker's certificate.
    pub fn is_about_certificate(&self) -> bool {
        let ConnectionError::Tls(error) = self else {
            return false;
        };
        matches!(
            error.get_ref().and_then(|it| it.downcast_ref()),
            Some(rustls::Error::InvalidCertificate(_))
        )
    }
}

/// Describes the errors that brokers return without a message.
fn meaning(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
            "the topic or partition does not exist"
        }
        ErrorCode::InvalidTopic => "the topic name is invalid",
        ErrorCode::LeaderNotAvailable => "a partition has no leader",
        ErrorCode::NotLeaderOrFollower => "the broker does not lead the partition",
        ErrorCode::NotEnoughReplicas => "too few replicas are in sync",
        ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator => {
            "no coordinator is available"
        }
        ErrorCode::CoordinatorLoadInProgress => "the coordinator is still loading",
        ErrorCode::RequestTimedOut => "the request timed out",
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => {
            "the transaction has timed out, or another producer has taken its id"
        }
        ErrorCode::InvalidTransactionTimeout => {
            "the timeout exceeds the broker's transaction.max.timeout.ms"
        }
        ErrorCode::TransactionalIdNotFound => "no coordinator knows this id",
        ErrorCode::KafkaStorageError => "the broker cannot use its disk or the remote store",
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => "not authorized",
        _ => return None,
    })
}

fn detail(code: ErrorCode, message: Option<&str>) -> String {
    let text = message.or(meaning(code)).filter(|it| !it.is_empty());
    text.map_or(String::new(), |it| format!(": {it}"))
}

fn retry_window(code: ErrorCode) -> Duration {
    match code {
        ErrorCode::LeaderNotAvailable
        | ErrorCode::NotLeaderOrFollower
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::OffsetNotAvailable
        | ErrorCode::RequestTimedOut
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::ConcurrentTransactions
        // This also stands for codes that this build does not know.
        | ErrorCode::UnknownServerError => RETRY_WINDOW,
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => UNKNOWN_TOPIC_WINDOW,
        _ => Duration::ZERO,
    }
}

impl From<ClientErrorKind> for ClientError {
    fn from(kind: ClientErrorKind) -> ClientError {
        let retry_for = match kind {
            ClientErrorKind::Broker { code, .. } => retry_window(code),
            _ => Duration::ZERO,
        };
        ClientError { kind, retry_for }
    }
}

impl ClientError {
    /// The broker has returned an error code for `subject`, such as "topic clicks".
    pub fn broker(code: ErrorCode, subject: &str, message: Option<&str>) -> ClientError {
        let (subject, message) = (subject.into(), message.map(String::from));
        ClientErrorKind::Broker {
            code,
            subject,
            message,
        }
        .into()
    }

    /// The broker at `address` cannot be reached.
    pub fn unreachable(address: &str, source: ConnectionError) -> ClientError {
        ClientErrorKind::Unreachable {
            address: address.into(),
            source,
        }
        .into()
    }

    /// The response does not match its request.
    pub fn unexpected(response: &Response) -> ClientError {
        ClientErrorKind::UnexpectedResponse(Box::new(response.clone())).into()
    }

    /// The broker's error code, or [`ErrorCode::None`] if the error did not come from a broker.
    pub fn code(&self) -> ErrorCode {
        match self.kind {
            ClientErrorKind::Broker { code, .. } => code,
            _ => ErrorCode::None,
        }
    }

    /// Whether no broker could be reached, or the connection was lost.
    pub fn is_unreachable(&self) -> bool {
        matches!(
            self.kind,
            ClientErrorKind::Unreachable { .. } | ClientErrorKind::NoBroker
        )
    }

    /// Marks the error as temporary.
    pub fn retriable(self) -> ClientError {
        ClientError {
            retry_for: RETRY_WINDOW,
            ..self
        }
    }

    /// Marks a lost connection as temporary, for callers that can wait for a restart or for another leader.
    pub fn retriable_if_unreachable(self) -> ClientError {
        if self.is_unreachable() {
            self.retriable()
        } else {
            self
        }
    }
}

/// The retry window of one request. It starts at the first error.
#[derive(Default)]
pub struct Retries {
    first_failure: Option<Instant>,
}

impl Retries {
    /// Whether the request is to be retried after this error.
    pub fn allow(&mut self, error: &ClientError) -> bool {
        let first_failure = self.first_failure.get_or_insert_with(Instant::now);
        first_failure.elapsed() < error.retry_for && !outage::has_lasted()
    }
}

/// Repeats `attempt` while it fails with a temporary error.
pub fn with_retries<T>(
    mut attempt: impl FnMut() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let mut retries = Retries::default();
    loop {
        match attempt() {
            Err(error) if retries.allow(&error) => thread::sleep(RETRY_BACKOFF),
            other => return other,
        }
    }
}

/// Turns an error code of a response into a result. `subject` says what was requested.
pub fn check_code(
    code: ErrorCode,
    subject: &str,
    message: Option<&str>,
) -> Result<(), ClientError> {
    match code {
        ErrorCode::None => Ok(()),
        code => Err(ClientError::broker(code, subject, message)),
    }
}

/// Returns the first error code in a response, or NONE.
pub fn first_error(response: &Response) -> ErrorCode {
    let mut first = None;
    response.for_each_error(|it| _ = first.get_or_insert(it));
    first.unwrap_or_default()
}

/// Fails with the first error in the response to an admin request, and with its message if the API has one.
pub fn check_response(response: &Response, subject: &str) -> Result<(), ClientError> {
    macro_rules! of_each {
        ($results:expr) => {
            ($results.iter())
                .try_for_each(|it| check_code(it.error, subject, it.error_message.as_deref()))
        };
    }
    match response {
        Response::CreateTopics(it) => of_each!(it.topics),
        Response::CreatePartitions(it) => of_each!(it.topics),
        Response::DeleteTopics(it) => of_each!(it.topics),
        Response::DescribeConfigs(it) => of_each!(it.results),
        Response::IncrementalAlterConfigs(it) => of_each!(it.results),
        Response::CreateAcls(it) => of_each!(it.results),
        Response::DeleteAcls(it) => of_each!(it.results),
        Response::AlterUserScramCredentials(it) => of_each!(it.results),
        Response::AlterClientQuotas(it) => of_each!(it.entries),
        Response::AlterShareGroupOffsets(it) => of_each!([it]),
        Response::ShareGroupHeartbeat(it) => of_each!([it]),
        Response::ShareAcknowledge(it) => of_each!([it]),
        _ => Ok(()),
    }?;
    check_code(first_error(response), subject, None)
}
