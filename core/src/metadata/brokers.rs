//! The controller's decisions about brokers, leaders and ISRs (Kafka's `ReplicationControlManager`, KIP-966).
//!
//! Each function returns a bounded part of the changes that an image needs, and is called again until none are left. So
//! a new controller can take over midway without knowing what its predecessor did.
//!
//! Every member of the ISR and the ELR holds all committed records, and no other replica leads unless an operator asks
//! for it. A leader commits nothing while the ELR is not empty, and only its own proposal clears the ELR.

use super::space::{Space, partitions_bytes};
use crate::config::{Config, LISTENERS_SINCE};
use crate::contract::peer::{IsrChange, Registration};
use crate::ids::NodeId;
use crate::image::record::*;
use crate::image::{Image, Topic};
use crate::turn::Turn;

/// Returns how many partitions one batch may change.
pub fn changes_in(config: &Config, space: Space) -> usize {
    let bytes = space.journal_bytes.min(config.batch_bytes_max() / 2);
    (bytes / partitions_bytes(config)).max(1) as usize
}

/// Returns the first records of this broker's epoch as controller, including the cluster's defaults for topics.
///
/// A cluster's first controller also adds the `founders` that it has heard from, so that the first topics use them all.
pub fn begin_epoch<'a>(
    config: &Config,
    image: &Image,
    epoch: i32,
    founders: impl Iterator<Item = (NodeId, &'a Registration)>,
) -> Vec<Record> {
    let own = ControllerRecord {
        node: config.node,
        epoch,
    };
    let mut records =
        Vec::from_iter((image.controller() != Some(&own)).then_some(Record::Controller(own)));
    if image.controller().is_none() {
        let founders = Vec::from_iter(founders);
        let levels = founders.iter().map(|(_, it)| it.level);
        let level = levels.fold(LEVEL, i16::min);
        records.extend((level > 1).then_some(Record::Level(LevelRecord { level })));
        records.extend(founders.into_iter().map(|(node, it)| {
            let member = MemberRecord {
                node,
                is_broker: it.is_broker,
                ..MemberRecord::default()
            };
            Record::Member(at_level(level, member))
        }));
    }
    records.extend(super::defaults::store_settings(config, image, &records));
    records
}

/// Resets the fields of a member that the metadata cannot hold at this feature level.
pub fn at_level(level: i16, member: MemberRecord) -> MemberRecord {
    match level {
        1 => MemberRecord {
            rack: None,
            peer_address: String::new(),
            is_broker: true,
            replaced_at: 0,
            listeners: Vec::new(),
            ..member
        },
        ..LISTENERS_SINCE => MemberRecord {
            listeners: Vec::new(),
            ..member
        },
        _ => member,
    }
}

/// Returns the record that fences this broker, unless it is fenced already or not registered.
pub fn fence(image: &Image, node: NodeId) -> Vec<Record> {
    let fenced = |it: &MemberRecord| {
        Record::Member(MemberRecord {
            fenced_at: image.offset(),
            ..it.clone()
        })
    };
    Vec::from_iter(image.unfenced(node).map(fenced))
}

/// Builds the record of this process as a registered, unfenced member.
fn member_of(
    image: &Image,
    node: NodeId,
    incarnation: u64,
    wanted: &Registration,
    is_replaced: bool,
) -> MemberRecord {
    let known = image.members().get(&node);
    MemberRecord {
        node,
        incarnation,
        shards: wanted.shards,
        host: wanted.host.clone(),
        port: wanted.port,
        fenced_at: -1,
        replaced_at: if is_replaced {
            image.offset()
        } else {
            known.map_or(0, |it| it.replaced_at)
        },
        rack: wanted.rack.clone(),
        listeners: wanted.listeners.clone(),
        peer_address: wanted.peer_address.clone(),
        // A node that was a broker may still hold replicas, so it stays a broker until it is unregistered.
        is_broker: wanted.is_broker || known.is_some_and(|it| it.is_broker),
    }
}

