//! Judges the deliveries and the confirmations in a response, at the moment when it leaves its broker.

use std::ops::Range;

use seedlog_core::api::AcknowledgeType::{Reject, Release, Renew};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{ConnId, PartitionId};
use seedlog_net::records;

use super::periods::{Delivery, QueueId};
use super::requests::{acknowledgements_in, outcomes_in, sender_of};
use crate::cluster::check::contents::Source;
use crate::cluster::check::responses::arrivals::Arrival;
use crate::cluster::history::metadata::partition_id;
use crate::cluster::report::facts::Fact;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::scenario::workload::{COMMITTED_QUEUE, UNCLEAN, WRITER_PREFIX};
use crate::cluster::world::World;

/// A leader confirms a repeat for a minute of its own clock, which may run fast.
const REPEATS_US: u64 = 58_000_000;

impl World {
    /// Judges the response to a ShareFetch or a ShareAcknowledge.
    pub fn check_queues(
        &mut self,
        arrival: &Arrival,
        conn: ConnId,
        response: &Response,
    ) -> Verdict {
        let Some((group, member)) = sender_of(&arrival.request) else {
            return Ok(());
        };
        let all = acknowledgements_in(&arrival.request);
        for (id, error) in outcomes_in(response) {
            let own = Vec::from_iter(
                all.iter()
                    .filter(|it| it.0 == id)
                    .map(|(_, offset, kind)| (*offset, *kind)),
            );
            if !own.is_empty() && !self.monitor.lossy.contains(&id) {
                self.check_outcome((group, id), member, &own, error, arrival)?;
            }
        }
        let (Request::ShareFetch(request), Response::ShareFetch(response)) =
            (&arrival.request, response)
        else {
            return Ok(());
        };
        let delivery = Delivery {
            member: member.into(),
            conn,
            node: arrival.place.node,
            leader_epoch: -1,
            applied: arrival.broker_offset,
            since_us: arrival.since_us,
            left_us: self.now_us,
            locked_us: self.now_us,
        };
        let mut delivered = 0;
        for topic in &response.topics {
            for it in &topic.partitions {
                let queue = (group, partition_id(topic.topic_id, it.index));
                self.check_acquired(queue, it, &delivery, arrival)?;
                delivered += it
                    .acquired
                    .iter()
                    .map(|it| it.last_offset + 1 - it.first_offset)
                    .sum::<i64>();
            }
        }
        require!(
            request.acquire_mode == 0 || delivered <= request.max_records.into(),
            "queue-content",
            "{delivered} records exceed the limit of {}",
            request.max_records
        );
        if delivered == 0 && response.error == ErrorCode::None && !request.takes_dead_letters {
            self.check_empty_fetch(arrival, group, request)?;
        }
        Ok(())
    }

