//! Draws the faults of a seed that come at random times. `aim.rs` adds those that strike a service.
//!
//! A correct application survives these: errors are retriable, and one broker is struck at a time.

use std::collections::VecDeque;
use std::ops::Range;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use seedlog_core::api::table::{ApiRequest, FETCH, PRODUCE};
use seedlog_core::api::{
    EndTxnRequest, InitProducerIdRequest, OffsetCommitRequest, TxnOffsetCommitRequest,
};

use super::line::{BROKERS, Planned};
use super::parse::parse_fault;
use crate::refusals::{self, Effect};

const APIS: [(&str, i16); 6] = [
    ("produce", PRODUCE),
    ("commit", OffsetCommitRequest::API.key),
    ("fetch", FETCH),
    ("txn-commit", TxnOffsetCommitRequest::API.key),
    ("end-txn", EndTxnRequest::API.key),
    ("init-producer-id", InitProducerIdRequest::API.key),
];

/// A share group's requests meet the faults of a consumer's, except for errors.
const SHARE_CUES: [(&str, &str); 2] = [
    ("on fetch ", "on share-fetch "),
    ("on commit ", "on share-acknowledge "),
];

/// The time between two faults, in ms.
const STEP_MS: Range<u64> = 200..800;
/// The time in which a broker catches up after a fault, in ms.
const BROKER_RECOVERY_MS: u64 = 1_000;

/// The random numbers of a seed.
pub struct Draws(ChaCha8Rng);

impl Draws {
    /// Each `stream` of a seed has its own numbers.
    pub fn new(seed: u64, stream: u64) -> Draws {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        random.set_stream(stream);
        Draws(random)
    }

    pub fn within(&mut self, range: Range<u64>) -> u64 {
        range.start + self.0.next_u64() % (range.end - range.start)
    }
}

/// An endless sequence of faults, in the order of their times.
pub struct Seeded {
    draws: Draws,
    drawn: VecDeque<String>,
    now_ms: u64,
    brokers_free_ms: u64,
    /// A service gets fewer faults, and no eviction: the rewind after one would hide the mistakes that others aim at.
    is_service: bool,
}

impl Seeded {
    pub fn new(seed: u64, is_service: bool) -> Seeded {
        let mut seeded = Seeded {
            draws: Draws::new(seed, 0),
            drawn: VecDeque::new(),
            now_ms: 0,
            brokers_free_ms: 0,
            is_service,
        };
        // These wait for the first requests, so that a short test meets faults too.
        for api in APIS {
            if seeded.within(0..3) > 0 {
                let nth = seeded.within(1..3);
                let line = seeded.request_fault(api, nth);
                seeded.drawn.push_back(line);
            }
        }
        seeded
    }

    fn within(&mut self, range: Range<u64>) -> u64 {
        self.draws.within(range)
    }

    fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.within(0..choices.len() as u64) as usize]
    }

    fn request_fault(&mut self, (api, key): (&str, i16), nth: u64) -> String {
        let fault = match self.within(0..6) {
            0 => "lose-request".into(),
            1 | 2 => "lose-response".into(),
            3 => format!("delay for {}ms", self.within(300..1_500)),
            _ => {
                let errors = refusals::of_api(key).filter(|it| it.effect != Effect::Permanent);
                format!("error {}", self.one_of(&Vec::from_iter(errors)).code.name())
            }
        };
        format!("on {api} {nth} {fault}")
    }

    fn broker_fault(&mut self) -> String {
        let fault = self.one_of(&["crash", "crash", "stop", "pause"]);
        let (node, lasts) = (self.within(0..BROKERS as u64), self.within(200..2_000));
        self.brokers_free_ms = self.now_ms + lasts + BROKER_RECOVERY_MS;
        format!("{fault} n{node} for {lasts}ms")
    }

    fn step(&mut self) -> String {
        self.now_ms += self.within(STEP_MS) * if self.is_service { 2 } else { 1 };
        let fault = match self.within(0..12) {
            4..=7 if self.now_ms >= self.brokers_free_ms => self.broker_fault(),
            8 => format!("move-leader value {}", self.within(0..1_000)),
            9 if !self.is_service => format!("evict value {}", self.within(0..1_000)),
            _ => {
                let index = self.one_of(&[0, 0, 0, 0, 1, 1, 2, 3, 4, 5]);
                self.request_fault(APIS[index], 1)
            }
        };
        format!("at {}ms {fault}", self.now_ms)
    }
}

impl Iterator for Seeded {
    type Item = Planned;

    fn next(&mut self) -> Option<Planned> {
        let text = self.drawn.pop_front().unwrap_or_else(|| self.step());
        let cues = SHARE_CUES.iter().find(|it| text.contains(it.0));
        if let Some((cue, share_cue)) = cues.filter(|_| !text.contains(" error ")) {
            self.drawn.push_front(text.replace(cue, share_cue));
        }
        parse_fault(&text)
    }
}
