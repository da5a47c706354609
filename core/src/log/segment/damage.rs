//! The offsets of a log that are known or suspected to be unreadable.

use super::OffsetRange;

/// The most faulty ranges that are kept apart. The offsets between any further ones count as faulty too.
const FAULTY_MAX: usize = 64;

#[derive(Clone, Debug, Default)]
pub struct Damage {
    /// The ranges whose last read failed, in order. The journal and the manifests record them.
    faulty: Vec<OffsetRange>,
    /// A range that the scrubber has yet to verify. Only one is kept, because other readers will fail again.
    suspected: Option<OffsetRange>,
}

impl Damage {
    pub fn faulty(&self) -> &[OffsetRange] {
        &self.faulty
    }

    pub fn suspected(&self) -> Option<OffsetRange> {
        self.suspected
    }

    /// Whether a faulty or suspected range ends after `offset`.
    pub fn is_in_doubt_from(&self, offset: i64) -> bool {
        self.faulty
            .iter()
            .chain(&self.suspected)
            .any(|it| it.to > offset)
    }

    /// Suspects a range, unless it overlaps a faulty one.
    pub(super) fn suspect(&mut self, range: OffsetRange) {
        if !self
            .faulty
            .iter()
            .any(|it| it.from < range.to && range.from < it.to)
        {
            self.suspected.get_or_insert(range);
        }
    }

    pub(super) fn end_suspicion(&mut self) {
        self.suspected = None;
    }

    /// Marks a range as faulty or as readable. Returns whether that has changed anything.
    pub fn mark(&mut self, range: OffsetRange, faulty: bool) -> bool {
        let OffsetRange { from, to } = range;
        let before = std::mem::take(&mut self.faulty);
        let below = before.iter().map(|it| (it.from, it.to.min(from)));
        let above = before.iter().map(|it| (it.from.max(to), it.to));
        for (from, to) in below.chain(faulty.then_some((from, to))).chain(above) {
            let full = self.faulty.len() == FAULTY_MAX;
            match self.faulty.last_mut() {
                _ if from >= to => {}
                Some(last) if last.to == from || full => last.to = to,
                _ => self.faulty.push(OffsetRange { from, to }),
            }
        }
        self.faulty != before
    }

    /// Forgets the ranges that the log start has passed.
    pub fn forget_below(&mut self, offset: i64) {
        self.faulty.retain(|range| range.to > offset);
    }

    /// Takes over the ranges of a recovered manifest.
    pub fn adopt(&mut self, faulty: Vec<OffsetRange>) {
        self.faulty = faulty;
    }
}
