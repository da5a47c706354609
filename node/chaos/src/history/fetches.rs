//! Tracks the offsets that were sent to clients.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use seedlog_core::api::{FetchRequest, FetchResponse, ShareFetchResponse};
use seedlog_core::batch::{BatchHeader, Marker};
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::TopicPartition;
use seedlog_net::consumer::batches;

use super::names::Partition;
use super::offset_set::OffsetSet;
use super::pending::{Outcome, Setting};
use super::timeline::Operation;

/// The most open transactions that are tracked for one connection.
const TRANSACTIONS_MAX: usize = 100;

#[derive(Clone, Debug, Default)]
pub struct Fetches {
    /// A Fetch names no group, so this holds the offsets of all readers.
    sent: BTreeMap<Partition, OffsetSet>,
    pub records: u64,
    /// The records that had been sent before.
    pub refetched: u64,
    /// When a share group first got a record again.
    pub first_redelivery: Option<Duration>,
}

impl Fetches {
    /// The parts of a range that no client was sent.
    pub fn unsent(&self, partition: &TopicPartition, within: Range<i64>) -> Vec<Range<i64>> {
        let sent = self.sent.get(partition);
        sent.unwrap_or(&OffsetSet::default()).gaps(within)
    }

    pub(super) fn record(
        &mut self,
        outcome: &mut Outcome,
        request: &FetchRequest,
        response: &FetchResponse,
    ) {
        for topic in &response.topics {
            for part in topic.partitions.iter().filter(|it| it.bytes() > 0) {
                let partition = outcome.names.partition(&topic.topic, part.index);
                let (Some(partition), Ok(batches)) = (partition, batches(part)) else {
                    continue;
                };
                let sent = self.sent.entry(partition.clone()).or_default();
                let mut offsets: Option<Range<i64>> = None;
                for (header, batch) in &batches {
                    let known = sent.insert(header.base_offset..header.next_offset());
                    if !header.is_control() {
                        self.records += header.record_count as u64;
                        self.refetched += known.min(header.record_count as u64);
                    }
                    offsets.get_or_insert(header.base_offset..0).end = header.next_offset();
                    if request.isolation == 0 && header.is_transactional() {
                        find_aborted(outcome, &partition, header, batch);
                    }
                }
                if let Some(offsets) = offsets {
                    let activity = outcome.activity(Operation::Fetch, &partition, offsets);
                    outcome.timeline.record(activity);
                }
            }
        }
    }

    /// Records a delivery to a share group. Returns the partitions that have no error.
    pub(super) fn record_acquired(
        &mut self,
        outcome: &mut Outcome,
        response: &ShareFetchResponse,
    ) -> Vec<Partition> {
        let mut served = Vec::new();
        for topic in &response.topics {
            let parts = topic.partitions.iter();
            for part in parts.filter(|it| it.error == ErrorCode::None) {
                let Some(partition) = outcome.names.partition_by_id(topic.topic_id, part.index)
                else {
                    continue;
                };
                let sent = self.sent.entry(partition.clone()).or_default();
                for it in &part.acquired {
                    if it.delivery_count > 1 {
                        self.first_redelivery.get_or_insert(outcome.call.origin.at);
                    }
                    let offsets = it.first_offset..it.last_offset + 1;
                    self.records += offsets.end.abs_diff(offsets.start);
                    self.refetched += sent.insert(offsets.clone());
                    let activity = outcome.activity(Operation::Fetch, &partition, offsets);
                    outcome.timeline.record(activity);
                }
                served.push(partition);
            }
        }
        served
    }

    pub(super) fn forget_topic(&mut self, topic: &str) {
        self.sent.retain(|it, _| it.topic != topic);
    }
}

/// Notes it if a read_uncommitted consumer gets the abort marker of records that it has got.
fn find_aborted(outcome: &mut Outcome, partition: &Partition, header: &BatchHeader, batch: &Bytes) {
    let (open, key) = (
        &mut outcome.connection.transactions,
        (partition.clone(), header.producer_id),
    );
    if header.is_control() {
        let is_abort = Marker::parse(batch).is_some_and(|it| !it.is_commit);
        if let Some(offsets) = open.remove(&key).filter(|_| is_abort) {
            let activity = outcome.activity(Operation::Fetch, partition, offsets);
            outcome.note_setting(Setting::ReadUncommitted, &activity);
        }
    } else if open.len() < TRANSACTIONS_MAX {
        open.entry(key)
            .or_insert(header.base_offset..header.next_offset());
    }
}
