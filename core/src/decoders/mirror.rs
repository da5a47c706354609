//! The fuzz target for a mirror's append. No leader validates its records, so each job that reads a log gets them.

use bytes::{Bytes, BytesMut};

use super::Script;
use crate::batch::{Compression, HEADER_LEN, MirrorAppend, complete, verify};
use crate::ids::{PartitionId, Uuid};
use crate::log::{Log, mirrored_batches};
use crate::work::keys::KeyMap;
use crate::work::{Filter, WorkRequest, WorkResult, plain, run};

/// The limit on decompressed bytes. Compaction has a higher one, which would exceed this target's memory.
const PLAIN_MAX: u64 = 64 << 10;

/// Builds an append from the input's pieces. Each becomes a batch with a right length, magic and CRC.
pub fn mirror(input: &[u8]) {
    _ = MirrorAppend::parse(input);
    let mut script = Script::new(input);
    let (end, time) = (script.signed(), script.signed());
    let sent = MirrorAppend {
        topic: Uuid([7; 16]),
        expected_end: 0,
        end,
    };
    let mut records = sent.to_batch().to_vec();
    while !script.is_over() {
        let size = script.number() as usize;
        let mut batch = BytesMut::from(script.take(size));
        if batch.len() >= HEADER_LEN {
            batch[16] = 2;
            complete(&mut batch);
        }
        records.extend(batch);
    }
    let (append, rest) = MirrorAppend::parse(&records).expect("it begins with a control batch");
    assert_eq!(append, sent);
    let Ok(batches) = mirrored_batches(append, rest, u64::MAX, 0) else {
        return;
    };
    let mut log = Log::empty(PartitionId::default(), Uuid([1; 16]), "topics/a-0".into());
    log.open(1);
    for batch in &batches {
        log.append_mirrored(batch, (1, true), 0);
    }
    log.check();
    assert_eq!(log.end(), end);
    let stored = log.tail().iter().map(|it| Bytes::from(it.pieces.concat()));
    compact(Vec::from_iter(stored.filter(|it| search(it, time))));
}

/// Looks up a time in a batch. Returns whether its records decompress to at most [`PLAIN_MAX`].
fn search(batch: &Bytes, timestamp: i64) -> bool {
    let head = verify(batch).expect("the log stores an intact batch");
    let records = batch.slice(HEADER_LEN..);
    for youngest in [false, true] {
        let found = run(&WorkRequest::FindTimestamp {
            head,
            records: records.clone(),
            from: 0,
            timestamp,
            youngest,
            plain_max: PLAIN_MAX,
        });
        if let WorkResult::Record { offset, .. } = found {
            assert!((head.base_offset..head.next_offset()).contains(&offset));
        }
    }
    plain(head.attributes, &records, PLAIN_MAX).is_ok()
}

/// A pass may fail. If it succeeds, each remaining batch must be intact, and keep its offsets.
fn compact(batches: Vec<Bytes>) {
    let offsets_of = |it: &Bytes| verify(it).map(|it| it.base_offset..it.next_offset()).ok();
    let before = Vec::from_iter(batches.iter().map(offsets_of));
    let mut map = KeyMap {
        secret: [7; 16],
        first: 0,
        end: 0,
        leaves: Vec::new(),
    };
    // With so little room, the pass also filters batches that it has not indexed.
    let indexed = run(&WorkRequest::IndexKeys {
        batches: batches.clone(),
        map: map.clone(),
        room: 4,
    });
    let WorkResult::Keys { entries, end, .. } = indexed else {
        return;
    };
    assert!(before.iter().flatten().any(|it| end <= it.end) || end == 0);
    (map.leaves, map.end) = (vec![entries], end);
    let filtered = run(&WorkRequest::Filter(Box::new(Filter {
        batches: batches.into_iter().map(|it| (it, false)).collect(),
        map,
        now_ms: 0,
        cleaned_by_all: i64::MAX,
        horizon_ms: 1,
        levels: Compression::DEFAULT,
        drops_tombstones_at_once: false,
    })));
    if let WorkResult::Filtered { batches, .. } = filtered {
        assert!(batches.iter().all(|it| before.contains(&offsets_of(it))));
    }
}
