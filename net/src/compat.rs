//! Translates between a message's version and the one shape that the core knows, where they differ by more than absent
//! fields. The translation runs after decoding and before encoding. Most APIs need none.

use std::mem::take;

use bytes::Bytes;
use seedlog_core::api::table::ApiRequest;
use seedlog_core::api::{
    Client, FetchRequest, FetchResponse, LeavingMember, ListOffsetsRequest, PartitionMetadata,
    PartitionOffsetQuery, ProduceResponse, Request, Response, ShareAcknowledgeResponse,
    ShareFetchResponse, TopicToDelete,
};
use seedlog_core::codec::{Malformed, Reader, Wire, Writer};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;

const CONSUMER_REPLICA_ID: i32 = -1;
const DEBUGGING_REPLICA_ID: i32 = -2;

/// The `upgrade_type` that `allow_downgrade` of UpdateFeatures version 0 stands for.
const SAFE_DOWNGRADE: i8 = 2;

/// The host and port by which a connection reached the broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Address {
    pub host: String,
    pub port: u16,
}

impl Address {
    /// Fills in this address for each endpoint that has no advertised host.
    fn fill<'a>(&self, endpoints: impl IntoIterator<Item = (&'a mut Option<String>, &'a mut i32)>) {
        for (host, port) in endpoints.into_iter().filter(|(host, _)| host.is_none()) {
            (*host, *port) = (Some(self.host.clone()), self.port.into());
        }
    }
}

/// Returns the field for the sender's client id and host, if this request has one.
pub fn client_of(request: &mut Request) -> Option<&mut Client> {
    match request {
        Request::JoinGroup(request) => Some(&mut request.client),
        Request::ConsumerGroupHeartbeat(request) => Some(&mut request.client),
        Request::ShareGroupHeartbeat(request) => Some(&mut request.client),
        _ => None,
    }
}

/// Decodes a request's body, with the fields that its struct lacks.
pub(crate) fn read_request(key: i16, reader: &mut Reader) -> Result<Request, Malformed> {
    if key != ListOffsetsRequest::API.key {
        return Request::read(key, reader);
    }
    let replica_id = i32::read(&mut reader.clone())?;
    let mut request = ListOffsetsRequest::read(reader)?;
    for query in request.topics.iter_mut().flat_map(|it| &mut it.partitions) {
        query.set_replica_id(replica_id);
    }
    Ok(Request::ListOffsets(request))
}

/// Appends a request's body, as [`read_request`] decodes it, and returns the writer's pieces.
pub(crate) fn write_request(request: &mut Request, mut writer: Writer) -> Vec<Bytes> {
    let Request::ListOffsets(request) = request else {
        request.write(&mut writer);
        return writer.finish();
    };
    let mut replica_id = CONSUMER_REPLICA_ID;
    for query in request.topics.iter_mut().flat_map(|it| &mut it.partitions) {
        if let Some(epoch) = query.epoch_for_any_replica() {
            query.current_leader_epoch = epoch;
            replica_id = DEBUGGING_REPLICA_ID;
        }
    }
    let body = writer.apart(|it| request.write(it));
    replica_id.write(&mut writer);
    vec![writer.into_bytes(), body.slice(size_of_val(&replica_id)..)]
}

/// Converts a request that a broker has decoded into the core's shape.
pub fn request_read(request: &mut Request, version: i16) {
    match (request, version) {
        // Version 0 has no null: an empty list means all topics.
        (Request::Metadata(request), 0) => drop(request.topics.take_if(|all| all.is_empty())),
        (Request::Metadata(request), 10..=11) => {
            let mut topics = request.topics.iter().flatten();
            request.badly_named = topics.any(|it| it.name.is_none() || !it.id.is_zero());
        }
        (Request::ListOffsets(request), _) => {
            let queries = request.topics.iter_mut().flat_map(|it| &mut it.partitions);
            for query in queries.filter(|it| special_time_is_unknown(it.timestamp, version)) {
                query.timestamp = PartitionOffsetQuery::UNSUPPORTED;
            }
        }
        (Request::DeleteTopics(request), ..=5) => {
            let by_name = |name| TopicToDelete {
                name: Some(name),
                id: Uuid::ZERO,
            };
            let names = take(&mut request.topic_names);
            request.topics = names.into_iter().map(by_name).collect();
        }
        // From this version on a consumer knows that followers may serve it (KIP-392).
        (Request::Fetch(request), 11..) if request.replica_id == -1 => {
            request.replica_id = FetchRequest::ANY_REPLICA
        }
        (Request::UpdateFeatures(request), 0) => {
            for update in request.updates.iter_mut().filter(|it| it.allow_downgrade) {
                update.upgrade_type = SAFE_DOWNGRADE;
            }
        }
        (Request::FindCoordinator(request), ..=3) => request.keys = vec![take(&mut request.key)],
        (Request::OffsetFetch(request), ..=7) => request.groups = vec![take(&mut request.single)],
        (Request::LeaveGroup(request), ..=2) => {
            request.members = vec![LeavingMember {
                member_id: take(&mut request.member_id),
                group_instance_id: None,
            }]
        }
        _ => {}
    }
}

