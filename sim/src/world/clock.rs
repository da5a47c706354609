//! The broker's wall clock is set wrong, and put right.

use seedlog_core::time::{Instant, Now};

use super::event::Event;
use super::view::View;
use crate::trace::stray::{self, Stray};

const WALL_START_MS: i64 = 1_700_000_000_000;

/// A broker that is further behind refuses what honest clients send, and one that starts this far ahead forgets its
/// producers (`producer.id.expiration.ms`): no broker could tell.
const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const JUMPS: [i64; 6] = [
    2 * MINUTE_MS,
    2 * HOUR_MS,
    8 * 24 * HOUR_MS,
    8 * 24 * HOUR_MS,
    -2 * MINUTE_MS,
    -30 * MINUTE_MS,
];

impl View<'_> {
    /// The time as the broker's machine has it.
    pub(super) fn now(&self) -> Now {
        let mut wall_ms = self.right_ms() + self.history.clock.ahead_ms();
        if self.diverges(Stray::ClockRead) {
            wall_ms += stray::machine_ms();
        }
        Now {
            mono: Instant((self.now_us + 1) * 1000),
            wall_ms,
        }
    }

    /// The right time, ms since 1970.
    pub(super) fn right_ms(&self) -> i64 {
        WALL_START_MS + (self.now_us / 1000) as i64
    }

    pub(super) fn clock_jumps(&mut self, value: u64) {
        self.mark("clock-jump");
        let ahead_ms = JUMPS[value as usize % JUMPS.len()];
        self.history.clock.set(self.right_ms(), ahead_ms);
        let us = match (value >> 8) % 4 {
            0 => 50_000 + (value >> 10) % 500_000,
            _ => 1_000_000 + (value >> 10) % 12_000_000,
        };
        self.at(self.now_us + us, Event::ClockPutRight);
    }

    pub(super) fn put_clock_right(&mut self) {
        if self.history.clock.ahead_ms() != 0 {
            self.history.clock.set(self.right_ms(), 0);
        }
    }

    /// A machine's time source sets a clock that is days off before anything starts.
    pub(super) fn look_at_clock(&mut self) {
        if self.history.clock.ahead_ms() > 12 * HOUR_MS {
            self.put_clock_right();
        }
        self.history.clock.starts(self.right_ms());
    }
}
