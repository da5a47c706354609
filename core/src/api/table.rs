//! The table of all APIs and their versions. It generates [`APIS`], [`Request`], [`Response`] and their dispatch.

use crate::codec::{Form, Malformed, NEVER, Reader, Type, Wire, Writer};

/// Passes the table to the macro `$then`. An entry has an API's name and key, its request and response, and its
/// options. The options are the builder methods of [`Api`](crate::api::table::Api).
#[macro_export]
macro_rules! with_apis {
    ($then:ident) => {
        $then! {
            // A shard handles these APIs.
            core {
                // Released librdkafka versions detect message formats by Produce v0, so v0 is advertised (KAFKA-18659).
                Produce = 0, ProduceRequest -> ProduceResponse, versions(3, 13), flexible_since(9), advertised_since(0);
                Fetch = 1, FetchRequest -> FetchResponse, versions(4, 18), flexible_since(12);
                ListOffsets = 2, ListOffsetsRequest -> ListOffsetsResponse, versions(1, 11), flexible_since(6);
                Metadata = 3, MetadataRequest -> MetadataResponse, versions(0, 13), flexible_since(9);
                OffsetCommit = 8, OffsetCommitRequest -> OffsetCommitResponse, versions(2, 10), flexible_since(8);
                OffsetFetch = 9, OffsetFetchRequest -> OffsetFetchResponse, versions(1, 10), flexible_since(6);
                FindCoordinator = 10, FindCoordinatorRequest -> FindCoordinatorResponse,
                    versions(0, 6), flexible_since(3);
                JoinGroup = 11, JoinGroupRequest -> JoinGroupResponse, versions(0, 9), flexible_since(6);
                Heartbeat = 12, HeartbeatRequest -> HeartbeatResponse, versions(0, 4), flexible_since(4);
                LeaveGroup = 13, LeaveGroupRequest -> LeaveGroupResponse, versions(0, 5), flexible_since(4);
                SyncGroup = 14, SyncGroupRequest -> SyncGroupResponse, versions(0, 5), flexible_since(4);
                DescribeGroups = 15, DescribeGroupsRequest -> DescribeGroupsResponse, versions(0, 6), flexible_since(5);
                ListGroups = 16, ListGroupsRequest -> ListGroupsResponse, versions(0, 5), flexible_since(3);
                SaslHandshake = 17, SaslHandshakeRequest -> SaslHandshakeResponse, versions(0, 1);
                CreateTopics = 19, CreateTopicsRequest -> CreateTopicsResponse, versions(2, 7), flexible_since(5);
                DeleteTopics = 20, DeleteTopicsRequest -> DeleteTopicsResponse, versions(1, 6), flexible_since(4);
                DeleteRecords = 21, DeleteRecordsRequest -> DeleteRecordsResponse, versions(0, 2), flexible_since(2);
                InitProducerId = 22, InitProducerIdRequest -> InitProducerIdResponse, versions(0, 5), flexible_since(2);
                OffsetForLeaderEpoch = 23, OffsetForLeaderEpochRequest -> OffsetForLeaderEpochResponse,
                    versions(2, 4), flexible_since(4);
                // Only Kafka's brokers send the versions from 4 on.
                AddPartitionsToTxn = 24, AddPartitionsToTxnRequest -> AddPartitionsToTxnResponse,
                    versions(0, 3), flexible_since(3);
                AddOffsetsToTxn = 25, AddOffsetsToTxnRequest -> AddOffsetsToTxnResponse,
                    versions(0, 4), flexible_since(3);
                EndTxn = 26, EndTxnRequest -> EndTxnResponse, versions(0, 5), flexible_since(3);
                WriteTxnMarkers = 27, WriteTxnMarkersRequest -> WriteTxnMarkersResponse,
                    versions(1, 2), flexible_since(1);
                TxnOffsetCommit = 28, TxnOffsetCommitRequest -> TxnOffsetCommitResponse,
                    versions(0, 5), flexible_since(3);
                DescribeAcls = 29, DescribeAclsRequest -> DescribeAclsResponse, versions(1, 3), flexible_since(2);
                CreateAcls = 30, CreateAclsRequest -> CreateAclsResponse, versions(1, 3), flexible_since(2);
                DeleteAcls = 31, DeleteAclsRequest -> DeleteAclsResponse, versions(1, 3), flexible_since(2);
                DescribeConfigs = 32, DescribeConfigsRequest -> DescribeConfigsResponse,
                    versions(1, 4), flexible_since(4);
                AlterConfigs = 33, AlterConfigsRequest -> AlterConfigsResponse, versions(0, 2), flexible_since(2);
                AlterReplicaLogDirs = 34, AlterReplicaLogDirsRequest -> AlterReplicaLogDirsResponse,
                    versions(1, 2), flexible_since(2);
                DescribeLogDirs = 35, DescribeLogDirsRequest -> DescribeLogDirsResponse,
                    versions(1, 5), flexible_since(2);
                SaslAuthenticate = 36, SaslAuthenticateRequest -> SaslAuthenticateResponse,
                    versions(0, 2), flexible_since(2);
                CreatePartitions = 37, CreatePartitionsRequest -> CreatePartitionsResponse,
                    versions(0, 3), flexible_since(2);
                DeleteGroups = 42, DeleteGroupsRequest -> DeleteGroupsResponse, versions(0, 2), flexible_since(2);
                ElectLeaders = 43, ElectLeadersRequest -> ElectLeadersResponse,
                    versions(0, 2), flexible_since(2);
                IncrementalAlterConfigs = 44, IncrementalAlterConfigsRequest -> IncrementalAlterConfigsResponse,
                    versions(0, 1), flexible_since(1);
                AlterPartitionReassignments = 45,
                    AlterPartitionReassignmentsRequest -> AlterPartitionReassignmentsResponse,
                    versions(0, 1), flexible_since(0);
                ListPartitionReassignments = 46,
                    ListPartitionReassignmentsRequest -> ListPartitionReassignmentsResponse,
                    versions(0, 0), flexible_since(0);
                OffsetDelete = 47, OffsetDeleteRequest -> OffsetDeleteResponse, versions(0, 0);
                DescribeClientQuotas = 48, DescribeClientQuotasRequest -> DescribeClientQuotasResponse,
                    versions(0, 1), flexible_since(1);
                AlterClientQuotas = 49, AlterClientQuotasRequest -> AlterClientQuotasResponse,
                    versions(0, 1), flexible_since(1);
                DescribeUserScramCredentials = 50,
                    DescribeUserScramCredentialsRequest -> DescribeUserScramCredentialsResponse,
                    versions(0, 0), flexible_since(0);
                AlterUserScramCredentials = 51, AlterUserScramCredentialsRequest -> AlterUserScramCredentialsResponse,
                    versions(0, 0), flexible_since(0);
                DescribeQuorum = 55, DescribeQuorumRequest -> DescribeQuorumResponse,
                    versions(0, 2), flexible_since(0);
                UpdateFeatures = 57, UpdateFeaturesRequest -> UpdateFeaturesResponse,
                    versions(0, 2), flexible_since(0);
                DescribeCluster = 60, DescribeClusterRequest -> DescribeClusterResponse,
                    versions(0, 2), flexible_since(0);
                DescribeProducers = 61, DescribeProducersRequest -> DescribeProducersResponse,
                    versions(0, 0), flexible_since(0);
                UnregisterBroker = 64, UnregisterBrokerRequest -> UnregisterBrokerResponse,
                    versions(0, 0), flexible_since(0);
                DescribeTransactions = 65, DescribeTransactionsRequest -> DescribeTransactionsResponse,
                    versions(0, 0), flexible_since(0);
                ListTransactions = 66, ListTransactionsRequest -> ListTransactionsResponse,
                    versions(0, 2), flexible_since(0);
                ConsumerGroupHeartbeat = 68, ConsumerGroupHeartbeatRequest -> ConsumerGroupHeartbeatResponse,
                    versions(0, 1), flexible_since(0);
                ConsumerGroupDescribe = 69, ConsumerGroupDescribeRequest -> ConsumerGroupDescribeResponse,
                    versions(0, 1), flexible_since(0);
                ListConfigResources = 74, ListConfigResourcesRequest -> ListConfigResourcesResponse,
                    versions(0, 1), flexible_since(0);
                DescribeTopicPartitions = 75, DescribeTopicPartitionsRequest -> DescribeTopicPartitionsResponse,
                    versions(0, 0), flexible_since(0);
                ShareGroupHeartbeat = 76, ShareGroupHeartbeatRequest -> ShareGroupHeartbeatResponse,
                    versions(1, 1), flexible_since(0);
                ShareGroupDescribe = 77, ShareGroupDescribeRequest -> ShareGroupDescribeResponse,
                    versions(1, 1), flexible_since(0);
                ShareFetch = 78, ShareFetchRequest -> ShareFetchResponse, versions(1, 2), flexible_since(0);
                ShareAcknowledge = 79, ShareAcknowledgeRequest -> ShareAcknowledgeResponse,
                    versions(1, 2), flexible_since(0);
                AddRaftVoter = 80, AddRaftVoterRequest -> AddRaftVoterResponse,
                    versions(0, 0), flexible_since(0);
                RemoveRaftVoter = 81, RemoveRaftVoterRequest -> RemoveRaftVoterResponse,
                    versions(0, 0), flexible_since(0);
                DescribeShareGroupOffsets = 90, DescribeShareGroupOffsetsRequest -> DescribeShareGroupOffsetsResponse,
                    versions(0, 1), flexible_since(0);
                AlterShareGroupOffsets = 91, AlterShareGroupOffsetsRequest -> AlterShareGroupOffsetsResponse,
                    versions(0, 0), flexible_since(0);
                DeleteShareGroupOffsets = 92, DeleteShareGroupOffsetsRequest -> DeleteShareGroupOffsetsResponse,
                    versions(0, 0), flexible_since(0);
            }
            // The connection handles these APIs itself.
            net {
                ApiVersions = 18, ApiVersionsRequest -> ApiVersionsResponse,
                    versions(0, 4), flexible_since(3), classic_response_header();
            }
        }
    };
}

