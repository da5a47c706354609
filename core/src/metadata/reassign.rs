//! Decides partition reassignments (KIP-455) and leader elections (KIP-460).
//!
//! During a move, a partition's replicas are the old ones followed by the added ones, so a cancellation is a move to
//! the old ones. [`brokers::finish_move`] completes a move.

use std::collections::BTreeMap;

use super::brokers;
use super::placement::{check_placeable, is_assignment};
use super::space::{Refusal, Space, partitions_bytes};
use crate::api::*;
use crate::config::Config;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, PartitionId};
use crate::image::record::*;
use crate::image::{DEFAULT_REPLICAS, Image, Topic};

fn refuse<T>(error: ErrorCode, why: &str) -> Result<T, Refusal> {
    Err((error, why.into()))
}

/// The partitions that one request changes.
struct Changes<'a> {
    image: &'a Image,
    config: &'a Config,
    /// The most partitions that fit into the request's batch.
    most: usize,
    states: BTreeMap<PartitionId, PartitionState>,
}

/// Returns the records and the response, if the request is about reassignments or elections.
pub(super) fn decide(
    image: &Image,
    space: Space,
    config: &Config,
    request: &Request,
) -> Option<(Vec<Record>, Response)> {
    // A partition that moves has a record of up to twice the size.
    let most = (space.journal_bytes / (2 * partitions_bytes(config))).max(1) as usize;
    let mut changes = Changes {
        image,
        config,
        most,
        states: BTreeMap::new(),
    };
    let response = match request {
        Request::AlterPartitionReassignments(request) => {
            Response::AlterPartitionReassignments(request.answer(|name, asked| {
                changes.change(name, asked.index, |changes, topic, state| {
                    changes.moved(topic, state, asked, request.allow_replication_factor_change)
                })
            }))
        }
        Request::ListPartitionReassignments(request) => {
            Response::ListPartitionReassignments(list(image, request))
        }
        Request::ElectLeaders(it)
            if [ELECTION_PREFERRED, ELECTION_UNCLEAN].contains(&it.election_type) =>
        {
            Response::ElectLeaders(changes.elect(it))
        }
        Request::ElectLeaders(_) => request.outcome(ErrorCode::InvalidRequest, ""),
        _ => return None,
    };
    let shrunk = changes.shrunk_topics();
    Some(([shrunk, changes.records()].concat(), response))
}

/// Returns the records of moves that the controller has planned itself. Skips the moves that it would refuse a client.
/// A partition whose replicas are only reordered gets its preferred leader at once.
pub(crate) fn begin_moves<'a>(
    image: &Image,
    config: &Config,
    targets: impl Iterator<Item = (PartitionId, &'a [NodeId])>,
) -> Vec<Record> {
    let mut changes = Changes {
        image,
        config,
        most: usize::MAX,
        states: BTreeMap::new(),
    };
    for (id, target) in targets {
        let asked = PartitionTarget {
            index: id.index as i32,
            replicas: Some(target.to_vec()),
        };
        let name = image.topic_of(id).map_or("", Topic::name);
        changes.change(name, asked.index, |changes, topic, before| {
            let state = changes.moved(topic, before, &asked, true)?;
            let elected = changes.preferred(&state).ok();
            Ok(elected.filter(|it| it.target.is_empty()).unwrap_or(state))
        });
    }
    changes.records()
}

