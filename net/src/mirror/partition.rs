//! The steps of one partition. It looks up where its copy ends, compares the last records with the source's, and then
//! copies. After any error or a new leader epoch of the source it begins again, so it needs no stored state.

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use seedlog_core::api::PartitionFetched;
use seedlog_core::batch::MirrorAppend;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;
use seedlog_core::planted::{Bug, Knobs};
use seedlog_core::time::Instant;

use super::batches::{Batches, Codecs, Unreadable};
use super::comparison::{Comparison, Difference, Side};
use crate::consumer::{EARLIEST, LATEST};

/// The offsets below the copy's end that are compared first. One record is not enough: after an unclean election, a
/// producer's retry may well put the same record at the same offset.
const COMPARED_OFFSETS: i64 = 64;
/// The pause after an error is a quarter of the time since the first one, within these bounds.
const PAUSE_MS: Range<u64> = 20..10_000;

/// Why a partition does not advance. It tries again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// A broker has returned this error, perhaps with a message.
    Refused(Side, ErrorCode, Option<String>),
    /// The driver has got no response, for this reason.
    Unanswered(Side, String),
    Unreadable(Side, Unreadable),
    /// The source ends at this offset, below its copy. A former leader may say so for a while.
    Shorter(i64),
    /// This side serves no committed batch from this offset on.
    Unserved(Side, i64),
}

impl fmt::Display for Trouble {
    fn fmt(&self, to: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Trouble::Refused(side, code, None) => write!(to, "the {side} answers {}", code.name()),
            Trouble::Refused(side, code, Some(why)) => {
                write!(to, "the {side} answers {}: {why}", code.name())
            }
            Trouble::Unanswered(side, why) => write!(to, "the {side} does not answer: {why}"),
            Trouble::Unreadable(side, batch) => write!(to, "on the {side}, {batch}"),
            Trouble::Shorter(end) => write!(to, "the source ends at offset {end}, below its copy"),
            Trouble::Unserved(side, offset) => {
                write!(
                    to,
                    "the {side} serves no committed record from offset {offset} on"
                )
            }
        }
    }
}

/// How far a partition is copied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The committed end of the copy, once a comparison has shown that the source continues it.
    pub end: Option<i64>,
    /// The source's high watermark, in the last response.
    pub source_end: Option<i64>,
    /// The last error since the partition has advanced, and the time of the first.
    pub trouble: Option<(Instant, Trouble)>,
}

/// What the target has committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub records: u64,
    pub bytes: u64,
    /// The offsets by which the ends have risen.
    pub offsets: u64,
}

/// A lookup or a read that a partition needs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Read {
    /// ListOffsets, with this timestamp.
    Offset(Side, i64),
    /// A Fetch for a comparison, from this offset.
    Compared(Side, i64),
    /// A Fetch for the copy, from this offset.
    Copied(i64),
}

impl Read {
    pub fn side(self) -> Side {
        match self {
            Read::Offset(side, _) | Read::Compared(side, _) => side,
            Read::Copied(_) => Side::Source,
        }
    }
}

/// What the copier must know of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Advanced,
    Failed(Trouble),
    Differs(Difference),
    /// The source has deleted these offsets before they were copied.
    Overtaken(Range<i64>),
}

#[derive(Clone, Debug)]
struct Fetched {
    bytes: Bytes,
    next_offset: i64,
    records: u32,
}

#[derive(Clone, Debug, Default)]
struct Copying {
    /// The committed end of the copy.
    end: i64,
    /// The next offset to fetch.
    position: i64,
    /// The last position that was the source's last stable offset. The copy must come to end there.
    stable_end: i64,
    /// The batches between `end` and `position`.
    batches: VecDeque<Fetched>,
    bytes: usize,
}

#[derive(Clone, Debug, Default)]
enum State {
    #[default]
    LookingUpCopy,
    /// The copy has this end.
    LookingUpSource(i64),
    Comparing(i64, Box<Comparison>),
    Copying(Copying),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Partition {
    state: State,
    /// A Fetch of this side was out of range, so its log start is needed.
    lacks_start: Option<Side>,
    /// The highest log start that a comparison has met.
    start: i64,
    /// Counts the restarts. A response to a request from before a restart is ignored.
    pub generation: u32,
    retry_at: Instant,
    pub progress: Progress,
}

impl Partition {
    /// Drops the fetched batches, and begins with the lookup of the copy's end.
    pub fn restart(&mut self) {
        *self = Partition {
            generation: self.generation.wrapping_add(1),
            retry_at: self.retry_at,
            progress: std::mem::take(&mut self.progress),
            ..Partition::default()
        };
    }

