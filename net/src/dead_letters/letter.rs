//! Builds a dead letter, and reads one.

use seedlog_core::api::AcquiredRecords;

use crate::consumer::TopicPartition;
use crate::records::Record;

/// The beginning of the names of a letter's own headers.
pub const HEADER_PREFIX: &str = "__dlq.errors.";

/// The record that a letter stands for, and the group that has given it up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    pub group: String,
    pub partition: TopicPartition,
    pub offset: i64,
    /// Only a letter without a copy has it, unless an older build has written that letter.
    pub topic_id: Option<String>,
}

impl Origin {
    /// Builds the letter, with the key, the value and the headers of `copy`.
    pub(super) fn letter(
        &self,
        acquired: &AcquiredRecords,
        mut copy: Record,
        timestamp: i64,
    ) -> Record {
        let why = if acquired.is_rejected {
            "rejected by a member"
        } else {
            "the delivery limit is reached"
        };
        let facts = [
            ("topic", self.partition.topic.clone()),
            ("partition", self.partition.index.to_string()),
            ("offset", self.offset.to_string()),
            ("group", self.group.clone()),
            ("delivery.count", acquired.delivery_count.to_string()),
            ("message", why.into()),
        ];
        // A producer must not be able to forge a letter's origin.
        copy.headers
            .retain(|(name, _)| !name.starts_with(HEADER_PREFIX));
        let topic_id = self.topic_id.clone().map(|it| ("topic.id", it));
        let own = facts
            .into_iter()
            .chain(topic_id)
            .map(|(name, value)| (format!("{HEADER_PREFIX}{name}"), Some(value.into())));
        copy.headers.extend(own);
        Record { timestamp, ..copy }
    }

    /// Reads the origin of a letter. Returns `None` if the record is no letter.
    pub fn of(letter: &Record) -> Option<Origin> {
        // In the letter of an older build, a copied header may come first.
        let header = |wanted: &str| {
            let mut all = letter.headers.iter();
            let (_, value) =
                all.rfind(|(name, _)| name.strip_prefix(HEADER_PREFIX) == Some(wanted))?;
            std::str::from_utf8(value.as_ref()?).ok()
        };
        Some(Origin {
            group: header("group")?.into(),
            partition: TopicPartition::new(header("topic")?, header("partition")?.parse().ok()?),
            offset: header("offset")?.parse().ok()?,
            topic_id: header("topic.id").map(String::from),
        })
    }

    /// Returns the copy in a letter, if it has one.
    pub fn copy_in(mut letter: Record) -> Option<Record> {
        letter
            .headers
            .retain(|(name, _)| !name.starts_with(HEADER_PREFIX));
        let has_copy = letter.key.is_some() || letter.value.is_some() || !letter.headers.is_empty();
        has_copy.then_some(letter)
    }
}
