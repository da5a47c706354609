//! The fuzz target for entries of the checkpoint log, with their producer tables and transactions.

use bytes::Bytes;

use super::Script;
use crate::batch::{BatchHeader, BatchSpec, build_batch, parse_header};
use crate::codec::{Form, Reader};
use crate::format::checkpoint::Entry;
use crate::ids::{PartitionId, Uuid};
use crate::log::{AbortSearch, Log, OffsetRange, SequenceCheck};
use crate::partition::Replica;

fn log() -> Log {
    Log::empty(PartitionId::default(), Uuid([1; 16]), "topics/a-0".into())
}

/// Decodes consecutive entries, and checks that each round-trips. The resulting log must keep its invariants, serve
/// reads, and validate and record a producer's batch.
pub fn manifest(input: &[u8]) {
    let mut script = Script::new(input);
    let asked = head(&mut script);
    let reader = |bytes| Reader::new(bytes, 0, Form::Stored);
    let mut entries = reader(Bytes::copy_from_slice(script.all()));
    let mut first = log();
    while let Ok(Some((id, entry))) = Entry::read(&mut entries) {
        assert_eq!(
            Entry::read(&mut reader(entry.encode(id))),
            Ok(Some((id, entry.clone())))
        );
        if let Entry::Manifest(manifest) = entry {
            first.adopt_manifest(*manifest, 1);
        }
    }
    let mut producers = first.producers().clone();
    if producers.check_sequence(&asked) == SequenceCheck::Next {
        producers.record(&asked, 1);
        assert_ne!(producers.check_sequence(&asked), SequenceCheck::Next);
    }
    producers.expire(0);
    if first.find_inconsistency().is_some() {
        return;
    }
    first.open(1);
    let mut again = log();
    again.adopt_manifest(first.manifest(true), 1);
    assert_eq!(
        (again.segments(), again.producers()),
        (first.segments(), first.producers())
    );
    assert!(again.open_transactions().eq(first.open_transactions()));
    let from = first.start();
    let to = first.end();
    AbortSearch::new(OffsetRange { from, to }).advance(&first);
    let mut replica = Replica::new(first);
    replica.made_durable(again.position());
    replica.check();
    assert!((from..=replica.high_watermark()).contains(&replica.last_stable_offset()));
    let _ = replica.committed().read(again.start(), 100, true);
    replica.committed().locate_max_timestamp(&mut 0);
}

/// Builds the header of a batch with a producer id.
fn head(script: &mut Script) -> BatchHeader {
    let spec = BatchSpec {
        timestamp: 0,
        producer_id: script.signed() & i64::MAX,
        producer_epoch: script.number() as i16 & i16::MAX,
        base_sequence: script.number() as i32 & i32::MAX,
    };
    let batch = build_batch(spec, &[(None, b"a")]);
    parse_header(&batch).unwrap_or_else(|error| panic!("a built batch: {error:?}"))
}
