//! A test broker of two shards that can restart with other settings, and helpers to create topics and produce.

use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::batch::{BatchSpec, build_batch};
use seedlog_core::config::{Config, Settings};
use seedlog_core::contract::{Input, ShardEvent};
use seedlog_core::disk::DiskRequest;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{ConnId, RequestId, Uuid};
use seedlog_core::limits::Limits;

use crate::driver::{self, Driver};

const SHARDS: u16 = 2;

/// Sends a request of this API and returns its response. Uses connection 0 unless another is given.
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

pub struct Broker {
    driver: Driver,
    starts: u16,
    settings: Settings,
    limits: Limits,
}

impl Deref for Broker {
    type Target = Driver;

    fn deref(&self) -> &Driver {
        &self.driver
    }
}

impl DerefMut for Broker {
    fn deref_mut(&mut self) -> &mut Driver {
        &mut self.driver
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
            driver: Driver::new(),
            starts: 0,
            settings: settings_of(settings),
            limits,
        };
        broker.restart();
        broker
    }

    /// Restarts as [`Broker::restart`] does, with other settings. Returns the settings that the broker warns about.
    pub fn restart_with(&mut self, settings: &[(&str, &str)]) -> Vec<&'static str> {
        self.settings = settings_of(settings);
        self.events.clear();
        self.restart();
        let names = self.events.iter().filter_map(|(_, event)| match event {
            ShardEvent::SettingOverridden { name, .. } => Some(*name),
            _ => None,
        });
        names.collect()
    }

    /// Cuts the power, and starts the broker again.
    pub fn restart(&mut self) {
        self.disk.cut_power();
        self.starts += 1;
        self.driver.boot((0..=SHARDS).map(|shard| {
            let config = Config {
                settings: self.settings,
                limits: self.limits,
                ..driver::config(shard, SHARDS)
            };
            (config, [(self.starts * 16 + shard) as u8; 32])
        }));
        assert!(self.is_ready());
    }

    /// Runs `meanwhile` while the disk completes no request.
    pub fn with_stalled_disk<T>(&mut self, meanwhile: impl FnOnce(&mut Broker) -> T) -> T {
        self.with_stalled(|_| true, meanwhile)
    }

    /// Runs `meanwhile` while the disk completes no request that matches `stalls`.
    pub fn with_stalled<T>(
        &mut self,
        stalls: fn(&DiskRequest) -> bool,
        meanwhile: impl FnOnce(&mut Broker) -> T,
    ) -> T {
        self.stall_disk(stalls);
        let outcome = meanwhile(self);
        self.resume_disk();
        outcome
    }

    /// Moves the wall clock forward, or back if `millis` is negative.
    pub fn move_wall_clock(&mut self, millis: i64) {
        self.now.wall_ms += millis;
    }

    /// Runs the broker for `millis`, in steps of 250 ms.
    pub fn pass(&mut self, millis: u64) {
        (0..millis.div_ceil(250)).for_each(|_| self.stop_for(250));
    }

    pub fn send(&mut self, conn: u64, request: Request) -> RequestId {
        let id = self.queue(conn, request, 1_000);
        self.run();
        id
    }

    /// Half-closes the connection: the client stops sending, but still reads.
    pub fn half_close(&mut self, conn: u64) {
        let shard = self.shard_of(conn);
        let conn = ConnId(conn);
        self.inputs.push_back((shard, Input::Leaving { conn }));
        self.run();
    }

    pub fn is_answered(&self, id: RequestId) -> bool {
        self.responses.iter().any(|it| it.1 == id)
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

    /// Builds a batch with one record for each key, all with this value.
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

/// Builds a Fetch of these partitions and offsets that does not wait.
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
