//! Reads the job in a letter, and counts what becomes of the letters.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use seedlog_core::image::DEAD_LETTERS_TOPIC;
use seedlog_net::consumer::TopicPartition;
use seedlog_net::dead_letters::{HEADER_PREFIX, Origin};
use seedlog_net::records::Record;
use serde_json::{Value, json};

use crate::clock::now_ms;

/// The most jobs that are remembered. A letter that was written twice has its twin nearby.
const SEEN_MAX: usize = 1 << 20;
/// The most reasons for waiting that a summary tells apart.
const REASONS_MAX: usize = 20;

/// What a resend has done, or would do.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    pub dead_letter_topic: String,
    /// The number of resent records, by topic.
    pub topics: BTreeMap<String, u64>,
    /// The letters without a copy whose records are gone.
    without_copy: u64,
    of_others: u64,
    repeated: u64,
    /// The first letter and the number of those that wait for a later resend, by reason.
    waiting: BTreeMap<String, (String, u64)>,
    pub(super) has_unreached: bool,
}

impl Summary {
    /// Whether no letter is left for a later resend.
    pub fn is_complete(&self) -> bool {
        self.waiting.is_empty() && !self.has_unreached
    }

    /// Whether a job can never go back.
    pub fn has_lost_jobs(&self) -> bool {
        self.without_copy > 0
    }

    /// Says in words which letters do not go back.
    pub fn notes(&self) -> Vec<String> {
        let counts = [
            (
                self.without_copy,
                "letters without a copy whose records a deletion, retention or compaction has removed",
            ),
            (self.of_others, "records that are not letters of this group"),
            (
                self.repeated,
                "letters whose job has another letter, or is back already",
            ),
        ];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        let mut notes = Vec::from_iter(counts.map(|(count, what)| format!("{what}: {count}")));
        for (why, (first, count)) in &self.waiting {
            notes.push(format!(
                "letters that wait, from {first} on: {count}; {why}"
            ));
        }
        let unreached = "some letters were not reached: another resend holds them for up to 5 minutes, or 10,000 wait before them";
        notes.extend(self.has_unreached.then(|| unreached.into()));
        notes
    }

    pub fn to_json(&self) -> Value {
        let topics = self
            .topics
            .iter()
            .map(|(name, records)| json!({"topic_name": name, "records": records}));
        json!({
            "dead_letter_topic": self.dead_letter_topic,
            "topics": Value::from_iter(topics),
            "without_copy": self.without_copy,
            "of_others": self.of_others,
            "repeated": self.repeated,
            "waiting": self.waiting.values().map(|it| it.1).sum::<u64>(),
            "is_complete": self.is_complete(),
            "notes": self.notes(),
        })
    }
}

/// The job of a letter, on its way back.
pub struct Job {
    pub origin: Origin,
    /// The record to write. Its last header names the letter.
    pub record: Record,
    /// Whether the letter has no copy, so that `record` is empty until [`Job::fill`].
    pub is_pointer: bool,
    pub letter_offset: i64,
    /// The record is no older than this.
    pub letter_timestamp: i64,
    /// Whether an earlier resend may have written the record.
    pub is_in_doubt: bool,
}

impl Job {
    /// Whether this record was resent from the job's letter.
    pub fn is(&self, record: &Record) -> bool {
        record.headers.last() == self.record.headers.last()
    }

    /// Takes the key, the value and the headers of the record that the letter points to.
    pub fn fill(&mut self, original: Record) {
        let copy = Origin::copy_in(original).unwrap_or_default();
        self.record.key = copy.key;
        self.record.value = copy.value;
        self.record.headers.splice(..0, copy.headers);
    }

    /// Whether the job is a true copy of this record.
    pub fn is_copy_of(&self, original: &Record) -> bool {
        let is_copied = |it: &&(String, _)| !it.0.starts_with(HEADER_PREFIX);
        let [own, its] = [&self.record, original].map(|it| it.headers.iter().filter(is_copied));
        (&self.record.key, &self.record.value) == (&original.key, &original.value) && own.eq(its)
    }
}

/// What has become of a job.
pub enum Fate {
    Written,
    /// An earlier resend has written it.
    Found,
    /// Its letter has no copy, and its record is gone.
    Gone,
    /// It is not written, for this reason.
    Waits(String),
    /// Its write has failed for this reason, and may still take effect.
    InDoubt(String),
}

pub struct Letters {
    group: String,
    seen: BTreeSet<u64>,
    pub summary: Summary,
}

fn name_of(partition: &TopicPartition, offset: i64) -> String {
    format!("{partition}@{offset}")
}

impl Letters {
    pub fn new(group: &str, topic: &str) -> Letters {
        Letters {
            group: group.into(),
            seen: BTreeSet::new(),
            summary: Summary {
                dead_letter_topic: topic.into(),
                ..Summary::default()
            },
        }
    }

    /// Returns the job of a letter in this partition of the dead letter topic, or counts why it will never have one.
    pub fn job_in(&mut self, partition: &TopicPartition, letter: Record) -> Option<Job> {
        let (letter_offset, letter_timestamp) = (letter.offset, letter.timestamp);
        let Some(origin) = Origin::of(&letter).filter(|it| it.group == self.group) else {
            // All groups share the default topic.
            self.summary.of_others += u64::from(partition.topic != DEAD_LETTERS_TOPIC);
            return None;
        };
        let copy = Origin::copy_in(letter);
        let is_pointer = copy.is_none();
        let mut record = copy.unwrap_or_default();
        let mut hasher = DefaultHasher::new();
        (&origin.partition.topic, &origin.topic_id).hash(&mut hasher);
        (origin.partition.index, origin.offset).hash(&mut hasher);
        (&record.key, &record.value, &record.headers).hash(&mut hasher);
        if self.seen.len() == SEEN_MAX {
            self.seen.clear();
        }
        if !self.seen.insert(hasher.finish()) {
            self.summary.repeated += 1;
            return None;
        }
        let name = name_of(partition, letter_offset);
        record
            .headers
            .push((format!("{HEADER_PREFIX}letter"), Some(name.into())));
        record.timestamp = now_ms().max(letter_timestamp);
        Some(Job {
            origin,
            record,
            is_pointer,
            letter_offset,
            letter_timestamp,
            is_in_doubt: false,
        })
    }

    /// Counts the letter at this offset as waiting.
    pub fn count_waiting(&mut self, partition: &TopicPartition, offset: i64, why: &str) {
        let waiting = &mut self.summary.waiting;
        let has_room = waiting.len() < REASONS_MAX || waiting.contains_key(why);
        let why = if has_room {
            why
        } else {
            "they have further reasons"
        };
        let first = || (name_of(partition, offset), 0);
        waiting.entry(why.into()).or_insert_with(first).1 += 1;
    }

    /// Counts a job of this partition of the dead letter topic.
    pub fn count(&mut self, partition: &TopicPartition, job: &Job, fate: &Fate) {
        match fate {
            Fate::Written => {
                *self
                    .summary
                    .topics
                    .entry(job.origin.partition.topic.clone())
                    .or_default() += 1
            }
            Fate::Found => self.summary.repeated += 1,
            Fate::Gone => self.summary.without_copy += 1,
            Fate::Waits(why) | Fate::InDoubt(why) => {
                self.count_waiting(partition, job.letter_offset, why)
            }
        }
    }
}
