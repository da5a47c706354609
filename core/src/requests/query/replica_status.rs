//! Answers DescribeQuorum for a topic's partition: how far its replicas are, and what holds back the high watermark.
//!
//! Kafka answers that API only for the metadata log. Here the voters are the replicas that a commit waits for, with
//! their durable ends. The only observer is the responding replica, with its log end. Without a leader, the epoch is
//! that of the replica's last batch. The error message has one line per reason, after a line that starts with
//! [`UNHEALTHY_PREFIX`] if the replica is unhealthy.

use crate::api::{DescribedQuorum, QuorumReplica, UNHEALTHY_PREFIX};
use crate::contract::{PartitionRequest, PartitionResult};
use crate::ids::{NodeId, PartId};
use crate::image::PartitionState;
use crate::partition::Replica;
use crate::requests::Requests;
use crate::storage::Storage;
use crate::turn::Turn;

impl Requests {
    /// For `seedlog cluster status --why`.
    pub fn replica_status(
        &mut self,
        turn: &mut Turn,
        at: PartId,
        replica: &Replica,
        storage: &Storage,
    ) {
        let log = replica.log();
        let me = turn.config.node;
        let (Some(topic), Some(state)) = (
            turn.image.topic_of(log.id()),
            turn.image.partition(log.id()),
        ) else {
            return self.unknown(turn, at, log.id(), &PartitionRequest::Standing);
        };
        let ends = [&[(me, log.durable_end())], replica.counted()].concat();
        let voter = |&(node, log_end_offset): &(NodeId, i64)| QuorumReplica {
            node,
            log_end_offset,
            ..Default::default()
        };
        let problem = storage
            .is_unhealthy(log.id())
            .then(|| match log.faulty().first() {
                Some(it) => format!(
                    "{UNHEALTHY_PREFIX}cannot read offsets {} to {}",
                    it.from,
                    it.to - 1
                ),
                // The journal had no space to record the damaged range.
                None if storage.is_faulty(log.id()) => {
                    format!("{UNHEALTHY_PREFIX}cannot read offsets that it holds")
                }
                None => format!("{UNHEALTHY_PREFIX}cannot write: its disk is full, or fails"),
            });
        let archive = turn.image.archives().of_topic(log.id().topic);
        let reasons = if replica.leader_epoch() >= 0 {
            Some(held_back_by(replica, state, topic.min_isr(state), &ends).join("\n"))
        } else if state.leader == me && archive.is_some_and(|it| it.awaits_adoption(log.id().index))
        {
            Some("the leader must first read the remote store; its log says why it cannot".into())
        } else {
            None
        };
        let part = DescribedQuorum {
            index: log.id().index as i32,
            error_message: problem
                .into_iter()
                .chain(reasons)
                .reduce(|first, rest| first + "\n" + &rest),
            leader: state.leader,
            leader_epoch: if state.leader == NodeId::NONE {
                log.last_epoch()
            } else {
                state.leader_epoch
            },
            high_watermark: replica.high_watermark(),
            voters: ends.iter().map(voter).collect(),
            observers: vec![voter(&(me, log.end()))],
            ..Default::default()
        };
        self.done(turn, at, PartitionResult::Standing(Box::new(part)));
    }
}

/// Every reason why this leader's high watermark does not advance, given the durable ends that it counts.
fn held_back_by(
    replica: &Replica,
    state: &PartitionState,
    min_isr: usize,
    ends: &[(NodeId, i64)],
) -> Vec<String> {
    let in_sync = state.isr.len();
    let epoch = state.leader_epoch;
    let end = replica.log().end();
    let isr = replica.is_under_min_isr().then(|| {
        if in_sync < min_isr {
            format!("min.insync.replicas is {min_isr}, and the ISR has {in_sync}")
        } else {
            "the controller has yet to empty the ELR".into()
        }
    });
    let behind = ends
        .iter()
        .filter(|(_, at)| *at < end)
        .map(|&(node, at)| match node.0 {
            id if node == state.leader => {
                format!("the disk of broker {id}, the leader, has synced up to {at} of {end}")
            }
            id if !state.isr.contains(&node) => {
                format!("broker {id} is proposed for the ISR, and has synced up to {at} of {end}")
            }
            id if at == 0 => format!("broker {id} has confirmed nothing in leader epoch {epoch}"),
            id => format!("broker {id} has synced up to {at} of {end}"),
        });
    isr.into_iter().chain(behind).collect()
}
