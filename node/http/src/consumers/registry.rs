//! Keeps the consumer instances, and serves their routes.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use hyper::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use seedlog_base::random;
use seedlog_core::principal::Principal;
use seedlog_net::consumer::{Subscription, TopicPartition};
use serde_json::{Value, json};
use tokio::sync::{Mutex, OwnedSemaphorePermit};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep};

use super::bodies::{Creation, Offsets, Partitions, Seek, Topics};
use super::coordinator;
use super::instance::{Instance, positions_at};
use crate::client::{Client, with_retries};
use crate::error::ApiError;
use crate::format::Format;
use crate::http_request::HttpRequest;
use crate::json::Object;
use crate::memory::Charge;
use crate::path::{InstancePath, Resource};
use crate::reader::{RECHECK, Reader};
use crate::reply::{self, Reply};
use crate::{guard, records};

/// An instance without a request for this long ends.
const IDLE_MAX: Duration = Duration::from_secs(300);
/// The interval at which an instance checks whether a heartbeat is due.
const TICK: Duration = Duration::from_millis(500);
/// The memory that an instance keeps for a topic or partition that its client has named.
const ITEM_BYTES: usize = 1 << 10;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// A principal, a group and an instance's name.
type Address = (Principal, String, String);
type Table = Rc<RefCell<BTreeMap<Address, Rc<Entry>>>>;

struct Entry {
    format: Format,
    instance: Mutex<Instance>,
    reader: Reader,
    used_at: Cell<Instant>,
    /// For its subscription or assignment.
    charge: Cell<Charge>,
    _stream: OwnedSemaphorePermit,
}

#[derive(Default)]
pub struct Consumers(Table);

/// Sends an instance's heartbeats between its requests, and ends it when it is idle or the broker stops.
async fn maintain(table: Table, address: Address, entry: Rc<Entry>, client: Client) {
    let _unfinished = client.brokers.handle().http_work.subscribe();
    let is_listed = || {
        table
            .borrow()
            .get(&address)
            .is_some_and(|it| Rc::ptr_eq(it, &entry))
    };
    while is_listed() {
        if entry.used_at.get().elapsed() >= IDLE_MAX || client.brokers.check_running().is_err() {
            table.borrow_mut().remove(&address);
            break;
        }
        // The client's next request meets the same error.
        let _ = entry.instance.lock().await.heartbeat(&client).await;
        sleep(TICK).await;
    }
    entry.instance.lock().await.leave(&client).await;
}

async fn read_keys(http: &mut HttpRequest) -> Result<Vec<TopicPartition>, ApiError> {
    let partitions = http.read_json::<Partitions>().await?.partitions.0;
    Ok(partitions
        .into_iter()
        .map(|Object(it)| TopicPartition::new(&it.topic.0, it.partition.0))
        .collect())
}

impl Consumers {
    pub async fn route(
        &self,
        mut http: HttpRequest,
        path: InstancePath<'_>,
    ) -> Result<Reply, ApiError> {
        let principal = http.client.identity.principal.clone();
        let address = (principal, path.group.into(), path.name.into());
        let entry = self.0.borrow().get(&address).cloned().ok_or_else(|| {
            let why = "this broker has no such instance; it ends after 5 idle minutes, and with its broker";
            ApiError::new(ApiError::NO_INSTANCE, why)
        })?;
        entry.used_at.set(Instant::now());
        match (path.resource, http.head.method.clone()) {
            (Resource::Instance, _) => {
                self.0.borrow_mut().remove(&address);
                entry.unsubscribe(&http).await
            }
            (Resource::Records, _) => entry.poll(&http).await,
            (Resource::Subscription, Method::POST) => entry.subscribe(&mut http).await,
            (Resource::Subscription, Method::DELETE) => entry.unsubscribe(&http).await,
            (Resource::Subscription, _) => entry.subscription(&http).await,
            (Resource::Assignments, Method::POST) => entry.assign(&mut http).await,
            (Resource::Assignments, _) => entry.assignment(&http).await,
            (Resource::Offsets, Method::POST) => entry.commit(&mut http).await,
            (Resource::Offsets, _) => entry.committed(&mut http).await,
            (Resource::Positions, _) => entry.seek(&mut http).await,
            (Resource::PositionsAt(time), _) => entry.seek_to(&mut http, time).await,
        }
    }

