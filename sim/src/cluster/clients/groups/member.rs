//! A slot in a group, filled by one member process after another. Each uses any protocol, and may be static. A member
//! leaves, dies, or stalls until it is a zombie: at random during the faults, and when a later drill orders it to.

use std::sync::Arc;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;

use super::assignor::Known;
use super::membership::{GroupProtocol, MemberConfig, MemberState, Membership};
use super::{FEEDS, commit, fetch_offsets};
use crate::cluster::clients::PATIENT_US;
use crate::cluster::clients::context::{Context, Outgoing, Routes, Script};
use crate::cluster::clients::errors::first_error;
use crate::cluster::history::Phase;
use crate::cluster::history::drills::{Action, MEMBER_GROUPS, Members, SLOTS, Standing};
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::scenario::plan::Kind;
use crate::cluster::scenario::workload::SHORT_SESSION_MS;

const SESSION_US: u64 = SHORT_SESSION_MS * 1_000;
const METADATA_AGE_US: u64 = 700_000;
const REBALANCE_US: u64 = 2 * SESSION_US;
/// The most of its own pause that a coordinator counts towards a member's timeout. See `core/src/ledger/clock.rs`.
const PAUSE_COUNTED_MS: u64 = 500;

#[derive(Clone, Default)]
struct Process {
    member: Membership,
    /// Whether to resubscribe. A returning static member gets its old assignment, even if its topics have changed.
    must_resubscribe: bool,
    /// The last generation or epoch that the coordinator has stored for this member id.
    stored_epoch: Option<i32>,
    /// The send time of the last heartbeat that renewed the session, while only a timeout can end that session.
    alive_us: Option<u64>,
    /// The member's latest scripted action. A misbehaviour lasts until the member is evicted.
    action: Option<Action>,
}

#[derive(Clone, Default)]
pub struct GroupMember {
    group: &'static str,
    slot: usize,
    process: Option<Process>,
    /// The config for the next process, if that is a restart of the last one.
    again: Option<MemberConfig>,
    coordinator: Option<NodeId>,
    version: Option<i16>,
    /// The last time at which a request had an unknown outcome.
    missed_us: u64,
    /// With `stale_metadata`: the partitions in the member's last Metadata response, and the time of the next request.
    known: Option<Arc<Known>>,
    metadata_due_us: u64,
    asks_for_metadata: bool,
    wakes_us: u64,
}

fn some_topics(cx: &mut Context) -> Vec<String> {
    let subscriptions = [
        &FEEDS[..1],
        &FEEDS[1..2],
        &FEEDS[..2],
        &FEEDS[..2],
        &FEEDS[2..],
    ];
    let topics = cx.draw.pick(&subscriptions);
    topics.iter().map(|it| it.to_string()).collect()
}

impl GroupMember {
    pub fn new(group: &'static str, slot: usize) -> GroupMember {
        GroupMember {
            group,
            slot,
            ..GroupMember::default()
        }
    }

