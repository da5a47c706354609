//! The broker's wall clock is set wrong, and put right.

use seedlog_core::time::Now;

use super::event::Event;
use super::view::View;
use crate::legacy::trace::stray::{self, Stray};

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
        let mut wall_ms = self.even_ms() + self.history.clock.ahead_ms();
        if self.diverges(Stray::ClockRead) {
            wall_ms += stray::machine_ms();
        }
        Now {
            mono: self.node.clock.mono(self.now_us),
            wall_ms,
        }
    }

    /// What the node's wall clock shows but for its jumps, ms since 1970. Ages are judged by it: a broker has no other.
    pub(super) fn even_ms(&self) -> i64 {
        self.node.clock.wall_ms(self.now_us)
    }

    pub(super) fn clock_jumps(&mut self, value: u64) {
        self.mark("clock-jump");
        let ahead_ms = JUMPS[value as usize % JUMPS.len()];
        self.history.clock.set(self.even_ms(), ahead_ms);
        let us = match (value >> 8) % 4 {
            0 => 50_000 + (value >> 10) % 500_000,
            _ => 1_000_000 + (value >> 10) % 12_000_000,
        };
        self.at(self.now_us + us, Event::ClockPutRight);
    }

    pub(super) fn put_clock_right(&mut self) {
        if self.history.clock.ahead_ms() != 0 {
            self.history.clock.set(self.even_ms(), 0);
        }
    }

    /// A machine's time source sets a clock that is days off before anything starts.
    pub(super) fn look_at_clock(&mut self) {
        if self.history.clock.ahead_ms() > 12 * HOUR_MS {
            self.put_clock_right();
        }
        self.history.clock.starts(self.even_ms());
    }
}
