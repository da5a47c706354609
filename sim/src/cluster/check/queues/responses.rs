//! Judges the deliveries and the confirmations in a response, at the moment when it leaves its broker.

use std::ops::Range;

use seedlog_core::api::AcknowledgeType::{Release, Renew};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{ConnId, PartitionId};
use seedlog_net::records;

use super::periods::{Delivery, Period, QueueId};
use super::requests::{acknowledgements_in, sender_of};
use crate::cluster::check::contents::Source;
use crate::cluster::check::responses::arrivals::Arrival;
use crate::cluster::history::metadata::partition_id;
use crate::cluster::report::facts::Fact;
use crate::cluster::report::findings::{require, Verdict};
use crate::cluster::scenario::workload::{QueuesPlan, COMMITTED_QUEUE};
use crate::cluster::world::World;

/// The time for which a record must have been available, for an empty fetch to prove that nothing has woken it.
const WAKES_WITHIN_US: u64 = 500_000;

/// Returns the outcome of each partition's acknowledgements.
fn outcomes_in(response: &Response) -> Vec<(PartitionId, ErrorCode)> {
    let mut all = Vec::new();
    match response {
        Response::ShareFetch(it) => it.topics.iter().for_each(|topic| {
            all.extend(
                topic
                    .partitions
                    .iter()
                    .map(|it| (partition_id(topic.topic_id, it.index), it.acknowledge_error)),
            );
        }),
        Response::ShareAcknowledge(it) => it.topics.iter().for_each(|topic| {
            all.extend(
                topic
                    .partitions
                    .iter()
                    .map(|it| (partition_id(topic.topic_id, it.index), it.error)),
            );
        }),
        _ => {}
    }
    all
}

impl World {
    /// Judges the response to a ShareFetch or a ShareAcknowledge.
    pub fn check_queues(
        &mut self,
        arrival: &Arrival,
        conn: ConnId,
        response: &Response,
    ) -> Verdict {
        let Some(((group, member), plan)) =
            sender_of(&arrival.request).zip(self.plan.workload.queues)
        else {
            return Ok(());
        };
        let outcomes = outcomes_in(response);
        for (id, offset, kind) in acknowledgements_in(&arrival.request) {
            match outcomes.iter().find(|it| it.0 == id).map(|it| it.1) {
                Some(ErrorCode::None) if kind == Release => self.findings.count("queue-released"),
                Some(ErrorCode::None) if kind == Renew => self.findings.count("queue-renewed"),
                Some(ErrorCode::None) => {
                    self.check_confirmed((group, id), offset, arrival.since_us)?
                }
                error => self.findings.count_if(
                    "queue-not-holder",
                    error == Some(ErrorCode::InvalidRecordState),
                ),
            }
        }
        let (Request::ShareFetch(request), Response::ShareFetch(response)) =
            (&arrival.request, response)
        else {
            return Ok(());
        };
        let mut delivered = 0;
        for (topic, it) in response
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
        {
            let queue = (group, partition_id(topic.topic_id, it.index));
            for acquired in &it.acquired {
                let offsets = acquired.first_offset..acquired.last_offset + 1;
                self.check_records(queue, offsets.clone(), it, arrival)?;
                for offset in offsets {
                    let delivery = Delivery {
                        member: member.into(),
                        conn,
                        node: arrival.place.node,
                        leader_epoch: -1,
                        since_us: arrival.since_us,
                    };
                    self.check_delivery(queue, offset, acquired.delivery_count, delivery, &plan)?;
                    delivered += 1;
                }
            }
        }
        require!(
            request.acquire_mode == 0 || delivered <= request.max_records,
            "queue-content",
            "{delivered} records exceed the limit of {}",
            request.max_records
        );
        if delivered == 0 && response.error == ErrorCode::None {
            self.check_empty_fetch(arrival, group, request, &plan)?;
        }
        Ok(())
    }

    /// The period in which a request has taken effect; `None` if an operator has replaced the queue meanwhile.
    fn period_since(&mut self, queue: QueueId, since_us: u64) -> Option<&mut Period> {
        Some(self.queues.queues.entry(queue).or_default()).filter(|it| it.since_us < since_us)
    }

