//! Draws the faults of a seed.
//!
//! A correct application survives all of them: errors are retriable, and one broker is struck at a time.

use std::collections::VecDeque;
use std::ops::Range;

use rand_chacha::rand_core::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use seedlog_core::api::table::{ApiRequest, FETCH, PRODUCE};
use seedlog_core::api::{
    EndTxnRequest, InitProducerIdRequest, OffsetCommitRequest, TxnOffsetCommitRequest,
};

use super::line::{Line, Planned, BROKERS};
use super::parse::parse_line;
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

/// Every seed begins with the first two: an application is most fragile between a commit and its write.
const APP_FAULTS: [&str; 5] = [
    "on commit 1 crash",
    "on produce 1 crash",
    "crash",
    "stop",
    "pause",
];

/// The time between two faults, in ms.
const STEP_MS: Range<u64> = 200..800;
/// The time in which a broker catches up after a fault, in ms.
const BROKER_RECOVERY_MS: u64 = 1_000;
/// The time in which the application starts and does some work, in ms.
const APP_RECOVERY_MS: u64 = 2_000;

/// An endless sequence of faults, in the order of their times.
pub struct Seeded {
    random: ChaCha8Rng,
    drawn: VecDeque<String>,
    now_ms: u64,
    brokers_free_ms: u64,
    app_free_ms: u64,
    app_faults: usize,
}

impl Seeded {
    pub fn new(seed: u64, strikes_app: bool) -> Seeded {
        let mut seeded = Seeded {
            random: ChaCha8Rng::seed_from_u64(seed),
            drawn: VecDeque::new(),
            now_ms: 0,
            app_faults: 0,
            brokers_free_ms: 0,
            app_free_ms: if strikes_app {
                APP_RECOVERY_MS / 2
            } else {
                u64::MAX
            },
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
        range.start + self.random.next_u64() % (range.end - range.start)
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

    fn app_fault(&mut self) -> String {
        let fault = match APP_FAULTS.get(self.app_faults) {
            Some(first) if self.app_faults < 2 => first,
            _ => self.one_of(&APP_FAULTS),
        };
        self.app_faults += 1;
        let lasts = self.within(100..800);
        self.app_free_ms = self.now_ms + lasts + APP_RECOVERY_MS;
        format!("{fault} app for {lasts}ms")
    }

    fn step(&mut self) -> String {
        self.now_ms += self.within(STEP_MS);
        let fault = match self.within(0..12) {
            0..=5 if self.now_ms >= self.app_free_ms => self.app_fault(),
            4..=7 if self.now_ms >= self.brokers_free_ms => self.broker_fault(),
            8 => format!("move-leader value {}", self.within(0..1_000)),
            9 => format!("evict value {}", self.within(0..1_000)),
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
        match parse_line(&text) {
            Ok(Line::Fault(planned)) => Some(planned),
            // Its time is beyond what a line can say.
            _ => None,
        }
    }
}