/// The description of one API: its key, its versions and its message types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Api {
    /// Kafka's API key.
    pub key: i16,
    /// Kafka's name of the API.
    pub name: &'static str,
    /// The lowest version that is served.
    pub min: i16,
    /// The highest version that is served.
    pub max: i16,
    /// The first version with compact lengths and tagged fields.
    pub flexible: i16,
    /// The lowest version that is advertised. Versions below `min` are still rejected.
    pub advertised_min: i16,
    /// Whether the response header ends in tagged fields in flexible versions.
    pub tagged_response_header: bool,
    /// The wire type of the request.
    pub request: Type,
    /// The wire type of the response.
    pub response: Type,
}

impl Api {
    const fn new<Req: Wire, Resp: Wire>(key: i16, name: &'static str) -> Api {
        Api {
            key,
            name,
            min: 0,
            max: 0,
            flexible: NEVER,
            advertised_min: 0,
            tagged_response_header: true,
            request: Req::TYPE,
            response: Resp::TYPE,
        }
    }

    const fn versions(mut self, min: i16, max: i16) -> Api {
        (self.min, self.max) = (min, max);
        self.advertised_since(min)
    }

    const fn flexible_since(mut self, version: i16) -> Api {
        self.flexible = version;
        self
    }

    const fn advertised_since(mut self, version: i16) -> Api {
        self.advertised_min = version;
        self
    }