    pub fn fail(&mut self, now: Instant, trouble: Trouble) {
        self.restart();
        let since = self.progress.trouble.take().map_or(now, |it| it.0);
        let pause_ms = (now.millis_since(since) / 4).clamp(PAUSE_MS.start, PAUSE_MS.end);
        self.retry_at = now.plus_millis(pause_ms);
        self.progress.trouble = Some((since, trouble));
    }

    pub fn is_copying(&self) -> bool {
        matches!(self.state, State::Copying(_))
    }

    /// The bytes that are fetched, and not yet committed in the copy.
    pub fn bytes(&self) -> usize {
        match &self.state {
            State::Copying(it) => it.bytes,
            _ => 0,
        }
    }

    pub fn next_read(&self, now: Instant) -> Option<Read> {
        Some(match (&self.state, self.lacks_start) {
            _ if now < self.retry_at => return None,
            (_, Some(side)) => Read::Offset(side, EARLIEST),
            (State::LookingUpCopy, _) => Read::Offset(Side::Target, LATEST),
            (State::LookingUpSource(_), _) => Read::Offset(Side::Source, LATEST),
            (State::Comparing(_, comparison), _) => {
                let (side, offset) = comparison.next_fetch()?;
                Read::Compared(side, offset)
            }
            (State::Copying(it), _) => Read::Copied(it.position),
        })
    }

    /// Takes the result of a [`Read::Offset`].
    pub fn looked_up(&mut self, offset: i64, rules: Rules) -> Outcome {
        let compacts = rules.compacts;
        match (self.lacks_start.take(), &mut self.state) {
            (None, &mut State::LookingUpSource(end)) => {
                self.progress.source_end = Some(offset);
                if rules.knobs.plants(Bug::MirrorSkipsComparison) && offset >= end {
                    self.continue_copy(end);
                    return Outcome::Advanced;
                }
                if offset < end {
                    return Outcome::Failed(Trouble::Shorter(offset));
                }
                let last = (end - COMPARED_OFFSETS).max(0)..end;
                self.state = State::Comparing(end, Comparison::of_records(last, compacts).into());
                self.compared(compacts)
            }
            (None, _) => {
                self.state = State::LookingUpSource(offset);
                Outcome::Advanced
            }
            (Some(_), State::Comparing(_, comparison)) if comparison.is_below(offset) => {
                comparison.skip_to(offset);
                self.start = offset;
                self.compared(compacts)
            }
            (Some(_), State::Copying(it)) if it.position < offset => {
                Outcome::Overtaken(std::mem::replace(&mut it.position, offset)..offset)
            }
            (Some(side), _) => {
                Outcome::Failed(Trouble::Refused(side, ErrorCode::OffsetOutOfRange, None))
            }
        }
    }

    /// Goes on with earlier offsets until the comparison has met a record that both sides have.
    fn compared(&mut self, compacts: bool) -> Outcome {
        let State::Comparing(end, comparison) = &mut self.state else {
            return Outcome::Advanced;
        };
        if let Some(difference) = comparison.difference() {
            return Outcome::Differs(difference);
        }
        let (end, from) = (*end, comparison.offsets().start);
        if comparison.next_fetch().is_some() {
            return Outcome::Advanced;
        }
        if comparison.shared() == 0 && from > self.start {
            let earlier = from.saturating_sub(end - from).max(self.start)..from;
            **comparison = Comparison::of_records(earlier, compacts);
        } else {
            self.continue_copy(end);
        }
        Outcome::Advanced
    }

    fn continue_copy(&mut self, end: i64) {
        self.progress.end = Some(end);
        self.state = State::Copying(Copying {
            end,
            position: end,
            stable_end: end,
            ..Copying::default()
        });
    }

