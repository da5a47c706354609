//! The writer of the topic for forced unclean elections. In a plan with transactions, each record is one transaction.
//!
//! An unclean election may lose any earlier record or marker, and a manual abort drops a record from its transaction.
//! Every other committed record must be read. A record whose commit was never sent must not be read.

use seedlog_core::api::*;
use seedlog_core::batch::into_transactional;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_net::records;

use super::context::{Context, Outgoing, Route, Routes, Script};
use super::creator::create_topic;
use super::errors::first_error;
use crate::cluster::history::transactions::delivered;
use crate::cluster::history::{Phase, number_of, records_of};
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::report::words::InWords;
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

fn create(cx: &Context) -> Request {
    create_topic(NewTopic {
        name: UNCLEAN.into(),
        partitions: -1,
        replication_factor: -1,
        assignments: vec![Assignment {
            index: 0,
            brokers: (0..cx.plan.holders().min(2) as i32).map(NodeId).collect(),
        }],
        configs: vec![
            NewConfig::new("min.insync.replicas", "1"),
            NewConfig::new("internal.segment.bytes", "4096"),
        ],
    })
}

impl Unclean {
    fn write(&mut self, cx: &mut Context) -> Outgoing {
        let is_transactional = cx.plan.has_transactions();
        let transactional_id = ID.to_string();
        match (self.coordinator, self.producer) {
            (None, _) if is_transactional => return cx.find_transaction_coordinator(ID),
            (Some(node), None) => {
                let request = InitProducerIdRequest {
                    transactional_id: Some(transactional_id),
                    transaction_timeout_ms: 2_000,
                    ..Default::default()
                };
                return (node, Request::InitProducerId(request));
            }
            (Some(node), Some((producer_id, producer_epoch))) if self.is_open => {
                let committed = cx.history.phase != Phase::Chaos || cx.draw.chance(1, 2);
                self.written.last_mut().expect("it is open").may_be_read = committed;
                let request = EndTxnRequest {
                    transactional_id,
                    producer_id,
                    producer_epoch,
                    committed,
                    ..Default::default()
                };
                return (node, Request::EndTxn(request));
            }
            _ => {}
        }
        let mut batch = records::build(
            &[record(self.written.len() as u64, cx.wall_ms(), 300)],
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

    fn ended(&mut self, cx: &Context) {
        self.is_open = false;
        if let Some(last) = self.written.last_mut().filter(|it| it.may_be_read) {
            last.owed_since = self.lost_at;
            self.written_in = cx.history.phase;
        }
    }

    fn fetched(&mut self, response: &PartitionFetched, cx: &Context) -> Verdict {
        let records = delivered(response)?;
        for (record, _) in records.iter().filter(|(_, is_delivered)| *is_delivered) {
            let offset = record.offset;
            let written = number_of(record).and_then(|it| self.written.get_mut(it));
            let Some(written) = written else {
                let text = format!("{UNCLEAN}/0 has an unknown record at offset {offset}");
                return Err(("never-sent", text));
            };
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
        self.next = self.next.max(records_of(&response.records)?.1);
        self.is_read = cx.history.is_sound_since(cx.call.sent_us)
            && cx.has_led(self.route.id)
            && self.next >= response.high_watermark;
        let lost_at = cx.history.metadata.partitions[&self.route.id].lost_at;
        let is_owed = |it: &&Written| {
            self.is_read
                && it.owed_since == Some(lost_at)
                && !cx.history.aborted_by_hand.contains(&it.producer)
        };
        let missing = self.written.iter().filter(is_owed).find_map(|it| it.offset);
        require!(
            missing.is_none(),
            "lost",
            "{UNCLEAN}/0 lacks offset {}, committed after its last unclean election",
            missing.words()
        );
        Ok(())
    }
}

impl Script for Unclean {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let phase = cx.history.phase;
        if !self.is_created {
            return Some((cx.any_node(), create(cx)));
        }
        self.route = routes
            .values()
            .find(|it| it.name == UNCLEAN && (phase == Phase::Chaos || !self.is_done(phase)))?
            .clone();
        if phase != Phase::Reading {
            return Some(self.write(cx));
        }
        let request = FetchRequest {
            isolation: 1,
            max_wait_ms: 50,
            ..self.route.fetch(self.next, 20_000)
        };
        Some((self.route.leader, Request::Fetch(request)))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        use ErrorCode::*;
        match (&response, first_error(&response)) {
            (Response::CreateTopics(_), None | TopicAlreadyExists) => self.is_created = true,
            (Response::FindCoordinator(response), None) => {
                self.coordinator = cx.coordinator(response)?
            }
            (Response::InitProducerId(response), None) => {
                self.producer = Some((response.producer_id, response.producer_epoch))
            }
            (Response::Produce(response), None) => {
                self.written.last_mut().expect("it was sent").offset =
                    Some(response.topics[0].partitions[0].base_offset);
                // A former leader that is alone in its ISR keeps committing until it learns of the election.
                self.lost_at = cx
                    .has_led(self.route.id)
                    .then(|| cx.history.metadata.partitions[&self.route.id].lost_at);
                self.is_open = true;
                if self.producer.is_none() {
                    self.ended(cx);
                }
            }
            (Response::EndTxn(response), None) => {
                self.producer = Some((response.producer_id, response.producer_epoch));
                self.ended(cx);
            }
            (Response::Fetch(response), None) => {
                self.fetched(&response.topics[0].partitions[0], cx)?
            }
            (_, error) => {
                self.on_no_response(cx);
                let refusals = [
                    ProducerFenced,
                    InvalidProducerEpoch,
                    InvalidProducerIdMapping,
                    InvalidTxnState,
                    TransactionAbortable,
                ];
                cx.allows(error, &refusals)?;
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Starts over with a new producer, whose InitProducerId aborts any open transaction.
    fn on_no_response(&mut self, _: &mut Context) {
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