    pub async fn create(&self, mut http: HttpRequest, group: &str) -> Result<Reply, ApiError> {
        // Without this check of the group's ACLs, anybody could use up the instances or the pool.
        with_retries(async || http.client.coordinator(group).await).await?;
        let body: Creation = http.read_optional_json().await?.unwrap_or_default();
        let name = match body.id.or(body.name) {
            Some(name) if [".", ".."].contains(&&name.0[..]) => {
                return Err(ApiError::invalid("a path cannot hold this name"));
            }
            Some(name) => name.0,
            None => random::uuid()
                .map_err(|it| ApiError::unavailable(it.to_string()))?
                .to_base64(),
        };
        let address = (
            http.client.identity.principal.clone(),
            group.to_string(),
            name.clone(),
        );
        if self.0.borrow().contains_key(&address) {
            return Err(ApiError::new(
                ApiError::NAME_TAKEN,
                "an instance with this name exists in the group",
            ));
        }
        let format = body.format.unwrap_or(Format::Binary);
        http.decoder(format)?;
        let auto_commit = body.auto_commit.is_none_or(|it| it.0);
        let entry = Rc::new(Entry {
            format,
            instance: Mutex::new(Instance::new(
                group,
                body.reset.unwrap_or_default(),
                auto_commit,
            )),
            reader: Reader::new(http.limits.clone()),
            used_at: Cell::new(Instant::now()),
            charge: Cell::default(),
            _stream: http.limits.open_stream()?,
        });
        self.0.borrow_mut().insert(address.clone(), entry.clone());
        spawn_local(maintain(
            self.0.clone(),
            address,
            entry,
            http.client.clone(),
        ));
        let [in_group, named] = [group, &name].map(|it| utf8_percent_encode(it, ESCAPED));
        let base_uri = format!("{}/consumers/{in_group}/instances/{named}", http.base_url);
        http.json(&json!({"instance_id": name, "base_uri": base_uri}))
    }
}

impl Entry {
    fn reserve(http: &HttpRequest, items: usize) -> Result<Charge, ApiError> {
        let mut charge = Charge::default();
        http.limits
            .pool
            .take(&mut charge, items * ITEM_BYTES)
            .map(|()| charge)
    }

    async fn subscribe(&self, http: &mut HttpRequest) -> Result<Reply, ApiError> {
        let body: Topics = http.read_json().await?;
        let (items, subscription) = match (body.topics, body.topic_pattern) {
            (Some(names), _) if names.0.is_empty() => return self.unsubscribe(http).await,
            (Some(names), _) => (
                names.0.len(),
                Subscription::Topics(names.0.into_iter().map(|it| it.0).collect()),
            ),
            (None, Some(pattern)) => (1, Subscription::Pattern(pattern.0)),
            (None, None) => return Ok(reply::no_content()),
        };
        let (charge, mut instance) = (Entry::reserve(http, items)?, self.instance.lock().await);
        instance.commit_automatically(&http.client).await?;
        instance.subscribe(&http.client, subscription).await?;
        self.charge.set(charge);
        // With auto.offset.reset=latest, a record that is produced after this response must not be skipped. The next
        // poll reports an error.
        let _ = instance.look_up_positions(&http.client).await;
        Ok(reply::no_content())
    }

    async fn unsubscribe(&self, http: &HttpRequest) -> Result<Reply, ApiError> {
        let mut instance = self.instance.lock().await;
        let committed = instance.commit_automatically(&http.client).await;
        instance.leave(&http.client).await;
        self.charge.take();
        committed.map(|()| reply::no_content())
    }

    async fn subscription(&self, http: &HttpRequest) -> Result<Reply, ApiError> {
        let instance = self.instance.lock().await;
        let consumer = &instance.consumer;
        let topics = match consumer.member.as_ref().map(|it| &it.subscription) {
            Some(Subscription::Topics(names)) => names.iter().collect(),
            Some(Subscription::Pattern(_)) => {
                consumer.assignment().keys().map(|it| &it.topic).collect()
            }
            None => BTreeSet::new(),
        };
        http.json(&json!({"topics": topics}))
    }

    async fn assign(&self, http: &mut HttpRequest) -> Result<Reply, ApiError> {
        let keys = BTreeSet::from_iter(read_keys(http).await?);
        for topic in BTreeSet::from_iter(keys.iter().map(|it| &it.topic)) {
            let count = http.client.topic(topic, false).await?.partitions.len() as i32;
            let is_missing =
                |it: &&TopicPartition| it.topic == *topic && !(0..count).contains(&it.index);
            if let Some(key) = keys.iter().find(is_missing) {
                return Err(ApiError::no_partition(topic, key.index));
            }
        }
        let (charge, mut instance) = (
            Entry::reserve(http, keys.len())?,
            self.instance.lock().await,
        );
        instance.assign(&http.client, keys).await?;
        self.charge.set(charge);
        let _ = instance.look_up_positions(&http.client).await;
        Ok(reply::no_content())
    }

