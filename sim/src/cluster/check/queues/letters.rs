//! Reads the committed dead letters, and compares each with the record that it stands for.

use seedlog_core::ids::PartitionId;
use seedlog_core::image::DEAD_LETTERS_TOPIC;
use seedlog_net::records::Record;

use super::periods::{Origin, QueueId};
use crate::cluster::history::records_in;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::scenario::workload::DEAD_LETTERS;
use crate::cluster::world::World;

fn origin_of(letter: &Record) -> Option<Origin> {
    let header = |name: &str| {
        let (_, value) = letter
            .headers
            .iter()
            .find(|it| it.0 == format!("__dlq.errors.{name}"))?;
        String::from_utf8(value.as_ref()?.to_vec()).ok()
    };
    let (index, offset) = (
        header("partition")?.parse().ok()?,
        header("offset")?.parse().ok()?,
    );
    Some((header("group")?, header("topic")?, index, offset))
}

impl World {
    /// Reads the letters that this partition has committed since the last call, if it has letters.
    pub fn read_letters(&mut self, id: PartitionId) -> Verdict {
        let has_copies = match self.monitor.name_of(id) {
            DEAD_LETTERS => true,
            DEAD_LETTERS_TOPIC => false,
            _ => return Ok(()),
        };
        let commits = &self.monitor.commits[&id];
        let from = self.queues.ends.insert(id, commits.end).unwrap_or(0);
        for (header, body) in commits.overlapping(from..commits.end) {
            for letter in records_in(header, body)? {
                let origin = origin_of(&letter)
                    .ok_or(("garbled", "a dead letter names no record".into()))?;
                if has_copies {
                    self.check_copy(&origin, &letter)?;
                } else {
                    self.findings.count("queue-default-letter");
                    require!(
                        letter.key.is_none() && letter.value.is_none(),
                        "queue-content",
                        "the letter for {origin:?} shows its record to the readers of {DEAD_LETTERS_TOPIC}"
                    );
                }
                self.queues.letters_us.insert(origin, self.now_us);
            }
        }
        Ok(())
    }

    /// Checks that a letter has the key and the value of its record, unless the log may have lost that.
    fn check_copy(&self, (group, topic, index, offset): &Origin, letter: &Record) -> Verdict {
        let id = self.history.metadata.partition(topic, *index);
        // Another topic may have taken the name of a passing one.
        let is_lasting = self.plan.workload.topic_names().contains(&&topic[..]);
        let Some(commits) = self.monitor.commits.get(&id).filter(|_| is_lasting) else {
            return Ok(());
        };
        if letter.key.is_none()
            && letter.value.is_none()
            && (*offset < commits.start || self.monitor.compacts(id))
        {
            return Ok(());
        }
        let mut records = Vec::new();
        for (header, body) in commits.overlapping(*offset..offset + 1) {
            records.extend(records_in(header, body)?);
        }
        let record = records.iter().find(|it| it.offset == *offset);
        require!(
            record.is_some_and(|it| (&it.key, &it.value) == (&letter.key, &letter.value)),
            "queue-lost",
            "the dead letter of group {group} for offset {offset} of {id:?} has no true copy"
        );
        Ok(())
    }

    /// Whether a letter for this offset has been committed since `since_us`.
    pub(super) fn has_letter(&self, (group, id): QueueId, offset: i64, since_us: u64) -> bool {
        let origin = (
            group.into(),
            self.monitor.name_of(id).into(),
            id.index,
            offset,
        );
        self.queues
            .letters_us
            .get(&origin)
            .is_some_and(|it| *it >= since_us)
    }
}
