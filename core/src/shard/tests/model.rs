//! Runs two replicas through random histories, and compares them with a plain list of the leader's batches.
//!
//! The test plays the coordinator, replication and elections. A history mixes appends and markers with power cuts,
//! truncations, write-through, retention, compaction, repair and the loss of a follower's disk.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::broker::{Broker, ID, PEER};
use super::consumer::{delivered, fetch_at, fetched};
use crate::batch::{BatchSpec, Marker, build_batch, into_transactional, parse_header};
use crate::contract::peer::Copied;
use crate::contract::{PartitionRequest, ShardEvent};
use crate::error_code::ErrorCode;
use crate::image::TopicConfig;
use crate::log::OffsetRange;
use crate::partition::Watermark;
use crate::planted::{Bug, Knobs};
use crate::requests::Isolation;
use crate::seed::{Key, Seed, Stream};
use crate::storage::ReplicaUpdate;

const SEEDS: u8 = 32;
const STEPS: usize = 500;

/// What the batch at one offset is. Each has one record.
#[derive(Clone, Debug)]
enum Entry {
    Plain { key: u8 },
    Data { key: u8, batch: Bytes },
    Marker(Marker),
}

/// What follows from the entries.
#[derive(Default)]
struct Derived {
    /// The first offset of each open transaction, by producer.
    open: BTreeMap<i64, i64>,
    /// The epoch and the next sequence of each producer.
    next: BTreeMap<i64, (i16, i32)>,
    /// The key of each record that is plain or committed, by offset.
    committed: BTreeMap<i64, u8>,
    aborted: BTreeSet<i64>,
}

fn derive(entries: &[Entry]) -> Derived {
    let mut all = Derived::default();
    let mut pending = BTreeMap::<i64, Vec<_>>::new();
    for (entry, offset) in entries.iter().zip(0..) {
        match entry {
            Entry::Plain { key } => _ = all.committed.insert(offset, *key),
            Entry::Data { key, batch } => {
                let header = parse_header(batch).expect("a batch");
                let id = header.producer_id;
                all.open.entry(id).or_insert(offset);
                all.next
                    .insert(id, (header.producer_epoch, header.base_sequence + 1));
                pending.entry(id).or_default().push((offset, *key));
            }
            Entry::Marker(marker) => {
                all.open.remove(&marker.producer_id);
                let next = all.next.entry(marker.producer_id).or_default();
                *next = (marker.producer_epoch, 0).max(*next);
                let records = pending.remove(&marker.producer_id).unwrap_or_default();
                if marker.is_commit {
                    all.committed.extend(records)
                } else {
                    all.aborted.extend(records.iter().map(|it| it.0))
                }
            }
        }
    }
    all
}

struct History {
    draws: Stream,
    leader: Broker,
    follower: Broker,
    epoch: i32,
    /// The follower is in the ISR.
    is_in_sync: bool,
    entries: Vec<Entry>,
    /// The highest high watermark so far.
    committed: i64,
    /// How often the rarer things have happened.
    counts: BTreeMap<&'static str, usize>,
}

impl History {
    fn new(seed: u8, knobs: Knobs) -> History {
        let compacts = seed % 2 == 1;
        let topic = TopicConfig {
            compacts,
            keeps_all: compacts,
            dirty_millionths: 100_000,
            retention_ms: 100_000,
            segment_ms: [20_000, 1_000_000][usize::from(seed / 2 % 2)],
            segment_bytes: if compacts { 1_500 } else { 8_000 },
            internal_segment: true,
            ..TopicConfig::default()
        };
        let [leader, follower] = [(); 2].map(|()| {
            let mut broker = Broker::new(topic);
            broker.context.config.knobs = knobs;
            let limits = &mut broker.context.config.limits;
            limits.through_bytes = u64::from(seed / 4 % 2);
            limits.row_bytes = [1, 1 << 20][usize::from(seed / 8 % 2)];
            limits.key_bytes = [64, 1 << 20][usize::from(!seed.is_multiple_of(3))];
            broker.restart();
            broker
        });
        let mut history = History {
            draws: Seed([seed; 32]).stream(Key::Storage),
            leader,
            follower,
            epoch: 0,
            is_in_sync: true,
            entries: Vec::new(),
            committed: 0,
            counts: BTreeMap::new(),
        };
        history.begin_epoch();
        history
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.draws.number() % bound
    }

    fn count(&mut self, name: &'static str) {
        *self.counts.entry(name).or_default() += 1;
    }

