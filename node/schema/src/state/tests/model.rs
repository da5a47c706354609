//! Three brokers write to a model of the topic, which delays, repeats and drops their records, and may go back.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::{decide, symbols};
use crate::schema::Guid;
use crate::state::*;
use crate::testing::runner;

const SUBJECTS: [&str; 2] = ["a", "b"];

#[derive(Clone, Debug)]
enum Step {
    /// A broker reads so many records.
    Read(usize, usize),
    /// A broker decides on what it has read, which may be stale, and sends the record.
    Register(usize, usize, String),
    Delete(usize, usize, bool),
    /// A sent record reaches the log, and may stay under way to do so again.
    Append(usize, bool),
    Drop(usize),
    /// A restore or an unclean election loses the last records. Connections break, so all sent records are lost too.
    GoBack(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0..3usize, 1..6usize).prop_map(|(broker, count)| Step::Read(broker, count)),
        8 => (0..3usize, 0..2usize, "A?B?C?D?E").prop_map(|(broker, subject, it)| Step::Register(broker, subject, it)),
        2 => (0..3usize, 0..2usize, any::<bool>()).prop_map(|(broker, subject, it)| Step::Delete(broker, subject, it)),
        8 => (0..8usize, prop::bool::weighted(0.2)).prop_map(|(nth, stays)| Step::Append(nth, stays)),
        1 => (0..8usize).prop_map(Step::Drop),
        1 => (1..5usize).prop_map(Step::GoBack),
    ]
}

#[derive(Default)]
struct Broker {
    state: State,
    read: usize,
    /// The answers that wait for their records to count.
    waiting: BTreeMap<Token, Version>,
}

#[derive(Default)]
struct World {
    brokers: [Broker; 3],
    log: Vec<Record>,
    sent: Vec<Record>,
    tokens: u128,
    leader_epoch: i32,
    time: i64,
    /// The text of each id that a client has got.
    texts: BTreeMap<i32, String>,
    /// The acknowledged registrations, by their offsets.
    acknowledged: BTreeMap<usize, Version>,
}

impl World {
    fn send(&mut self, broker: usize, change: Change) -> Token {
        self.tokens += 1;
        self.sent
            .push(self.brokers[broker].state.record(Guid(self.tokens), change));
        Guid(self.tokens)
    }

    fn read(&mut self, broker: usize, count: usize) {
        let broker = &mut self.brokers[broker];
        for record in self.log[broker.read..].iter().take(count) {
            let counts = broker.state.apply(record.clone()).expect("consistent");
            if let Some(answer) = broker.waiting.remove(&record.token).filter(|_| counts) {
                let text = self
                    .texts
                    .entry(answer.id)
                    .or_insert(answer.schema.text.clone());
                assert_eq!(
                    *text, answer.schema.text,
                    "id {} names two schemas",
                    answer.id
                );
                self.acknowledged.insert(broker.read, answer);
            }
            broker.read += 1;
        }
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Read(broker, count) => self.read(broker, count),
            Step::Register(broker, subject, letters) => {
                let now = Moment {
                    time: self.time,
                    leader_epoch: self.leader_epoch,
                };
                let decided = decide(
                    &self.brokers[broker].state,
                    SUBJECTS[subject],
                    &symbols(&letters),
                    now,
                    &mut *runner(),
                );
                if let Ok(Decision {
                    change: Some(change),
                    answer,
                }) = decided
                {
                    let token = self.send(broker, change);
                    self.brokers[broker].waiting.insert(token, answer);
                }
            }
            Step::Delete(broker, subject, permanent) => {
                let decided = self.brokers[broker]
                    .state
                    .delete_subject(SUBJECTS[subject], permanent);
                decided
                    .ok()
                    .and_then(|it| it.change)
                    .map(|it| self.send(broker, it));
            }
            Step::Append(nth, stays) if nth < self.sent.len() => {
                let record = if stays {
                    self.sent[nth].clone()
                } else {
                    self.sent.remove(nth)
                };
                self.log.push(record);
            }
            Step::Drop(nth) if nth < self.sent.len() => drop(self.sent.remove(nth)),
            // The loss of the very first id leaves nothing to skip from.
            Step::GoBack(count) if count < self.log.len() => {
                self.log.truncate(self.log.len() - count);
                self.acknowledged.split_off(&self.log.len());
                (self.brokers, self.sent) = Default::default();
                // Lost ids are safe once as many seconds have passed.
                (self.leader_epoch, self.time) = (
                    self.leader_epoch + 1,
                    self.time + 1_000 * self.tokens as i64,
                );
            }
            Step::Append(..) | Step::Drop(_) | Step::GoBack(_) => {}
        }
    }

    /// Replays the log, and judges the state after each record.
    fn check(&self) -> State {
        let mut state = State::default();
        for (offset, record) in self.log.iter().enumerate() {
            let before = SUBJECTS.map(|it| state.versions(it, Deleted::Hidden).next_back());
            state.apply(record.clone()).expect("consistent");
            if let Some(it) = self.acknowledged.get(&offset) {
                assert_eq!(
                    state
                        .version(&it.subject, VersionName::Latest, Deleted::Hidden)
                        .as_ref(),
                    Ok(it)
                );
            }
            for old in before.into_iter().flatten() {
                let new = state.versions(&old.subject, Deleted::Hidden).next_back();
                let lacks = |new: &Version, symbol| {
                    old.schema.text.contains(symbol) && !new.schema.text.contains(symbol)
                };
                assert!(
                    !new.is_some_and(|new| "ABCD".chars().any(|it| lacks(&new, it))),
                    "a version is incompatible"
                );
            }
        }
        state
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn brokers_agree_and_no_id_names_two_schemas(steps in prop::collection::vec(step(), 50..300)) {
        let mut world = World::default();
        steps.into_iter().for_each(|it| world.take(it));
        (0..3).for_each(|it| world.read(it, usize::MAX));
        let state = world.check();
        prop_assert!(world.brokers.iter().all(|it| it.state == state));
    }
}