    /// Judges the outcome of a member's acknowledgements for one queue.
    fn check_outcome(
        &mut self,
        queue: QueueId,
        member: &str,
        all: &[(i64, AcknowledgeType)],
        error: ErrorCode,
        arrival: &Arrival,
    ) -> Verdict {
        let (group, id) = queue;
        if error == ErrorCode::InvalidRecordState {
            self.findings.count("queue-not-holder");
            require!(
                !all.iter()
                    .all(|it| self.surely_holds(queue, it.0, member, arrival)),
                "queue-lock",
                "{member} of group {group} holds offset {} of {id:?}, and its acknowledgement is refused",
                all[0].0
            );
            // A leader begins a new epoch after the controller, and forgets its queues only then.
            let offsets = self.monitor.commits[&id].offsets.get(&arrival.place.node);
            let epoch_at = |at_us| offsets?.before(at_us)?.leads;
            let period = self.queues.queues.entry(queue).or_default();
            let is_confirmed = |&(offset, kind): &(i64, AcknowledgeType)| {
                let key = (arrival.node(), offset, member.into(), kind);
                let since_us = period.confirmed_us.get(&key);
                // A refusal may leave after the confirmation of a later request.
                since_us.is_some_and(|it| {
                    *it <= arrival.since_us
                        && self.now_us < it + REPEATS_US
                        && epoch_at(*it) == epoch_at(self.now_us)
                        && self.history.metadata.has_led(id, arrival.node(), *it)
                })
            };
            require!(
                !all.iter().all(is_confirmed),
                "queue-repeat",
                "{member} of group {group} repeats a confirmed acknowledgement of offset {} of {id:?}, and is refused",
                all[0].0
            );
        }
        for &(offset, kind) in all.iter().filter(|_| error == ErrorCode::None) {
            let period = self.queues.queues.entry(queue).or_default();
            if kind != Renew && period.is_adopted_before(arrival.since_us) {
                let key = (arrival.node(), offset, member.into(), kind);
                let earlier = period.confirmed_us.insert(key, arrival.since_us);
                self.findings
                    .count_if("queue-repeat-confirmed", earlier.is_some());
            }
            match kind {
                Release => self.findings.count("queue-released"),
                Renew => {
                    self.findings.count("queue-renewed");
                    let deliveries = period.offsets.get_mut(&offset).map(|it| &mut it.deliveries);
                    let last = deliveries.and_then(|it| it.values_mut().next_back());
                    if let Some(it) =
                        last.filter(|it| it.member == member && it.node == arrival.place.node)
                    {
                        it.locked_us = it.locked_us.max(arrival.since_us);
                        let is_long = it.locked_us - it.left_us > 60_000_000;
                        self.findings
                            .count_if("lock-renewed-after-a-minute", is_long);
                    }
                }
                _ => self.check_confirmed(queue, offset, member, kind)?,
            }
        }
        Ok(())
    }

    /// Whether nothing but the request of `arrival` can have ended this member's lock on an offset.
    fn surely_holds(&self, queue: QueueId, offset: i64, member: &str, arrival: &Arrival) -> bool {
        let period = self.queues.queues.get(&queue);
        let last = period.and_then(|it| it.offsets.get(&offset)?.deliveries.values().next_back());
        period.zip(last).is_some_and(|(period, last)| {
            let mut earlier = self.queues.requests.effective(queue, offset, last);
            (&last.member[..], last.node) == (member, arrival.place.node)
                && last.left_us < arrival.since_us
                && period.is_adopted_before(last.since_us)
                && self.history.is_sound_since(last.since_us)
                && self
                    .history
                    .metadata
                    .has_led(queue.1, arrival.node(), last.since_us)
                && earlier.all(|it| it.kind == Renew || it.since_us == arrival.since_us)
                && self.why_lock_ended(queue, offset, last).is_none()
        })
    }

    fn check_confirmed(
        &mut self,
        queue: QueueId,
        offset: i64,
        member: &str,
        kind: AcknowledgeType,
    ) -> Verdict {
        let (group, id) = queue;
        let period = self.queues.queues.entry(queue).or_default();
        // The acknowledgement may have applied before an operator has replaced the queue.
        if self.queues.requests.first_us(queue, offset, member, kind) <= period.since_us {
            return Ok(());
        }
        let value = period.values.last();
        require!(
            value
                .is_some_and(|it| it.is_done(offset)
                    || (kind == Reject && it.dead_letters.contains(&offset))),
            "queue-durable",
            "offset {offset} of {id:?} is confirmed, and group {group} has not committed that it is done"
        );
        let known = period.offsets.entry(offset).or_default();
        let is_writer = member.starts_with(WRITER_PREFIX);
        require!(
            is_writer
                || *known.finished_by.get_or_insert((member.into(), kind)) == (member.into(), kind),
            "queue-again",
            "offset {offset} of {id:?} is confirmed to group {group} a second time"
        );
        Ok(())
    }

