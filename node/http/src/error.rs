//! The errors of the API, with the codes of Confluent's REST Proxy.

use hyper::StatusCode;
use seedlog_client::error::{ClientError, ClientErrorKind};
use seedlog_core::api::{AclOperation, AclResourceType};
use seedlog_core::error_code::ErrorCode;
use seedlog_handle::brokers::Stopping;
use seedlog_net::proxy::Failure;

/// The most characters of a message. It may quote a client's text.
const MESSAGE_CHARS_MAX: usize = 400;

/// Why a request or a record has failed.
#[derive(Clone, Debug)]
pub struct ApiError {
    /// An HTTP status, or one followed by two digits.
    pub code: u16,
    pub message: String,
    /// The seconds for `Retry-After`, if a retry may help.
    pub retry_after: Option<u64>,
    /// The failed record may be in the log.
    pub is_in_doubt: bool,
}

impl ApiError {
    pub const BAD_TOPIC: u16 = 40002;
    pub const NO_TOPIC: u16 = 40401;
    pub const NO_PARTITION: u16 = 40402;
    pub const NO_INSTANCE: u16 = 40403;
    pub const UNAUTHENTICATED: u16 = 40101;
    pub const FORBIDDEN: u16 = 40301;
    pub const WRONG_FORMAT: u16 = 40601;
    pub const NAME_TAKEN: u16 = 40902;
    pub const WRONG_STATE: u16 = 40903;
    pub const OUTDATED: u16 = 40904;
    pub const INVALID: u16 = 42206;
    pub const PERMANENT: u16 = 50002;
    pub const RETRIABLE: u16 = 50003;

    pub fn new(code: u16, message: impl AsRef<str>) -> ApiError {
        ApiError {
            code,
            message: message.as_ref().chars().take(MESSAGE_CHARS_MAX).collect(),
            retry_after: (code == ApiError::RETRIABLE).then_some(1),
            is_in_doubt: false,
        }
    }

    /// The request is well-formed, but says something impossible.
    pub fn invalid(message: impl AsRef<str>) -> ApiError {
        ApiError::new(ApiError::INVALID, message)
    }

    /// The same request may succeed later.
    pub fn unavailable(message: impl AsRef<str>) -> ApiError {
        ApiError::new(ApiError::RETRIABLE, message)
    }

    pub fn no_partition(topic: &str, index: i32) -> ApiError {
        ApiError::new(
            ApiError::NO_PARTITION,
            format!("topic {topic} has no partition {index}"),
        )
    }

    /// A broker has returned this error for `subject`, such as "topic clicks".
    pub fn kafka(error: ErrorCode, subject: &str, message: Option<&str>) -> ApiError {
        use ErrorCode::*;
        let code = match error {
            UnknownTopicOrPartition | UnknownTopicId => ApiError::NO_TOPIC,
            TopicAuthorizationFailed
            | GroupAuthorizationFailed
            | ClusterAuthorizationFailed
            | TransactionalIdAuthorizationFailed => ApiError::FORBIDDEN,
            TopicAlreadyExists | InvalidPartitions | InvalidReplicationFactor => {
                ApiError::BAD_TOPIC
            }
            TransactionalIdNotFound | ResourceNotFound => 404,
            MessageTooLarge | RecordListTooLarge => 413,
            OutOfOrderSequenceNumber
            | InvalidProducerEpoch
            | InvalidTxnState
            | InvalidRecordState
            | UnknownMemberId
            | FencedMemberEpoch
            | StaleMemberEpoch
            | IllegalGeneration
            | GroupIdNotFound
            | GroupMaxSizeReached
            | InconsistentGroupProtocol
            | SecurityDisabled
            | UnsupportedVersion
            | RebalanceInProgress => ApiError::WRONG_STATE,
            InvalidTopic
            | InvalidRecord
            | InvalidTimestamp
            | CorruptMessage
            | InvalidRequest
            | InvalidGroupId
            | InvalidRegularExpression
            | OffsetOutOfRange
            | OffsetMetadataTooLarge
            | InvalidCommitOffsetSize
            | InvalidConfig
            | InvalidReplicaAssignment
            | UnacceptableCredential
            | DuplicateResource
            | PolicyViolation => ApiError::INVALID,
            _ => ApiError::RETRIABLE,
        };
        ApiError::new(
            code,
            ClientError::broker(error, subject, message).to_string(),
        )
    }

    /// A record is not acknowledged.
    pub fn of_record(failure: &Failure, topic: &str, index: i32) -> ApiError {
        let error = ApiError::kafka(
            failure.error,
            &format!("{topic}/{index}"),
            failure.message.as_deref(),
        );
        // A client takes every status below 500 for "not written".
        match failure.is_in_doubt {
            false if failure.error == ErrorCode::OutOfOrderSequenceNumber => {
                let why = "the sequence leaves a gap, or repeats a request before the producer's last five";
                ApiError::new(error.code, format!("{why}; {}", error.message))
            }
            true => ApiError {
                is_in_doubt: true,
                ..ApiError::unavailable(format!(
                    "the record may have been written; {}",
                    error.message
                ))
            },
            false => ApiError::new(
                error.code,
                format!("the record was not written; {}", error.message),
            ),
        }
    }

    pub fn status(&self) -> StatusCode {
        let status = match self.code {
            ApiError::RETRIABLE => 503,
            ..1_000 => self.code,
            code => code / 100,
        };
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    /// The body of its response.
    pub fn to_json(&self) -> serde_json::Value {
        serde_json::json!({"error_code": self.code, "message": self.message})
    }
}

impl From<ClientError> for ApiError {
    fn from(error: ClientError) -> ApiError {
        let code = match error.kind {
            ClientErrorKind::TopicRecreated { .. } | ClientErrorKind::NoDeadLetters { .. } => {
                ApiError::WRONG_STATE
            }
            _ => ApiError::kafka(error.code(), "", None).code,
        };
        ApiError::new(code, error.to_string())
    }
}

impl From<Stopping> for ApiError {
    fn from(Stopping: Stopping) -> ApiError {
        ApiError::unavailable("the broker is shutting down")
    }
}

/// Turns an error code of a response into a result.
pub fn check(error: ErrorCode, subject: &str) -> Result<(), ApiError> {
    match error {
        ErrorCode::None => Ok(()),
        error => Err(ApiError::kafka(error, subject, None)),
    }
}

/// Makes a denial name the right that is missing. Any other error stays as it is.
pub fn needs(
    operation: AclOperation,
    resource: AclResourceType,
    name: &str,
) -> impl Fn(ApiError) -> ApiError + '_ {
    move |error| {
        if error.code != ApiError::FORBIDDEN {
            return error;
        }
        let resource = match resource {
            AclResourceType::Cluster => "the cluster".into(),
            _ => format!(
                "{} {name}",
                resource.name().to_lowercase().replace('_', " ")
            ),
        };
        let why = format!(
            "not authorized: this needs the right {} on {resource}",
            operation.name()
        );
        ApiError::new(error.code, why)
    }
}

pub fn needs_on_topic(operation: AclOperation, name: &str) -> impl Fn(ApiError) -> ApiError + '_ {
    needs(operation, AclResourceType::Topic, name)
}

pub fn needs_on_cluster(operation: AclOperation) -> impl Fn(ApiError) -> ApiError {
    needs(operation, AclResourceType::Cluster, "")
}