    fn step(&mut self) {
        let choice = self.below(2);
        match self.below(200) {
            0..50 => self.produce(),
            50..72 => self.mark(),
            72..76 => self.retry(),
            76..100 => (0..3).for_each(|_| _ = self.leader.step(choice)),
            100..124 => (0..3).for_each(|_| _ = self.follower.step(choice)),
            124..130 => self.leader.work(),
            130..136 => self.follower.work(),
            136..170 => self.replicate(),
            170..180 => [&mut self.leader, &mut self.follower].map(Broker::tick)[0],
            180..186 => self.consume(),
            186..188 => self.delete(),
            188..190 => self.cut_power(choice == 0),
            190..194 => self.elect(),
            194..196 => self.repair(choice == 0),
            196 => self.replace_follower(),
            _ => {
                self.is_in_sync =
                    choice == 0 && self.follower.log().durable_end() >= self.committed;
                self.begin_epoch();
            }
        }
        self.leader.settle();
        self.follower.settle();
        self.check();
    }

    /// Cuts the model and the follower to the leader's log.
    fn begin_epoch(&mut self) {
        self.epoch += 1;
        self.follower.storage.resign(ID, self.epoch);
        let end = self.leader.log().end();
        self.entries.truncate(end as usize);
        if self.follower.log().end() > end {
            self.follower.work();
            let turn = self.follower.context.turn();
            assert_eq!(self.follower.storage.truncate(&turn, ID, end), Ok(()));
            self.follower.work();
            self.count("truncations");
        }
        let others = &[PEER][..usize::from(self.is_in_sync)];
        self.leader.lead(self.epoch, Some(others));
    }

    fn produce(&mut self) {
        let id = self.below(5) as i64;
        let key = self.below(6) as u8;
        let (epoch, base_sequence) = (derive(&self.entries).next.remove(&id)).unwrap_or_default();
        let value = vec![0; [1, 1, 400][self.below(3) as usize]];
        let spec = BatchSpec::plain(self.leader.context.now.wall_ms);
        // These keys include those of both markers.
        let records = [(Some(&[0, 0, 0, key][..]), &value[..])];
        let (batch, entry) = if id == 0 {
            (build_batch(spec, &records), Entry::Plain { key })
        } else {
            let batch = build_batch(
                BatchSpec {
                    base_sequence,
                    ..spec
                },
                &records,
            );
            let batch = into_transactional(&batch, id, epoch);
            (batch.clone(), Entry::Data { key, batch })
        };
        // A new leader asks once for a retry if it cannot check the sequence.
        match self
            .leader
            .produce(&batch)
            .or_else(|_| self.leader.produce(&batch))
        {
            Ok(appended) => {
                assert_eq!(appended.base_offset, self.entries.len() as i64);
                self.entries.push(entry);
            }
            Err(code) => assert_eq!(code, ErrorCode::KafkaStorageError),
        }
    }

    /// Producers 1 and 2 keep their epoch, and the others raise it with each marker.
    fn mark(&mut self) {
        let producer_id = 1 + self.below(4) as i64;
        let (epoch, _) = (derive(&self.entries).next.remove(&producer_id)).unwrap_or_default();
        let marker = Marker {
            producer_id,
            producer_epoch: epoch + i16::from(producer_id > 2),
            is_commit: self.below(2) == 0,
            coordinator_epoch: 1,
        };
        if self.leader.mark(marker).is_ok() {
            self.entries.push(Entry::Marker(marker));
        }
    }

    /// Sends a producer's last batch again.
    fn retry(&mut self) {
        let id = 1 + self.below(4) as i64;
        let last = self
            .entries
            .iter()
            .enumerate()
            .rev()
            .find_map(|(at, it)| match it {
                Entry::Data { batch, .. } if parse_header(batch).ok()?.producer_id == id => {
                    Some((at as i64, batch.clone()))
                }
                _ => None,
            });
        // A replica that restarted at a log start may not know the producer. Verification refuses such a batch.
        let Some((offset, batch)) = last.filter(|it| it.0 >= self.leader.log().start()) else {
            return;
        };
        if self
            .leader
            .log()
            .accepts_sequence(&parse_header(&batch).expect("a batch"))
        {
            return assert!(
                self.leader.topic.compacts,
                "{offset} would be appended again"
            );
        }
        if let Ok(appended) = self.leader.produce(&batch) {
            assert_eq!(appended.base_offset, offset);
            assert!(!derive(&self.entries).aborted.contains(&offset));
        }
    }

