//! Applies the history checker to the observations of real clients, given as one JSON object a line in time order.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::ids::PartitionId;
use seedlog_net::records::Record;

use super::History;
use crate::cluster::report::findings::{Findings, Verdict, Violation, require};
use crate::cluster::report::words::InWords;

/// One line of a history. A value identifies one record of its partition.
#[derive(Debug, serde::Deserialize)]
#[serde(tag = "op", rename_all = "lowercase", deny_unknown_fields)]
enum Line {
    /// A record is about to be sent. The records of one `producer` must keep their order.
    Send {
        partition: u32,
        value: u64,
        producer: Option<i64>,
    },
    Ack {
        partition: u32,
        value: u64,
        offset: u32,
    },
    /// The record was certainly not appended.
    Fail { partition: u32, value: u64 },
    /// The reader or group `by` got the record while its position was `from`.
    Read {
        partition: u32,
        value: u64,
        offset: u32,
        from: u32,
        by: String,
    },
    /// The reader or group `by` has read the whole partition.
    End { partition: u32, by: String },
}

#[derive(Default)]
struct Judge {
    history: History,
    sent: BTreeMap<(u32, u64), Record>,
    read: BTreeMap<(u32, String), BTreeSet<i64>>,
    /// The partitions with an acknowledgement that no `End` line has followed yet.
    open: BTreeSet<u32>,
    findings: Findings,
}

fn id_of(index: u32) -> PartitionId {
    PartitionId {
        index,
        ..PartitionId::default()
    }
}

impl Judge {
    fn record(&self, partition: u32, value: u64, offset: u32) -> Result<Record, Violation> {
        let sent = self.sent.get(&(partition, value));
        let sent = sent.ok_or(("never-sent", String::new()))?;
        Ok(Record {
            offset: offset.into(),
            ..sent.clone()
        })
    }

    fn take(&mut self, line: Line) -> Verdict {
        match line {
            Line::Send {
                partition,
                value,
                producer,
            } => {
                let record = self.history.record(id_of(partition), 0, 20, 0);
                if let Some(producer) = producer {
                    self.history.sent_by(producer, &record);
                }
                require!(
                    self.sent.insert((partition, value), record).is_none(),
                    "malformed",
                    "sent before"
                );
            }
            Line::Ack {
                partition,
                value,
                offset,
            } => {
                self.findings.count("acknowledged");
                self.open.insert(partition);
                self.history
                    .observe(id_of(partition), &self.record(partition, value, offset)?)?;
            }
            Line::Fail { partition, value } => {
                self.history.refused(&self.record(partition, value, 0)?)?
            }
            Line::Read {
                partition,
                value,
                offset,
                from,
                by,
            } => {
                self.findings.count("read");
                require!(offset >= from, "reordered", "its reader goes back");
                let record = self.record(partition, value, offset)?;
                let read = self.read.entry((partition, by)).or_default();
                read.insert(record.offset);
                let passed = from.into()..record.offset + 1;
                self.history
                    .polled(id_of(partition), passed, &[record], false)?;
            }
            Line::End { partition, by } => {
                let read = self.read.entry((partition, by)).or_default();
                let missed =
                    (0..self.history.log(id_of(partition)).end()).find(|it| !read.contains(it));
                require!(
                    missed.is_none(),
                    "lost",
                    "it has not read offset {}",
                    missed.words()
                );
                self.open.remove(&partition);
            }
        }
        Ok(())
    }

    fn take_all(&mut self, text: &str) -> Verdict {
        for (line, number) in text.lines().zip(1..).filter(|it| !it.0.trim().is_empty()) {
            let parsed = serde_json::from_str(line).map_err(|it| ("malformed", it.to_string()));
            parsed
                .and_then(|it| self.take(it))
                .map_err(|(rule, how)| (rule, format!("line {number}, {line}: {how}")))?;
        }
        require!(
            self.findings.counters.contains_key("acknowledged"),
            "no-writes",
            "nothing is acknowledged"
        );
        require!(
            self.open.is_empty(),
            "no-reads",
            "nobody has read to the end of {:?}",
            self.open
        );
        Ok(())
    }
}

/// Judges the history of a topic from which nothing is deleted.
pub fn judge_history(text: &str) -> Findings {
    let mut judge = Judge::default();
    judge.findings.violation = judge.take_all(text).err();
    judge.findings
}

#[cfg(test)]
mod tests {
    use super::judge_history;

    const GOOD: &str = r#"{"op":"send","partition":0,"value":7,"producer":1}
{"op":"send","partition":0,"value":8,"producer":1}
{"op":"send","partition":0,"value":9}
{"op":"fail","partition":0,"value":9}
{"op":"ack","partition":0,"value":8,"offset":1}
{"op":"read","partition":0,"value":7,"offset":0,"from":0,"by":"a"}
{"op":"read","partition":0,"value":8,"offset":1,"from":1,"by":"a"}
{"op":"end","by":"a","partition":0}"#;

    #[test]
    fn each_doctored_history_breaks_its_rule() {
        assert_eq!(judge_history(GOOD).rule(), None);
        assert_eq!(judge_history("").rule(), Some("no-writes"));
        for (rule, old, new) in [
            ("changed", r#""offset":1}"#, r#""offset":0}"#),
            ("duplicated", r#""offset":1}"#, r#""offset":2}"#),
            ("reordered", r#"0,"from":0"#, r#"2,"from":2"#),
            ("reordered", r#""from":1"#, r#""from":2"#),
            ("lost", r#""from":1"#, r#""from":0"#),
            ("lost", r#"1,"by":"a""#, r#"1,"by":"b""#),
            ("never-sent", r#"7,"offset""#, r#"6,"offset""#),
            ("refused-is-there", r#"7,"offset""#, r#"9,"offset""#),
            ("no-reads", r#""partition":0}"#, r#""partition":1}"#),
            ("malformed", "producer", "produser"),
            ("malformed", "9", "8"),
        ] {
            assert_eq!(
                judge_history(&GOOD.replace(old, new)).rule(),
                Some(rule),
                "{new}"
            );
        }
    }
}