impl Changes<'_> {
    /// The records that keep the controller from adding the replicas again that an operator has taken away.
    fn shrunk_topics(&self) -> Vec<Record> {
        let image = self.image;
        let factor = |it: &PartitionState| it.final_replicas().len().min(DEFAULT_REPLICAS);
        let can_grow = image.placeable_ids(self.config).len() >= DEFAULT_REPLICAS;
        let shrunk = self.states.iter().filter(|(id, after)| {
            can_grow
                && image
                    .partition(**id)
                    .is_some_and(|before| factor(after) < factor(before))
        });
        let mut ids = Vec::from_iter(shrunk.map(|(id, _)| id.topic));
        ids.dedup();
        let topics = ids.iter().filter_map(|it| image.topics().get(it));
        let record = |it: &Topic| TopicRecord {
            is_shrunk: true,
            ..it.record().clone()
        };
        topics
            .filter(|it| image.grows(it))
            .map(record)
            .map(Record::Topic)
            .collect()
    }

    fn records(self) -> Vec<Record> {
        let record = |(id, state): (PartitionId, _)| {
            Record::Partitions(PartitionsRecord {
                topic: id.topic,
                first: id.index,
                count: 1,
                state,
            })
        };
        self.states.into_iter().map(record).collect()
    }

    /// Changes a partition to the state that `next` returns. Returns the error code and message for the response.
    fn change(
        &mut self,
        name: &str,
        index: i32,
        next: impl Fn(&Self, &Topic, &PartitionState) -> Result<PartitionState, Refusal>,
    ) -> (ErrorCode, Option<String>) {
        let found = self.image.named(name).and_then(|(topic, known)| {
            let id = PartitionId {
                topic,
                index: index.try_into().ok()?,
            };
            let state = self.states.get(&id).or(self.image.partition(id))?;
            Some((id, known, state))
        });
        let Some((id, topic, before)) = found else {
            return (ErrorCode::UnknownTopicOrPartition, None);
        };
        match next(self, topic, before) {
            Err((error, why)) => return (error, Some(why).filter(|it| !it.is_empty())),
            Ok(state) if state == *before => {}
            Ok(_) if self.states.len() >= self.most => {
                return (
                    ErrorCode::ThrottlingQuotaExceeded,
                    Some("the request is too large: split it into smaller ones".into()),
                );
            }
            Ok(state) => drop(self.states.insert(id, brokers::next_state(before, state))),
        }
        (ErrorCode::None, None)
    }

    fn needs_level_2(&self) -> Result<(), Refusal> {
        match self.image.level() {
            2.. => Ok(()),
            _ => refuse(
                ErrorCode::UnsupportedVersion,
                "this needs a higher feature level: run `seedlog cluster upgrade` first",
            ),
        }
    }

    fn moved(
        &self,
        topic: &Topic,
        before: &PartitionState,
        asked: &PartitionTarget,
        may_resize: bool,
    ) -> Result<PartitionState, Refusal> {
        let former = before.former_replicas();
        let target = match &asked.replicas {
            None if before.target.is_empty() => {
                return refuse(ErrorCode::NoReassignmentInProgress, "");
            }
            None => former,
            Some(it) if !is_assignment(self.image, self.config, it, it.len()) => {
                return refuse(
                    ErrorCode::InvalidReplicaAssignment,
                    "the replicas must be distinct brokers of this cluster",
                );
            }
            Some(it) if !may_resize && it.len() != before.final_replicas().len() => {
                return refuse(
                    ErrorCode::InvalidReplicationFactor,
                    "the request does not allow the replication factor to change",
                );
            }
            Some(it) => it,
        };
        let adding = Vec::from_iter(target.iter().copied().filter(|it| !former.contains(it)));
        // A higher replication factor could keep a decommissioning from ending, so then all target brokers are checked.
        let grows = target.len() > former.len().max(before.final_replicas().len());
        check_placeable(self.image, if grows { target } else { &adding }.iter())?;
        let mut state = before.clone();
        if adding.is_empty() && target.len() == former.len() {
            state.set_replicas(target.to_vec());
        } else {
            self.needs_level_2()?;
            state.set_replicas([former, &adding].concat());
            (state.target, state.adding) = (target.to_vec(), adding.len() as u16);
            state.added_at = if adding.iter().all(|it| before.replicas.contains(it)) {
                before.added_at
            } else {
                self.image.offset()
            };
        }
        // The dropped replicas, which an earlier request added, may be among the few that hold the committed records.
        let loses_copies = (&state.isr, &state.elr) != (&before.isr, &before.elr);
        if loses_copies
            && state.isr.len() < topic.min_isr(&state)
            && !planted!(self.config, CancelDropsNeededReplicas)
        {
            return refuse(
                ErrorCode::InvalidReplicaAssignment,
                "too few replicas would be in sync without the ones that are being added",
            );
        }
        if !state.replicas.contains(&state.leader) {
            state.leader = state.first_in_sync();
        }
        brokers::finish_move(self.config, topic, &mut state);
        Ok(state)
    }

    /// Decides ElectLeaders. If the request names no topics, the response omits the partitions that need no election.
    fn elect(&mut self, request: &ElectLeadersRequest) -> ElectLeadersResponse {
        let all = self.image.topics().values().map(|it| TopicElections {
            name: it.name().into(),
            partitions: (0..it.partitions() as i32).collect(),
        });
        let asked = request.topics.clone().unwrap_or_else(|| all.collect());
        let elected =
            |changes: &Self, topic: &Topic, state: &PartitionState| match request.election_type {
                ELECTION_UNCLEAN => changes.unclean(topic, state),
                _ => changes.preferred(state),
            };
        let topics = asked.iter().map(|topic| {
            let mut told = topic.answer(|index| self.change(&topic.name, index, elected));
            told.partitions
                .retain(|it| request.topics.is_some() || it.error != ErrorCode::ElectionNotNeeded);
            told.partitions.shrink_to_fit();
            told
        });
        ElectLeadersResponse {
            error: ErrorCode::None,
            topics: topics.collect(),
        }
    }

    fn preferred(&self, before: &PartitionState) -> Result<PartitionState, Refusal> {
        match before.replicas.first().copied() {
            Some(leader) if leader == before.leader => refuse(ErrorCode::ElectionNotNeeded, ""),
            Some(leader)
                if before.isr.contains(&leader)
                    || planted!(self.config, PreferredLeaderOutsideIsr) =>
            {
                Ok(PartitionState {
                    leader,
                    ..before.clone()
                })
            }
            _ => refuse(ErrorCode::PreferredLeaderNotAvailable, ""),
        }
    }

    /// Elects the first unfenced replica. It is not in the ELR, or it would have been elected before any request.
    fn unclean(&self, topic: &Topic, before: &PartitionState) -> Result<PartitionState, Refusal> {
        if before.leader != NodeId::NONE {
            return refuse(ErrorCode::ElectionNotNeeded, "");
        }
        self.needs_level_2()?;
        let is_up = |it: &&NodeId| self.image.unfenced(**it).is_some();
        let Some(&leader) = before.replicas.iter().find(is_up) else {
            return refuse(
                ErrorCode::EligibleLeadersNotAvailable,
                "no replica of the partition is up",
            );
        };
        let loss = DataLoss {
            offset: self.image.offset(),
            leader,
            leader_epoch: before.leader_epoch.saturating_add(1),
        };
        let mut state = PartitionState {
            leader,
            isr: vec![leader],
            elr: Vec::new(),
            loss: Some(loss),
            ..before.clone()
        };
        planted!(self.config, UncleanElectionKeepsElr => state.elr.clone_from(&before.elr));
        brokers::finish_move(self.config, topic, &mut state);
        Ok(state)
    }
}

