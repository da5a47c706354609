//! The writer of the topic for forced unclean elections. In a plan with transactions, each record is one transaction.
//!
//! An unclean election may lose any earlier record or marker, and a manual abort drops a record from its transaction.
//! Every other committed record must be read. A record whose commit was never sent must not be read.

use seedlog_core::api::*;
use seedlog_core::batch::into_transactional;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_net::records;

use super::errors::first_error;
use super::scene::{Call, Route, Routes, Scene, Script};
use crate::cluster::history::transactions::delivered;
use crate::cluster::history::{number_of, records_of, Phase};
use crate::cluster::report::findings::{require, Verdict, Violation};
use crate::cluster::scenario::workload::UNCLEAN;
use crate::wire::records::record;

const ID: &str = "unclean";

#[derive(Clone, Default)]
struct Written {
    offset: Option<i64>,
    producer: (i64, i16),
    may_be_read: bool,
    /// The last unclean election before the record was acknowledged. Set from its commit until it is read.
    owed_since: Option<Option<i64>>,
}

#[derive(Clone, Default)]
pub struct Unclean {
    is_created: bool,
    route: Route,
    coordinator: Option<NodeId>,
    producer: Option<(i64, i16)>,
    /// The records sent, indexed by their numbers.
    written: Vec<Written>,
    /// Whether the last record awaits its EndTxn.
    is_open: bool,
    /// The last unclean election before the last record, if the current leader has acknowledged that record.
    lost_at: Option<Option<i64>>,
    written_in: Phase,
    /// The offset to read next.
    next: i64,
    is_read: bool,
}

fn create(scene: &Scene) -> Request {
    let configs = [
        ("min.insync.replicas", "1"),
        ("internal.segment.bytes", "4096"),
    ];
    let topic = NewTopic {
        name: UNCLEAN.into(),
        partitions: -1,
        replication_factor: -1,
        assignments: vec![Assignment {
            index: 0,
            brokers: (0..scene.plan.holders().min(2) as i32)
                .map(NodeId)
                .collect(),
        }],
        configs: configs
            .iter()
            .map(|it| NewConfig::new(it.0, it.1))
            .collect(),
    };
    Request::CreateTopics(CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 1_500,
        validate_only: false,
    })
}

impl Unclean {
    fn write(&mut self, scene: &mut Scene) -> Call {
        let is_transactional = scene.plan.has_transactions();
        let transactional_id = ID.to_string();
        match (self.coordinator, self.producer) {
            (None, _) if is_transactional => return scene.find_transaction_coordinator(ID),
            (Some(node), None) => {
                return (
                    node,
                    Request::InitProducerId(InitProducerIdRequest {
                        transactional_id: Some(transactional_id),
                        transaction_timeout_ms: 2_000,
                        ..Default::default()
                    }),
                )
            }
            (Some(node), Some((producer_id, producer_epoch))) if self.is_open => {
                let committed = scene.history.phase != Phase::Chaos || scene.draw.chance(1, 2);
                self.written.last_mut().expect("it is open").may_be_read = committed;
                return (
                    node,
                    Request::EndTxn(EndTxnRequest {
                        transactional_id,
                        producer_id,
                        producer_epoch,
                        committed,
                        ..Default::default()
                    }),
                );
            }
            _ => {}
        }
        let mut batch = records::build(
            &[record(self.written.len() as u64, scene.wall_ms(), 300)],
            self.producer.map(|(id, epoch)| (id, epoch, 0)),
        );
        self.written.push(Written {
            producer: self.producer.unwrap_or((-1, -1)),
            may_be_read: !is_transactional,
            ..Written::default()
        });
        if let Some((id, epoch)) = self.producer {
            batch = into_transactional(&batch, id, epoch);
        }
        let mut request = self.route.produce(batch, 1_500);
        if let Request::Produce(it) = &mut request {
            it.transactional_id = is_transactional.then_some(transactional_id);
        }
        (self.route.leader, request)
    }

    fn ended(&mut self, scene: &Scene) {
        self.is_open = false;
        if let Some(last) = self.written.last_mut().filter(|it| it.may_be_read) {
            last.owed_since = self.lost_at;
            self.written_in = scene.history.phase;
        }
    }

