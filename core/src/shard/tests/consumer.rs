//! A consumer that decides from each response alone which records are aborted, as Kafka's clients do.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::broker::Broker;
use crate::api::{PartitionFetch, PartitionFetched};
use crate::batch::{HEADER_LEN, Marker, take_record, verify};
use crate::contract::{PartitionRequest, PartitionResult};
use crate::error_code::ErrorCode;
use crate::requests::Isolation;

pub fn fetch_at(fetch_offset: i64, max_bytes: i32) -> PartitionRequest {
    PartitionRequest::Fetch(PartitionFetch {
        fetch_offset,
        max_bytes,
        ..PartitionFetch::default()
    })
}

pub fn fetched(result: PartitionResult) -> PartitionFetched {
    match result {
        PartitionResult::Fetched(part) => part,
        other => panic!("{other:?}"),
    }
}

/// The offsets of the records that the application gets from a response to a fetch at `position`, which advances.
pub fn delivered(part: &PartitionFetched, position: &mut i64) -> Vec<i64> {
    assert_eq!(part.error, ErrorCode::None);
    let mut listed = Vec::from_iter(part.aborted.iter().flatten());
    let mut bytes = Bytes::from(part.records.concat());
    let mut aborting = BTreeSet::new();
    let mut offsets = Vec::new();
    while !bytes.is_empty() {
        let header = verify(&bytes).expect("a whole batch");
        let batch = bytes.split_to(header.size);
        for next in listed.extract_if(.., |it| it.first_offset <= header.last_offset()) {
            aborting.insert(next.producer_id);
        }
        if header.is_control() {
            if !Marker::parse(&batch).expect("a marker").is_commit {
                aborting.remove(&header.producer_id);
            }
        } else if !header.is_transactional() || !aborting.contains(&header.producer_id) {
            let mut records = &batch[HEADER_LEN..];
            let deltas = std::iter::from_fn(|| Some(take_record(&mut records).ok()?.offset_delta));
            let all = deltas.map(|delta| header.base_offset + delta);
            offsets.extend(all.filter(|it| it >= position));
        }
        *position = header.next_offset();
    }
    offsets
}

impl Broker {
    /// The offsets that a read_committed consumer gets from `position` to the last stable offset.
    pub fn consume(&mut self, mut position: i64, max_bytes: i32) -> Vec<i64> {
        let mut offsets = Vec::new();
        loop {
            let part = fetched(self.call(fetch_at(position, max_bytes), Isolation::ReadCommitted));
            offsets.extend(delivered(&part, &mut position));
            if part.records.is_empty() {
                assert!(position >= part.last_stable_offset, "stuck at {position}");
                return offsets;
            }
        }
    }
}
