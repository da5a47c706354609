//! A broker of two shards with many connections, whose calls may wait. Time and disk are the test's.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::batch::{build_batch, BatchSpec};
use seedlog_core::config::{Config, Settings};
use seedlog_core::contract::{Answer, Effects, Input, NeighbourMessage, Note};
use seedlog_core::disk::{DiskOp, DiskRequest};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{CallId, ConnId, Uuid};
use seedlog_core::limits::Limits;
use seedlog_core::shard::Shard;
use seedlog_core::time::{Instant, Now};

use crate::memory_broker::disk::Disk;
use crate::memory_broker::turns::{self, Host, Inputs};

const SHARDS: u16 = 2;

/// The answer to a request of this API, on connection 0 unless another is named.
macro_rules! ask {
    ($broker:expr, $api:ident, $request:expr) => {
        ask!($broker, 0, $api, $request)
    };
    ($broker:expr, $conn:expr, $api:ident, $request:expr) => {{
        let call = $broker.send($conn, Request::$api($request));
        match $broker.wait(call) {
            Response::$api(response) => response,
            other => panic!("{other:?}"),
        }
    }};
}
pub(crate) use ask;

/// The broker. Its connection `n` belongs to shard `n` modulo the shards, and is made when it is first used.
pub struct Broker {
    shards: Vec<Shard>,
    inputs: Inputs,
    disk: Disk,
    /// While the disk stalls: which requests it does not answer, and those that wait.
    stalled: Option<(fn(&DiskRequest) -> bool, Vec<(usize, DiskOp)>)>,
    connected: BTreeSet<u64>,
    /// Connections whose sockets take nothing.
    pub unread: BTreeSet<u64>,
    /// Replaces the next answer of the controller.
    pub replaces_admin_answer: Option<Response>,
    replies: BTreeMap<CallId, Response>,
    now: Now,
    calls: u64,
    starts: u8,
    started_with: (Settings, Limits),
    overridden: Vec<&'static str>,
}

impl Host for Broker {
    fn shards(&mut self) -> &mut Vec<Shard> {
        &mut self.shards
    }

    fn inputs(&mut self) -> &mut Inputs {
        &mut self.inputs
    }

    fn now(&self) -> Now {
        self.now
    }

    fn carry_out(&mut self, shard: usize, mut out: Effects) {
        for (_, message) in &mut out.neighbours {
            if let NeighbourMessage::Answer {
                answer: Answer::Admin(response),
                ..
            } = message
            {
                *response = self
                    .replaces_admin_answer
                    .take()
                    .unwrap_or(response.clone());
            }
        }
        assert!(out.halt.is_none(), "{:?}", out.halt);
        for note in out.notes {
            if let Note::SettingOverridden { name, .. } = note {
                self.overridden.push(name);
            }
        }
        out.disk.into_iter().for_each(|op| self.disk_op(shard, op));
        self.inputs.extend(turns::worked(shard, out.work));
        self.inputs.extend(turns::told(shard, out.neighbours));
        for (conn, call, response) in out.replies {
            let bytes = response.held_bytes();
            if !self.unread.contains(&conn.0) {
                self.inputs.push_back((shard, Input::Sent { conn, bytes }));
            }
            self.replies.insert(call, response);
        }
    }
}

fn settings_of(settings: &[(&str, &str)]) -> Settings {
    let few = [("offsets.topic.num.partitions", "3")];
    let settings = few.iter().chain(settings);
    settings.fold(Settings::DEFAULT, |all, (name, value)| {
        all.with(name, value).expect("a setting")
    })
}

impl Broker {
    pub fn start() -> Broker {
        Broker::with(&[], Limits::DEFAULT)
    }

    pub fn with(settings: &[(&str, &str)], limits: Limits) -> Broker {
        let mut broker = Broker {
            shards: Vec::new(),
            inputs: Inputs::new(),
            disk: Disk::default(),
            stalled: None,
            connected: BTreeSet::new(),
            unread: BTreeSet::new(),
            replaces_admin_answer: None,
            replies: BTreeMap::new(),
            now: Now {
                mono: Instant(1_000_000_000),
                wall_ms: 1_700_000_000_000,
            },
            calls: 0,
            starts: 0,
            overridden: Vec::new(),
            started_with: (settings_of(settings), limits),
        };
        broker.restart();
        broker
    }

