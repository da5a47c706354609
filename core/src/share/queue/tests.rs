//! Compares a queue with a model that has one entry for each offset.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::contract::{DeadLetter, QueueReport};
use crate::ids::ConnId;
use crate::image::Image;

const LOCK_MS: u64 = 3;
const FETCH: PendingId = 7;

#[derive(Clone, Debug)]
enum Action {
    /// A member acquires at most so many offsets. They are delivered, or else taken back. The member may renew or
    /// release them before that.
    Fetch(u8, u64, bool, Option<AcknowledgeType>),
    Acknowledge(u8, Vec<(i64, i64, AcknowledgeType)>),
    Close(u8),
    Tick,
    Skip(i64),
    Reload,
}

fn action() -> impl Strategy<Value = Action> {
    let kind = (0..5i8).prop_map(|it| AcknowledgeType::from_code(it).unwrap());
    let early = prop_oneof![Just(AcknowledgeType::Renew), Just(AcknowledgeType::Release)];
    let early = proptest::option::weighted(0.2, early);
    prop_oneof![
        6 => (0..3u8, 1..9u64, proptest::bool::weighted(0.8), early).prop_map(|(who, most, leaves, early)| Action::Fetch(who, most, leaves, early)),
        8 => (0..3u8, vec((0..3i64, 1..3i64, kind), 1..3)).prop_map(|(who, all)| Action::Acknowledge(who, all)),
        1 => (0..3u8).prop_map(Action::Close),
        2 => Just(Action::Tick),
        1 => (0..30i64).prop_map(Action::Skip),
        1 => Just(Action::Reload),
    ]
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Entry {
    count: i16,
    /// The member, and the time at which its lock ends.
    lock: Option<(u8, Instant)>,
    delayed_until: Option<Instant>,
}

impl Entry {
    fn is_available(&self) -> bool {
        self.lock.is_none() && self.delayed_until.is_none()
    }
}

struct Pair {
    queue: Queue,
    config: ShareConfig,
    now: Instant,
    open: BTreeMap<i64, Entry>,
    end: i64,
}

impl Pair {
    fn with_context(&mut self, call: impl FnOnce(&mut Queue, &mut AttemptContext)) {
        let mut cx = AttemptContext {
            config: &self.config,
            now: self.now,
            report: &mut QueueReport::default(),
            undelivered_delay_ms: None,
        };
        call(&mut self.queue, &mut cx);
    }

    fn fetch(&mut self, who: u8, records: u64, leaves: bool, early: Option<AcknowledgeType>) {
        let budget = Budget {
            records,
            is_record_limit: true,
            ..Budget::default()
        };
        let available = self
            .open
            .iter()
            .find(|it| it.1.is_available())
            .map(|it| *it.0);
        let first =
            available.or((self.open.len() < self.config.open_max as usize).then_some(self.end));
        let plan = self.queue.plan(0, i64::MAX, &budget, &self.config);
        assert_eq!(plan.as_ref().map(|it| it.offsets.start), first);
        let Some(plan) = plan else {
            return;
        };
        let worker = Arc::new(Worker {
            group: "g".into(),
            member: who.to_string(),
            conn: ConnId(0),
        });
        let offsets = plan.offsets.start..plan.offsets.end + if plan.is_throttled { 0 } else { 20 };
        let (acquired, _) = self
            .queue
            .acquire(offsets, &plan, &budget, FETCH, &self.config);
        assert!((1..=records).contains(&acquired.iter().map(|it| len(&it.offsets)).sum()));
        let until = self.now.plus_millis(LOCK_MS);
        for range in &acquired {
            for offset in range.offsets.clone() {
                assert!(offset == self.end || self.open[&offset].is_available());
                self.end = self.end.max(offset + 1);
                let entry = self.open.entry(offset).or_default();
                assert_eq!(range.count, entry.count + 1);
                if leaves {
                    (entry.count, entry.lock) = (range.count, Some((who, until)));
                }
            }
        }
        self.queue
            .advance(&acquired, FETCH, &SpanState::Leaving(worker.clone(), FETCH));
        if let Some(kind) = early {
            let all = Vec::from_iter(acquired.iter().map(|it| (it.offsets.clone(), kind)));
            self.with_context(|queue, cx| queue.acknowledge(&all, &worker.member, cx));
        }
        if !leaves {
            return self.queue.take_back(&acquired, FETCH);
        }
        self.with_context(|queue, cx| queue.deliver(&acquired, FETCH, &worker, cx));
        if early == Some(AcknowledgeType::Release) {
            self.release(|offset, _, _| acquired.iter().any(|it| it.offsets.contains(&offset)));
        }
    }

    fn release(&mut self, is_released: impl Fn(i64, u8, Instant) -> bool) {
        self.open.retain(|offset, it| {
            if it
                .lock
                .take_if(|it| is_released(*offset, it.0, it.1))
                .is_none()
            {
                return true;
            }
            let delay_ms =
                (self.config.first_backoff_ms << (it.count - 1)).min(self.config.backoff_max_ms);
            it.delayed_until = (delay_ms > 0).then(|| self.now.plus_millis(delay_ms));
            it.count < self.config.delivery_limit
        });
    }

    /// Each range begins so far after the previous one. The first counts from the member's lowest offset.
    fn acknowledge(&mut self, who: u8, ranges: &[(i64, i64, AcknowledgeType)]) {
        let holds = |it: &Entry| it.lock.is_some_and(|it| it.0 == who);
        let mut at = self
            .open
            .iter()
            .find(|it| holds(it.1))
            .map_or(0, |it| *it.0);
        let all = Vec::from_iter(ranges.iter().map(|(gap, count, kind)| {
            at += gap + count;
            (at - count..at, *kind)
        }));
        let is_valid = all
            .iter()
            .flat_map(|it| it.0.clone())
            .all(|it| self.open.get(&it).is_some_and(holds));
        let until = self.now.plus_millis(LOCK_MS);
        let member = who.to_string();
        assert_eq!(
            all.iter()
                .all(|it| self.queue.not_held(&it.0, &member).is_empty()),
            is_valid
        );
        if is_valid {
            self.with_context(|queue, cx| queue.acknowledge(&all, &member, cx));
        }
        for (offsets, kind) in all.into_iter().filter(|_| is_valid) {
            match kind {
                AcknowledgeType::Release => self.release(|it, _, _| offsets.contains(&it)),
                AcknowledgeType::Renew => self
                    .open
                    .range_mut(offsets)
                    .for_each(|it| it.1.lock = Some((who, until))),
                _ => self.open.retain(|it, _| !offsets.contains(it)),
            }
        }
    }

    fn apply(&mut self, action: &Action) {
        match *action {
            Action::Fetch(who, most, leaves, early) => self.fetch(who, most, leaves, early),
            Action::Acknowledge(who, ref ranges) => self.acknowledge(who, ranges),
            Action::Close(who) => {
                self.with_context(|queue, cx| {
                    queue.release_held(|it| it.member == who.to_string(), cx)
                });
                self.release(|_, worker, _| worker == who);
            }
            Action::Tick => {
                let now = self.now.plus_millis(1);
                self.now = now;
                self.with_context(|queue, cx| queue.expire(cx));
                for it in self.open.values_mut() {
                    it.delayed_until.take_if(|it| *it <= now);
                }
                self.release(|_, _, until| until <= now);
            }
            Action::Skip(below) => {
                self.queue.skip(0..below);
                self.open
                    .retain(|offset, it| *offset >= below || it.lock.is_some());
                self.end = self.end.max(below);
            }
            Action::Reload => {
                self.queue = Queue::load(&self.value()).unwrap();
                self.open
                    .values_mut()
                    .for_each(|it| (it.lock, it.delayed_until) = (None, None));
            }
        }
    }

    fn value(&self) -> QueueValue {
        QueueValue {
            end: self.queue.end(),
            open: self.queue.encode_ranges(),
            ..Default::default()
        }
    }

    fn entries(&self) -> BTreeMap<i64, Entry> {
        let each = self.queue.spans.iter().flat_map(|span| {
            let mut entry = Entry {
                count: span.range.count,
                ..Entry::default()
            };
            match &span.state {
                SpanState::Available => {}
                SpanState::Locked(worker, at) => {
                    entry.lock = Some((worker.member.parse().unwrap(), *at))
                }
                SpanState::Delayed(at) => entry.delayed_until = Some(*at),
                other => panic!("{other:?}"),
            }
            span.range
                .offsets
                .clone()
                .map(move |offset| (offset, entry))
        });
        each.collect()
    }
}

#[test]
fn a_loaded_queue_saves_before_dead_letters_leave() {
    let letters = OpenRange {
        offsets: 3..5,
        count: 1,
        dead_letter: Some(DeadLetter::Rejected),
    };
    let value = QueueValue {
        end: 5,
        open: QueueValue::encode_ranges([&letters].into_iter()),
        ..Default::default()
    };
    let mut queue = Queue::load(&value).unwrap();
    let config = ShareConfig::of(&Image::default(), "g");
    let budget = Budget {
        records: 10,
        takes_dead_letters: true,
        ..Budget::default()
    };
    let plan = queue.plan(0, 5, &budget, &config).unwrap();
    assert_eq!(queue.changes(), 0);
    let (acquired, _) = queue.acquire(0..5, &plan, &budget, FETCH, &config);
    assert_eq!(acquired, [letters]);
    assert!(queue.changes() > 0);
}

proptest! {
    #[test]
    fn a_queue_equals_its_model(actions in vec(action(), 1..120), first_backoff_ms in 0..2u64) {
        let config = ShareConfig { delivery_limit: 4, open_max: 12, lock_ms: LOCK_MS, first_backoff_ms, backoff_max_ms: 3, ..ShareConfig::of(&Image::default(), "g") };
        let mut pair = Pair { queue: Queue::new(0), config, now: Instant(0), open: BTreeMap::new(), end: 0 };
        for action in &actions {
            let (value, changes) = (pair.value(), pair.queue.changes());
            pair.apply(action);
            pair.queue.check();
            prop_assert_eq!((&pair.entries(), pair.queue.end()), (&pair.open, pair.end));
            prop_assert!(pair.queue.open() <= config.open_max);
            prop_assert!(pair.value() == value || pair.queue.changes() > changes, "a change would not be saved");
        }
    }
}