    /// Omits the response header's tagged fields: a client reads it before it knows the broker's versions (KIP-511).
    const fn classic_response_header(mut self) -> Api {
        self.tagged_response_header = false;
        self
    }

    /// Returns the encoding of the API's messages at this version.
    pub fn form(&self, version: i16) -> Form {
        if version >= self.flexible {
            Form::Flexible
        } else {
            Form::Classic
        }
    }
}

/// The request type of an API in the table.
pub trait ApiRequest: Wire {
    /// The API's entry in the table.
    const API: Api;
    /// The response type.
    type Response: Wire;
}

const fn by_key<const N: usize>(mut apis: [Api; N]) -> [Api; N] {
    let mut at = 1;
    while at < N {
        assert!(apis[at - 1].key != apis[at].key, "two APIs have one key");
        if apis[at - 1].key < apis[at].key {
            at += 1;
        } else {
            apis.swap(at - 1, at);
            at = 1;
        }
    }
    apis
}

macro_rules! rows {
    ($($section:ident {
        $($name:ident = $key:literal, $request:ident -> $response:ident $(, $option:ident $values:tt)*;)*
    })*) => {
        $($(impl ApiRequest for super::$request {
            const API: Api = Api::new::<Self, Self::Response>($key, stringify!($name))$(.$option $values)*;
            type Response = super::$response;
        })*)*
        dispatch!($($section { $($name $key $request $response)* })*);
    };
}