/// Returns the next records to register a broker process that follows the controller and is at offset `applied`.
pub fn register(
    turn: &Turn,
    image: &Image,
    node: NodeId,
    incarnation: u64,
    wanted: &Registration,
    applied: i64,
    most: usize,
) -> Vec<Record> {
    let known = image.members().get(&node);
    // Another data directory, or an older copy of the same one, lacks the records that the ISR and the ELR rely on.
    let before = image
        .brokers()
        .get(&node)
        .filter(|_| !planted!(turn, WipedBrokerStaysInIsr));
    let is_replaced = known.is_some_and(|it| it.incarnation != incarnation)
        && before.is_some_and(|it| {
            it.directory != wanted.directory
                || it.incarnation >= wanted.starts
                || it.incarnation < wanted.restored_start
        });
    let member = member_of(image, node, incarnation, wanted, is_replaced);
    let member = at_level(image.level(), member);
    if wanted.wants_fence || wanted.level < image.level() {
        return fence(image, node);
    }
    if let Some(known) = known.filter(|it| it.incarnation == incarnation) {
        return Vec::from_iter(
            (*known != member && known.fenced_at < applied).then_some(Record::Member(member)),
        );
    }
    // The new process has not read the current registration yet. Its predecessor serves nobody, so it is fenced.
    if wanted.replaces != known.map_or(0, |it| it.incarnation) {
        return fence(image, node);
    }
    // A copy of the directory from its last run is undetectable, so a restarted broker leaves the ISRs and catches up.
    let records = match image.unfenced(node) {
        Some(_) => fence(image, node),
        None => reconcile(turn, image, most),
    };
    if !records.is_empty() {
        return records;
    }
    if is_replaced {
        let records = changed(image, most, |state, _| state.elr.retain(|it| *it != node));
        if !records.is_empty() {
            return records;
        }
    }
    start(wanted, member)
}

/// Registers a new process of a cluster's only node, at the level of its build. No other node could take over, so the
/// node is not fenced first. Its registration raises the epochs of all partitions that it leads.
pub fn register_only_node(
    image: &Image,
    node: NodeId,
    incarnation: u64,
    wanted: &Registration,
) -> Vec<Record> {
    start(wanted, member_of(image, node, incarnation, wanted, false))
}

fn start(wanted: &Registration, member: MemberRecord) -> Vec<Record> {
    let start = RegisterBrokerRecord {
        node: member.node,
        directory: wanted.directory,
        incarnation: wanted.starts,
    };
    vec![Record::RegisterBroker(start), Record::Member(member)]
}

/// Removes fenced brokers from ISRs, elects leaders where possible, and completes reassignments.
pub fn reconcile(turn: &Turn, image: &Image, most: usize) -> Vec<Record> {
    changed(image, most, |state, topic| {
        shrink(state, topic.min_isr(state), |it| {
            planted!(turn, FenceOnlyLastBroker => return super::planted::was_fenced_last(image, it));
            image.unfenced(it).is_none()
        });
        elect(turn, image, state);
        finish_move(turn.config, topic, state);
    })
}

/// Decides a leader's ISR proposal. A proposal for the current state raises the partition epoch, granted or not. Only
/// then does the leader know that a duplicate of the proposal, which may still be in flight, will change nothing.
pub fn alter_isr(turn: &Turn, image: &Image, leader: NodeId, change: IsrChange) -> Option<Record> {
    let IsrChange {
        id,
        node,
        incarnation,
        partition_epoch,
        successor,
    } = change;
    let before = image.partition(id).filter(|it| {
        (it.leader, it.partition_epoch) == (leader, partition_epoch)
            || planted!(turn, GrantStaleIsrChange)
    })?;
    let mut state = before.clone();
    let min_isr = image.topic_of(id)?.min_isr(before);
    let is_current = image.unfenced(node).is_some_and(|it| {
        it.incarnation == incarnation || planted!(turn, ProgressOutlivesIncarnation)
    });
    if incarnation == 0 {
        let is_blocked = node == leader && state.isr.len() < min_isr;
        shrink(&mut state, min_isr, |it| it == node);
        if is_blocked && !planted!(turn, BlockedLeadersAlternate) {
            pass_on(image, &mut state);
        }
        elect(turn, image, &mut state);
    } else if is_current && state.replicas.contains(&node) && !state.isr.contains(&node) {
        state.isr.push(node);
        state.elr.retain(|it| *it != node);
        // The preferred replica leads again. Otherwise all leaders would end up on the broker that has run longest.
        if state.replicas.first() == Some(&node) {
            state.leader = node;
        }
    }
    if state.isr.contains(&successor) {
        state.leader = successor;
    }
    if state.isr.len() >= min_isr && !planted!(turn, ElrNeverCleared) {
        state.elr.clear();
    }
    finish_move(turn.config, image.topic_of(id)?, &mut state);
    let state = next_state(before, state);
    Some(Record::Partitions(PartitionsRecord {
        topic: id.topic,
        first: id.index,
        count: 1,
        state,
    }))
}