    fn members<'a>(&self, cx: &'a mut Context) -> &'a mut Members {
        cx.history.drills.groups.entry(self.group).or_default()
    }

    fn draw_config(&self, cx: &mut Context) -> MemberConfig {
        let is_classic =
            cx.plan.members == 0 || (cx.plan.classic_members > 0 && cx.draw.chance(1, 2));
        let instance = match cx.draw.below(8) {
            0 if cx.history.phase == Phase::Chaos => Some((self.slot + 1) % SLOTS),
            0..=3 => Some(self.slot),
            _ => None,
        };
        let protocol = match instance {
            _ if !is_classic => GroupProtocol::Consumer,
            None if cx.draw.chance(2, 3) => GroupProtocol::Cooperative,
            _ => GroupProtocol::Eager,
        };
        let regex = (!is_classic && cx.draw.chance(1, 3)).then_some("topic-feed.");
        MemberConfig {
            group: self.group,
            name: format!("m{}", self.slot),
            protocol,
            instance: instance.map(|it| it.to_string()),
            topics: if regex.is_some() {
                FEEDS.map(String::from).into()
            } else {
                some_topics(cx)
            },
            regex,
            assignor: (self.group == MEMBER_GROUPS[1] && self.slot > 0).then_some("range"),
            // One member's short rebalance timeout must not shorten that of the others.
            rebalance_ms: if self.slot == 0 {
                SESSION_US
            } else {
                REBALANCE_US
            } / 1_000,
        }
    }

    fn start(&mut self, cx: &mut Context) -> Process {
        let is_as_before = self.again.is_some() && cx.history.drills.drill.is_some();
        let member = Membership::new(self.again.take().unwrap_or_else(|| self.draw_config(cx)));
        Process {
            must_resubscribe: member.is_classic()
                && member.config.instance.is_some()
                && !is_as_before,
            member,
            ..Process::default()
        }
    }

    fn next_action(&self, cx: &mut Context) -> Option<Action> {
        let member = self.process.as_ref().map(|it| &it.member);
        if cx.history.phase == Phase::Chaos {
            let actions = [
                Action::Dies,
                Action::Restarts,
                Action::Freezes,
                Action::Freezes,
                Action::Leaves,
                Action::Resubscribes,
                Action::Resubscribes,
            ];
            let is_stable = member.is_some_and(|it| it.state == MemberState::Stable);
            return actions
                .get(cx.draw.below(90) as usize)
                .copied()
                .filter(|it| is_stable || *it == Action::Dies);
        }
        let instance = member.and_then(|it| it.config.instance.as_ref());
        if instance.is_some_and(|it| *it != self.slot.to_string()) {
            return Some(Action::Dies);
        }
        let drills = &mut cx.history.drills;
        let drill = drills.drill.as_mut().filter(|it| it.group == self.group)?;
        let action = drill.orders.remove(&self.slot)?;
        drill.actions.insert(self.slot, action);
        drills.changed_us = cx.findings.now_us;
        let absent = &mut self.members(cx).absent;
        if matches!(action, Action::Leaves | Action::Dies) {
            absent.insert(self.slot);
        } else {
            absent.remove(&self.slot);
        }
        Some(action)
    }

    fn begin(&mut self, action: Action, cx: &mut Context) {
        let text = format_args!("{}/{}: {action:?}", self.group, self.slot);
        cx.findings.trace("fault", text);
        let Some(process) = &mut self.process else {
            return;
        };
        let member = &mut process.member;
        let now_us = cx.findings.now_us;
        self.again = (action == Action::Restarts).then(|| member.config.clone());
        process.action = Some(action);
        match action {
            Action::Leaves => member.leave(false),
            Action::Restarts if !member.is_classic() => member.leave(true),
            Action::Dies | Action::Restarts => {
                cx.findings.count("member-died");
                self.end(cx);
            }
            Action::Freezes => {
                self.wakes_us = now_us + cx.draw.between(SESSION_US / 2, 3 * SESSION_US);
                // The member wakes up in the middle of its work, and may commit before it learns of its eviction.
                member.heartbeat_due_us = self.wakes_us + 30_000;
            }
            Action::Lingers | Action::HoldsOn if member.is_classic() => {}
            Action::Resubscribes | Action::Lingers | Action::HoldsOn | Action::SkipsSync => {
                member.config.topics = some_topics(cx);
                member.config.regex = None;
                member.resubscribe();
                if member.is_classic() {
                    member.revoke_and_rejoin();
                }
            }
            Action::Joins => {}
        }
    }

    fn end(&mut self, cx: &mut Context) {
        self.process = None;
        self.members(cx).standings.remove(&self.slot);
        let most_us = if cx.history.phase == Phase::Chaos {
            cx.draw.pick(&[50_000, 2 * SESSION_US])
        } else {
            100_000
        };
        self.wakes_us = cx.findings.now_us + cx.draw.between(1, most_us);
    }

    /// Whether the application delays a rebalance now.
    fn delays_rebalance(&self, process: &mut Process, cx: &mut Context) -> bool {
        let drills = &cx.history.drills;
        let member = &mut process.member;
        let spent_us = cx.findings.now_us - drills.changed_us;
        let drill = drills.drill.as_ref().filter(|it| it.group == self.group);
        let is_ordered = drill.is_some_and(|it| it.actions.contains_key(&self.slot));
        match process.action.filter(|_| is_ordered) {
            Some(Action::Lingers) => {
                let reserve_ms = match drill.and_then(|it| it.due_fault) {
                    Some((Kind::Pause, _)) => PAUSE_COUNTED_MS,
                    _ => 0,
                };
                spent_us < (member.config.rebalance_ms - reserve_ms) * 600
            }
            // As in Kafka, a coordinator waits for a static member that sends heartbeats.
            Some(Action::HoldsOn) if member.is_classic() && member.config.instance.is_some() => {
                spent_us < 2 * REBALANCE_US
            }
            // No record stores that a member has not synced, so a newly loaded coordinator does not wait for it.
            Some(Action::SkipsSync)
                if member.is_classic() && !cx.history.is_sound_since(drills.changed_us) =>
            {
                process.action = None;
                member.resubscribe();
                false
            }
            Some(Action::SkipsSync) if member.is_classic() => {
                if matches!(member.state, MemberState::Syncing(_)) {
                    member.state = MemberState::Stable;
                    member.owned.clear();
                    process.stored_epoch = None;
                }
                false
            }
            Some(Action::HoldsOn | Action::SkipsSync) => true,
            _ => cx.history.phase == Phase::Chaos && cx.draw.chance(2, 3),
        }
    }

    /// Sometimes returns an OffsetCommit or an OffsetFetch to send between heartbeats.
    fn work(&mut self, member: &Membership, cx: &mut Context) -> Option<Request> {
        let is_chaos = cx.history.phase == Phase::Chaos;
        let id = cx.any_of(member.owned.keys())?;
        match cx.draw.below(if is_chaos { 4 } else { 16 }) {
            0 => {}
            1 => {
                self.version = Some(cx.draw.between(2, 9) as i16);
                return Some(fetch_offsets(self.group, &FEEDS[..2], cx));
            }
            _ => return None,
        }
        let oldest = match &member.config.instance {
            _ if !member.is_classic() => 9,
            Some(_) => 7,
            None => 2,
        };
        self.version = Some(cx.draw.between(oldest, 9) as i16);
        // A commit may have been in flight since an earlier epoch.
        let is_late = !member.is_classic() && cx.draw.chance(1, 6);
        let topic = cx.history.metadata.name_of(id.topic).to_string();
        Some(Request::OffsetCommit(OffsetCommitRequest {
            epoch: member.epoch - i32::from(is_late),
            member_id: member.id.clone(),
            group_instance_id: member.config.instance.clone(),
            // Only old versions have this field. The offset must still outlast the subscription.
            retention_time_ms: if self.version <= Some(4) { 1 } else { -1 },
            ..commit(self.group, &[(&topic, id.index as i32)], cx)
        }))
    }

    /// Checks that a member is evicted only after its session timeout, for its own misbehaviour in a drill, or by a
    /// request that names its instance id.
    fn judge_eviction(&self, process: &Process, error: ErrorCode, cx: &Context) -> Verdict {
        let is_forgotten = matches!(
            error,
            ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound
        );
        let instance = process.member.config.instance.clone();
        let claimed_us =
            instance.and_then(|it| cx.history.drills.claimed_us.get(&(self.group.into(), it)));
        let is_alive = process.alive_us.is_some_and(|it| {
            cx.findings.now_us < it + SESSION_US * 9 / 10 && claimed_us < Some(&it)
        });
        let is_fenced = error == ErrorCode::FencedInstanceId
            || (error == ErrorCode::FencedMemberEpoch
                && self.missed_us < cx.history.drills.changed_us);
        let is_innocent = process.stored_epoch.is_some()
            && cx.history.drills.drill.as_ref().is_some_and(|it| {
                it.group != self.group
                    || matches!(
                        it.actions.get(&self.slot),
                        None | Some(Action::Joins | Action::Resubscribes | Action::Lingers)
                    )
            });
        require!(
            !((is_alive && (is_forgotten || error == ErrorCode::FencedInstanceId))
                || (is_innocent && (is_forgotten || is_fenced))),
            "evicted",
            "member {} of {} gets {} without a cause",
            self.slot,
            self.group,
            error.name()
        );
        Ok(())
    }

    /// Checks the response of a current coordinator, and records the ownership that it proves.
    fn judge(&self, process: &mut Process, response: &Response, cx: &mut Context) -> Verdict {
        let error = first_error(response);
        let member = &process.member;
        self.judge_eviction(process, error, cx)?;
        let is_heartbeat = matches!(
            response,
            Response::Heartbeat(_) | Response::ConsumerGroupHeartbeat(_)
        );
        if !is_heartbeat
            || member.state != MemberState::Stable
            || !matches!(error, ErrorCode::None | ErrorCode::RebalanceInProgress)
        {
            return Ok(());
        }
        let standing = Standing {
            sent_us: cx.call.sent_us,
            topics: member.config.topics.clone(),
            owned: member.owned.clone(),
            must_rebalance: member.must_rebalance() || error != ErrorCode::None,
        };
        if !standing.must_rebalance && process.stored_epoch == Some(member.epoch) {
            process.alive_us = Some(standing.sent_us);
        }
        self.members(cx)
            .observe(self.slot, standing)
            .map_err(|(rule, text)| (rule, format!("{}: {text}", self.group)))
    }
}