    fn check_confirmed(&mut self, queue: QueueId, offset: i64, since_us: u64) -> Verdict {
        let (group, id) = queue;
        let Some(period) = self.period_since(queue, since_us) else {
            return Ok(());
        };
        let is_stored = period.values.last().is_some_and(|it| it.is_done(offset));
        require!(
            is_stored,
            "queue-durable",
            "offset {offset} of {id:?} is confirmed, and {group} has not committed that it is done"
        );
        let was_confirmed = std::mem::replace(
            &mut period.offsets.entry(offset).or_default().is_confirmed,
            true,
        );
        require!(
            !was_confirmed,
            "queue-again",
            "offset {offset} of {id:?} is confirmed to {group} a second time"
        );
        Ok(())
    }

    fn check_records(
        &mut self,
        (group, id): QueueId,
        offsets: Range<i64>,
        fetched: &SharePartitionFetched,
        arrival: &Arrival,
    ) -> Verdict {
        let (commits, fold) = (&self.monitor.commits[&id], self.transactions.fold(id));
        let is_visible = |offset| {
            group != COMMITTED_QUEUE
                || fold.is_some_and(|it| {
                    it.outcome_of(offset) == Some(true) && offset < it.stable_at(it.end)
                })
        };
        require!(
            offsets.end <= commits.end && commits.overlapping(offsets.clone()).all(|(it, _)| !it.is_control() && is_visible(it.base_offset)),
            "queue-content",
            "{group} gets the offsets {offsets:?} of {id:?}, which hold a marker or a record that it must not see"
        );
        let batches = records::batches(fetched.records.concat().into())
            .map_err(|it| ("garbled", it.0.to_string()))?;
        self.check_contents(
            id,
            offsets,
            &batches,
            Source::Fetch {
                place: arrival.place,
                since_us: arrival.since_us,
            },
        )
    }

    /// Adds a rise of delivery counts to those that a broker has shown. Returns whether it has handed out so many records.
    fn is_handed_out(&mut self, index: usize, rise: u64) -> bool {
        let node = &self.nodes[index];
        let counted = self.queues.counted.entry((index, node.life)).or_default();
        *counted += rise;
        *counted <= node.shards.iter().map(|it| it.queues().delivered).sum()
    }

    fn check_delivery(
        &mut self,
        queue: QueueId,
        offset: i64,
        count: i16,
        mut delivery: Delivery,
        plan: &QueuesPlan,
    ) -> Verdict {
        let ((group, id), node) = (queue, delivery.node);
        let Some(period) = self.period_since(queue, delivery.since_us) else {
            return Ok(());
        };
        // No value after the one that finishes an offset has it open, so this also forbids a delivery after a confirmation.
        let saved = period
            .values
            .since(delivery.since_us)
            .iter()
            .find(|it| it.1.open.get(&offset) == Some(&count));
        let Some((_, saved)) = saved else {
            let is_done = period.values.last().is_some_and(|it| it.is_done(offset));
            let text = format!("{group} gets offset {offset} of {id:?} with count {count}, and has not committed that during the fetch");
            self.history.contradicted.0 = Some(Fact::record(id, offset));
            let rule = if is_done {
                "queue-again"
            } else {
                "queue-durable"
            };
            return Err((rule, text));
        };
        delivery.leader_epoch = saved.leader_epoch;
        let known = period.offsets.entry(offset).or_default();
        let earlier = known
            .deliveries
            .range(..count)
            .next_back()
            .filter(|it| it.1.leader_epoch == delivery.leader_epoch);
        let earlier = earlier.map(|(count, it)| (*count, it.clone()));
        require!(
            known.deliveries.insert(count, delivery).is_none(),
            "queue-count",
            "{group} gets offset {offset} of {id:?} with count {count} twice"
        );
        let rise = (count - known.explained).max(0);
        known.explained += rise;
        require!(self.is_handed_out(node, rise as u64), "queue-count", "{group} gets offset {offset} of {id:?} with count {count}, and it was not handed out so often");
        self.findings.count_if("queue-delivered", count == 1);
        self.findings.count_if("queue-redelivered", count > 1);
        let Some((earlier_count, earlier)) = earlier else {
            return Ok(());
        };
        require!(
            (earlier_count as u64) < plan.deliveries,
            "queue-content",
            "{group} gets offset {offset} of {id:?} again after its last attempt"
        );
        let cause = self.why_lock_ended(queue, offset, &earlier, plan);
        let text = || {
            format!(
                "{group} gets offset {offset} of {id:?} again while {} holds it",
                earlier.member
            )
        };
        self.findings
            .count(cause.ok_or_else(|| ("queue-lock", text()))?);
        Ok(())
    }