/// Converts a request into this version's shape, before a client encodes it.
pub fn request_to_write(request: &mut Request, version: i16) {
    match (request, version) {
        (Request::DeleteTopics(request), ..=5) => {
            let topics = take(&mut request.topics).into_iter();
            request.topic_names = topics.map(|it| it.name.unwrap_or_default()).collect();
        }
        (Request::UpdateFeatures(request), 0) => {
            for update in &mut request.updates {
                update.allow_downgrade = update.may_lower();
            }
        }
        (Request::FindCoordinator(request), ..=3) => {
            request.key = request.keys.pop().unwrap_or_default()
        }
        (Request::OffsetFetch(request), ..=7) => {
            request.single = request.groups.pop().unwrap_or_default()
        }
        (Request::LeaveGroup(request), ..=2) => {
            request.member_id = request.members.pop().unwrap_or_default().member_id
        }
        _ => {}
    }
}

/// Converts a response into this version's shape, before a broker that was reached at `address` encodes it.
pub fn response_to_write(response: &mut Response, version: i16, address: &Address) {
    replace_newer_errors(response, version);
    match (response, version) {
        (Response::Metadata(response), _) => {
            address.fill(
                response
                    .brokers
                    .iter_mut()
                    .map(|it| (&mut it.host, &mut it.port)),
            );
            if version == 0 {
                let partitions = response.topics.iter_mut().flat_map(|it| &mut it.partitions);
                partitions.for_each(leave_out_offline_replicas);
            }
        }
        (Response::DescribeCluster(response), _) => address.fill(
            response
                .brokers
                .iter_mut()
                .map(|it| (&mut it.host, &mut it.port)),
        ),
        (Response::Fetch(FetchResponse { endpoints, .. }), 6..)
        | (Response::ShareFetch(ShareFetchResponse { endpoints, .. }), _)
        | (Response::ShareAcknowledge(ShareAcknowledgeResponse { endpoints, .. }), _)
        | (Response::Produce(ProduceResponse { endpoints, .. }), _) => {
            address.fill(endpoints.iter_mut().map(|it| (&mut it.host, &mut it.port)))
        }
        (Response::FindCoordinator(response), _) => {
            address.fill(
                response
                    .coordinators
                    .iter_mut()
                    .map(|it| (&mut it.host, &mut it.port)),
            );
            if version <= 3 {
                response.single = response.coordinators.pop().unwrap_or_default()
            }
        }
        (Response::OffsetFetch(response), _) => {
            // Only version 1 reports a group's error in its partitions. Later versions have a field for it.
            for group in response
                .groups
                .iter_mut()
                .filter(|it| it.error != ErrorCode::None && version > 1)
            {
                group.topics.clear();
            }
            if version <= 7 {
                response.single = response.groups.pop().unwrap_or_default()
            }
        }
        (Response::LeaveGroup(response), ..=2) => {
            response.error = response.members.pop().map_or(response.error, |it| it.error)
        }
        _ => {}
    }
}

/// Replaces the errors after which a client of this version would not retry.
fn replace_newer_errors(response: &mut Response, version: i16) {
    match (response, version) {
        // Clients of these versions do not know KAFKA_STORAGE_ERROR, and treat it as fatal
        // (`KafkaApis.maybeDownConvertStorageError`).
        (Response::Fetch(response), ..=5) => {
            let parts = response.topics.iter_mut().flat_map(|it| &mut it.partitions);
            for part in parts.filter(|it| it.error == ErrorCode::KafkaStorageError) {
                part.error = ErrorCode::NotLeaderOrFollower;
            }
        }
        // Clients of these versions do not know OFFSET_NOT_AVAILABLE (KIP-207).
        (Response::ListOffsets(response), ..=4) => {
            let parts = response.topics.iter_mut().flat_map(|it| &mut it.partitions);
            for part in parts.filter(|it| it.error == ErrorCode::OffsetNotAvailable) {
                part.error = ErrorCode::LeaderNotAvailable;
            }
        }
        // Clients of these versions do not retry after COORDINATOR_LOAD_IN_PROGRESS (KAFKA-7296).
        (Response::TxnOffsetCommit(response), ..=1) => {
            let parts = response.topics.iter_mut().flat_map(|it| &mut it.partitions);
            for part in parts.filter(|it| it.error == ErrorCode::CoordinatorLoadInProgress) {
                part.error = ErrorCode::CoordinatorNotAvailable;
            }
        }
        _ => {}
    }
}