/// Responds to ListPartitionReassignments. Omits the partitions that do not exist or are not being reassigned.
fn list(
    image: &Image,
    request: &ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let asked = request.topics.iter().flatten();
    let known = asked.filter_map(|it| Some((image.named(&it.name)?, &it.partitions)));
    let named = known.flat_map(|((id, topic), indexes)| {
        let existing = indexes.iter().filter(|it| topic.has(**it));
        existing.map(move |it| (id, *it))
    });
    let named = std::collections::BTreeSet::from_iter(named);
    let topics = image.topics().iter().filter_map(|(id, topic)| {
        let moving = topic.states().filter(|(index, state)| {
            !state.target.is_empty()
                && (request.topics.is_none() || named.contains(&(*id, *index as i32)))
        });
        let partitions = Vec::from_iter(moving.map(|(index, state)| {
            let replicas = state.replicas.iter().copied();
            let removing = Vec::from_iter(replicas.filter(|it| !state.target.contains(it)));
            // Kafka's tools take the target's order from this list.
            Reassignment {
                index: index as i32,
                replicas: [&state.target[..], &removing].concat(),
                adding: state.added_replicas().to_vec(),
                removing,
            }
        }));
        (!partitions.is_empty()).then(|| TopicReassignments {
            name: topic.name().into(),
            partitions,
        })
    });
    ListPartitionReassignmentsResponse {
        topics: topics.collect(),
        ..Default::default()
    }
}
