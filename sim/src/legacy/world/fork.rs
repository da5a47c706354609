//! Fresh shards on a copy of the disk, as they would be after a power cut.

use std::collections::{BTreeMap, VecDeque};

use seedlog_core::api::{PartitionFetched, Request, Response};
use seedlog_core::batch::BatchHeader;
use seedlog_core::contract::{Effects, Halt, Input};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{CallId, ConnId, ShardId};
use seedlog_core::shard::Shard;
use seedlog_core::time::Instant;

use super::broker::{ORACLE_LIMITS, config, shards_to_run};
use super::fold::{Derived, Fold, replica};
use super::view::View;
use crate::choices::Choices;
use crate::legacy::check::history::Partition;
use crate::legacy::check::part::Part;
use crate::legacy::load::ops::fetch_request;
use crate::legacy::load::records::{ReadBefore, Seen};

/// A partition as a fork reads it.
pub struct Reading {
    pub part: Part,
    /// Its records, in order.
    pub found: Vec<Seen>,
    pub start: i64,
    pub end: i64,
    pub next: i64,
    pub fold: Fold,
    pub faulty: bool,
    pub over: bool,
}

impl Reading {
    pub fn of(part: Part, from: i64, producers_from: i64) -> Reading {
        Reading {
            part,
            found: Vec::new(),
            start: 0,
            end: 0,
            next: from,
            fold: Fold {
                producers_from,
                ..Fold::default()
            },
            faulty: false,
            over: false,
        }
    }

    pub fn value_at(&self, offset: i64) -> Option<u64> {
        // Without gaps the place is known.
        let first = self.found.first()?.offset;
        let near = usize::try_from(offset - first).ok()?;
        let at = match self.found.get(near) {
            Some(seen) if seen.offset == offset => near,
            _ => {
                let place = self.found.binary_search_by_key(&offset, |seen| seen.offset);
                place.ok()?
            }
        };
        Some(self.found[at].value)
    }

    pub fn take(&mut self, fetched: &PartitionFetched, before: &mut ReadBefore) {
        match fetched.error {
            ErrorCode::None => {
                (self.start, self.end) = (fetched.log_start_offset, fetched.high_watermark);
                let fold = &mut |head: &BatchHeader| self.fold.take(head);
                let from = (&fetched.records[..], self.next);
                let known = self.found.len();
                // A malformed batch ends the reading: what is owed of it and after it counts as gone.
                let read = before.read(self.part, from, &mut self.found, fold);
                match self.found[known..].last() {
                    Some(last) if read.is_ok() => self.next = last.offset + 1,
                    _ => self.over = true,
                }
            }
            ErrorCode::KafkaStorageError => {
                self.faulty = true;
                self.next += 1;
            }
            _ => self.over = true,
        }
        self.over |= self.next > 1_000_000;
    }
}

/// Bytes of a partition that a fork is asked for at once.
const FORK_FETCH_BYTES: i32 = 256 << 10;

/// Time stands still in a fork, so shards that keep themselves busy would do so for ever.
const TURNS_MAX: usize = 200_000;

/// Fresh shards on a copy of the disk, stepped plainly.
pub struct Fork {
    pub shards: Vec<Shard>,
    pub disk: crate::disk::SimDisk,
    pub inputs: VecDeque<(usize, Input)>,
    pub replies: Vec<Response>,
    pub now: seedlog_core::time::Now,
    pub calls: u64,
    /// Shards that want to be booted again.
    pub over: usize,
    pub fatal: Option<String>,
}

impl Fork {
    pub fn boot(world: &View, disk: crate::disk::SimDisk) -> Fork {
        let mut fork = Fork {
            shards: Vec::new(),
            disk,
            inputs: VecDeque::new(),
            replies: Vec::new(),
            now: world.now(),
            calls: 0,
            over: 0,
            fatal: None,
        };
        let mut seeds = Choices::new(world.plan.seed, "fork", world.history.acks);
        let running = shards_to_run(world.node.wanted, &fork.disk);
        for shard in 0..=running {
            let mut out = Effects::default();
            let mut config = config(world.node, running, shard, world.settings.knobs);
            config.limits = ORACLE_LIMITS;
            fork.shards
                .push(Shard::boot(config, seeds.seed(), fork.now, &mut out));
            fork.carry_out(usize::from(shard), out);
        }
        fork.inputs
            .push_back((0, Input::Connect { conn: ConnId(1) }));
        fork.run();
        if fork.over == fork.shards.len() {
            // Its partitions have moved to as many shards as are wanted.
            return Fork::boot(world, fork.disk);
        }
        if fork.fatal.is_none() && !fork.shards.iter().all(Shard::is_ready) {
            fork.fatal = Some(format!(
                "a shard does not come up: {:?}",
                fork.shards
                    .iter()
                    .map(Shard::stage_name)
                    .collect::<Vec<_>>()
            ));
        }
        fork
    }