    /// Returns the counter of a cause that may have ended this delivery's lock by now.
    fn why_lock_ended(
        &self,
        queue: QueueId,
        offset: i64,
        delivery: &Delivery,
        plan: &QueuesPlan,
    ) -> Option<&'static str> {
        let (requests, node) = (&self.queues.requests, &self.nodes[delivery.node]);
        let has_session = node.links.contains_key(&delivery.conn)
            && self.connections.contains_key(&delivery.conn)
            && requests.sessions.get(&delivery.conn) == Some(&delivery.member)
            && !requests
                .closed
                .contains(&(queue.0, delivery.member.clone()));
        if requests
            .effective(queue, offset, delivery.since_us)
            .any(|it| it == (&delivery.member[..], Release))
        {
            Some("lock-released")
        } else if !has_session {
            Some("lock-closed")
        } else {
            let ends_at = node.clock.mono(delivery.since_us).plus_millis(plan.lock_ms);
            (ends_at <= node.clock.mono(self.now_us)).then_some("lock-timed-out")
        }
    }

    /// Checks that a fetch in a sound cluster has not stayed parked beside a record that it could take.
    fn check_empty_fetch(
        &mut self,
        arrival: &Arrival,
        group: &'static str,
        request: &ShareFetchRequest,
        plan: &QueuesPlan,
    ) -> Verdict {
        let since_us = self.now_us.saturating_sub(WAKES_WITHIN_US);
        let is_due = self.history.is_sound_since(arrival.since_us)
            && self.availability.all_have_served(arrival.since_us);
        // A fetch may have waited for memory instead.
        if !is_due || arrival.since_us > since_us || self.plan.small_pools > 0 {
            return Ok(());
        }
        for id in request
            .topics
            .iter()
            .map(|it| partition_id(it.topic_id, it.partitions[0].index))
        {
            let values = self.queues.queues.get(&(group, id)).map(|it| &it.values);
            let value = values
                .filter(|it| it.since(since_us).is_empty())
                .and_then(|it| it.last());
            let offsets = self
                .monitor
                .commits
                .get(&id)
                .and_then(|it| it.offsets.get(&arrival.place.node)?.before(since_us));
            let Some((value, offsets)) = value
                .zip(offsets)
                .filter(|(it, offsets)| !it.is_reset && offsets.leads.is_some())
            else {
                continue;
            };
            let visible = if group == COMMITTED_QUEUE {
                offsets.stable
            } else {
                offsets.watermark
            };
            self.findings.count("queue-fetch-parked");
            require!(
                value.end >= visible
                    || value.open.len() as u64 >= plan.locks
                    || !self.history.metadata.leads(id, arrival.node()),
                "queue-stuck",
                "a fetch of {group} stays parked, and {id:?} has had offset {} for it",
                value.end
            );
        }
        Ok(())
    }

    /// Returns a retriable error that a queue of a sound cluster must not cause. A leader learns of an operator's change
    /// only when its save is refused.
    pub fn needless_queue_error(
        &self,
        arrival: &Arrival,
        response: &Response,
    ) -> Option<ErrorCode> {
        let (group, _) = sender_of(&arrival.request)?;
        let mut errors = outcomes_in(response);
        if let Response::ShareFetch(it) = response {
            errors.extend(it.topics.iter().flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(|it| (partition_id(topic.topic_id, it.index), it.error))
            }));
        }
        let is_due = |id: PartitionId| {
            self.availability.all_have_served(arrival.since_us)
                && self.history.metadata.leads(id, arrival.node())
                && self
                    .queues
                    .queues
                    .get(&(group, id))
                    .is_none_or(|it| it.since_us == 0)
        };
        let needless = errors.into_iter().find(|(id, error)| {
            ![ErrorCode::None, ErrorCode::InvalidRecordState].contains(error) && is_due(*id)
        });
        needless.map(|it| it.1)
    }
}