macro_rules! dispatch {
    (
        core { $($name:ident $key:literal $request:ident $response:ident)* }
        net { $($_name:ident $net_key:literal $net_request:ident $_response:ident)* }
    ) => {
        /// Every API that is served and advertised, sorted by key.
        pub static APIS: [Api; [$($key,)* $($net_key,)*].len()] =
            by_key([$(super::$request::API,)* $(super::$net_request::API,)*]);

        /// The APIs that have a [`Request`] variant, sorted by key.
        pub static CORE_APIS: [Api; [$($key),*].len()] = by_key([$(super::$request::API),*]);

        /// A request that reaches the core.
        #[derive(Clone, PartialEq, Hash)]
        pub enum Request {
            $(#[doc = concat!("API ", $key, ".")] $name(super::$request),)*
        }

        /// Omits the body of a request that carries a password or a token.
        impl std::fmt::Debug for Request {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                let mut tuple = f.debug_tuple(self.api().name);
                if matches!(self, Request::SaslAuthenticate(_) | Request::AlterUserScramCredentials(_)) {
                    return tuple.finish_non_exhaustive();
                }
                match self {
                    $(Request::$name(message) => tuple.field(message).finish(),)*
                }
            }
        }

        /// The response to a [`Request`]. It has the same variant as the request, or is `Nothing`.
        #[derive(Clone, Debug, PartialEq, Hash)]
        pub enum Response {
            /// No response is sent, as for Produce with acks=0.
            Nothing,
            $(#[doc = concat!("API ", $key, ".")] $name(super::$response),)*
        }

        impl Request {
            /// Returns this API's request with default values in all fields.
            pub fn empty(key: i16) -> Option<Request> {
                match key {
                    $($key => Some(Request::$name(Default::default())),)*
                    _ => None,
                }
            }

            /// Decodes the body of a request of this API.
            ///
            /// # Errors
            /// If the body is malformed, or no shard handles this API.
            pub fn read(key: i16, reader: &mut Reader) -> Result<Request, Malformed> {
                match key {
                    $($key => Wire::read(reader).map(Request::$name),)*
                    _ => Err(Malformed("a request of an unknown API")),
                }
            }

            /// Encodes the request's body.
            pub fn write(&self, writer: &mut Writer) {
                match self {
                    $(Request::$name(message) => message.write(writer),)*
                }
            }

            /// See [`Wire::heap_bytes`].
            pub fn heap_bytes(&self) -> u64 {
                match self {
                    $(Request::$name(message) => message.heap_bytes(),)*
                }
            }

            /// Returns the request's API.
            pub fn api(&self) -> &'static Api {
                match self {
                    $(Request::$name(_) => &super::$request::API,)*
                }
            }
        }

        impl Response {
            /// Returns this API's response with default values in all fields.
            pub fn empty(key: i16) -> Option<Response> {
                match key {
                    $($key => Some(Response::$name(Default::default())),)*
                    _ => None,
                }
            }

            /// Decodes the body of a response of this API.
            ///
            /// # Errors
            /// If the body is malformed, or no shard handles this API.
            pub fn read(key: i16, reader: &mut Reader) -> Result<Response, Malformed> {
                match key {
                    $($key => Wire::read(reader).map(Response::$name),)*
                    _ => Err(Malformed("a response of an unknown API")),
                }
            }

            /// See [`Wire::heap_bytes`].
            pub(super) fn heap_bytes(&self) -> u64 {
                match self {
                    Response::Nothing => 0,
                    $(Response::$name(message) => message.heap_bytes(),)*
                }
            }

            /// Encodes the response's body.
            pub fn write(&self, writer: &mut Writer) {
                match self {
                    Response::Nothing => {}
                    $(Response::$name(message) => message.write(writer),)*
                }
            }
        }
    };
}

with_apis!(rows);

/// The API key of Produce.
pub const PRODUCE: i16 = super::ProduceRequest::API.key;
/// The API key of Fetch.
pub const FETCH: i16 = super::FetchRequest::API.key;
/// The API key of ApiVersions.
pub const API_VERSIONS: i16 = super::ApiVersionsRequest::API.key;

/// Returns the API with this key, if it is served.
pub fn find(key: i16) -> Option<&'static Api> {
    APIS.iter().find(|api| api.key == key)
}
