//! A member's side of the consumer protocol (KIP-848). It takes its time to give partitions up.

use std::collections::BTreeSet;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;

use super::member::Member;
use super::process::{Phase, Process};
use super::scene::{feed_name, group_name, Next, Scene, FEEDS_FROM, REBALANCE_MS};

impl Member {
    pub(super) fn heartbeat(&mut self, me: &mut Process, scene: &mut Scene) -> Next {
        if me.id.is_empty() {
            self.joins += 1;
            me.id = format!("m{}-{}", self.slot, self.joins);
        }
        if scene.is_calm() || scene.choice.chance(1, 3) {
            let revoking = std::mem::take(&mut me.revoking);
            me.held.retain(|feed, _| !revoking.contains(feed));
        }
        let owned = (0..2).filter_map(|topic| {
            let partitions =
                Vec::from_iter(me.held.keys().filter(|it| it.0 == topic).map(|it| it.1));
            let topic_id = *scene.history.ids.get(&(FEEDS_FROM + topic))?;
            (!partitions.is_empty()).then_some(PartitionsById {
                topic_id,
                partitions,
            })
        });
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: group_name(self.group),
            member_id: me.id.clone(),
            member_epoch: match me.phase {
                Phase::Works => me.epoch,
                Phase::Leaves if me.instance.is_some() => LEAVES_FOR_NOW,
                Phase::Leaves => LEAVES,
                _ => 0,
            },
            instance_id: me.instance_id(),
            owned: Some(owned.collect()),
            ..Default::default()
        };
        // All of it, as after an error: the answer then has the whole assignment.
        if me.phase != Phase::Leaves {
            let names = me.topics.iter().filter(|_| !me.by_regex);
            request.rebalance_timeout_ms = REBALANCE_MS as i32;
            request.topic_names = Some(names.copied().map(feed_name).collect());
            request.topic_regex = Some(if me.by_regex { "topic-10[01]" } else { "" }.into());
            request.server_assignor = (self.slot < self.group * 2).then(|| "range".into());
        }
        Next::Send(Request::ConsumerGroupHeartbeat(request), None)
    }

    pub(super) fn heartbeat_answered(
        &self,
        me: &mut Process,
        told: &ConsumerGroupHeartbeatResponse,
        scene: &mut Scene,
    ) -> ErrorCode {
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
            let mut given = BTreeSet::new();
            for row in &assigned.topics {
                match (0..2)
                    .find(|it| scene.history.ids.get(&(FEEDS_FROM + it)) == Some(&row.topic_id))
                {
                    Some(topic) => given.extend(row.partitions.iter().map(|index| (topic, *index))),
                    None => scene
                        .history
                        .violate("answer-shape", format!("{row:?} to {me:?}")),
                }
            }
            me.revoking = me
                .held
                .keys()
                .copied()
                .filter(|it| !given.contains(it))
                .collect();
            for feed in given {
                me.held.entry(feed).or_insert(now_us);
            }
        }
        scene.history.mark(if me.revoking.is_empty() {
            "member-beat"
        } else {
            "member-revokes"
        });
        // Who is to give something up may be put out for being slow at it.
        me.alive_us = Some(scene.at.sent_us).filter(|_| me.revoking.is_empty());
        ErrorCode::None
    }
}