    /// [`Broker::restart`] with other settings. Returns the names of those that it warns of.
    pub fn restart_with(&mut self, settings: &[(&str, &str)]) -> Vec<&'static str> {
        self.started_with.0 = settings_of(settings);
        self.overridden.clear();
        self.restart();
        self.overridden.clone()
    }

    /// The power is cut, and the broker starts over what was durable.
    pub fn restart(&mut self) {
        self.disk.cut_power();
        self.shards.clear();
        self.connected.clear();
        self.starts += 1;
        for shard in 0..=SHARDS {
            let (settings, limits) = self.started_with;
            let config = Config {
                settings,
                limits,
                ..turns::config(shard, SHARDS)
            };
            let (seed, mut out) = ([self.starts * 16 + shard as u8; 32], Effects::default());
            self.shards
                .push(Shard::boot(config, seed, self.now, &mut out));
            self.carry_out(shard.into(), out);
        }
        turns::run(self);
        assert!(self.shards.iter().all(Shard::is_ready));
    }

    fn disk_op(&mut self, shard: usize, op: DiskOp) {
        match &mut self.stalled {
            Some((stalls, waiting)) if stalls(&op.request) => waiting.push((shard, op)),
            _ => {
                let result = self.disk.run(op.request);
                self.inputs
                    .push_back((shard, Input::Disk { op: op.op, result }));
            }
        }
    }

    /// The disk answers nothing meanwhile.
    pub fn with_stalled_disk<T>(&mut self, meanwhile: impl FnOnce(&mut Broker) -> T) -> T {
        self.with_stalled(|_| true, meanwhile)
    }

    /// The disk answers none of these requests meanwhile.
    pub fn with_stalled<T>(
        &mut self,
        stalls: fn(&DiskRequest) -> bool,
        meanwhile: impl FnOnce(&mut Broker) -> T,
    ) -> T {
        self.stalled = Some((stalls, Vec::new()));
        let outcome = meanwhile(self);
        for (shard, op) in self.stalled.take().into_iter().flat_map(|it| it.1) {
            self.disk_op(shard, op);
        }
        turns::run(self);
        outcome
    }

    /// So long the process takes no turn.
    pub fn stand_still(&mut self, millis: u64) {
        self.now.mono = self.now.mono.plus_millis(millis);
        self.now.wall_ms += millis as i64;
        turns::run(self);
    }

    /// The wall clock is set so much ahead, or back.
    pub fn move_wall_clock(&mut self, millis: i64) {
        self.now.wall_ms += millis;
    }

    /// So long it runs.
    pub fn pass(&mut self, millis: u64) {
        (0..millis.div_ceil(250)).for_each(|_| self.stand_still(250));
    }

    pub fn send(&mut self, conn: u64, request: Request) -> CallId {
        let shard = conn as usize % usize::from(SHARDS);
        let (is_new, conn) = (self.connected.insert(conn), ConnId(conn));
        self.inputs
            .extend(is_new.then_some((shard, Input::Connect { conn })));
        self.calls += 1;
        let call = CallId(self.calls);
        let input = Input::Client {
            conn,
            call,
            request,
            held: 1_000,
        };
        self.inputs.push_back((shard, input));
        turns::run(self);
        call
    }

    /// The client sends no more, and still reads.
    pub fn half_close(&mut self, conn: u64) {
        let (shard, conn) = (conn as usize % usize::from(SHARDS), ConnId(conn));
        self.inputs.push_back((shard, Input::Leaving { conn }));
        turns::run(self);
    }

    pub fn hang_up(&mut self, conn: u64) {
        self.connected.remove(&conn);
        let (shard, conn) = (conn as usize % usize::from(SHARDS), ConnId(conn));
        self.inputs.push_back((shard, Input::Hangup { conn }));
        turns::run(self);
    }

    pub fn is_answered(&self, call: CallId) -> bool {
        self.replies.contains_key(&call)
    }

    pub fn wait(&mut self, call: CallId) -> Response {
        for _ in 0..500 {
            match self.replies.remove(&call) {
                Some(response) => return response,
                None => self.stand_still(10),
            }
        }
        panic!("{call:?} was never answered");
    }

    pub fn create(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Uuid {
        let configs = configs
            .iter()
            .map(|(key, value)| NewConfig::new(key, value));
        let topic = NewTopic {
            name: name.into(),
            partitions,
            replication_factor: -1,
            assignments: Vec::new(),
            configs: configs.collect(),
        };
        let request = CreateTopicsRequest {
            topics: vec![topic],
            ..Default::default()
        };
        let made = &ask!(self, CreateTopics, request).topics[0];
        assert_eq!(made.error, ErrorCode::None, "{made:?}");
        made.id
    }

    pub fn remove(&mut self, name: &str) {
        let request = DeleteTopicsRequest {
            topics: vec![named(name).into()],
            ..Default::default()
        };
        assert_eq!(
            ask!(self, DeleteTopics, request).topics[0].error,
            ErrorCode::None
        );
    }

    /// A batch of records with these keys, and this value each.
    pub fn batch(&self, keys: &[Option<&[u8]>], value: &[u8]) -> Bytes {
        let records = Vec::from_iter(keys.iter().map(|key| (*key, value)));
        build_batch(BatchSpec::plain(self.now.wall_ms), &records)
    }

    pub fn produce(&mut self, topic: &str, index: i32, records: &Bytes) -> PartitionProduced {
        let records = Some(records.clone());
        let request = ProduceRequest {
            acks: -1,
            zstd_allowed: true,
            topics: vec![TopicProduce::new(
                named(topic),
                vec![PartitionProduce { index, records }],
            )],
            ..Default::default()
        };
        ask!(self, Produce, request).topics[0].partitions[0].clone()
    }
}

pub fn named(name: &str) -> TopicRef {
    TopicRef {
        name: name.into(),
        id: Uuid::ZERO,
    }
}

/// A Fetch that does not wait, of these partitions from these offsets.
pub fn fetch_of(topic: &str, from: &[(i32, i64)]) -> FetchRequest {
    let partitions = from.iter().map(|&(index, fetch_offset)| PartitionFetch {
        index,
        fetch_offset,
        max_bytes: 1 << 20,
        ..Default::default()
    });
    FetchRequest {
        max_bytes: 1 << 20,
        topics: vec![TopicFetch::new(named(topic), partitions.collect())],
        ..Default::default()
    }
}
