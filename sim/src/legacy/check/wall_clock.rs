//! The broker's wall clock, which may be wrong, beside the right time.

/// By how much it was ahead, and since when.
#[derive(Clone, Debug, Default)]
pub struct WallClock {
    /// (Right time, so much ahead from then on), ms; at first it is right.
    set: Vec<(i64, i64)>,
    /// What the broker has believed that was furthest behind.
    believed: i64,
    misled_ms: Option<i64>,
}

/// A clock that has jumped is believed after this long, or by the next start.
const BELIEVED_AFTER_MS: i64 = 300_000;

impl WallClock {
    /// It is so much ahead from `now_ms` on, or behind if that is negative.
    pub fn set(&mut self, now_ms: i64, ahead_ms: i64) {
        self.believe(now_ms - BELIEVED_AFTER_MS);
        self.set.push((now_ms, ahead_ms));
    }

    /// The broker believes the clock if it has been as it is since then.
    fn believe(&mut self, since_ms: i64) {
        if self.set.last().is_some_and(|(set, _)| *set <= since_ms) {
            self.believed = self.believed.min(self.ahead_ms());
        }
    }

    /// It was wrong at some time.
    pub fn was_set(&self) -> bool {
        !self.set.is_empty()
    }

    /// The broker may distrust its clock at this time, because that has jumped shortly before.
    pub(crate) fn is_in_doubt(&self, now_ms: i64) -> bool {
        self.set
            .last()
            .is_some_and(|(set, _)| now_ms < set + BELIEVED_AFTER_MS)
    }

    /// By how much it is ahead now, ms.
    pub fn ahead_ms(&self) -> i64 {
        self.set.last().map_or(0, |(_, ahead)| *ahead)
    }

    /// A broker starts. It can only believe the clock: if it believed one that was behind before, or this one is
    /// ahead, what was written until now seems older than it is.
    pub fn starts(&mut self, now_ms: i64) {
        self.believe(now_ms - BELIEVED_AFTER_MS);
        if self.believed < self.ahead_ms() {
            self.misled_ms = Some(now_ms);
        }
        self.believe(now_ms);
    }

    /// A broker may have taken for old what was sent until then.
    pub fn misled_ms(&self) -> i64 {
        self.misled_ms.unwrap_or(i64::MIN)
    }

    /// The broker may have read this time between these two.
    pub fn may_show(&self, time_ms: i64, (from, to): (i64, i64)) -> bool {
        let ends = self.set.iter().map(|(since, _)| *since).chain([i64::MAX]);
        let mut spans = [(i64::MIN, 0)]
            .into_iter()
            .chain(self.set.iter().copied())
            .zip(ends);
        spans.any(|((since, ahead), until)| {
            let right = time_ms - ahead;
            (from.max(since)..=to.min(until)).contains(&right)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_shown_while_the_clock_is_set_so() {
        let mut clock = WallClock::default();
        assert!(clock.may_show(7, (5, 9)) && !clock.may_show(4, (5, 9)));
        clock.set(10, 100);
        clock.set(20, 0);
        for (time_ms, shown) in [
            (8, true),
            (12, false),
            (105, false),
            (112, true),
            (121, false),
            (22, true),
        ] {
            assert_eq!(clock.may_show(time_ms, (5, 25)), shown, "{time_ms}");
        }
        assert!(!clock.may_show(112, (14, 25)), "it was asked later");
    }

    #[test]
    fn a_start_is_misled_by_a_clock_that_is_ahead_or_was_behind() {
        // The clock is set so, one after the other for so long, and the broker starts each time, or at the end alone.
        let misled = |set: &[i64], for_ms: i64, starts: bool| {
            let (mut clock, mut now) = (WallClock::default(), 0);
            for ahead in set {
                clock.set(now, *ahead);
                now += for_ms;
                if starts {
                    clock.starts(now);
                }
            }
            clock.starts(now);
            clock.misled_ms() == now
        };
        for (set, is) in [
            (&[][..], false),
            (&[3], true),
            (&[3, 0], false),
            (&[-3], false),
            (&[-3, 0], true),
        ] {
            assert_eq!(misled(set, 10, true), is, "{set:?}");
            assert_eq!(misled(set, BELIEVED_AFTER_MS, false), is, "{set:?}");
        }
        // What was written meanwhile bears the right time.
        assert!(!misled(&[-3, 0], 10, false), "nobody believed it");
    }
}