impl Script for GroupMember {
    fn next_request(&mut self, _: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if cx.history.drills.are_over
            || cx.findings.now_us < self.wakes_us
            || !cx.history.metadata.topics.contains_key(FEEDS[1])
        {
            return None;
        }
        if let Some(action) = self.next_action(cx) {
            self.begin(action, cx);
        }
        if cx.findings.now_us < self.wakes_us
            || (self.process.is_none() && self.members(cx).absent.contains(&self.slot))
        {
            return None;
        }
        self.version = None;
        let Some(node) = self.coordinator else {
            return Some(cx.find_coordinator(self.group));
        };
        self.asks_for_metadata =
            cx.plan.stale_metadata > 0 && cx.findings.now_us >= self.metadata_due_us;
        if self.asks_for_metadata {
            self.metadata_due_us = cx.findings.now_us + METADATA_AGE_US;
            return Some(cx.fetch_metadata());
        }
        let mut process = self.process.take().unwrap_or_else(|| self.start(cx));
        process.member.known.clone_from(&self.known);
        if !self.delays_rebalance(&mut process, cx) {
            process.member.revoke_and_rejoin();
        }
        let member = &mut process.member;
        let request = member.request(cx).or_else(|| self.work(member, cx));
        match request {
            Some(Request::JoinGroup(_)) => {
                let is_static = member.config.instance.is_some();
                let oldest = if is_static { 5 } else { 1 };
                self.version = Some(cx.draw.between(oldest, 9) as i16);
            }
            None => self.wakes_us = member.heartbeat_due_us,
            _ => {}
        }
        if member.state != MemberState::Stable {
            self.members(cx).standings.remove(&self.slot);
        }
        self.process = Some(process);
        Some((node, request?))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let error = first_error(&response);
        self.wakes_us = cx.findings.now_us + cx.draw.between(100, 16_000);
        if cx.may_retry(error) {
            cx.findings.count("coordinator-away");
            self.on_no_response(cx);
            return Ok(true);
        }
        if let Response::FindCoordinator(response) = &response {
            self.coordinator = cx.coordinator(response)?;
            return Ok(true);
        }
        let Some(mut process) = self.process.take() else {
            return Ok(true);
        };
        if matches!(process.member.state, MemberState::Leaving(_)) {
            self.end(cx);
            return Ok(true);
        }
        // A member acts on the response of a former coordinator too, but that proves nothing.
        let is_stale = cx.may_be_deposed(cx.offsets_partition_of(self.group));
        if !is_stale {
            self.judge(&mut process, &response, cx)?;
        }
        if matches!(
            error,
            ErrorCode::FencedInstanceId | ErrorCode::UnreleasedInstanceId
        ) && process.member.config.instance.is_some()
        {
            cx.findings.count("instance-fenced");
            self.end(cx);
            return Ok(true);
        }
        let member = &mut process.member;
        member.on_response(&response, cx)?;
        if error == ErrorCode::None
            && matches!(
                response,
                Response::SyncGroup(_) | Response::ConsumerGroupHeartbeat(_)
            )
        {
            process.stored_epoch = Some(member.epoch);
            if std::mem::take(&mut process.must_resubscribe) {
                member.resubscribe();
            }
        }
        // A member that must revoke partitions or rejoin may be evicted for being slow at it.
        if is_stale || member.must_rebalance() || member.state != MemberState::Stable {
            process.alive_us = None;
        }
        if member.id.is_empty() {
            process = Process {
                must_resubscribe: member.is_classic() && member.config.instance.is_some(),
                member: process.member,
                ..Process::default()
            };
        }
        let drill = cx.history.drills.drill.as_mut();
        let drill = drill.filter(|it| it.group == self.group && it.orders.is_empty());
        if let Some((_, responses)) = drill.and_then(|it| it.due_fault.as_mut()) {
            *responses = responses.saturating_sub(1);
        }
        self.process = Some(process);
        Ok(true)
    }

