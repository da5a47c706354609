//! The one writer of the compacted topic. It sends each batch until it is acknowledged, so it knows every offset.

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::records::{self, Record};

use super::scene::{KEYED, Next, Scene, create, is_created};
use crate::choices::Choices;
use crate::legacy::check::answers::{Api, Why};
use crate::legacy::check::keyed::{Entry, TOMBSTONES_US};
use crate::legacy::load::ops::{named, topic_name};

/// The topic is made without compaction, and is given it: from that answer on a record needs a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Creates,
    Alters,
    SendsKeyless,
    Writes,
}

#[derive(Clone, Debug)]
pub struct Writer {
    stage: Stage,
    keys: u64,
    min_lag_ms: u64,
    /// So much longer may a record wait for its compaction: little enough, and passes take the last segment too.
    more_lag_ms: u64,
    /// Id, epoch and next sequence.
    producer: Option<records::Producer>,
    batch: Option<Bytes>,
    next_us: u64,
}

/// The timestamp of the record at this offset.
pub(super) fn time_at(offset: i64) -> i64 {
    1_000 + offset * 7 % 50
}

/// Its value, if it has one. An empty one is no tombstone.
pub(super) fn value_at(offset: i64) -> Bytes {
    offset.to_be_bytes().repeat(offset as usize % 17).into()
}

fn produce(batch: Bytes) -> Next {
    let partitions = vec![PartitionProduce {
        index: 0,
        records: Some(batch),
    }];
    let topics = vec![TopicProduce {
        topic: named(KEYED),
        partitions,
    }];
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 1_000,
        topics,
        ..Default::default()
    };
    Next::Send(Request::Produce(request), Some((0, 12)))
}

impl Writer {
    pub fn new(seed: u64) -> Writer {
        let mut choice = Choices::new(seed, "keyed", 0);
        // Few keys fit into a pass at once, and many do not.
        let (keys, min_lag_ms) = (choice.between(8, 200), choice.below(2) * 1_200);
        Writer {
            stage: Stage::Creates,
            keys,
            min_lag_ms,
            more_lag_ms: choice.pick(&[200, 1_800]),
            producer: None,
            batch: None,
            next_us: 0,
        }
    }

    pub fn next(&mut self, scene: &mut Scene) -> Next {
        match self.stage {
            Stage::Creates => {
                scene.history.keyed.min_lag_us = self.min_lag_ms * 1_000;
                let configs = [
                    ("internal.segment.bytes", "4000"),
                    ("retention.ms", "-1"),
                    ("min.cleanable.dirty.ratio", "0.1"),
                    ("min.compaction.lag.ms", &self.min_lag_ms.to_string()),
                    (
                        "max.compaction.lag.ms",
                        &(self.min_lag_ms + self.more_lag_ms).to_string(),
                    ),
                    ("delete.retention.ms", &(TOMBSTONES_US / 1_000).to_string()),
                ];
                create(KEYED, 1, &configs)
            }
            Stage::Alters => {
                let change = ConfigChange {
                    name: "cleanup.policy".into(),
                    operation: 0,
                    value: Some("compact".into()),
                };
                let resource = ConfigChanges {
                    resource_type: 2,
                    resource_name: topic_name(KEYED),
                    configs: vec![change],
                };
                let request = IncrementalAlterConfigsRequest {
                    resources: vec![resource],
                    validate_only: false,
                };
                Next::Send(Request::IncrementalAlterConfigs(request), None)
            }
            Stage::SendsKeyless => produce(records::build(&[Record::default()], None)),
            Stage::Writes => self.write(scene),
        }
    }

    fn write(&mut self, scene: &mut Scene) -> Next {
        let (now_us, is_calm) = (scene.at.now_us, scene.is_calm());
        let keyed = &mut scene.history.keyed;
        if now_us < self.next_us {
            return Next::Wait(self.next_us);
        }
        self.next_us = now_us + scene.choice.below(60_000);
        if let Some(batch) = &self.batch {
            return produce(batch.clone());
        }
        if is_calm || scene.choice.chance(1, 40) {
            let has_written = self.producer.take().is_some_and(|it| it.2 > 0);
            keyed
                .last_of_producers
                .extend(has_written.then_some(keyed.acked as i64 - 1));
        }
        if is_calm {
            keyed.done_us = Some(now_us);
            return Next::Done;
        }
        let Some(producer) = &mut self.producer else {
            let request = InitProducerIdRequest {
                transactional_id: None,
                producer_id: -1,
                producer_epoch: -1,
                ..Default::default()
            };
            return Next::Send(Request::InitProducerId(request), None);
        };
        let mut all = Vec::new();
        for _ in 0..scene.choice.between(1, 6) {
            // Keys go out of use, so that no later value hides what a pass has left.
            let (key, deletes) = (
                (keyed.log.len() as u64 / 4 + scene.choice.below(self.keys)) as u8,
                scene.choice.chance(1, 6),
            );
            let value = (!deletes).then(|| value_at(keyed.log.len() as i64));
            all.push(Record {
                key: Some(vec![key].into()),
                value,
                timestamp: time_at(keyed.log.len() as i64),
                ..Record::default()
            });
            keyed.log.push(Entry {
                key,
                deletes,
                sent_us: now_us,
            });
        }
        let batch = records::build(&all, Some(*producer));
        producer.2 += all.len() as i32;
        produce(self.batch.insert(batch).clone())
    }

    pub fn answered(&mut self, response: &Response, scene: &mut Scene) {
        match response {
            Response::CreateTopics(told) => {
                if is_created(told, scene) {
                    self.stage = Stage::Alters;
                }
            }
            Response::IncrementalAlterConfigs(told) => match told.results[0].error {
                ErrorCode::None => self.stage = Stage::SendsKeyless,
                error if scene.has_timed_out(error) => {}
                error => scene.unexpected("IncrementalAlterConfigs", error),
            },
            Response::InitProducerId(told) => {
                judge(Api::InitProducerId, told.error, Why::Sound, scene);
                let producer = (told.producer_id, told.producer_epoch, 0);
                self.producer = (told.error == ErrorCode::None).then_some(producer);
            }
            Response::Produce(told) if self.stage == Stage::SendsKeyless => {
                let error = told.topics[0].partitions[0].error;
                judge(Api::Produce, error, Why::BadContent, scene);
                if error == ErrorCode::InvalidRecord {
                    (self.stage, scene.history.keyed.is_ready) = (Stage::Writes, true);
                }
            }
            Response::Produce(told) => self.produced(&told.topics[0].partitions[0], scene),
            other => scene.history.violate("answer-shape", format!("{other:?}")),
        }
    }

    fn produced(&mut self, told: &PartitionProduced, scene: &mut Scene) {
        judge(Api::Produce, told.error, Why::Sound, scene);
        if told.error == ErrorCode::None {
            let keyed = &mut scene.history.keyed;
            let base = std::mem::replace(&mut keyed.acked, keyed.log.len());
            self.batch = None;
            if told.base_offset != base as i64 {
                scene
                    .history
                    .violate("compacted-wrong", format!("{told:?}, and {base} is next"));
            }
        }
    }
}

/// Its answers are held against the same table as those of all other clients.
fn judge(api: Api, error: ErrorCode, model: Why, scene: &mut Scene) {
    let whys = scene.at.whys(model, api, (KEYED, 0));
    scene
        .history
        .judge(api, error, &whys, || "the compacted topic".into());
}
