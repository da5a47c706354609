//! Validates records against a topic's limits before they are sent.
//!
//! The broker refuses a whole batch and knows no line numbers, so only the client can name the bad line.

use std::ops::RangeInclusive;

use seedlog_client::error::ClientError;
use seedlog_client::routing::Client;
use seedlog_client::topics::{describe_topic, is_denied, topic_configs};
use seedlog_core::api::AclOperation;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::FEATURE;
use seedlog_net::proxy::size_bound;
use seedlog_net::records;

use super::line_error::LineError;
use crate::record_json::Parsed;

/// An upper bound on how much larger a batch of one record is than [`size_bound`].
const BATCH_OVERHEAD: usize = 128;

/// The limits of one topic.
#[derive(Debug)]
pub struct Rules {
    topic: String,
    /// How many partitions the topic has.
    pub partitions: u32,
    is_compacted: bool,
    /// The age in ms from which retention deletes a new record at once. Seedlog has none, as it counts from the append.
    pub retention_ms: Option<i64>,
    /// Whether the broker replaces each timestamp with its own.
    pub has_append_time: bool,
    batch_bytes_max: usize,
    /// How far a timestamp may be ahead of the clock, in ms.
    lead: RangeInclusive<i64>,
}

impl Rules {
    /// Requests the limits of a topic that must exist. A config that the broker does not return is not checked here.
    pub fn of(client: &mut Client, topic: &str) -> Result<Rules, ClientError> {
        let described = describe_topic(client, topic)?;
        let partitions = described.partitions.len().max(1) as u32;
        // A producer's usual rights lack this one, and the attempt would show in the audit log.
        let may_describe = !is_denied(&described, AclOperation::DescribeConfigs);
        let configs = may_describe
            .then(|| topic_configs(client, topic).ok())
            .flatten()
            .unwrap_or_default();
        let text = |name: &str| configs.iter().find(|it| it.name == name)?.value.as_deref();
        let bound = |name| {
            text(name)
                .and_then(|it| it.parse().ok())
                .unwrap_or(i64::MAX)
        };
        let lead = match text("message.timestamp.type") {
            Some("CreateTime") => {
                bound("message.timestamp.before.max.ms").saturating_neg()
                    ..=bound("message.timestamp.after.max.ms")
            }
            _ => i64::MIN..=i64::MAX,
        };
        Ok(Rules {
            topic: topic.into(),
            partitions,
            is_compacted: text("cleanup.policy").is_some_and(|it| it.contains("compact")),
            retention_ms: Some(bound("retention.ms")).filter(|it| {
                *it >= 0
                    && text("cleanup.policy").is_some_and(|it| it.contains("delete"))
                    && client.level_of(FEATURE).is_none()
            }),
            has_append_time: text("message.timestamp.type") == Some("LogAppendTime"),
            batch_bytes_max: usize::try_from(bound("max.message.bytes")).unwrap_or(usize::MAX),
            lead,
        })
    }

    /// Checks that the topic would accept this record at the time `now`.
    pub fn check(&self, parsed: &Parsed, now: i64) -> Result<(), LineError> {
        let (topic, count, record) = (&self.topic, self.partitions, &parsed.record);
        let refused = |code, reason| Err(LineError::Refused { code, reason });
        if let Some(index) = parsed
            .partition
            .filter(|it| u32::try_from(*it).map_or(true, |it| it >= count))
        {
            return Err(LineError::NoSuchPartition {
                topic: topic.clone(),
                index,
                count,
            });
        }
        if self.is_compacted && record.key.is_none() {
            let why =
                format!("the record has no key, and topic {topic} has cleanup.policy=compact");
            return refused(ErrorCode::InvalidRecord, why);
        }
        // -1 stands for no timestamp.
        let is_outside =
            |it: &i64| *it != -1 && !self.lead.contains(&it.saturating_sub(now).max(-i64::MAX));
        if let Some(time) = parsed.timestamp.filter(is_outside) {
            let (side, config) = if time > now {
                ("future", "after")
            } else {
                ("past", "before")
            };
            let why = format!(
                "the timestamp {time} is further in the {side} than message.timestamp.{config}.max.ms of {topic} allows"
            );
            return refused(ErrorCode::InvalidTimestamp, why);
        }
        let most = self.batch_bytes_max;
        if size_bound(record) + BATCH_OVERHEAD > most {
            let size = records::build(std::slice::from_ref(record), None).len();
            if size > most {
                let why = format!("the record takes {size} bytes, and {topic} allows {most}");
                return refused(ErrorCode::MessageTooLarge, why);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::doubts::{Doubt, Doubts};
    use super::*;

    #[test]
    fn a_record_that_retention_would_delete_at_once_needs_a_flag() {
        let rules = Rules {
            topic: "t".into(),
            partitions: 1,
            is_compacted: false,
            retention_ms: Some(10),
            has_append_time: false,
            batch_bytes_max: usize::MAX,
            lead: i64::MIN..=i64::MAX,
        };
        let parsed = crate::record_json::parse(br#"{"timestamp": 5}"#, [false; 2]).expect("JSON");
        let is_sent = |allowed, now| {
            Doubts::new(allowed)
                .check_timestamp(&parsed, &rules, now)
                .is_ok()
        };
        assert!(is_sent(&[], 15) && !is_sent(&[], 16) && is_sent(&[Doubt::OldRecords], 16));
    }
}