    fn on_metadata(&mut self, response: &MetadataResponse) {
        self.asks_for_metadata = false;
        let feeds = response
            .topics
            .iter()
            .filter(|it| FEEDS.contains(&it.name()));
        self.known = Some(Arc::new(
            feeds
                .map(|it| (it.name().into(), it.partitions.len()))
                .collect(),
        ));
    }

    fn on_no_response(&mut self, cx: &mut Context) {
        if std::mem::take(&mut self.asks_for_metadata) {
            return;
        }
        if let (Some(_), Some(process)) = (self.coordinator.take(), &mut self.process) {
            process.member.on_no_response();
            process
                .alive_us
                .take_if(|_| process.member.state != MemberState::Stable);
            self.missed_us = cx.findings.now_us;
        }
        self.wakes_us = cx.findings.now_us + cx.draw.between(20_000, 80_000);
    }

    fn timeout_us(&self, _: &mut Context) -> u64 {
        match &self.process {
            _ if self.asks_for_metadata => 100_000,
            _ if self.coordinator.is_none() => 300_000,
            Some(it) if it.member.is_classic() && it.member.state != MemberState::Stable => {
                PATIENT_US + REBALANCE_US + SESSION_US
            }
            _ => PATIENT_US,
        }
    }

    fn version(&self) -> Option<i16> {
        self.version
    }

    fn wakes_us(&self) -> Option<u64> {
        Some(self.wakes_us)
    }
}
