//! The events of a run, in order. Each is hashed as it happens, and also kept as text on request.
//!
//! Two runs are the same if their hashes are equal. The hash covers every input and effect of a shard, the disk at each
//! start, the bytes that clients send and receive, and every fault, counted event and verdict.

use std::fmt::{self, Write as _};
use std::hash::Hash;

use serde::{Deserialize, Serialize};

pub mod rolling;
pub mod words;

pub use rolling::Rolling;

/// A number of traced events, and the hash after them.
pub type Checkpoint = (u64, u64);

/// The number of traced events between two checkpoints.
pub const CHECKPOINT_EVERY: u64 = 4096;

/// The longest description of an event, in bytes.
const TEXT_MAX: usize = 240;

/// The party that causes an event, or that it happens to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Actor {
    /// The plan, or the checkers.
    World,
    /// The broker's process.
    Broker,
    /// A shard of the broker.
    Shard(u16),
    /// A client.
    Client(u16),
    /// The broker's disk.
    Disk,
}

impl fmt::Display for Actor {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Actor::World => "world".to_string(),
            Actor::Broker => "broker".to_string(),
            Actor::Shard(number) => format!("shard {number}"),
            Actor::Client(number) => format!("client {number}"),
            Actor::Disk => "disk".to_string(),
        };
        out.pad(&text)
    }
}

/// The kind of a traced event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Kind {
    /// The broker starts. The hash covers the whole content of its disk.
    Start,
    /// The broker's process has ended.
    Stop,
    /// A shard has handled an input.
    Input,
    /// A shard's turn or boot has produced effects.
    Effects,
    /// A shard has reported an event for its operator.
    Note,
    /// A shard has halted.
    Halt,
    /// A client sent these bytes.
    Request,
    /// A client was sent these bytes.
    Reply,
    /// A fault of the plan is due.
    Fault,
    /// A disk operation has misbehaved, or stored data was damaged.
    Damage,
    /// An event that campaigns count has occurred.
    Mark,
    /// A rule is broken.
    Verdict,
    /// The run is over.
    End,
}

/// One event of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The simulated time in microseconds.
    pub at_us: u64,
    /// The party that caused the event, or that it happened to.
    pub actor: Actor,
    /// The kind of the event.
    pub kind: Kind,
    /// The description for a reader, which is cut off if it is long.
    pub what: String,
    /// The rolling hash up to and including this event.
    pub hash: u64,
}

impl fmt::Display for Event {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = self.at_us / 1000;
        let us = self.at_us % 1000;
        let kind = format!("{:?}", self.kind).to_lowercase();
        write!(
            out,
            "{ms:>6}.{us:03} ms  {:<9} {kind:<8} {:016x}  {}",
            self.actor, self.hash, self.what
        )
    }
}

/// The trace of one run.
#[derive(Clone, Debug)]
pub struct Trace {
    hash: Rolling,
    now_us: u64,
    count: u64,
    checkpoints: Vec<Checkpoint>,
    kept: Option<Vec<Event>>,
}

impl Trace {
    /// Creates the empty trace for a run of this seed.
    pub fn new(seed: u64) -> Trace {
        Trace {
            hash: Rolling(seed),
            now_us: 0,
            count: 0,
            checkpoints: Vec::new(),
            kept: None,
        }
    }

    /// Keeps every event from now on.
    pub fn keep(&mut self) {
        self.kept.get_or_insert_default();
    }

    /// Whether events are kept, and so need descriptions.
    pub fn keeps(&self) -> bool {
        self.kept.is_some()
    }

    /// Sets the time of the following events.
    pub fn at(&mut self, now_us: u64) {
        self.now_us = now_us;
    }

    /// Hashes an event. Calls `what` for a description only if events are kept.
    pub fn event(
        &mut self,
        actor: Actor,
        kind: Kind,
        value: impl Hash,
        what: impl FnOnce() -> String,
    ) {
        (self.now_us, actor, kind, value).hash(&mut self.hash);
        self.count += 1;
        if self.count.is_multiple_of(CHECKPOINT_EVERY) {
            self.checkpoints.push((self.count, self.hash.0));
        }
        if let Some(kept) = &mut self.kept {
            kept.push(Event {
                at_us: self.now_us,
                actor,
                kind,
                what: what(),
                hash: self.hash.0,
            });
        }
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash.0
    }

    /// Returns the hash so far, and takes the checkpoints and the kept events.
    pub fn take(&mut self) -> (u64, Vec<Checkpoint>, Vec<Event>) {
        let checkpoints = std::mem::take(&mut self.checkpoints);
        let kept = self.kept.take().unwrap_or_default();
        (self.hash.0, checkpoints, kept)
    }
}

/// Returns the beginning of a value's `Debug` text.
pub fn short(value: &dyn fmt::Debug) -> String {
    struct Cut(String);
    impl fmt::Write for Cut {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            let room = TEXT_MAX.saturating_sub(self.0.len());
            let end = (0..=room.min(text.len())).rev();
            let end = end
                .into_iter()
                .find(|end| text.is_char_boundary(*end))
                .unwrap_or(0);
            self.0.push_str(&text[..end]);
            // An error ends a long value's formatting early.
            if end < text.len() {
                return Err(fmt::Error);
            }
            Ok(())
        }
    }
    let mut out = Cut(String::new());
    if write!(out, "{value:?}").is_err() {
        out.0.push_str(" ...");
    }
    out.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_of_an_event_but_its_text_is_hashed() {
        let of = |at, actor, kind, value: &str, what: &'static str| {
            let mut trace = Trace::new(1);
            trace.at(at);
            trace.event(actor, kind, value, || what.to_string());
            trace.take().0
        };
        let base = of(5, Actor::Shard(1), Kind::Mark, "crash", "");
        assert_eq!(base, of(5, Actor::Shard(1), Kind::Mark, "crash", "told so"));
        assert_ne!(base, of(6, Actor::Shard(1), Kind::Mark, "crash", ""));
        assert_ne!(base, of(5, Actor::Shard(2), Kind::Mark, "crash", ""));
        assert_ne!(base, of(5, Actor::Shard(1), Kind::Note, "crash", ""));
        assert_ne!(base, of(5, Actor::Shard(1), Kind::Mark, "crush", ""));
    }

    #[test]
    fn keeping_events_changes_no_hash() {
        let run = |keep: bool| {
            let mut trace = Trace::new(7);
            if keep {
                trace.keep();
            }
            for n in 0..CHECKPOINT_EVERY * 2 + 5 {
                trace.event(Actor::World, Kind::Mark, n, || n.to_string());
            }
            trace.take()
        };
        let kept = run(true);
        let plain = run(false);
        assert_eq!((kept.0, &kept.1), (plain.0, &plain.1));
        assert_eq!(kept.1.len(), 2);
        assert_eq!(kept.2.len() as u64, CHECKPOINT_EVERY * 2 + 5);
        assert_eq!(kept.2.last().map(|event| event.hash), Some(kept.0));
    }

    #[test]
    fn a_long_value_is_cut() {
        let text = short(&vec!["é".repeat(30); 100]);
        assert!(
            text.len() <= TEXT_MAX + 4 && text.ends_with(" ..."),
            "{text}"
        );
        assert_eq!(short(&7), "7");
    }
}