    /// Takes the result of a Fetch, unless it has another error than OFFSET_OUT_OF_RANGE.
    pub fn fetched(&mut self, side: Side, fetched: &PartitionFetched, rules: Rules) -> Outcome {
        if fetched.error == ErrorCode::OffsetOutOfRange {
            self.lacks_start = Some(side);
            return Outcome::Advanced;
        }
        let read = match &mut self.state {
            State::Comparing(_, comparison) => match comparison.take(fetched, rules.codecs) {
                Ok(true) => return self.compared(rules.compacts),
                Ok(false) if rules.is_crowded => Ok(()),
                Ok(false) => {
                    return Outcome::Failed(Trouble::Unserved(side, comparison.position()));
                }
                Err(unreadable) => Err(unreadable),
            },
            State::Copying(copying) => {
                self.progress.source_end = Some(fetched.high_watermark);
                let read = copying.take(fetched, rules);
                // With batches to append, only the target's response ends a trouble.
                self.progress
                    .trouble
                    .take_if(|_| read.is_ok() && !copying.has_append());
                read
            }
            _ => Ok(()),
        };
        read.map_or_else(
            |it| Outcome::Failed(Trouble::Unreadable(side, it)),
            |()| Outcome::Advanced,
        )
    }

    pub fn has_append(&self) -> bool {
        matches!(&self.state, State::Copying(it) if it.has_append())
    }

    /// Builds the records of the next append: one batch, and as many more as fit into `bytes_max`.
    pub fn next_append(&self, topic: Uuid, bytes_max: usize) -> Option<Bytes> {
        let State::Copying(copying) = &self.state else {
            return None;
        };
        let (mut count, mut bytes) = (0, 0);
        for batch in &copying.batches {
            if count > 0 && bytes + batch.bytes.len() > bytes_max {
                break;
            }
            (count, bytes) = (count + 1, bytes + batch.bytes.len());
        }
        let batches = copying.batches.range(..count);
        let last = batches.clone().next_back().map(|it| it.next_offset);
        let stable_end = (count == copying.batches.len()).then_some(copying.stable_end);
        let append = MirrorAppend {
            topic,
            expected_end: copying.end,
            end: last.max(stable_end)?,
        };
        let control = append.to_batch();
        let mut records = BytesMut::with_capacity(control.len() + bytes);
        records.extend_from_slice(&control);
        batches.for_each(|it| records.extend_from_slice(&it.bytes));
        Some(records.freeze())
    }

    /// Takes the end that an append has committed.
    pub fn appended(&mut self, end: i64, totals: &mut Totals) {
        let State::Copying(copying) = &mut self.state else {
            return;
        };
        while let Some(batch) = copying.batches.pop_front_if(|it| it.next_offset <= end) {
            copying.bytes -= batch.bytes.len();
            totals.records += u64::from(batch.records);
            totals.bytes += batch.bytes.len() as u64;
        }
        totals.offsets = totals.offsets.saturating_add(end.abs_diff(copying.end));
        copying.end = end;
        (self.progress.end, self.progress.trouble) = (Some(end), None);
    }
}

/// How a partition reads its batches.
#[derive(Clone, Copy)]
pub(super) struct Rules<'a> {
    pub codecs: Codecs,
    pub compacts: bool,
    /// Whether other partitions of the response have records, and so may have left no room.
    pub is_crowded: bool,
    pub knobs: &'a Knobs,
}

impl Copying {
    fn has_append(&self) -> bool {
        !self.batches.is_empty() || self.stable_end > self.end
    }

    /// Fails at an unreadable batch only once all before it is copied.
    fn take(&mut self, fetched: &PartitionFetched, rules: Rules) -> Result<(), Unreadable> {
        let read = self.read(fetched, rules);
        if fetched.bytes() == 0 && rules.knobs.plants(Bug::EmptyResponseClosesGap) {
            self.position = self.position.max(fetched.last_stable_offset);
        }
        if self.position == fetched.last_stable_offset
            && !rules.knobs.plants(Bug::MirrorLeavesGapOpen)
        {
            self.stable_end = self.position;
        }
        read.or_else(|it| if self.has_append() { Ok(()) } else { Err(it) })
    }

    fn read(&mut self, fetched: &PartitionFetched, rules: Rules) -> Result<(), Unreadable> {
        let mut batches = Batches::new(fetched, self.position, rules.codecs, rules.knobs);
        while let Some(batch) = batches.next()? {
            let (bytes, records) = batch.copy(self.position, rules.codecs)?;
            self.position = batches.position();
            if records > 0 {
                self.bytes += bytes.len();
                let next_offset = self.position;
                self.batches.push_back(Fetched {
                    bytes,
                    next_offset,
                    records,
                });
            }
        }
        self.position = batches.position();
        Ok(())
    }
}
