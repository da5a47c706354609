//! The Kafka error codes that this broker can return (`Errors.java`).

macro_rules! error_codes {
    ($($(#[$doc:meta])* $name:ident = $value:literal, $text:literal;)*) => {
        /// A Kafka error code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(Default)]
        #[repr(i16)]
        pub enum ErrorCode { $($(#[$doc])* $name = $value),* }

        impl ErrorCode {
            /// The number on the wire.
            pub fn code(self) -> i16 { self as i16 }
            /// The code for a number on the wire; unknown numbers are `None`.
            pub fn from_code(code: i16) -> Option<ErrorCode> {
                match code { $($value => Some(ErrorCode::$name),)* _ => None }
            }
            /// Kafka's name, such as `UNKNOWN_TOPIC_OR_PARTITION`.
            pub fn name(self) -> &'static str { match self { $(ErrorCode::$name => $text),* } }
        }
    };
}

error_codes! {
    /// The server met an unexpected error.
    UnknownServerError = -1, "UNKNOWN_SERVER_ERROR";
    /// Success.
    #[default]
    None = 0, "NONE";
    /// The offset lies outside the partition's log.
    OffsetOutOfRange = 1, "OFFSET_OUT_OF_RANGE";
    /// The batch failed its CRC or is malformed.
    CorruptMessage = 2, "CORRUPT_MESSAGE";
    /// No such topic or partition here.
    UnknownTopicOrPartition = 3, "UNKNOWN_TOPIC_OR_PARTITION";
    /// The partition has no leader now.
    LeaderNotAvailable = 5, "LEADER_NOT_AVAILABLE";
    /// This broker does not lead the partition.
    NotLeaderOrFollower = 6, "NOT_LEADER_OR_FOLLOWER";
    /// The request timed out.
    RequestTimedOut = 7, "REQUEST_TIMED_OUT";
    /// A replica is not on this broker, or its broker is down.
    ReplicaNotAvailable = 9, "REPLICA_NOT_AVAILABLE";
    /// The batch is larger than `max.message.bytes`.
    MessageTooLarge = 10, "MESSAGE_TOO_LARGE";
    /// The metadata of a committed offset is longer than `offset.metadata.max.bytes`.
    OffsetMetadataTooLarge = 12, "OFFSET_METADATA_TOO_LARGE";
    /// The coordinator, or the allocator of producer ids, is not ready yet.
    CoordinatorLoadInProgress = 14, "COORDINATOR_LOAD_IN_PROGRESS";
    /// No coordinator is available.
    CoordinatorNotAvailable = 15, "COORDINATOR_NOT_AVAILABLE";
    /// Another broker is the coordinator.
    NotCoordinator = 16, "NOT_COORDINATOR";
    /// The topic name or operation is invalid.
    InvalidTopic = 17, "INVALID_TOPIC_EXCEPTION";
    /// The batch is larger than a segment of its topic may be.
    RecordListTooLarge = 18, "RECORD_LIST_TOO_LARGE";
    /// Fewer replicas are in sync than `min.insync.replicas`: nothing was appended.
    NotEnoughReplicas = 19, "NOT_ENOUGH_REPLICAS";
    /// `acks` is none of -1, 0, 1.
    InvalidRequiredAcks = 21, "INVALID_REQUIRED_ACKS";
    /// The group is in another generation.
    IllegalGeneration = 22, "ILLEGAL_GENERATION";
    /// The member has no protocol in common with its group.
    InconsistentGroupProtocol = 23, "INCONSISTENT_GROUP_PROTOCOL";
    /// The group id is empty.
    InvalidGroupId = 24, "INVALID_GROUP_ID";
    /// The group has no such member.
    UnknownMemberId = 25, "UNKNOWN_MEMBER_ID";
    /// The session timeout is outside the broker's bounds.
    InvalidSessionTimeout = 26, "INVALID_SESSION_TIMEOUT";
    /// The group is rebalancing, and the member must rejoin.
    RebalanceInProgress = 27, "REBALANCE_IN_PROGRESS";
    /// The offsets exceed the size limit of a batch, or the memory for groups.
    InvalidCommitOffsetSize = 28, "INVALID_COMMIT_OFFSET_SIZE";
    /// The client lacks a right on this topic.
    TopicAuthorizationFailed = 29, "TOPIC_AUTHORIZATION_FAILED";
    /// The client lacks a right on this group.
    GroupAuthorizationFailed = 30, "GROUP_AUTHORIZATION_FAILED";
    /// The client lacks a right on the cluster.
    ClusterAuthorizationFailed = 31, "CLUSTER_AUTHORIZATION_FAILED";
    /// The record's timestamp is out of bounds.
    InvalidTimestamp = 32, "INVALID_TIMESTAMP";
    /// The listener does not offer this SASL mechanism.
    UnsupportedSaslMechanism = 33, "UNSUPPORTED_SASL_MECHANISM";
    /// A SASL message where none is expected.
    IllegalSaslState = 34, "ILLEGAL_SASL_STATE";
    /// The API version is not supported.
    UnsupportedVersion = 35, "UNSUPPORTED_VERSION";
    /// A topic of this name exists.
    TopicAlreadyExists = 36, "TOPIC_ALREADY_EXISTS";
    /// The number of partitions is invalid.
    InvalidPartitions = 37, "INVALID_PARTITIONS";
    /// The replication factor is invalid.
    InvalidReplicationFactor = 38, "INVALID_REPLICATION_FACTOR";
    /// The replica assignment is invalid.
    InvalidReplicaAssignment = 39, "INVALID_REPLICA_ASSIGNMENT";
    /// A config is invalid.
    InvalidConfig = 40, "INVALID_CONFIG";
    /// This broker is not the controller.
    NotController = 41, "NOT_CONTROLLER";
    /// The request is malformed.
    InvalidRequest = 42, "INVALID_REQUEST";
    /// The message format does not support the request.
    UnsupportedForMessageFormat = 43, "UNSUPPORTED_FOR_MESSAGE_FORMAT";
    /// A limit of the broker forbids it.
    PolicyViolation = 44, "POLICY_VIOLATION";
    /// The producer's sequence is out of order.
    OutOfOrderSequenceNumber = 45, "OUT_OF_ORDER_SEQUENCE_NUMBER";
    /// The batch was appended before and its offset is no longer known.
    DuplicateSequenceNumber = 46, "DUPLICATE_SEQUENCE_NUMBER";
    /// The producer's epoch is older than the latest.
    InvalidProducerEpoch = 47, "INVALID_PRODUCER_EPOCH";
    /// The request does not fit the state of its transaction.
    InvalidTxnState = 48, "INVALID_TXN_STATE";
    /// The transactional id is unknown, or has another producer id.
    InvalidProducerIdMapping = 49, "INVALID_PRODUCER_ID_MAPPING";
    /// The timeout is not between 1 and `transaction.max.timeout.ms`.
    InvalidTransactionTimeout = 50, "INVALID_TRANSACTION_TIMEOUT";
    /// The producer's last transaction is still ending.
    ConcurrentTransactions = 51, "CONCURRENT_TRANSACTIONS";
    /// The marker comes from a coordinator that has been replaced.
    TransactionCoordinatorFenced = 52, "TRANSACTION_COORDINATOR_FENCED";
    /// The client lacks a right on this transactional id, or sends a transactional batch without an id.
    TransactionalIdAuthorizationFailed = 53, "TRANSACTIONAL_ID_AUTHORIZATION_FAILED";
    /// There is no authorizer, and so there are no ACLs.
    SecurityDisabled = 54, "SECURITY_DISABLED";
    /// Another part of the request has failed, so this one was not tried.
    OperationNotAttempted = 55, "OPERATION_NOT_ATTEMPTED";
    /// A disk error reached this partition.
    KafkaStorageError = 56, "KAFKA_STORAGE_ERROR";
    /// The broker has no log directory with that path.
    LogDirNotFound = 57, "LOG_DIR_NOT_FOUND";
    /// The login has failed.
    SaslAuthenticationFailed = 58, "SASL_AUTHENTICATION_FAILED";
    /// The broker has no state for this producer id.
    UnknownProducerId = 59, "UNKNOWN_PRODUCER_ID";
    /// The group has members.
    NonEmptyGroup = 68, "NON_EMPTY_GROUP";
    /// There is no such group, or none of this type.
    GroupIdNotFound = 69, "GROUP_ID_NOT_FOUND";
    /// The fetch session is unknown.
    FetchSessionIdNotFound = 70, "FETCH_SESSION_ID_NOT_FOUND";
    /// The fetch session's epoch is wrong.
    InvalidFetchSessionEpoch = 71, "INVALID_FETCH_SESSION_EPOCH";
    /// The leader has no listener with the name of the one that the client used.
    ListenerNotFound = 72, "LISTENER_NOT_FOUND";
    /// The leader epoch is older than the broker's.
    FencedLeaderEpoch = 74, "FENCED_LEADER_EPOCH";
    /// The leader epoch is newer than the broker's.
    UnknownLeaderEpoch = 75, "UNKNOWN_LEADER_EPOCH";
    /// The compression type is not supported by the version.
    UnsupportedCompressionType = 76, "UNSUPPORTED_COMPRESSION_TYPE";
    /// A new leader does not know yet how far its log is committed (KIP-207).
    OffsetNotAvailable = 78, "OFFSET_NOT_AVAILABLE";
    /// The member must rejoin with the member id in this response (KIP-394).
    MemberIdRequired = 79, "MEMBER_ID_REQUIRED";
    /// The first replica is not in sync.
    PreferredLeaderNotAvailable = 80, "PREFERRED_LEADER_NOT_AVAILABLE";
    /// The group is full, or the broker has no more memory for groups.
    GroupMaxSizeReached = 81, "GROUP_MAX_SIZE_REACHED";
    /// Another member has taken this instance id over (KIP-345).
    FencedInstanceId = 82, "FENCED_INSTANCE_ID";
    /// No replica is up that could lead.
    EligibleLeadersNotAvailable = 83, "ELIGIBLE_LEADERS_NOT_AVAILABLE";
    /// The partition already has the requested leader.
    ElectionNotNeeded = 84, "ELECTION_NOT_NEEDED";
    /// There is no reassignment to cancel.
    NoReassignmentInProgress = 85, "NO_REASSIGNMENT_IN_PROGRESS";
    /// A member of the group reads this topic.
    GroupSubscribedToTopic = 86, "GROUP_SUBSCRIBED_TO_TOPIC";
    /// A record failed validation.
    InvalidRecord = 87, "INVALID_RECORD";
    /// An open transaction has committed an offset for this partition (KIP-447).
    UnstableOffsetCommit = 88, "UNSTABLE_OFFSET_COMMIT";
    /// The controller has no capacity for this change now, and the client should retry (KIP-599).
    ThrottlingQuotaExceeded = 89, "THROTTLING_QUOTA_EXCEEDED";
    /// A newer producer has this transactional id, or the transaction has timed out.
    ProducerFenced = 90, "PRODUCER_FENCED";
    /// There is no such user.
    ResourceNotFound = 91, "RESOURCE_NOT_FOUND";
    /// A user is named twice.
    DuplicateResource = 92, "DUPLICATE_RESOURCE";
    /// A SCRAM credential has an invalid name, size or number of iterations.
    UnacceptableCredential = 93, "UNACCEPTABLE_CREDENTIAL";
    /// The feature cannot have this level.
    InvalidUpdateVersion = 95, "INVALID_UPDATE_VERSION";
    /// The topic id is unknown.
    UnknownTopicId = 100, "UNKNOWN_TOPIC_ID";
    /// There is no such broker.
    BrokerIdNotRegistered = 102, "BROKER_ID_NOT_REGISTERED";
    /// The topic id does not match the name.
    InconsistentTopicId = 103, "INCONSISTENT_TOPIC_ID";
    /// The request is meant for another cluster.
    InconsistentClusterId = 104, "INCONSISTENT_CLUSTER_ID";
    /// There is no such transactional id.
    TransactionalIdNotFound = 105, "TRANSACTIONAL_ID_NOT_FOUND";
    /// A fetch session names topics by id and by name in turn.
    FetchSessionTopicIdError = 106, "FETCH_SESSION_TOPIC_ID_ERROR";
    /// The member must give up its partitions and join again (KIP-848).
    FencedMemberEpoch = 110, "FENCED_MEMBER_EPOCH";
    /// The member that has this instance id has not left.
    UnreleasedInstanceId = 111, "UNRELEASED_INSTANCE_ID";
    /// The broker has no such assignor.
    UnsupportedAssignor = 112, "UNSUPPORTED_ASSIGNOR";
    /// The member must retry with the epoch from its next heartbeat response.
    StaleMemberEpoch = 113, "STALE_MEMBER_EPOCH";
    /// The request needs a controller's listener, and reached a broker's (KIP-919).
    MismatchedEndpointType = 114, "MISMATCHED_ENDPOINT_TYPE";
    /// There are no endpoints of this type.
    UnsupportedEndpointType = 115, "UNSUPPORTED_ENDPOINT_TYPE";
    /// The producer must abort its transaction, and may then go on (KIP-890).
    TransactionAbortable = 120, "TRANSACTION_ABORTABLE";
    /// The member does not hold the record that it acknowledges (KIP-932).
    InvalidRecordState = 121, "INVALID_RECORD_STATE";
    /// The connection has no share session of this member.
    ShareSessionNotFound = 122, "SHARE_SESSION_NOT_FOUND";
    /// A ShareAcknowledge cannot open a share session.
    InvalidShareSessionEpoch = 123, "INVALID_SHARE_SESSION_EPOCH";
    /// The node is already a voter.
    DuplicateVoter = 126, "DUPLICATE_VOTER";
    /// The node is not a voter.
    VoterNotFound = 127, "VOTER_NOT_FOUND";
    /// The subscription's regular expression is invalid or too large.
    InvalidRegularExpression = 128, "INVALID_REGULAR_EXPRESSION";
    /// The broker has no memory for another share session.
    ShareSessionLimitReached = 133, "SHARE_SESSION_LIMIT_REACHED";
}
