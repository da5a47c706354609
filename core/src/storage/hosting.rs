//! Partitions are hosted here, and are not any more, as the committed metadata says.

use super::journal::StagedChange;
use super::{Released, Storage};
use crate::contract::Note;
use crate::ids::PartitionId;
use crate::log::frame::{Frame, TOPICS};
use crate::log::Log;
use crate::metadata::{
    shard_of, Image, PartitionsRecord, Record, RemoveTopicRecord, Topic, TopicRecord,
};
use crate::partition::Replica;
use crate::turn::Turn;

impl Storage {
    /// Committed metadata up to `offset` makes this image: partitions come and go with it.
    pub fn follow(
        &mut self,
        turn: &mut Turn,
        image: &Image,
        (first, offset): (bool, i64),
        records: &[Record],
    ) {
        let touched: Vec<PartitionId> = match first {
            true => self.replicas.keys().collect(),
            false => self.touched(records),
        };
        for id in touched {
            if image.topic_of(id).is_none() {
                self.miss_topic(turn, id, first, offset);
            }
        }
        self.host_new(turn, image, first, records);
    }

    fn touched(&self, records: &[Record]) -> Vec<PartitionId> {
        let removed = records.iter().filter_map(|record| match record {
            Record::RemoveTopic(RemoveTopicRecord { id }) => Some(*id),
            _ => None,
        });
        let hosted = |topic| {
            let from = PartitionId { topic, index: 0 };
            let to = PartitionId {
                topic,
                index: u32::MAX,
            };
            self.replicas.between(from, to)
        };
        removed.flat_map(hosted).collect()
    }

    /// Host what the image gives this shard: every topic at first, then the named ones.
    fn host_new(&mut self, turn: &mut Turn, image: &Image, first: bool, records: &[Record]) {
        // Of a topic that grows, those that are here stay as they are: who adds one at a time would have all of
        // them gone through each time. Quarantined are those beyond what metadata knew, which come back now.
        let named = records.iter().filter_map(|record| match record {
            Record::Topic(TopicRecord { id, .. }) => Some((*id, false)),
            Record::Partitions(PartitionsRecord { id, .. }) => Some((*id, true)),
            _ => None,
        });
        let topics: Vec<_> = match first {
            true => image.topics.keys().map(|id| (*id, false)).collect(),
            false => named.collect(),
        };
        for (topic_id, grows) in topics {
            let Some(topic) = image.topics.get(&topic_id) else {
                continue;
            };
            let ids = (0..topic.partitions).map(|index| PartitionId {
                topic: topic_id,
                index,
            });
            let here = |id: &PartitionId| shard_of(*id, turn.config.shards) == turn.config.shard.0;
            let served =
                |id: &PartitionId| self.replicas.get(id).is_some_and(|it| !it.is_quarantined());
            let new = |id: &PartitionId| !grows || !served(id);
            let ids: Vec<PartitionId> = ids.rev().filter(here).take_while(new).collect();
            ids.into_iter()
                .rev()
                .for_each(|id| self.host(turn, image, topic, id));
        }
    }

    fn host(&mut self, turn: &mut Turn, image: &Image, topic: &Topic, id: PartitionId) {
        let known = self.replicas.get(&id).is_some();
        if !known {
            let dir = match turn.has_bug(89) {
                true => format!("{TOPICS}/{}-{}", topic.name, id.index),
                false if turn.has_bug(239) => {
                    folder_of("", id).replace('/', &format!("/{}", topic.name))
                }
                false => folder_of(&topic.name, id),
            };
            let log = Log::empty(id, turn.config.cluster_id, dir.clone());
            self.replicas.insert(id, Replica::new(log));
            let frame = Frame::Create {
                partition: id,
                seen: image.offset,
                dir,
            };
            self.journal
                .stage([frame.encode()], StagedChange::Created(id));
        }
        if let Some(replica) = self.replicas.get_mut(&id) {
            replica.lead(match replica.log().epochs().last() {
                Some((epoch, _)) if turn.has_bug(127) => *epoch,
                _ => image.incarnation,
            });
            let log = replica.log_mut();
            if !known || !turn.has_bug(150) {
                log.configure(topic.effective, turn.config.knobs);
            }
            if log.seen_at(Some(image.offset)) {
                self.owed.insert(id);
            }
        }
    }

    /// Committed metadata up to `offset` does not have the topic of a replica that is here. If it is
    /// told that the topic was removed, or is further than that which had it, the topic was deleted
    /// (design.md section 4). Metadata that is not further has gone back: it knows nothing of the topic.
    fn miss_topic(&mut self, turn: &mut Turn, id: PartitionId, first: bool, offset: i64) {
        let Some(replica) = self.replicas.get_mut(&id) else {
            return;
        };
        if !first || offset > replica.log().seen() || turn.has_bug(241) {
            return self.drop_replica(turn, id);
        }
        replica.quarantine();
        let dir = replica.log().dir().to_string();
        turn.out.notes.push(Note::Quarantined { dir });
        if replica.log_mut().seen_at(None) {
            self.owed.insert(id);
        }
    }

    fn drop_replica(&mut self, turn: &Turn, id: PartitionId) {
        let Some(replica) = self.replicas.remove(&id) else {
            return;
        };
        self.journal.jobs -= usize::from(replica.log().job().is_some() && !turn.has_bug(306));
        self.stage_drop(replica.log(), false);
        self.released.push_back(Released::Gone(id));
    }
}

/// Most characters of a topic's name in a folder's, which every manifest in the journal bears.
const NAME_MAX: usize = 80;

/// The folder of a new replica: the topic's name as far as it fits, the index, and the topic's id. File
/// systems take names of 255 bytes, and a topic's may have 249. The id alone tells folders apart: names
/// may be alike as far as they fit, and one name may come again for another topic.
fn folder_of(name: &str, id: PartitionId) -> String {
    let name: String = name.chars().take(NAME_MAX).collect();
    let topic: String = id
        .topic
        .0
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    format!("{TOPICS}/{name}-{}.{topic}", id.index)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Uuid;

    #[test]
    fn a_folder_fits_and_is_its_own() {
        let id = |topic: u8, index| PartitionId {
            topic: Uuid([topic; 16]),
            index,
        };
        let long = "n".repeat(249);
        let (one, other) = (long.clone(), format!("{}x", &long[..248]));
        let folders = [
            folder_of(&one, id(1, 9_999)),
            folder_of(&other, id(2, 9_999)),
            folder_of(&one, id(3, 9_999)),
            folder_of(&one, id(1, 999)),
            folder_of(&one, id(1, u32::MAX)),
        ];
        for (at, folder) in folders.iter().enumerate() {
            let name = folder.strip_prefix("topics/").expect("below it");
            assert!(name.len() <= 255, "{name} has {} bytes", name.len());
            assert!(!folders[..at].contains(folder), "{folder} twice");
        }
        let short = folder_of("a.b_c", id(0xab, 3));
        assert_eq!(short, "topics/a.b_c-3.abababababababababababababababab");
        // An id that begins alike is another id: the whole of it is in the name.
        let mut last = [7; 16];
        last[15] = 8;
        let (id, index) = (Uuid(last), 0);
        let twin = folder_of("a", PartitionId { topic: id, index });
        assert_ne!(
            twin,
            folder_of(
                "a",
                PartitionId {
                    topic: Uuid([7; 16]),
                    index
                }
            )
        );
    }
}
