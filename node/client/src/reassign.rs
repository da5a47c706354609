//! Asks the controller to move replicas, and to elect leaders.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;

use crate::call;
use crate::cluster::{CHUNK_SIZE, TIMEOUT_MS, TopicPartition};
use crate::error::{ClientError, check_code};
use crate::routing::Client;

/// The target replicas of each partition. `None` cancels its reassignment.
pub type Moves = BTreeMap<TopicPartition, Option<Vec<NodeId>>>;

/// Asks the controller for these moves, and passes its answer for each to `take`.
pub fn request_moves<E: From<ClientError>>(
    client: &mut Client,
    moves: &Moves,
    mut take: impl FnMut(&TopicPartition, Result<(), ClientError>) -> Result<(), E>,
) -> Result<(), E> {
    for some in Vec::from_iter(moves).chunks(CHUNK_SIZE) {
        let topics = some.iter().map(|&(key, replicas)| TopicTargets {
            name: key.topic.clone(),
            partitions: vec![PartitionTarget {
                index: key.index,
                replicas: replicas.clone(),
            }],
        });
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: TIMEOUT_MS,
            topics: topics.collect(),
            ..Default::default()
        };
        let response = call!(client, AlterPartitionReassignments, request);
        check_code(
            response.error,
            "reassignments",
            response.error_message.as_deref(),
        )?;
        for topic in &response.topics {
            for it in &topic.partitions {
                let key = TopicPartition::new(&topic.name, it.index);
                take(
                    &key,
                    check_code(it.error, &key.to_string(), it.error_message.as_deref()),
                )?;
            }
        }
    }
    Ok(())
}

/// Asks the controller for an election in each of these partitions, and passes its code and message for each to `take`.
pub fn request_elections<E: From<ClientError>>(
    client: &mut Client,
    partitions: &[&TopicPartition],
    election_type: i8,
    mut take: impl FnMut(&TopicPartition, ErrorCode, Option<&str>) -> Result<(), E>,
) -> Result<(), E> {
    for some in partitions.chunks(CHUNK_SIZE) {
        let topics = some.iter().map(|it| TopicElections {
            name: it.topic.clone(),
            partitions: vec![it.index],
        });
        let request = ElectLeadersRequest {
            election_type,
            topics: Some(topics.collect()),
            timeout_ms: TIMEOUT_MS,
        };
        let response = call!(client, ElectLeaders, request);
        check_code(response.error, "elections", None)?;
        // The results need not be in the order of the request.
        for topic in &response.topics {
            for it in &topic.partitions {
                let key = TopicPartition::new(&topic.name, it.index);
                take(&key, it.error, it.error_message.as_deref())?;
            }
        }
    }
    Ok(())
}
