//! A member's side of the consumer protocol (KIP-848). It takes its time to give partitions up.

use std::collections::BTreeSet;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;

use super::member::Member;
use super::process::{Phase, Process};
use super::scene::{
    FEEDS_FROM, FIRST_PARTITIONS, LATE, Next, REBALANCE_MS, Scene, feed_name, group_name,
};
use crate::legacy::check::groups::Feed;

impl Member {
    pub(super) fn heartbeat(&mut self, me: &mut Process, scene: &mut Scene) -> Next {
        if me.id.is_empty() {
            self.joins += 1;
            me.id = format!("m{}-{}", self.slot, self.joins);
        }
        if !self.holds_on(me, scene) && (scene.is_calm() || scene.choice.chance(1, 3)) {
            let revoking = std::mem::take(&mut me.revoking);
            me.held.retain(|feed, _| !revoking.contains(feed));
        }
        let owned = (0..=LATE).filter_map(|topic| {
            let partitions =
                Vec::from_iter(me.held.keys().filter(|it| it.0 == topic).map(|it| it.1));
            let topic_id = *scene.history.ids.get(&(FEEDS_FROM + topic))?;
            (!partitions.is_empty()).then_some(PartitionsById {
                topic_id,
                partitions,
            })
        });
        let owned = Vec::from_iter(owned);
        let is_for_good = self.model(scene).absent.contains(&self.slot);
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: group_name(self.group),
            member_id: me.id.clone(),
            member_epoch: match me.phase {
                Phase::Works => me.epoch,
                Phase::Leaves if me.instance.is_some() && !is_for_good => LEAVES_FOR_NOW,
                Phase::Leaves => LEAVES,
                _ => 0,
            },
            instance_id: me.instance_id(),
            ..Default::default()
        };
        // It says what has changed, and all after an error. Once it has missed an answer it does so again and again,
        // as that request may still arrive.
        if me.since_missed == Some(0) {
            me.retried_us = Some(scene.at.now_us);
        }
        me.since_missed = me.since_missed.map(|it| it + 1);
        me.open_heartbeats += 1;
        let says = (
            me.topics.clone(),
            me.by_regex,
            me.held.keys().copied().collect(),
        );
        let said = me.said.replace(says.clone());
        let said = said.filter(|_| me.since_missed.is_none_or(|it| it % 3 != 0));
        if said.as_ref().is_none_or(|it| it.2 != says.2) {
            request.owned = Some(owned);
        }
        if said
            .as_ref()
            .is_none_or(|it| (&it.0, it.1) != (&says.0, says.1))
        {
            let names = me.topics.iter().filter(|_| !me.by_regex);
            request.topic_names = Some(names.copied().map(feed_name).collect());
            request.topic_regex = Some(if me.by_regex { "topic-10[0-2]" } else { "" }.into());
        }
        if said.is_none() {
            request.rebalance_timeout_ms = REBALANCE_MS as i32;
            request.server_assignor = (self.slot < self.group * 2).then(|| "range".into());
        }
        Next::Send(Request::ConsumerGroupHeartbeat(request), None)
    }

    pub(super) fn heartbeat_answered(
        &self,
        me: &mut Process,
        (asked, told): (
            &ConsumerGroupHeartbeatRequest,
            &ConsumerGroupHeartbeatResponse,
        ),
        scene: &mut Scene,
    ) -> ErrorCode {
        match told.error {
            ErrorCode::None => me.open_heartbeats = 0,
            ErrorCode::CoordinatorLoadInProgress => me.open_heartbeats -= 1,
            _ => {}
        }
        if told.error != ErrorCode::None || me.phase == Phase::Leaves {
            return told.error;
        }
        if me.phase == Phase::Works {
            self.stands(me, scene);
            if told.member_epoch < me.epoch {
                scene
                    .history
                    .violate("member-epoch", format!("{told:?} to {me:?}"));
            }
        }
        let now_us = scene.at.now_us;
        (me.phase, me.epoch) = (Phase::Works, told.member_epoch);
        me.subscribed_us.get_or_insert(now_us);
        if let Some(assigned) = &told.assignment {
            let given = feeds_in(assigned, scene);
            if !given.iter().eq(me.held.keys()) {
                self.takes_step(scene);
            }
            me.revoking = me
                .held
                .keys()
                .copied()
                .filter(|it| !given.contains(it))
                .collect();
            if me.revoking.is_empty() {
                let all =
                    (0..LATE).flat_map(|topic| (0..FIRST_PARTITIONS).map(move |it| (topic, it)));
                me.lacked_in.extend(
                    all.filter(|it| !given.contains(it))
                        .map(|it| (it, me.epoch)),
                );
            }
            for feed in given {
                me.held.entry(feed).or_insert(now_us);
            }
        } else if asked.rebalance_timeout_ms >= 0 {
            let text = format!("{asked:?} says all, and is told no assignment");
            scene.history.violate("answer-shape", text);
        }
        scene.history.mark(if me.revoking.is_empty() {
            "member-beat"
        } else {
            "member-revokes"
        });
        // Who is to give something up may be put out for being slow at it.
        me.alive_us = me.revoking.is_empty().then_some(scene.at.sent_us);
        ErrorCode::None
    }
}

/// Members may hear of the topic that a drill makes before the operator does.
fn feeds_in(assigned: &Assigned, scene: &mut Scene) -> BTreeSet<Feed> {
    let mut given = BTreeSet::new();
    for row in &assigned.topics {
        let is_it =
            |topic: &usize| scene.history.ids.get(&(FEEDS_FROM + topic)) == Some(&row.topic_id);
        let topic = (0..LATE).find(is_it).unwrap_or(LATE);
        let groups = &scene.history.groups;
        if topic == groups.partitions.len() && !(groups.drill.is_some() && groups.may_have_grown) {
            let text = format!("{row:?} is of no topic that members read");
            scene.history.violate("answer-shape", text);
        }
        scene.history.has_id(FEEDS_FROM + topic, row.topic_id);
        given.extend(row.partitions.iter().map(|index| (topic, *index)));
    }
    given
}
