//! The world at rest: after the last reader, with no client at work and a disk that works, nothing may be
//! held, nothing be left to do, and the files on disk are those that somebody knows.

use seedlog_core::partition::Replica;
use seedlog_core::shard::Shard;

use super::cluster::Rest;
use super::event::Event;
use super::paths::part_of;
use super::view::View;
use crate::kernel::files::unknown_file;
use crate::kernel::{self, Host, LinkEvent};
use crate::legacy::check::part::Part;
use crate::legacy::check::watch::Watch;

/// It takes no longer: several rounds of what is looked at every five seconds.
const REST_WITHIN_US: u64 = 30_000_000;
/// Retention looks at every partition once in five seconds: old segments go and the tail is written behind, then that
/// goes.
const LOOKED_WITHIN_MS: u64 = 11_000;
/// Retention by more than this takes nothing in a run.
const EXPIRES_WITHIN_MS: u64 = 10_000;
/// After the wall clock has jumped it is believed in five minutes, and records may be a minute ahead.
const BELIEVED_WITHIN_MS: u64 = 370_000;
/// How often it is looked at.
const LOOK_EVERY_US: u64 = 50_000;

/// How long retention by time keeps the records of this partition, if it takes them in a run.
fn expires_in_ms(replica: &Replica) -> Option<u64> {
    let (most_ms, _) = replica.log().config().retention();
    let most_ms = u64::try_from(most_ms).ok()?;
    (most_ms <= EXPIRES_WITHIN_MS && !replica.is_quarantined()).then_some(most_ms)
}

impl View<'_> {
    /// All was read: from now on nobody asks for anything.
    pub(super) fn come_to_rest(&mut self) {
        if self.progress.rest == Rest::Before {
            self.progress.rest = Rest::By(self.now_us + REST_WITHIN_US);
            self.at(self.now_us + LOOK_EVERY_US, Event::Rest);
        }
    }

    pub(super) fn look_for_rest(&mut self) {
        if self.settings.watch == Watch::ClientsOnly {
            self.progress.rest = Rest::Over;
        }
        match self.progress.rest {
            Rest::By(until) => {
                if self.rests(until) {
                    self.mark("at-rest");
                    self.compare_groups();
                    self.restore_first_journal();
                    self.start_on_rot();
                    self.expire();
                }
            }
            Rest::Expires => {
                if let Some(text) = self.kept_too_long() {
                    self.history.violate("retained-too-long", text);
                }
                self.look_at_starts();
                self.mark("expired");
                self.progress.rest = Rest::Emptied(self.now_us + REST_WITHIN_US);
                self.at(self.now_us + LOOK_EVERY_US, Event::Rest);
            }
            Rest::Emptied(until) => {
                if self.rests(until) {
                    self.progress.rest = Rest::Over;
                }
            }
            Rest::Before | Rest::Idle | Rest::Over => {}
        }
    }

    /// Nothing is left to do. If something is, it is looked for again until then.
    fn rests(&mut self, until: u64) -> bool {
        match self.unrest() {
            None => return true,
            Some(_) if self.now_us < until => self.at(self.now_us + LOOK_EVERY_US, Event::Rest),
            Some(reason) => {
                self.history.violate("rest", reason);
                self.progress.rest = Rest::Over;
            }
        }
        false
    }

    /// Records are gone where somebody asked for that or retention takes them, and nowhere else, however long the
    /// broker is up: only after minutes is it sure of the time.
    pub(super) fn look_at_starts(&mut self) {
        let shards = self.node.shards.iter();
        let starts = shards.flat_map(Shard::replicas).filter_map(|replica| {
            let part = part_of(replica.log().dir())?;
            (part.0 < self.plan.topics.len()).then_some((part, replica.log().start()))
        });
        let starts: Vec<(Part, i64)> = starts.collect();
        self.history.now_ms = self.even_ms();
        for (part, start) in starts {
            self.history.may_start(part, start);
        }
    }

    /// Wait until retention by time has taken all that it takes, if there is some: nothing is produced any
    /// more. After a clock was wrong, wait in any case until it is believed. A run whose end is drawn keeps its
    /// records for that.
    fn expire(&mut self) {
        let shards = self.node.shards.iter();
        let kept_ms = shards.flat_map(Shard::replicas).filter_map(expires_in_ms);
        let kept_ms = kept_ms.max();
        let was_set = self.history.clock.was_set();
        if self.plan.ending.is_some() || (kept_ms.is_none() && !was_set) {
            self.progress.rest = Rest::Over;
            return;
        }
        self.progress.rest = Rest::Expires;
        self.put_clock_right();
        let doubted_ms = if was_set { BELIEVED_WITHIN_MS } else { 0 };
        let wait_ms = doubted_ms + kept_ms.unwrap_or(0) + LOOKED_WITHIN_MS;
        self.at(self.now_us + wait_ms * 1_000, Event::Rest);
    }

    /// A partition that still has records which retention by time should have taken.
    fn kept_too_long(&self) -> Option<String> {
        let shards = self.node.shards.iter();
        let mut replicas = shards.flat_map(Shard::replicas);
        let kept =
            replicas.find(|it| expires_in_ms(it).is_some() && it.log().start() < it.log().end())?;
        let (from, end) = (kept.log().start(), kept.log().end());
        Some(format!("{} still has {from}..{end}", kept.log().dir()))
    }

    fn unrest(&self) -> Option<String> {
        if let Some(reason) = kernel::unrest(self.node) {
            return Some(reason);
        }
        let waiting = self.node.threads.iter().any(|it| !it.inbox.is_empty());
        let under_way = |event: &kernel::Event| {
            use kernel::Event::*;
            matches!(
                event,
                Disk { .. } | Work { .. } | Input { .. } | Link(_, LinkEvent::ToServer)
            )
        };
        if waiting || self.events().any(under_way) {
            return Some("inputs are under way".into());
        }
        unknown_file(
            &self.node.shards,
            &self.node.disk,
            |it| self.may_be_unlisted(it),
            |it| self.node.lost.contains(it),
        )
        .or_else(|| self.foreign_gone())
    }
}