/// Clients of Metadata version 0 expect every replica among the brokers (`KafkaApis.handleTopicMetadataRequest`).
fn leave_out_offline_replicas(partition: &mut PartitionMetadata) {
    let offline = take(&mut partition.offline_replicas);
    partition.replicas.retain(|it| !offline.contains(it));
    partition.isr.retain(|it| !offline.contains(it));
    if !offline.is_empty() && partition.error == ErrorCode::None {
        partition.error = ErrorCode::ReplicaNotAvailable;
    }
}

/// Converts a response that a client has decoded into the core's shape.
pub fn response_read(response: &mut Response, version: i16) {
    match (response, version) {
        (Response::FindCoordinator(response), ..=3) => {
            response.coordinators = vec![take(&mut response.single)]
        }
        (Response::OffsetFetch(response), ..=7) => {
            response.groups = vec![take(&mut response.single)]
        }
        _ => {}
    }
}

/// Whether a negative timestamp has no meaning at this version (`ReplicaManager`, TIMESTAMP_MIN_VERSION). The partition
/// then gets UNSUPPORTED_VERSION, after which Java and librdkafka fall back to another query.
fn special_time_is_unknown(timestamp: i64, version: i16) -> bool {
    let since = match timestamp {
        -2.. => return false,
        -3 => 7,
        -4 => 8,
        -5 => 9,
        -6 => 11,
        _ => return true,
    };
    version < since
}

#[cfg(test)]
mod tests {
    use seedlog_core::api::*;
    use seedlog_core::codec::Form;
    use seedlog_core::ids::NodeId;

    use super::*;

    #[test]
    fn list_offsets_is_encoded_with_the_replica_id_that_it_was_decoded_with() {
        for (replica_id, epoch) in [(-1i32, 7), (-2, 7), (-2, -1)] {
            let query = PartitionOffsetQuery {
                current_leader_epoch: epoch,
                ..Default::default()
            };
            let request = ListOffsetsRequest {
                topics: vec![TopicOffsetQuery::new(TopicRef::default(), vec![query])],
                ..Default::default()
            };
            let writer = Writer::new(5, Form::Classic);
            let sent = [
                &replica_id.to_be_bytes(),
                &writer.apart(|it| request.write(it))[4..],
            ]
            .concat();
            let mut reader = Reader::new(sent.clone().into(), 5, Form::Classic);
            let mut decoded =
                read_request(ListOffsetsRequest::API.key, &mut reader).expect("valid");
            assert_eq!(write_request(&mut decoded, writer).concat(), sent);
        }
    }

    #[test]
    fn metadata_version_0_leaves_out_replicas_that_are_down() {
        let nodes = |ids: &[i32]| Vec::from_iter(ids.iter().copied().map(NodeId));
        for (version, replicas, error) in [
            (0, &[1][..], ErrorCode::ReplicaNotAvailable),
            (1, &[1, 2], ErrorCode::None),
        ] {
            let partitions = vec![PartitionMetadata {
                replicas: nodes(&[1, 2]),
                isr: nodes(&[1, 2]),
                offline_replicas: nodes(&[2]),
                ..Default::default()
            }];
            let topics = vec![TopicMetadata {
                partitions,
                ..Default::default()
            }];
            let mut response = Response::Metadata(MetadataResponse {
                topics,
                ..Default::default()
            });
            response_to_write(&mut response, version, &Address::default());
            let Response::Metadata(metadata) = response else {
                unreachable!()
            };
            let partition = &metadata.topics[0].partitions[0];
            assert_eq!(
                (&partition.replicas, &partition.isr, partition.error),
                (&nodes(replicas), &nodes(replicas), error)
            );
        }
    }

    #[test]
    fn an_old_transactional_producer_gets_no_coordinator_load_in_progress() {
        let response_with = |error| {
            let topics = vec![TopicOutcomes {
                partitions: vec![PartitionOutcome { index: 0, error }],
                ..Default::default()
            }];
            Response::TxnOffsetCommit(TxnOffsetCommitResponse { topics })
        };
        for (version, error) in [
            (1, ErrorCode::CoordinatorNotAvailable),
            (2, ErrorCode::CoordinatorLoadInProgress),
        ] {
            let mut response = response_with(ErrorCode::CoordinatorLoadInProgress);
            response_to_write(&mut response, version, &Address::default());
            assert_eq!(response, response_with(error));
        }
    }

    #[test]
    fn an_old_client_gets_an_error_that_it_knows_from_a_new_leader() {
        let response_with = |error| {
            let topics = vec![PerTopic::new(
                Default::default(),
                vec![PartitionOffset::none(0, error)],
            )];
            Response::ListOffsets(ListOffsetsResponse { topics })
        };
        for (version, error) in [
            (4, ErrorCode::LeaderNotAvailable),
            (5, ErrorCode::OffsetNotAvailable),
        ] {
            let mut response = response_with(ErrorCode::OffsetNotAvailable);
            response_to_write(&mut response, version, &Address::default());
            assert_eq!(response, response_with(error));
        }
    }
}
