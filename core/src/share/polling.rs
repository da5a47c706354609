//! Loads and unloads queues, and follows up on each change of one: its readers, its parked fetches and its timer.

use super::Queues;
use super::hosted::{Hosted, NO_MEMORY, QueueKey, bytes_of};
use super::queue::Queue;
use super::span::len;
use crate::contract::{DeadLetter, Discarded};
use crate::error_code::ErrorCode;
use crate::partition::Replica;
use crate::storage::Storage;
use crate::time::earliest;
use crate::turn::Turn;

/// The most entries that wait for a driver to take them. [`crate::contract::QueueReport::discarded`] counts all.
const DISCARDED_MAX: usize = 256;

impl Queues {
    /// Continues one fetch, or else follows up on one queue.
    pub fn run(&mut self, turn: &mut Turn, storage: &Storage) {
        self.begin(turn);
        if let Some(pending) = self.runnable.pop_front() {
            self.advance(turn, storage, pending);
        } else if let Some(key) = self.touched.pop_first() {
            self.poll(turn, storage, &key);
        }
    }

    /// Returns the replica if this shard leads it. Unloads the queue if it is from another leadership.
    pub(super) fn leading<'a>(
        &mut self,
        turn: &mut Turn,
        storage: &'a Storage,
        key: &QueueKey,
    ) -> Result<&'a Replica, ErrorCode> {
        let replica = storage
            .replica(key.id)
            .filter(|it| it.leader_epoch() >= 0 && !self.is_stopped);
        let epoch = replica.map(Replica::leader_epoch);
        if self
            .all
            .get(key)
            .is_some_and(|it| Some(it.leader_epoch) != epoch)
        {
            self.unload(turn, key);
        }
        replica.ok_or_else(|| turn.not_hosted(key.id))
    }

    /// Starts to load a queue, unless it is in memory.
    pub(super) fn load(
        &mut self,
        turn: &Turn,
        key: &QueueKey,
        replica: &Replica,
    ) -> Result<(), ErrorCode> {
        if self.all.contains_key(key) {
            return Ok(());
        }
        if self.is_full() {
            return Err(NO_MEMORY);
        }
        let hosted = Hosted::new(
            turn,
            key,
            replica.leader_epoch(),
            self.next_number(),
            self.clock.time(),
        );
        self.all.insert(key.clone(), hosted);
        self.by_group.insert((key.group.clone(), key.id));
        self.report.queues += 1;
        self.report.bytes += bytes_of(key, 0);
        Ok(())
    }

    pub(super) fn unload(&mut self, turn: &mut Turn, key: &QueueKey) {
        self.void_requests(turn, key);
        self.report_discarded(turn, key);
        let Some(it) = self.all.remove(key) else {
            return;
        };
        self.by_group.remove(&(key.group.clone(), key.id));
        self.timers.shift(it.timer_at, None, key.clone());
        self.report.queues -= 1;
        self.report.open -= it.counted_open;
        self.report.bytes -= bytes_of(key, it.counted_open);
        for pending in it.parked.into_keys() {
            self.wake(turn, pending, key.id);
        }
    }

    /// Fails the requests that wait for this queue's saves, and makes its readers plan again.
    pub(super) fn void_requests(&mut self, turn: &mut Turn, key: &QueueKey) {
        let Some(it) = self.all.get_mut(key) else {
            return;
        };
        self.runnable
            .extend(it.reader.take().into_iter().chain(it.readers.drain(..)));
        // The locks go with the state, so the deliveries that are saved already must not leave either.
        it.generation = 0;
        let error = turn.not_hosted(key.id);
        for waiter in std::mem::take(&mut it.waiters) {
            self.part_ended(turn, waiter, error);
        }
    }

    /// Reports the records that a queue has given up without a dead letter, in one entry for each cause.
    fn report_discarded(&mut self, turn: &Turn, key: &QueueKey) {
        let queue = self.all.get_mut(key).and_then(Hosted::queue_mut);
        let all = queue.map_or(Vec::new(), Queue::take_discarded);
        for cause in [DeadLetter::Rejected, DeadLetter::DeliveryLimit] {
            let ranges = all.iter().filter(|it| it.dead_letter == Some(cause));
            let ranges = ranges.map(|it| it.offsets.clone());
            let records = ranges.clone().map(|it| len(&it)).sum();
            let hull = ranges.reduce(|all, it| all.start.min(it.start)..all.end.max(it.end));
            self.report.discarded += records;
            if let Some(offsets) = hull.filter(|_| self.discarded.len() < DISCARDED_MAX) {
                let topic = turn.image.topic_of(key.id);
                self.discarded.push(Discarded {
                    group: key.group.to_string(),
                    topic: topic.map_or("", |it| it.name()).into(),
                    partition: key.id,
                    offsets,
                    records,
                    is_rejected: cause == DeadLetter::Rejected,
                });
            }
        }
    }

    fn poll(&mut self, turn: &mut Turn, storage: &Storage, key: &QueueKey) {
        let (now, is_full) = (self.clock.time(), self.is_full());
        let replica = self.leading(turn, storage, key);
        let (Ok(replica), Some(it)) = (replica, self.all.get_mut(key)) else {
            return;
        };
        it.refresh(turn, key, replica, now, &mut self.report);
        let open = it.queue().map_or(0, Queue::open);
        let before = std::mem::replace(&mut it.counted_open, open);
        self.report.open = self.report.open + open - before;
        self.report.bytes = self.report.bytes + bytes_of(key, open) - bytes_of(key, before);
        let mut woken = None;
        if it.reader.is_none() && !it.readers.is_empty() {
            self.runnable.extend(it.readers.pop_front());
        } else if it.must_wake(replica, is_full, now) {
            woken = it.draw_parked(&mut self.draws);
            woken.and_then(|id| it.parked.remove(&id));
            it.woken = woken;
        }
        if !it.parked.is_empty() {
            it.want_check(false);
        }
        let at = earliest([
            it.send_at(),
            it.queue().and_then(Queue::next_expiry),
            it.evict_at(turn),
        ]);
        self.timers
            .shift(std::mem::replace(&mut it.timer_at, at), at, key.clone());
        if let Some(pending) = woken {
            self.wake(turn, pending, key.id);
        }
        self.report_discarded(turn, key);
    }

    /// Ends a turn: ends the requests and locks that have timed out, and sends the saves that are due.
    pub fn settle(&mut self, turn: &mut Turn, storage: &Storage) {
        let now = self.begin(turn);
        while let Some(pending) = self.request_deadlines.pop_due(now) {
            self.respond(turn, pending);
        }
        let mut due = Vec::new();
        while let Some(key) = self.timers.pop_due(now) {
            let Some(it) = self.all.get_mut(&key) else {
                continue;
            };
            it.timer_at = None;
            it.refresh_config(turn, &key, now);
            if let Some((queue, mut cx)) = it
                .attempts(now, &mut self.report)
                .filter(|(queue, _)| queue.next_expiry().is_some_and(|at| at <= now))
            {
                queue.expire(&mut cx);
            }
            if it.evict_at(turn).is_some_and(|at| at <= now) {
                self.unload(turn, &key);
                continue;
            }
            due.extend(
                it.send_at()
                    .is_some_and(|at| at <= now)
                    .then(|| key.clone()),
            );
            self.touched.insert(key);
        }
        self.send_saves(turn, storage, due);
    }

    /// Responds to all requests, and drops the locks without ending their attempts. A shutdown discards no record.
    pub fn stop(&mut self, turn: &mut Turn) {
        self.is_stopped = true;
        self.leaving.clear();
        for key in Vec::from_iter(self.all.keys().cloned()) {
            self.unload(turn, &key);
        }
    }
}
