//! Lookups by time, and of the youngest record.

use super::lookup::Lookup;
use super::{History, Part};

impl History {
    /// A record that was looked up at `asked_us` stands where the log had started by then, or behind: a
    /// consumer goes on from there, and below it is out of range.
    pub fn looked_up_from(&mut self, part: Part, offset: i64, asked_us: u64) {
        let (start, told_us) = self.part(part).started;
        if (0..start).contains(&offset) && asked_us > told_us {
            let text = format!("{part:?}: a lookup tells {offset}, and the log starts at {start}");
            self.violate("H5", text);
        }
    }

    /// A client asked for the first record not older than `timestamp`, -3 for the youngest, and was
    /// given `found`: offset and timestamp, or -1. Offsets up to `acked` had been acknowledged when it
    /// asked, so all of them were there, unless retention had removed them.
    pub fn looked_up(&mut self, part: Part, timestamp: i64, found: (i64, i64), acked: i64) {
        let lookup = Lookup {
            timestamp,
            found,
            acked,
            told_us: self.now_us,
        };
        let known = self.part(part);
        match known.retention {
            // Once a log start is told that was asked for later, what lies above it is known to have been there.
            true => known.lookups.push(lookup),
            false => self.judge_lookup(part, lookup),
        }
    }

    pub(super) fn judge_lookup(&mut self, part: Part, lookup: Lookup) {
        let Lookup {
            timestamp,
            found,
            acked,
            ..
        } = lookup;
        let (offset, time) = found;
        let known = self.part(part);
        let wanted = match timestamp {
            -3 => time,
            timestamp => timestamp,
        };
        let from = known.deleted_to.max(known.started.0);
        let there = known.offsets.from(from).take_while(|(at, _)| *at <= acked);
        let better = there
            .filter_map(|(at, known)| Some((at, known.time?)))
            .find(|(at, other)| {
                let missed = offset < 0 || *at < offset;
                let younger = timestamp == -3 && *other > time;
                younger || (missed && *other >= wanted)
            });
        let dated = known.offsets.get(offset).time;
        let wrong = dated.filter(|other| *other != time);
        let text = match (better, wrong) {
            (Some((at, other)), _) => format!("{part:?}@{at} is of {other}"),
            (_, Some(other)) => format!("{part:?}@{offset} is of {other}"),
            _ if offset >= 0 && time < wanted => format!("{part:?}@{offset} is too old"),
            _ => return,
        };
        let text = format!("{text}; asked for {timestamp}, told {offset} of {time}");
        self.violate("wrong-time", text);
    }
}