    /// Judges the records of one partition in a response.
    fn check_acquired(
        &mut self,
        queue: QueueId,
        fetched: &SharePartitionFetched,
        delivery: &Delivery,
        arrival: &Arrival,
    ) -> Verdict {
        let (group, id) = queue;
        for acquired in &fetched.acquired {
            let offsets = acquired.first_offset..acquired.last_offset + 1;
            if delivery.member.starts_with(WRITER_PREFIX) {
                self.check_letters_acquired(queue, offsets, arrival)?;
                continue;
            }
            let batches = records::batches(fetched.records.concat().into())
                .map_err(|it| ("garbled", it.0.to_string()))?;
            if self.monitor.name_of(id) == UNCLEAN {
                let headers = batches
                    .iter()
                    .map(|(it, _)| it)
                    .filter(|it| offsets.contains(&it.base_offset));
                self.queues
                    .delivered_in_epoch
                    .extend(headers.map(|it| (group, it.base_offset, it.leader_epoch)));
            }
            if self.monitor.lossy.contains(&id) {
                continue;
            }
            self.check_visible(queue, offsets.clone())?;
            let source = Source::Fetch {
                place: arrival.place,
                since_us: arrival.since_us,
            };
            self.check_contents(id, offsets.clone(), &batches, source)?;
            for offset in offsets {
                let verdict =
                    self.check_delivery(queue, offset, acquired.delivery_count, delivery.clone());
                verdict.inspect_err(|_| {
                    self.history.contradicted.0 = Some(Fact::Queue(group.into(), id))
                })?;
            }
        }
        Ok(())
    }

    /// Checks that the writer of dead letters gets only records that are given up for good.
    fn check_letters_acquired(
        &mut self,
        queue: QueueId,
        mut offsets: Range<i64>,
        arrival: &Arrival,
    ) -> Verdict {
        let (group, id) = queue;
        let period = self.queues.queues.entry(queue).or_default();
        let is_judged = (period.since_us == 0 || period.is_adopted_before(arrival.since_us))
            && !self.monitor.lossy.contains(&id)
            && !self
                .history
                .metadata
                .may_be_deposed(id, arrival.node(), arrival.since_us);
        let value = period.values.last().filter(|_| is_judged);
        require!(
            value.is_none_or(
                |value| offsets.all(|it| value.dead_letters.contains(&it) || value.is_done(it))
            ),
            "queue-durable",
            "the writer gets a record of {id:?} that group {group} has not committed as a dead letter"
        );
        Ok(())
    }

    fn check_visible(&self, (group, id): (&str, PartitionId), offsets: Range<i64>) -> Verdict {
        let (commits, fold) = (&self.monitor.commits[&id], self.transactions.fold(id));
        let is_visible = |offset| {
            group != COMMITTED_QUEUE
                || fold.is_some_and(|it| {
                    it.outcome_of(offset) == Some(true) && offset < it.stable_at(it.end)
                })
        };
        let mut headers = commits.overlapping(offsets.clone()).map(|(it, _)| it);
        require!(
            offsets.end <= commits.end
                && headers.all(|it| !it.is_control() && is_visible(it.base_offset)),
            "queue-content",
            "group {group} gets the offsets {offsets:?} of {id:?}, which hold a marker or a record that it must not see"
        );
        Ok(())
    }

