//! Tells the user what to do about an error of the client.

use std::io;

use seedlog_client::error::{ClientError, ClientErrorKind, ConnectionError};
use seedlog_core::error_code::ErrorCode;

const LIST_TOPICS: &str = "; list the topics with `seedlog topic ls`";

/// Formats the error, followed by advice if there is any.
pub fn with_advice(error: &ClientError) -> String {
    let advice = match &error.kind {
        ClientErrorKind::Broker { code, message, .. } => for_code(*code, message.is_some()).into(),
        ClientErrorKind::Unreachable { source, .. } => for_connection(source).into(),
        ClientErrorKind::Login(it) => for_code(it.code, true).into(),
        ClientErrorKind::TopicRecreated { topic } => {
            format!("; run `seedlog consume {topic}` to read the new topic")
        }
        ClientErrorKind::NoSuchPartition { topic, .. } => {
            format!("; list the partitions with `seedlog topic describe {topic}`")
        }
        ClientErrorKind::NothingSelected { .. } => LIST_TOPICS.into(),
        _ => String::new(),
    };
    format!("{error}{advice}")
}

/// The advice for a broker's error code. Some advice is left out if the broker has sent a message of its own.
pub fn for_code(code: ErrorCode, has_message: bool) -> &'static str {
    match code {
        ErrorCode::UnknownTopicOrPartition => LIST_TOPICS,
        ErrorCode::InvalidTopic if !has_message => {
            "; a name has 1 to 249 ASCII letters, digits, '.', '_' or '-'"
        }
        ErrorCode::InvalidReplicationFactor => {
            "; choose another factor, as in `seedlog topic create TOPIC -r 1`"
        }
        ErrorCode::MessageTooLarge => {
            "; raise the limit with `seedlog topic alter TOPIC --config max.message.bytes=N`"
        }
        ErrorCode::NotEnoughReplicas
        | ErrorCode::LeaderNotAvailable
        | ErrorCode::NotLeaderOrFollower => "; `seedlog cluster status` shows the cause",
        ErrorCode::PreferredLeaderNotAvailable => {
            "; the preferred replica is down or out of sync: see `seedlog cluster status`"
        }
        ErrorCode::RequestTimedOut if !has_message => "; it may still take effect",
        ErrorCode::TopicAuthorizationFailed => {
            "; log in with --command-config as a user who has access, or have an administrator run `seedlog acl add \
             --allow USER --topic TOPIC` with --producer, --consumer or --operation"
        }
        ErrorCode::GroupAuthorizationFailed => {
            "; log in with --command-config as a user who has access, or have an administrator run `seedlog acl add \
             --allow USER --group GROUP --operation read` (or describe, delete, describe-configs or alter-configs)"
        }
        ErrorCode::TransactionalIdAuthorizationFailed => {
            "; log in with --command-config as a user who has access, or have an administrator run `seedlog acl add \
             --allow USER --transactional-id ID --operation write` (or describe)"
        }
        ErrorCode::TransactionalIdNotFound => "; list the ids with `seedlog txn ls`",
        ErrorCode::InvalidTransactionTimeout => "; give a shorter --transaction-timeout",
        ErrorCode::ClusterAuthorizationFailed => {
            "; log in with --command-config as a superuser, or as a user whose ACLs on the cluster allow this"
        }
        ErrorCode::SaslAuthenticationFailed => {
            "; check the user name, the password and sasl.mechanism in the file of --command-config"
        }
        ErrorCode::UnsupportedSaslMechanism => {
            "; change sasl.mechanism in the file of --command-config"
        }
        ErrorCode::IllegalSaslState => {
            "; check the port, and security.protocol in the file of --command-config"
        }
        _ => "",
    }
}

fn for_connection(error: &ConnectionError) -> &'static str {
    match error {
        ConnectionError::Resolve(_) => "; give another address with -b HOST:PORT",
        ConnectionError::ClosedWithoutLogin => {
            "; if the listener requires a login, give --command-config FILE"
        }
        ConnectionError::ExpectsTls => {
            "; give --command-config FILE with security.protocol=SSL or SASL_SSL"
        }
        _ if error.is_about_certificate() => "; ssl.truststore.location names the trusted file",
        ConnectionError::Tls(_) => {
            "; check the port, and security.protocol and the ssl.* keys in the file of --command-config"
        }
        ConnectionError::Socket(it) if it.kind() == io::ErrorKind::ConnectionRefused => {
            "; start a broker with `seedlog dev`, or give another address with -b HOST:PORT"
        }
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_says_once_that_it_may_take_effect() {
        for message in [
            None,
            Some("the request timed out; it may still take effect"),
        ] {
            let text = with_advice(&ClientError::broker(
                ErrorCode::RequestTimedOut,
                "topic t",
                message,
            ));
            assert_eq!(text.matches("it may").count(), 1, "{text}");
        }
    }
}
