//! Manifests, and the producer tables in them.

use bytes::Bytes;

use super::Script;
use crate::batch::{build_batch, parse_header, BatchHeader, BatchSpec};
use crate::codec::{Form, Reader, Wire, Writer};
use crate::ids::{PartitionId, Uuid};
use crate::log::{Log, Producers, Verdict};
use crate::partition::Replica;

/// Manifests or producer tables, by the first byte.
pub fn manifest(input: &[u8]) {
    let Some((which, rest)) = input.split_first() else {
        return;
    };
    match which % 2 {
        0 => manifests(rest),
        _ => producers(rest),
    }
}

fn log() -> Log {
    let id = PartitionId {
        topic: Uuid([7; 16]),
        index: 0,
    };
    Log::empty(id, Uuid([1; 16]), "topics/a-0".into())
}

/// `Log::adopt_manifest`: what it takes stands up to the invariants of a log, and comes back.
pub fn manifests(input: &[u8]) {
    let mut first = log();
    let bytes = Bytes::copy_from_slice(input);
    if first.adopt_manifest(bytes, 1).is_none() {
        return;
    }
    let end = first.end();
    // The log may start among batches that are yet to follow; recovery looks once all are there.
    if first.fault().is_none() {
        let mut replica = Replica::new(first.clone());
        replica.made_durable(end);
        replica.check();
    }
    let mut again = log();
    let written = first.manifest(end);
    assert!(again.adopt_manifest(written.clone(), 1).is_some());
    assert_eq!(again.manifest(end), written);
    assert_eq!(
        (again.segments(), again.epochs()),
        (first.segments(), first.epochs())
    );
    assert_eq!(again.producers(), first.producers());
}

/// `Producers::read`: what it takes comes back, and judges and records batches.
pub fn producers(input: &[u8]) {
    let mut script = Script::new(input);
    let asked = head(&mut script);
    let before = Bytes::copy_from_slice(script.all());
    let mut reader = Reader::new(before.clone(), 0, Form::Stored);
    let Ok(mut producers) = Producers::read(&mut reader) else {
        return;
    };
    let again = Writer::new(0, Form::Stored).apart(|writer| producers.write(writer));
    let taken = before.len() - reader.remaining();
    assert_eq!(again, before[..taken], "a table is written in one form");
    if producers.judge(&asked) == Verdict::Next {
        producers.record(&asked, 1);
        assert_ne!(producers.judge(&asked), Verdict::Next);
    }
    producers.expire(0);
}

/// The head of a batch with a producer.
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