    fn check_delivery(
        &mut self,
        queue: QueueId,
        offset: i64,
        count: i16,
        mut delivery: Delivery,
    ) -> Verdict {
        let (group, id) = queue;
        let period = self.queues.queues.entry(queue).or_default();
        // No value after the one that finishes an offset has it open, so this also forbids a delivery after a confirmation.
        let mut values = period
            .values
            .since(delivery.since_us)
            .iter()
            .rev()
            .map(|(_, it)| it);
        let saved = values
            .find(|it| it.open.get(&offset) == Some(&count) && !it.dead_letters.contains(&offset));
        // A fetch that is older than the period may have got its records before or after the operator's change.
        let is_older = delivery.since_us <= period.since_us;
        let Some(saved) = saved else {
            let is_done = period.values.last().is_some_and(|it| it.is_done(offset));
            require!(
                is_older,
                if is_done {
                    "queue-again"
                } else {
                    "queue-durable"
                },
                "{group} gets offset {offset} of {id:?} with count {count}, and has not committed that during the fetch"
            );
            return Ok(());
        };
        let leaders = &self.monitor.commits[&id].leaders;
        let own = period
            .values
            .since(delivery.since_us)
            .iter()
            .map(|(_, it)| it);
        let mut own = own.filter(|it| {
            leaders
                .get(&it.leader_epoch)
                .is_some_and(|it| it.0 == delivery.node)
        });
        delivery.leader_epoch = own
            .find(|it| it.open.get(&offset) == Some(&count))
            .unwrap_or(saved)
            .leader_epoch;
        if is_older {
            let known = period.offsets.entry(offset).or_default();
            known.attempts = known.attempts.max(count);
            delivery.leader_epoch = -1;
            known.deliveries.entry(count).or_insert(delivery);
            return Ok(());
        }
        self.check_attempt(queue, offset, count, delivery)
    }

    /// Records a delivery, and compares it with the one before.
    fn check_attempt(
        &mut self,
        queue: QueueId,
        offset: i64,
        count: i16,
        delivery: Delivery,
    ) -> Verdict {
        let (group, id) = queue;
        let period = self.queues.queues.entry(queue).or_default();
        let known = period.offsets.entry(offset).or_default();
        let earlier = known
            .deliveries
            .range(..=count)
            .next_back()
            .map(|(count, it)| (*count, it.clone()));
        known.attempts = known.attempts.max(count);
        known.deliveries.insert(count, delivery.clone());
        self.findings.count_if("queue-delivered", count == 1);
        self.findings.count_if("queue-redelivered", count > 1);
        let Some((earlier_count, earlier)) = earlier.filter(|(_, it)| it.leader_epoch >= 0) else {
            return Ok(());
        };
        if earlier_count == count {
            let mut acknowledgements = self.queues.requests.effective(queue, offset, &earlier);
            require!(
                acknowledgements.any(|it| it.is_undelivered),
                "queue-count",
                "{group} gets offset {offset} of {id:?} with count {count} twice"
            );
            self.findings.count("queue-given-back");
        } else if earlier.leader_epoch == delivery.leader_epoch {
            self.check_redelivery(queue, offset, earlier_count, &earlier)?;
        }
        Ok(())
    }

    /// Checks that a leader may now deliver an offset again, whose attempt with this count it has delivered `earlier`.
    fn check_redelivery(
        &mut self,
        queue: QueueId,
        offset: i64,
        count: i16,
        earlier: &Delivery,
    ) -> Verdict {
        let (group, id) = queue;
        require!(
            (count as u64)
                < *self
                    .queues
                    .configs
                    .range(group, earlier.applied, |it| it.deliveries)
                    .end(),
            "queue-content",
            "{group} gets offset {offset} of {id:?} again after its last attempt"
        );
        let text = || {
            format!(
                "{group} gets offset {offset} of {id:?} again while {} holds it",
                earlier.member
            )
        };
        let cause = self.why_lock_ended(queue, offset, earlier);
        self.findings
            .count(cause.ok_or_else(|| ("queue-lock", text()))?);
        self.findings.count_if(
            "lock-extended",
            cause == Some("lock-timed-out") && earlier.locked_us > earlier.left_us,
        );
        let delay_ms = *self
            .queues
            .configs
            .range(group, earlier.applied, |it| it.delay_ms(count))
            .start();
        let clock = &self.nodes[earlier.node].clock;
        require!(
            clock.mono(earlier.left_us).plus_millis(delay_ms) <= clock.mono(self.now_us),
            "queue-backoff",
            "{group} gets offset {offset} of {id:?} again within {delay_ms} ms of attempt {count}"
        );
        self.findings.count_if("queue-backed-off", delay_ms > 0);
        Ok(())
    }
}