/// Applies `change` to each range of partitions, and returns records for at most `most` of the ranges that it alters.
pub(super) fn changed(
    image: &Image,
    most: usize,
    change: impl Fn(&mut PartitionState, &Topic),
) -> Vec<Record> {
    let ranges = image
        .topics()
        .values()
        .flat_map(|topic| topic.ranges().iter().map(move |it| (topic, it)));
    let records = ranges.filter_map(|(topic, range)| {
        let mut state = range.state.clone();
        change(&mut state, topic);
        (state != range.state).then(|| {
            Record::Partitions(PartitionsRecord {
                state: next_state(&range.state, state),
                ..*range
            })
        })
    });
    records.take(most).collect()
}

/// Completes a reassignment once all added replicas are in sync, and the target replicas alone can meet the min ISR.
pub(super) fn finish_move(config: &Config, topic: &Topic, state: &mut PartitionState) {
    let in_sync = |all: &[NodeId]| all.iter().filter(|it| state.isr.contains(it)).count();
    let min_isr = topic.effective().min_isr as usize;
    let needed = state.target.len().min(min_isr).max(1);
    let needed = planted!(config, ReassignmentEndsUnderMinIsr => 1, else needed);
    if in_sync(&state.target) >= needed && in_sync(state.added_replicas()) == state.adding.into() {
        state.set_replicas(state.target.clone());
        state.leader = state.first_in_sync();
    }
}

/// Returns `state` with its epochs raised. A new replica set also starts a new leader epoch, for two reasons. The
/// progress of a removed replica must not count when it returns without its log. And a replica that joins a partition's
/// only replica must first have all records that the only replica took for committed.
pub(super) fn next_state(before: &PartitionState, state: PartitionState) -> PartitionState {
    let has_same_replicas = state.replicas.len() == before.replicas.len()
        && state.replicas.iter().all(|it| before.replicas.contains(it));
    let is_new = state.leader != before.leader || !has_same_replicas;
    let next_epoch = before.leader_epoch.saturating_add(is_new.into());
    PartitionState {
        // A recovery may have raised the epoch further.
        leader_epoch: state.leader_epoch.max(next_epoch),
        partition_epoch: before.partition_epoch.saturating_add(1),
        ..state
    }
}

/// Removes the replicas that `leaves` selects from the ISR. They join the ELR if the ISR falls below `min_isr`.
fn shrink(state: &mut PartitionState, min_isr: usize, leaves: impl Fn(NodeId) -> bool) {
    let (gone, kept): (Vec<_>, Vec<_>) = state.isr.iter().partition(|it| leaves(**it));
    state.isr = kept;
    if state.isr.len() < min_isr {
        state.elr.extend(gone);
    }
}

/// Replaces a leader that has resigned below min ISR with the next eligible replica after it. That replica leads even
/// from the ELR while the ISR is not empty. Otherwise two replicas that reach only each other would alternate for ever.
fn pass_on(image: &Image, state: &mut PartitionState) {
    let mut order = state.replicas.clone();
    let at = order.iter().position(|it| *it == state.leader);
    order.rotate_left(at.map_or(0, |it| it + 1));
    let is_eligible = |it: &NodeId| {
        state.isr.contains(it) || (state.elr.contains(it) && image.unfenced(*it).is_some())
    };
    let Some(next) = order.into_iter().find(is_eligible) else {
        return;
    };
    if !state.isr.contains(&next) {
        state.elr.retain(|it| *it != next);
        state.elr.append(&mut state.isr);
        state.isr.push(next);
    }
    state.leader = next;
}

/// Replaces a leader that is not in the ISR with the first in-sync replica, or else the first unfenced one of the ELR.
fn elect(turn: &Turn, image: &Image, state: &mut PartitionState) {
    if state.isr.contains(&state.leader) {
        return;
    }
    let may_lead = |it: &NodeId| {
        if state.isr.is_empty() {
            (state.elr.contains(it) || planted!(turn, UncleanElection))
                && image.unfenced(*it).is_some()
        } else {
            state.isr.contains(it)
        }
    };
    // A leader that has resigned is the last to be chosen again.
    let has_resigned = state.isr.is_empty() && image.unfenced(state.leader).is_some();
    let order = if has_resigned {
        &state.elr
    } else {
        &state.replicas
    };
    let leader = order.iter().copied().find(may_lead);
    state.leader = leader.unwrap_or(NodeId::NONE);
    if state.isr.is_empty() {
        state.isr.extend(leader);
        state.elr.retain(|it| Some(*it) != leader);
    }
}