    fn replicate(&mut self) {
        let start = self.leader.log().start();
        let most = 1 + self.below(12) as usize;
        let follower = &mut self.follower;
        if follower.log().end() < start {
            follower.rest();
            let turn = follower.context.turn();
            assert_eq!(follower.storage.restart_at(&turn, ID, start), Ok(()));
            *self.counts.entry("restarts at the log start").or_default() += 1;
        }
        let from = follower.log().end().max(start);
        for batch in self.leader.batches(from, most) {
            let end = follower.log().end();
            let turn = follower.context.turn();
            if (follower.storage.append_replicated(&turn, ID, end, &batch)).is_err() {
                break;
            }
        }
        let epoch = self.epoch;
        let durable_end = follower.log().durable_end();
        let at = |offset| Watermark { epoch, offset };
        (self.leader.storage).receive_watermark(ID, PEER, at(durable_end));
        let high_watermark = self.leader.replica().high_watermark();
        (follower.storage).receive_watermark(ID, PEER, at(high_watermark));
        let log = follower.log();
        if (log.pending_start() + 1..=follower.replica().high_watermark()).contains(&start) {
            follower.storage.stage_log_start(ID, start, None);
        }
        let cleaned = [&self.leader, &self.follower].map(|it| it.log().durable_cleaned_to());
        for broker in [&mut self.leader, &mut self.follower] {
            let update = ReplicaUpdate::CleanedByAll(cleaned[0].min(cleaned[1]));
            broker.storage.apply_update(ID, update);
        }
    }

    fn delete(&mut self) {
        let offset = self.committed - self.below(20) as i64;
        if self.leader.storage.admin_space(true).is_some() {
            let request = PartitionRequest::Delete(offset);
            self.leader.call(request, Isolation::ReadUncommitted);
        }
    }

    fn cut_power(&mut self, of_leader: bool) {
        if of_leader {
            self.leader.restart()
        } else {
            self.follower.restart()
        }
        self.begin_epoch();
    }

    fn elect(&mut self) {
        self.follower.work();
        // The old leader's only uncommitted batches must be those beyond the new leader's end.
        self.leader.storage.resign(ID, self.epoch);
        if self.follower.log().durable_end() >= self.committed {
            std::mem::swap(&mut self.leader, &mut self.follower);
        }
        self.begin_epoch();
    }

    fn replace_follower(&mut self) {
        (self.follower.disk, self.is_in_sync) = (Default::default(), false);
        self.cut_power(false);
    }

    /// Damages a segment or its index, and serves the repair from the other replica.
    fn repair(&mut self, of_leader: bool) {
        let choice = self.draws.number() as usize;
        let byte = self.draws.number() as usize;
        let (broker, peer) = if of_leader {
            (&mut self.leader, &mut self.follower)
        } else {
            (&mut self.follower, &mut self.leader)
        };
        broker.rest();
        let log = broker.log();
        let held = peer.log().start()..=peer.replica().high_watermark();
        let closed = log.segments().len().saturating_sub(1);
        let Some(segment) = log.segments()[..closed].get(choice % closed.max(1)) else {
            return;
        };
        let name = segment.name();
        let from = segment.base;
        let to = segment.end;
        // A follower outside the ISR does not compact, which needs metadata that this test lacks.
        let lags = !of_leader && log.end() < self.committed;
        if from < log.start() || !held.contains(&from) || !held.contains(&to) || lags {
            return;
        }
        let (file, len) = match byte % 2 {
            0 => (log.segment_path(name), segment.size as usize),
            _ => (log.index_path(name), segment.row_count as usize * 49),
        };
        broker.disk.files.get_mut(&*file).expect("the file")[byte / 2 % len] ^= 0x10;
        broker
            .storage
            .report_range(ID, OffsetRange { from, to }, true);
        for _ in 0..200 {
            broker.work();
            match broker.storage.wanted_copy() {
                Some(asked) => {
                    let copy = Copied {
                        asked,
                        start: *held.start(),
                        high_watermark: *held.end(),
                        batches: peer.batches(asked.offset, 2),
                    };
                    broker.storage.take_copy(&broker.context.turn(), &copy);
                }
                None if broker.log().is_in_doubt_from(0) => {
                    let now = &mut broker.context.now;
                    (now.mono, now.wall_ms) = (now.mono.plus_millis(500), now.wall_ms + 500);
                }
                None => return self.count("repairs"),
            }
        }
        panic!("offsets {from} to {to} are not repaired");
    }

    /// The model's last stable offset under this high watermark.
    fn stable(&self, high_watermark: i64) -> i64 {
        let open = derive(&self.entries[..high_watermark as usize]).open;
        open.into_values().min().unwrap_or(high_watermark)
    }