    fn fetched(&mut self, told: &PartitionFetched, scene: &Scene) -> Verdict {
        for (record, _) in delivered(told)?
            .iter()
            .filter(|(_, is_delivered)| *is_delivered)
        {
            let offset = record.offset;
            let written = number_of(record).and_then(|it| self.written.get_mut(it));
            let written = written.ok_or_else(|| {
                (
                    "never-sent",
                    format!("{UNCLEAN}/0 has an unknown record at offset {offset}"),
                )
            })?;
            require!(
                written.may_be_read,
                "aborted-read",
                "{UNCLEAN}/0: offset {offset} is read, and its producer has not asked for a commit"
            );
            require!(
                written.offset.is_none_or(|it| it == offset),
                "changed",
                "{UNCLEAN}/0: a record has moved to offset {offset}"
            );
            written.owed_since = None;
        }
        self.next = self.next.max(records_of(&told.records)?.1);
        self.is_read = scene.history.is_sound_since(scene.call.sent_us)
            && scene.has_led(self.route.id)
            && self.next >= told.high_watermark;
        let lost_at = scene.history.metadata.partitions[&self.route.id].lost_at;
        let is_owed = |it: &&Written| {
            self.is_read
                && it.owed_since == Some(lost_at)
                && !scene.history.aborted_by_hand.contains(&it.producer)
        };
        let missing = self.written.iter().filter(is_owed).find_map(|it| it.offset);
        missing.map_or(Ok(()), |offset| {
            Err((
                "lost",
                format!(
                    "{UNCLEAN}/0 lacks offset {offset}, committed after its last unclean election"
                ),
            ))
        })
    }
}

impl Script for Unclean {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        let phase = scene.history.phase;
        if !self.is_created {
            return Some((scene.any_node(), create(scene)));
        }
        self.route = routes
            .values()
            .find(|it| it.name == UNCLEAN && (phase == Phase::Chaos || !self.is_done(phase)))?
            .clone();
        if phase != Phase::Reading {
            return Some(self.write(scene));
        }
        Some((
            self.route.leader,
            Request::Fetch(FetchRequest {
                isolation: 1,
                max_wait_ms: 50,
                ..self.route.fetch(self.next, 20_000)
            }),
        ))
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        use ErrorCode::*;
        match (&response, first_error(&response)) {
            (Response::CreateTopics(_), None | TopicAlreadyExists) => self.is_created = true,
            (Response::FindCoordinator(told), None) => {
                self.coordinator = scene.coordinator(told)?
            }
            (Response::InitProducerId(told), None) => {
                self.producer = Some((told.producer_id, told.producer_epoch))
            }
            (Response::Produce(told), None) => {
                self.written.last_mut().expect("it was sent").offset =
                    Some(told.topics[0].partitions[0].base_offset);
                // A former leader that is alone in its ISR keeps committing until it learns of the election.
                self.lost_at = scene
                    .has_led(self.route.id)
                    .then(|| scene.history.metadata.partitions[&self.route.id].lost_at);
                self.is_open = true;
                if self.producer.is_none() {
                    self.ended(scene);
                }
            }
            (Response::EndTxn(told), None) => {
                self.producer = Some((told.producer_id, told.producer_epoch));
                self.ended(scene);
            }
            (Response::Fetch(told), None) => self.fetched(&told.topics[0].partitions[0], scene)?,
            (_, error) => {
                self.missed(scene);
                scene.allows(
                    error,
                    &[
                        ProducerFenced,
                        InvalidProducerEpoch,
                        InvalidProducerIdMapping,
                        InvalidTxnState,
                        TransactionAbortable,
                    ],
                )?;
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Starts over with a new producer, whose InitProducerId aborts any open transaction.
    fn missed(&mut self, _: &mut Scene) {
        self.coordinator = None;
        self.producer = None;
        self.is_open = false;
    }

    fn is_private(&self) -> bool {
        true
    }

    fn is_done(&self, phase: Phase) -> bool {
        match phase {
            Phase::Chaos => self.is_created,
            Phase::Reading => self.is_read,
            _ => self.written_in == phase,
        }
    }
}
