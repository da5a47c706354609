//! What a pass does with transactions. It ends at the last stable offset, so all that it reads are decided.
//!
//! A pass empties aborted batches, and its CPU job clears the transactional bit of the others. Compacted batches
//! therefore need no marker. A marker goes in a later pass, once every replica has compacted past it. Kafka goes by
//! time instead, so a replica that was away for long can keep aborted batches and miss their marker.

use bytes::Bytes;

use crate::batch::{
    ATTRIBUTE_LOG_APPEND_TIME, BatchHeader, HEADER_LEN, parse_bare_header, with_records,
};
use crate::log::{AbortSearch, Log};
use crate::work::keys::KeyMap;

/// A plain batch without records, with the same offsets and sequences.
fn emptied(batch: &Bytes, header: &BatchHeader) -> Bytes {
    let header = BatchHeader {
        attributes: header.attributes & ATTRIBUTE_LOG_APPEND_TIME,
        base_timestamp: -1,
        record_count: 0,
        ..*header
    };
    with_records(batch, &header, &[])
}

/// Empties the aborted batches.
pub fn empty_aborted(batches: &mut [Bytes], search: &AbortSearch) {
    empty_if(batches, |header| search.range_of(header).is_some());
}

/// Empties the markers, whose keys must replace no record.
pub fn empty_markers(batches: &mut [Bytes]) {
    empty_if(batches, BatchHeader::is_control);
}

fn empty_if(batches: &mut [Bytes], goes: impl Fn(&BatchHeader) -> bool) {
    for batch in batches {
        if let Some(header) = parse_bare_header(batch).ok().filter(&goes) {
            *batch = emptied(batch, &header);
        }
    }
}

/// Whether a pass with this key map keeps the marker.
pub fn keeps_marker(log: &Log, map: &KeyMap, marker: &[u8], header: &BatchHeader) -> bool {
    if planted!(log, MarkerKeyLookedUp) {
        let key = marker.get(HEADER_LEN + 5..HEADER_LEN + 9);
        let last = map.last_offsets([key].into_iter()).next().flatten();
        if last > Some(header.base_offset) {
            return false;
        }
    }
    let by_all = planted!(log, MarkerGoesBeforeAllCleaned => i64::MAX, else log.cleaned_by_all());
    // The header of the producer's last batch stays too. Without the marker, a new replica would acknowledge a retry
    // of that batch.
    let aborts_last_batch = header.aborts_transaction() && log.producers().ends_with_marker(header);
    header.next_offset() > map.first.min(by_all) || aborts_last_batch
}
