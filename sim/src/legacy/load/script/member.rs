//! A place in a group, taken by one process after another: each speaks one of the two protocols, is static or not,
//! and leaves, dies, or stands still until it is a zombie.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;

use super::commits;
use super::process::{Fate, Phase, Process, some_topics};
use super::scene::{HEARTBEAT_MS, LATE, MEMBERS, Next, SESSION_US, Scene, group_name, waits_us};
use crate::choices::Choices;
use crate::legacy::check::groups::{Group, Standing};
use crate::legacy::load::moment::SLOW_US;

#[derive(Clone, Debug)]
pub struct Member {
    pub(super) group: usize,
    pub(super) slot: usize,
    /// Of two processes so many are classic.
    pub(super) classic_of_two: u64,
    pub(super) joins: u64,
    pub(super) me: Option<Process>,
    /// How the last process began: half of them are started again as they were.
    last: Option<Process>,
    /// The next process, if a drill has said which.
    pub(super) again: Option<Process>,
    next_us: u64,
    beat_us: u64,
}

impl Member {
    pub fn new(seed: u64, group: usize, slot: usize) -> Member {
        let classic_of_two = Choices::new(seed, "group-protocol", group as u64).below(3);
        Member {
            group,
            slot,
            classic_of_two,
            joins: 0,
            me: None,
            last: None,
            again: None,
            next_us: 0,
            beat_us: 0,
        }
    }

