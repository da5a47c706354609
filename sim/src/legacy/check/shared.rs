//! What is known of the topic that is removed while others write to it.

use super::answers::Why;

/// Its partitions.
pub const PARTITIONS: i32 = 2;

/// Whether the topic is there, as far as the admin client knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum There {
    /// It is not.
    #[default]
    No,
    /// It is asked for, or its removal is.
    Maybe,
    /// It is.
    Yes,
}

/// What is known of it: under which name, whether it is there, since when (microseconds), whether some of it
/// may have been deleted, where its partitions were said to start then, and the highest end that was told of
/// each, with the time of that.
#[derive(Clone, Copy, Debug, Default)]
#[allow(missing_docs, reason = "the fields are what the line above says")]
pub struct Shared {
    pub name: usize,
    pub there: There,
    pub since_us: u64,
    pub trimmed: bool,
    pub starts: [i64; PARTITIONS as usize],
    pub ends: [(i64, u64); PARTITIONS as usize],
}

impl Shared {
    fn becomes(&mut self, there: There, now_us: u64) {
        (self.there, self.since_us) = (there, now_us);
    }

    /// The admin client asks for it, or for its removal. True for the first.
    pub fn begin(&mut self, now_us: u64) -> bool {
        if self.there == There::Maybe {
            // What was asked for may still come about: another name is used from here on.
            self.name += 1;
            self.there = There::No;
            self.trimmed = false;
        }
        let creates = self.there == There::No;
        if creates {
            self.starts = [0; PARTITIONS as usize];
            self.ends = Default::default();
        }
        self.becomes(There::Maybe, now_us);
        creates
    }

    /// The admin client's answer.
    pub fn done(&mut self, created: bool, now_us: u64) {
        let there = if created { There::Yes } else { There::No };
        self.becomes(there, now_us);
    }

    /// A record was acknowledged, and the partition ends behind it.
    pub fn ends_at(&mut self, index: usize, end: i64, now_us: u64) {
        if end > self.ends[index].0 {
            self.ends[index] = (end, now_us);
        }
    }

    /// Where it must start once all is deleted that was there at `sent_us`, as far as that is known.
    pub fn trimmed_to(&self, index: usize, sent_us: u64) -> i64 {
        let (end, told_us) = self.ends[index];
        if told_us < sent_us { end } else { 0 }
    }

    /// Reasons for answers to a request that was sent then.
    pub fn whys(&self, sent_us: u64) -> Vec<Why> {
        let moved = self.since_us >= sent_us;
        let mut why = Vec::new();
        if moved || self.there != There::No {
            why.push(Why::Sound);
        }
        if moved || self.there != There::Yes {
            why.push(Why::Unknown);
        }
        why
    }
}