    async fn assignment(&self, http: &HttpRequest) -> Result<Reply, ApiError> {
        let instance = self.instance.lock().await;
        let keys = instance.consumer.assignment().keys();
        let partitions = keys.map(|it| json!({"topic": it.topic, "partition": it.index}));
        http.json(&json!({"partitions": Value::from_iter(partitions)}))
    }

    /// The client names the last offset that it has processed, and Kafka stores the next one to read.
    async fn commit(&self, http: &mut HttpRequest) -> Result<Reply, ApiError> {
        let body: Option<Offsets> = http.read_optional_json().await?;
        let mut instance = self.instance.lock().await;
        if let Some(given) = body.and_then(|it| it.offsets) {
            let mut offsets = BTreeMap::new();
            let mut metadata = BTreeMap::new();
            for Object(it) in given.0 {
                let key = TopicPartition::new(&it.topic.0, it.partition.0);
                offsets.insert(key.clone(), it.checked(&http.client, -1).await? + 1);
                metadata.insert(key, it.metadata);
            }
            let metadata_of = |key: &TopicPartition| metadata[key].clone();
            instance.commit(&http.client, offsets, metadata_of).await?;
        } else {
            instance.commit_delivered(&http.client).await?;
        }
        http.json(&json!([]))
    }

    async fn committed(&self, http: &mut HttpRequest) -> Result<Reply, ApiError> {
        let keys = read_keys(http).await?;
        let group = self.instance.lock().await.consumer.group.clone();
        let found = coordinator::committed(&http.client, &group, &keys, Clone::clone).await?;
        let offsets = found.into_iter().map(|(key, it)| {
            json!({"topic": key.topic, "partition": key.index, "offset": it.offset, "metadata": it.metadata.unwrap_or_default()})
        });
        http.json(&json!({"offsets": Value::from_iter(offsets)}))
    }

    async fn seek(&self, http: &mut HttpRequest) -> Result<Reply, ApiError> {
        let body: Seek = http.read_json().await?;
        let mut positions = BTreeMap::new();
        for Object(it) in body.offsets.unwrap_or_default().0 {
            let offset = it.checked(&http.client, 0).await?;
            positions.insert(TopicPartition::new(&it.topic.0, it.partition.0), offset);
        }
        let mut by_time = BTreeMap::<_, Vec<TopicPartition>>::new();
        for Object(it) in body.timestamps.unwrap_or_default().0 {
            by_time
                .entry(it.ms()?)
                .or_default()
                .push(TopicPartition::new(&it.topic.0, it.partition.0));
        }
        let mut instance = self.instance.lock().await;
        let keys = positions.keys().chain(by_time.values().flatten());
        instance.check_assigned(&Vec::from_iter(keys.cloned()))?;
        for (time, keys) in by_time {
            positions.extend(positions_at(&http.client, &keys, time).await?);
        }
        instance.seek(positions);
        Ok(reply::no_content())
    }

    async fn seek_to(&self, http: &mut HttpRequest, time: i64) -> Result<Reply, ApiError> {
        let (keys, mut instance) = (read_keys(http).await?, self.instance.lock().await);
        instance.check_assigned(&keys)?;
        instance.seek(positions_at(&http.client, &keys, time).await?);
        Ok(reply::no_content())
    }

    /// It does not hold the instance while it waits, so heartbeats and other requests go on.
    async fn poll(&self, http: &HttpRequest) -> Result<Reply, ApiError> {
        guard::check_deliberate(&http.head)?;
        if http.accepted_format()?.is_some_and(|it| it != self.format) {
            return Err(ApiError::new(
                ApiError::WRONG_FORMAT,
                "Accept names another format than the instance has",
            ));
        }
        let decoder = http.decoder(self.format)?;
        let (client, deadline, mut page) = (
            &http.client,
            records::deadline(http)?,
            records::page(http, self.format)?,
        );
        self.instance
            .lock()
            .await
            .commit_automatically(client)
            .await?;
        loop {
            let mut instance = self.instance.lock().await;
            let after = instance
                .read(client, &self.reader, &mut page, decoder.as_ref())
                .await?;
            let left = deadline.checked_duration_since(Instant::now());
            let Some(left) = left.filter(|_| page.is_empty()) else {
                return http
                    .encoded(page.finish())
                    .inspect(|_| instance.seek(after));
            };
            instance.seek(after);
            let positions = instance.consumer.positions.clone();
            drop(instance);
            // A heartbeat or a seek may change the positions meanwhile.
            self.reader
                .wait(client, &positions, left.min(RECHECK))
                .await;
            http.session.identity().await?;
        }
    }
}