    pub(super) fn model<'a>(&self, scene: &'a mut Scene) -> &'a mut Group {
        scene.history.groups.all.entry(self.group).or_default()
    }

    fn start(&mut self, scene: &mut Scene) -> Process {
        let again = self
            .last
            .take()
            .filter(|_| !scene.is_calm() && scene.choice.chance(1, 2));
        let process = self
            .again
            .take()
            .or(again)
            .unwrap_or_else(|| self.draw_process(scene));
        self.last.insert(process).clone()
    }

    fn draw_process(&self, scene: &mut Scene) -> Process {
        let is_classic = scene.choice.chance(self.classic_of_two, 2);
        let instance = match scene.choice.below(8) {
            0 if !scene.is_calm() => Some((self.slot + 1) % MEMBERS),
            0..=3 => Some(self.slot),
            _ => None,
        };
        let by_regex = !is_classic && scene.choice.chance(1, 3);
        let topics = if by_regex {
            (0..=LATE).collect()
        } else {
            some_topics(&mut scene.choice)
        };
        Process {
            is_classic,
            instance,
            by_regex,
            topics,
            ..Process::default()
        }
    }

    pub fn next(&mut self, scene: &mut Scene) -> Next {
        let now_us = scene.at.now_us;
        if scene.history.groups.are_dismissed || (scene.is_calm() && scene.is_damaged(self.group)) {
            return Next::Done;
        }
        if self.me.is_none() && self.model(scene).absent.contains(&self.slot) {
            if self.take_order(scene).is_none() {
                return Next::Wait(now_us.max(scene.calm_us) + 100_000);
            }
            self.model(scene).absent.remove(&self.slot);
        }
        if scene.history.groups.partitions.is_empty() {
            return Next::Wait(now_us + 50_000);
        }
        if now_us < self.next_us {
            return Next::Wait(self.next_us);
        }
        let mut me = self.me.take().unwrap_or_else(|| self.start(scene));
        match self.mischief(&mut me, scene) {
            Fate::GoesOn => {}
            Fate::Sleeps(until_us) => {
                // It wakes up in the middle of its work, and may commit before it hears what has become of it.
                (self.me, self.beat_us) = (Some(me), until_us + 30_000);
                return Next::Wait(until_us);
            }
            Fate::Ends(next_us) => {
                scene.history.mark("member-died");
                self.model(scene).falls(self.slot);
                return Next::Wait(next_us);
            }
        }
        let next = self.request(&mut me, scene);
        self.me = Some(me);
        next
    }

    fn request(&mut self, me: &mut Process, scene: &mut Scene) -> Next {
        let now_us = scene.at.now_us;
        if let (Phase::Joins, Some(instance)) = (&me.phase, me.instance) {
            self.model(scene)
                .claims
                .insert((instance, self.slot), now_us);
        }
        if me.phase == Phase::Finds {
            let request = FindCoordinatorRequest {
                keys: vec![group_name(self.group)],
                ..Default::default()
            };
            return Next::Send(Request::FindCoordinator(request), None);
        }
        if me.phase == Phase::Works && now_us < self.beat_us {
            let held = Vec::from_iter(
                me.held
                    .keys()
                    .copied()
                    .filter(|_| scene.choice.chance(2, 3)),
            );
            // Drills are about membership, and would be mostly commits.
            let rarity = if scene.is_calm() { 12 } else { 3 };
            if let Some(next) = self.stale_commit(me, scene) {
                return next;
            }
            return match scene.choice.below(rarity) {
                0 if !held.is_empty() => commits::commit(self.group, Some(me), &held, scene),
                1 if !held.is_empty() => commits::fetch(self.group, &held, scene),
                _ => Next::Wait(self.beat_us),
            };
        }
        self.beat_us = now_us + HEARTBEAT_MS * 1_000;
        match me.is_classic {
            true => self.classic_request(me, scene),
            false => self.heartbeat(me, scene),
        }
    }

    /// Now and then a commit as if it had been under way since before the member could have had the partition.
    fn stale_commit(&self, me: &Process, scene: &mut Scene) -> Option<Next> {
        let lacked = Vec::from_iter(me.lacked_in.iter());
        if lacked.is_empty() || !scene.choice.chance(1, 25) {
            return None;
        }
        let (feed, epoch) = scene.choice.pick(&lacked);
        let earlier = Process {
            epoch: epoch - 1,
            ..me.clone()
        };
        Some(commits::commit(self.group, Some(&earlier), &[*feed], scene))
    }

    pub fn answered(&mut self, request: &Request, response: &Response, scene: &mut Scene) {
        let Some(mut me) = self.me.take() else {
            return;
        };
        let error = match (request, response) {
            (_, Response::FindCoordinator(told)) => {
                let error = told.coordinators[0].error;
                me.phase = if error == ErrorCode::None {
                    Phase::Joins
                } else {
                    Phase::Finds
                };
                error
            }
            (Request::OffsetCommit(asked), Response::OffsetCommit(told)) => {
                let error = commits::committed(self.group, asked, told, scene);
                match error {
                    ErrorCode::None if asked.epoch < me.epoch => {
                        let text = format!("{asked:?} of {me:?} is accepted");
                        scene.history.violate("G2", text);
                    }
                    ErrorCode::None => self.stands(&mut me, scene),
                    _ => {}
                }
                error
            }
            (_, Response::OffsetFetch(told)) => commits::fetched(self.group, told, scene),
            (Request::ConsumerGroupHeartbeat(asked), Response::ConsumerGroupHeartbeat(told)) => {
                self.heartbeat_answered(&mut me, (asked, told), scene)
            }
            _ => self.classic_answered(&mut me, response, scene),
        };
        let has_left = me.phase == Phase::Leaves;
        if self.goes_on(&mut me, (request, error), scene) && !has_left {
            self.me = Some(me);
        } else {
            self.model(scene).falls(self.slot);
            self.next_us = scene.at.now_us + scene.choice.below(SESSION_US);
        }
    }

    /// What a process does about an error. False if it ends.
    fn goes_on(
        &mut self,
        me: &mut Process,
        (request, error): (&Request, ErrorCode),
        scene: &mut Scene,
    ) -> bool {
        use ErrorCode::*;
        let is_commit = matches!(request, Request::OffsetCommit(_));
        match error {
            None | MemberIdRequired => {}
            // Where those that wait hold too much the first is sent away.
            _ if scene.is_away(self.group, error)
                || (error == CoordinatorNotAvailable && waits_us(request) > 0) =>
            {
                self.next_us = scene.at.now_us + 60_000;
                me.missed_answer();
            }
            StaleMemberEpoch if is_commit && !me.is_classic => scene.history.mark("commit-fenced"),
            RebalanceInProgress if self.holds_on(me, scene) => {}
            RebalanceInProgress | IllegalGeneration if me.is_classic => {
                self.give_up(me, scene);
                me.phase = Phase::Joins;
                me.misbehaves &= error == RebalanceInProgress;
            }
            UnknownMemberId | FencedMemberEpoch | GroupIdNotFound | IllegalGeneration => {
                scene.history.mark(if is_commit {
                    "commit-fenced"
                } else {
                    "member-fenced"
                });
                self.judge_eviction(me, (request, error), scene);
                self.give_up(me, scene);
                (me.misbehaves, me.is_as_before, me.said) = (false, false, Option::None);
                me.lacked_in.clear();
                (me.phase, me.id, me.epoch, me.alive_us) =
                    (Phase::Joins, String::new(), 0, Option::None);
            }
            FencedInstanceId | UnreleasedInstanceId if me.instance.is_some() => {
                scene.history.mark("instance-fenced");
                self.judge_eviction(me, (request, error), scene);
                return false;
            }
            _ => scene.unexpected(&format!("{request:?}"), error),
        }
        true
    }

    /// A member is put out only after its session has ended, whatever became of the broker, or for another process
    /// of its instance. In a drill there is no such process, and only a deed ends a session.
    fn judge_eviction(
        &self,
        me: &Process,
        (request, error): (&Request, ErrorCode),
        scene: &mut Scene,
    ) {
        let claims = &self.model(scene).claims;
        let mine_us = me
            .instance
            .and_then(|it| claims.get(&(it, self.slot)))
            .copied()
            .unwrap_or(0);
        let is_rival = |((instance, slot), at_us): (&(usize, usize), &u64)| {
            Some(*instance) == me.instance && *slot != self.slot && at_us + SLOW_US * 2 > mine_us
        };
        let has_rival = claims.iter().any(is_rival);
        let is_alive = |at_us| scene.at.now_us - at_us < SESSION_US * 9 / 10;
        // A heartbeat whose connection broke may arrive after its retry, and take the member to its next epoch unseen.
        // Kafka forgives the epoch before only to one who lists its partitions (`GroupMetadataManager.isSubset`).
        let may_be_overtaken = error == ErrorCode::FencedMemberEpoch
            && matches!(request, Request::ConsumerGroupHeartbeat(it) if it.owned.is_none())
            && me
                .retried_us
                .is_some_and(|at_us| scene.at.sent_us < at_us + SLOW_US);
        let is_wrong = match &scene.history.groups.drill {
            // Two earlier heartbeats may each have raised its epoch unseen, and Kafka forgives only one.
            _ if error == ErrorCode::FencedMemberEpoch && me.open_heartbeats > 2 => false,
            Some(_) if error == ErrorCode::UnreleasedInstanceId => false,
            // An id that a consumer group has given out is in no record, and ends with its last member of that kind.
            Some(drill)
                if me.is_classic
                    && me.epoch == 0
                    && me.instance.is_none()
                    && drill.deeds.len() > 1 =>
            {
                false
            }
            Some(drill) => {
                error == ErrorCode::FencedInstanceId
                    || !drill.may_evict((self.group, self.slot), scene.history.life)
            }
            None => !has_rival && !may_be_overtaken && me.alive_us.is_some_and(is_alive),
        };
        if is_wrong {
            let text = format!(
                "group {}, slot {}: {} in {:?}, to {request:?} of {me:?}",
                self.group,
                self.slot,
                error.name(),
                scene.history.groups.drill
            );
            scene.history.violate("evicted", text);
        }
    }

    pub fn missed_answer(&mut self) {
        self.me.iter_mut().for_each(Process::missed_answer);
    }

    /// The coordinator has accepted what the process sent.
    pub(super) fn stands(&self, me: &mut Process, scene: &mut Scene) {
        if me.is_classic {
            me.is_accepted(scene.at.sent_us, scene.history.life, SESSION_US);
        }
        let standing = Standing {
            sent_us: scene.at.sent_us,
            topics: me.topics.clone(),
            subscribed_us: me.subscribed_us.filter(|_| !me.by_regex),
            held: me.held.clone(),
            is_asked: !me.revoking.is_empty(),
        };
        let verdict = self.model(scene).stands(self.slot, standing);
        scene.judge(verdict);
    }

    /// It was told a generation or an assignment.
    pub(super) fn takes_step(&self, scene: &mut Scene) {
        let drill = scene.history.groups.drill.as_mut();
        if let Some(drill) = drill.filter(|it| it.group == self.group) {
            drill.step();
        }
    }

    pub(super) fn give_up(&self, me: &mut Process, scene: &mut Scene) {
        me.held.clear();
        me.revoking.clear();
        self.model(scene).falls(self.slot);
    }
}