    fn check(&mut self) {
        self.committed = self.committed.max(self.leader.replica().high_watermark());
        let decided_below = self.stable(self.committed);
        for broker in [&self.leader, &self.follower] {
            let replica = broker.replica();
            let start = broker.log().start();
            let least = self.stable(replica.high_watermark()).max(start);
            // A replica that was sent compacted batches, or restarted at a log start, has not seen some open.
            let is_exact = !broker.topic.compacts && start == 0;
            let most = if is_exact { least } else { decided_below };
            let stable = replica.last_stable_offset();
            assert!(
                (least..=most).contains(&stable),
                "{stable} is not in {least}..={most}"
            );
        }
        let open = self.leader.log().open_transactions();
        let open = BTreeMap::from_iter(open.map(|it| (it.producer_id, it.first_offset)));
        assert_eq!(open, derive(&self.entries).open);
    }

    /// Reads from a random offset while the broker's background work goes on.
    fn consume(&mut self) {
        let model = derive(&self.entries);
        let log = self.leader.log();
        let start = log.start();
        let end = log.end();
        let from = start + self.below(2) as i64 * self.below((end - start + 1) as u64) as i64;
        let mut position = from;
        let mut found = Vec::new();
        let stable = loop {
            let request = fetch_at(position, [1, 700, 1 << 20][self.below(3) as usize]);
            self.leader.ask(request, Isolation::ReadCommitted, None);
            let part = fetched(self.leader.response());
            if part.error == ErrorCode::OffsetOutOfRange && position < self.leader.log().start() {
                return;
            }
            found.extend(delivered(&part, &mut position));
            if part.aborted.as_ref().is_some_and(|it| !it.is_empty()) {
                self.count("responses with aborts");
            }
            if position >= part.last_stable_offset {
                break position.max(from);
            }
        };
        let wanted = model.committed.range(from..stable);
        let is_replaced = |(offset, key): &(&i64, &u8)| {
            let mut later = model.committed.range(**offset + 1..);
            self.leader.topic.compacts && later.any(|it| it.1 == *key)
        };
        let wanted = wanted.filter(|it| found.contains(it.0) || !is_replaced(it));
        assert_eq!(found, Vec::from_iter(wanted.map(|it| *it.0)));
        self.check_markers();
    }

    /// A ledger replays the log: it must find a marker for every transactional batch, and no aborted record without.
    fn check_markers(&mut self) {
        let model = derive(&self.entries);
        for broker in [&mut self.leader, &mut self.follower] {
            let mut pending = BTreeSet::new();
            let start = broker.log().start().max(broker.log().pending_start());
            for batch in broker.batches(start, usize::MAX) {
                let header = parse_header(&batch).expect("a batch");
                if header.is_control() {
                    pending.remove(&header.producer_id);
                } else if header.is_transactional() {
                    pending.insert(header.producer_id);
                } else if header.record_count > 0 {
                    assert!(model.committed.contains_key(&header.base_offset));
                }
            }
            let open = derive(&self.entries[..broker.log().durable_end() as usize]).open;
            assert!(
                pending.iter().all(|id| open.contains_key(id)),
                "a marker is missing"
            );
        }
    }
}

#[test]
fn two_replicas_agree_with_the_model_in_random_histories() {
    let mut counts = BTreeMap::<&str, usize>::new();
    for seed in 0..SEEDS {
        println!("seed {seed}");
        let mut history = History::new(seed, Knobs::default());
        (0..STEPS).for_each(|_| history.step());
        let events = [&history.leader, &history.follower].map(|it| it.events.clone());
        for event in events.concat() {
            match event {
                ShardEvent::Compacted => history.count("compacted segments"),
                ShardEvent::WrittenThrough { .. } => history.count("writes through"),
                ShardEvent::Retained { .. } => history.count("retention"),
                ShardEvent::CannotCompact { why, .. } => assert!(why.contains("damaged"), "{why}"),
                _ => {}
            }
        }
        for (name, count) in history.counts {
            *counts.entry(name).or_default() += count;
        }
    }
    assert!(
        counts.len() == 7 && counts.values().all(|it| *it >= 5),
        "{counts:?}"
    );
}

#[test]
fn the_model_sees_planted_bugs() {
    for bug in [
        Bug::DuplicateOfAbortedBatch,
        Bug::ColdReadEndsAtWatermark,
        Bug::AbortsFromTailOnly,
        Bug::CompactionPassesStableOffset,
    ] {
        let fails = |seed| {
            let run = move || {
                let mut history = History::new(seed, Knobs::with(bug));
                (0..STEPS).for_each(|_| history.step());
            };
            std::panic::catch_unwind(run).is_err()
        };
        assert!((0..SEEDS).any(fails), "{bug:?} is not seen");
    }
}