    pub fn carry_out(&mut self, shard: usize, out: Effects) {
        for op in out.disk {
            let result = self.disk.run(&op.request);
            self.inputs
                .push_back((shard, Input::Disk { op: op.op, result }));
        }
        for job in out.work {
            let result = seedlog_core::work::run(&job.request);
            self.inputs
                .push_back((shard, Input::Work { id: job.id, result }));
        }
        for (to, message) in out.neighbours {
            let from = ShardId(shard as u16);
            self.inputs
                .push_back((usize::from(to.0), Input::Neighbour { from, message }));
        }
        for (conn, _, response) in out.replies {
            let bytes = response.held_bytes();
            self.inputs.push_back((shard, Input::Sent { conn, bytes }));
            self.replies.push(response);
        }
        match out.halt {
            Some(Halt::Fatal(reason)) => self.fatal = Some(reason),
            Some(Halt::Again) => self.over += 1,
            Some(Halt::Clean) | None => {}
        }
    }

    pub fn run(&mut self) {
        for _ in 0..TURNS_MAX {
            let next = self.inputs.pop_front();
            let idle = next.is_none();
            let turns = match &next {
                Some((shard, _)) => *shard..*shard + 1,
                None => 0..self.shards.len(),
            };
            if let Some((shard, input)) = next {
                let mut out = Effects::default();
                self.shards[shard].handle(self.now, input, &mut out);
                self.carry_out(shard, out);
            }
            for shard in turns {
                let mut out = Effects::default();
                self.shards[shard].settle(self.now, &mut out);
                self.carry_out(shard, out);
            }
            let busy = |shard: &Shard| shard.next_deadline() == Some(Instant(0));
            if idle && self.inputs.is_empty() && !self.shards.iter().any(busy) {
                return;
            }
        }
        panic!("shards on a copy of the disk do not come to rest");
    }

    /// Everything there is in these partitions, much at a time: reading it all again is the oracle's
    /// greatest cost.
    pub fn read_all(
        &mut self,
        parts: &BTreeMap<Part, Partition>,
        before: &mut ReadBefore,
    ) -> Vec<Reading> {
        // What is below a log start is asked for by the last reader, not here.
        let start = |part| replica(&self.shards, part).map_or(0, |replica| replica.log().start());
        let readings = parts
            .iter()
            .map(|(part, known)| Reading::of(*part, start(*part), known.producers_from));
        let mut readings: Vec<Reading> = readings.collect();
        loop {
            let mut open: Vec<&mut Reading> = readings
                .iter_mut()
                .filter(|reading| !reading.over)
                .collect();
            if open.is_empty() {
                return readings;
            }
            let fetched = self.fetch(&open);
            let mut fetched = fetched.iter();
            for reading in &mut open {
                match fetched.next() {
                    Some(fetched) => reading.take(fetched, before),
                    None => reading.over = true,
                }
            }
        }
    }

    /// P7 of a partition that was read whole.
    pub fn tables_differ(&self, reading: &Reading) -> Option<String> {
        let whole = !reading.faulty && reading.next == reading.end;
        let replica = replica(&self.shards, reading.part).filter(|_| whole)?;
        let text = reading.fold.differs(&Derived::of(replica))?;
        Some(format!("{:?} after a power cut: {text}", reading.part))
    }

    pub fn fetch(&mut self, readings: &[&mut Reading]) -> Vec<PartitionFetched> {
        let mut request = fetch_request((0, 0), 0, 0);
        request.max_bytes = i32::MAX;
        request.topics.clear();
        for reading in readings {
            let one = fetch_request(reading.part, reading.next, 0);
            request.topics.extend(one.topics);
        }
        for topic in &mut request.topics {
            topic.partitions[0].max_bytes = FORK_FETCH_BYTES;
        }
        match self.ask(Request::Fetch(request)) {
            Some(Response::Fetch(response)) => {
                let topics = response.topics.into_iter();
                topics.flat_map(|topic| topic.partitions).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The answer, unless it waits for time to pass.
    pub fn ask(&mut self, request: Request) -> Option<Response> {
        self.calls += 1;
        let input = Input::Client {
            conn: ConnId(1),
            call: CallId(self.calls),
            request,
            held: 1_000,
        };
        self.inputs.push_back((0, input));
        self.now.mono = Instant(self.now.mono.0 + 1);
        self.run();
        self.replies.pop()
    }
}
