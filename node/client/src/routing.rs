//! Routes each request to the broker that can serve it: a partition's leader, a coordinator, or any broker.
//!
//! Leaders and the coordinator are learned from responses, and forgotten after an error; the caller then retries. A
//! single broker is always reached at the bootstrap address, which may be a tunnel.

use std::collections::btree_map::{BTreeMap, Entry};
use std::mem;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_net::consumer::metadata_request;

use crate::connection::{BrokerConnection, LIVENESS_TIMEOUT, REQUEST_TIMEOUT, with_port};
use crate::error::{ClientError, ClientErrorKind, check_code, with_retries};
use crate::outage;
use crate::security::Security;

/// Leaders are fetched from in turn, and all their fetch waits together take at most this long.
const ROUND_MS: i32 = 100;

/// FindCoordinator's key type for a group.
pub const GROUP_KEY: i8 = 0;
/// FindCoordinator's key type for a transactional id.
pub const TRANSACTION_KEY: i8 = 1;

/// Something that has a coordinator.
#[derive(Clone, Debug)]
enum Coordinated {
    Group(String),
    TransactionalId(String),
}

/// A client of a broker, or of its whole cluster.
#[derive(Debug)]
pub struct Client {
    /// The connection for requests that any broker can serve.
    bootstrap: BrokerConnection,
    connections: BTreeMap<NodeId, BrokerConnection>,
    /// The other addresses that the client was given. They stand in for `brokers` while that is empty.
    spare: Vec<String>,
    /// The brokers in the latest metadata. It stays empty until a response lists more than one.
    brokers: BTreeMap<NodeId, String>,
    leaders: BTreeMap<String, BTreeMap<i32, NodeId>>,
    /// What the command is about. Without it, requests for a coordinator go to the `bootstrap` connection.
    coordinated: Option<Coordinated>,
    coordinator: Option<NodeId>,
    /// Whether the last fetch returned records. If so, the next one does not wait, so that an idle leader cannot delay
    /// a busy one.
    is_busy: bool,
}

fn first_reachable<'a>(
    addresses: impl Iterator<Item = &'a str>,
    security: &Security,
) -> Result<BrokerConnection, ClientError> {
    let mut connection = Err(ClientErrorKind::NoBroker.into());
    for address in addresses {
        connection =
            connection.or_else(|_| BrokerConnection::connect(address, LIVENESS_TIMEOUT, security));
    }
    connection
}

/// A request that is never sent cannot take effect after its command has failed.
fn wait_for_controller() -> Result<(), ClientError> {
    with_retries(|| {
        if outage::is_ongoing() {
            return Err(ClientError::from(ClientErrorKind::NoController).retriable());
        }
        Ok(())
    })
}

/// Whether the response suggests that the request went to the wrong broker.
fn has_error(response: &Response) -> bool {
    macro_rules! of_partitions {
        ($it:ident) => {
            ($it.topics.iter().flat_map(|it| &it.partitions)).any(|it| it.error != ErrorCode::None)
        };
    }
    match response {
        Response::Produce(it) => of_partitions!(it),
        Response::Fetch(it) => of_partitions!(it),
        Response::ListOffsets(it) => of_partitions!(it),
        Response::OffsetCommit(it) => of_partitions!(it),
        Response::AddPartitionsToTxn(it) => of_partitions!(it),
        Response::ConsumerGroupHeartbeat(it) => it.error != ErrorCode::None,
        Response::ShareGroupHeartbeat(it) => it.error != ErrorCode::None,
        Response::ShareFetch(it) => of_partitions!(it),
        Response::ShareAcknowledge(it) => of_partitions!(it),
        // Other requests are rare, so each one looks the coordinator up again.
        _ => true,
    }
}

/// The partition whose leader gets the whole request, if the request is of that kind and names one.
fn first_partition(request: &Request) -> Option<(&str, i32)> {
    Some(match request {
        Request::Produce(it) => {
            let topic = it.topics.first()?;
            (&topic.topic.name, topic.partitions.first()?.index)
        }
        Request::DescribeProducers(it) => {
            let topic = it.topics.first()?;
            (&topic.topic.name, *topic.partitions.first()?)
        }
        Request::WriteTxnMarkers(it) => {
            let topic = it.markers.first()?.topics.first()?;
            (&topic.name, *topic.partitions.first()?)
        }
        _ => return None,
    })
}

/// A broker's address, as `--bootstrap` takes it.
pub fn join_host_port(host: &str, port: i32) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

impl Client {
    /// Connects to the first reachable broker in a comma-separated list.
    pub fn connect(addresses: &str, security: &Security) -> Result<Client, ClientError> {
        if addresses.contains(',') {
            Client::connect_quickly(addresses, security)
        } else {
            BrokerConnection::connect(addresses, REQUEST_TIMEOUT, security).map(Client::new)
        }
    }

    /// Like [`Client::connect`], but gives up on a stalled broker soon, even if it is the only one.
    pub fn connect_quickly(addresses: &str, security: &Security) -> Result<Client, ClientError> {
        let mut client = first_reachable(addresses.split(','), security).map(Client::new)?;
        let all = addresses.split(',').map(with_port);
        client.spare = all.filter(|it| it != client.bootstrap.address()).collect();
        Ok(client)
    }

    fn new(bootstrap: BrokerConnection) -> Client {
        Client {
            bootstrap,
            connections: BTreeMap::new(),
            spare: Vec::new(),
            brokers: BTreeMap::new(),
            leaders: BTreeMap::new(),
            coordinated: None,
            coordinator: None,
            is_busy: true,
        }
    }

    /// See [`BrokerConnection::security`].
    pub fn security(&self) -> &Security {
        self.bootstrap.security()
    }

    /// See [`BrokerConnection::version_of`].
    pub fn version_of(&self, key: i16) -> i16 {
        self.bootstrap.version_of(key)
    }

    /// See [`BrokerConnection::level_of`].
    pub fn level_of(&mut self, feature: &str) -> Option<i16> {
        self.bootstrap.level_of(feature)
    }

    /// See [`BrokerConnection::is_served`].
    pub fn is_served(&self, request: &Request) -> bool {
        self.bootstrap.is_served(request)
    }

    /// Whether [`BrokerConnection::sends_ids`] holds for all connected brokers, which may run different builds.
    pub fn sends_ids(&self, request: &Request) -> bool {
        self.bootstrap.sends_ids(request)
            && self.connections.values().all(|it| it.sends_ids(request))
    }

    /// The addresses of the cluster's brokers. Empty if there is only one.
    pub fn brokers(&mut self) -> Result<Vec<String>, ClientError> {
        self.refresh_metadata(None)?;
        Ok(self.brokers.values().cloned().collect())
    }

    /// Waits until the group has a coordinator, and routes all later group requests to it. The first lookup in a
    /// cluster creates `__consumer_offsets`.
    pub fn find_coordinator(&mut self, group: &str) -> Result<(), ClientError> {
        self.coordinate(Coordinated::Group(group.into()))
    }

    /// The same for a transactional id. The first lookup creates `__transaction_state`, which rules out a downgrade.
    pub fn find_transaction_coordinator(&mut self, id: &str) -> Result<(), ClientError> {
        self.coordinate(Coordinated::TransactionalId(id.into()))
    }

    fn coordinate(&mut self, coordinated: Coordinated) -> Result<(), ClientError> {
        (self.coordinated, self.coordinator) = (Some(coordinated), None);
        with_retries(|| self.coordinator().map(drop))
    }

    /// Sends a request to every broker that is not fenced, and returns their responses.
    pub fn call_all(&mut self, request: &Request) -> Result<Vec<Response>, ClientError> {
        self.refresh_metadata(None)?;
        if self.brokers.is_empty() {
            return Ok(vec![self.bootstrap.call(request)?]);
        }
        let nodes = Vec::from_iter(self.brokers.keys().copied());
        nodes
            .into_iter()
            .map(|it| self.call_node(it, request))
            .collect()
    }

    /// Routes a request and waits for its response. A request about partitions must name only one topic.
    pub fn call(&mut self, request: &Request) -> Result<Response, ClientError> {
        self.route(request, BrokerConnection::call)
    }

    /// Sends a request to this broker, which must not be fenced.
    pub fn call_at(&mut self, node: NodeId, request: &Request) -> Result<Response, ClientError> {
        if self.brokers.is_empty() {
            self.bootstrap.call(request)
        } else {
            self.call_node(node, request)
        }
    }

    /// The address of this partition's leader.
    pub fn leader_address(&mut self, topic: &str, index: i32) -> Result<String, ClientError> {
        let leader = self.leader(topic, index)?;
        Ok(self
            .brokers
            .get(&leader)
            .map_or(self.bootstrap.address(), String::as_str)
            .into())
    }

    /// Whether the metadata has listed more than one broker.
    pub fn is_of_cluster(&self) -> bool {
        !self.brokers.is_empty()
    }

    /// Like [`Client::call`], for idempotent requests: see [`BrokerConnection::call_with_reconnect`].
    pub fn call_with_reconnect(&mut self, request: &Request) -> Result<Response, ClientError> {
        self.route(request, BrokerConnection::call_with_reconnect)
    }

    fn route(
        &mut self,
        request: &Request,
        call: fn(&mut BrokerConnection, &Request) -> Result<Response, ClientError>,
    ) -> Result<Response, ClientError> {
        if request.needs_controller() {
            wait_for_controller()?;
        }
        let response = match request {
            Request::Metadata(_) | Request::DescribeCluster(_)
                if self.brokers.is_empty() && !self.spare.is_empty() =>
            {
                self.call_any(request)
            }
            _ if self.brokers.is_empty() => call(&mut self.bootstrap, request),
            _ if let Some((topic, index)) = first_partition(request) => {
                self.call_leader(topic, index, request)
            }
            Request::Fetch(it) => self.fetch(it),
            Request::ListOffsets(it) => self.list_offsets(it),
            Request::OffsetCommit(_)
            | Request::OffsetFetch(_)
            | Request::ConsumerGroupHeartbeat(_)
            | Request::JoinGroup(_)
            | Request::LeaveGroup(_)
            | Request::ConsumerGroupDescribe(_)
            | Request::DescribeGroups(_)
            | Request::DeleteGroups(_)
            | Request::ShareGroupHeartbeat(_)
            | Request::ShareGroupDescribe(_)
            | Request::DescribeShareGroupOffsets(_)
            | Request::AlterShareGroupOffsets(_)
            | Request::InitProducerId(InitProducerIdRequest {
                transactional_id: Some(_),
                ..
            })
            | Request::AddPartitionsToTxn(_)
            | Request::EndTxn(_)
            | Request::DescribeTransactions(_)
                if self.coordinated.is_some() =>
            {
                let coordinator = self.coordinator()?;
                self.call_node(coordinator, request)
            }
            Request::Metadata(_)
            | Request::FindCoordinator(_)
            | Request::InitProducerId(_)
            | Request::ListPartitionReassignments(_) => self.call_any(request),
            _ => call(&mut self.bootstrap, request),
        }?;
        if let Response::Metadata(metadata) = &response {
            self.learn(metadata);
            if !self.brokers.is_empty() {
                self.bootstrap.set_timeout(LIVENESS_TIMEOUT)?;
            }
        }
        Ok(response)
    }

    fn learn(&mut self, metadata: &MetadataResponse) {
        if metadata.brokers.len() > usize::from(self.brokers.is_empty()) {
            let each = metadata.brokers.iter().map(|it| {
                (
                    it.node,
                    join_host_port(it.host.as_deref().unwrap_or_default(), it.port),
                )
            });
            self.brokers = each.collect();
        }
        for topic in &metadata.topics {
            let leaders = topic.partitions.iter().map(|it| (it.index, it.leader));
            self.leaders.insert(topic.name().into(), leaders.collect());
        }
    }

    fn refresh_metadata(&mut self, topic: Option<&str>) -> Result<(), ClientError> {
        let request = Request::Metadata(metadata_request(topic));
        self.call_with_reconnect(&request).map(drop)
    }

    /// The leader of this partition, as far as the client knows.
    pub fn leader(&mut self, topic: &str, index: i32) -> Result<NodeId, ClientError> {
        if !self.leaders.contains_key(topic) {
            self.refresh_metadata(Some(topic))?;
        }
        let error = match self.leaders.get(topic).and_then(|it| it.get(&index)) {
            Some(leader) if leader.0 >= 0 => return Ok(*leader),
            Some(_) => ErrorCode::LeaderNotAvailable,
            None => ErrorCode::UnknownTopicOrPartition,
        };
        self.leaders.remove(topic);
        Err(ClientError::broker(
            error,
            &format!("{topic}/{index}"),
            None,
        ))
    }

    fn coordinator(&mut self) -> Result<NodeId, ClientError> {
        if let Some(known) = self.coordinator {
            return Ok(known);
        }
        let (key_type, kind, key) = match self.coordinated.clone() {
            Some(Coordinated::Group(id)) => (GROUP_KEY, "group", id),
            Some(Coordinated::TransactionalId(id)) => (TRANSACTION_KEY, "transactional id", id),
            None => return Err(ClientErrorKind::NoBroker.into()),
        };
        let what = format!("coordinator of {kind} {key}");
        let request = Request::FindCoordinator(FindCoordinatorRequest {
            key_type,
            keys: vec![key],
            ..FindCoordinatorRequest::default()
        });
        let found = match self.call_with_reconnect(&request)? {
            Response::FindCoordinator(mut it) if it.coordinators.len() == 1 => {
                it.coordinators.remove(0)
            }
            other => return Err(ClientError::unexpected(&other)),
        };
        check_code(found.error, &what, found.error_message.as_deref())?;
        self.refresh_metadata(None)?;
        Ok(*self.coordinator.insert(found.node))
    }

    fn call_leader(
        &mut self,
        topic: &str,
        index: i32,
        request: &Request,
    ) -> Result<Response, ClientError> {
        let leader = self.leader(topic, index)?;
        self.call_node(leader, request)
    }

    fn call_any(&mut self, request: &Request) -> Result<Response, ClientError> {
        match self.bootstrap.call(request) {
            Err(failure) if failure.is_unreachable() => {
                self.switch_bootstrap()?;
                self.bootstrap
                    .call(request)
                    .map_err(ClientError::retriable_if_unreachable)
            }
            result => result,
        }
    }

    /// Moves the bootstrap connection to any reachable broker. The current one is tried last, because a stalled broker
    /// takes long to fail.
    fn switch_bootstrap(&mut self) -> Result<(), ClientError> {
        let bootstrap = self.bootstrap.address();
        let spare = self.spare.iter().filter(|_| self.brokers.is_empty());
        let others = (self.brokers.values().chain(spare))
            .map(String::as_str)
            .filter(|it| *it != bootstrap);
        self.bootstrap = first_reachable(others.chain([bootstrap]), self.security())
            .map_err(ClientError::retriable_if_unreachable)?;
        Ok(())
    }

    fn call_node(&mut self, node: NodeId, request: &Request) -> Result<Response, ClientError> {
        let address = self.brokers.get(&node);
        let result = match self.connections.entry(node) {
            Entry::Occupied(connection) => connection.into_mut().call(request),
            Entry::Vacant(entry) => first_reachable(
                address.map(String::as_str).into_iter(),
                self.bootstrap.security(),
            )
            .and_then(|connection| entry.insert(connection).call(request)),
        };
        if result.as_ref().map_or(true, has_error) {
            self.leaders.clear();
            self.coordinator = None;
        }
        if result.is_err() {
            self.connections.remove(&node);
            if address.is_some_and(|it| it == self.bootstrap.address()) {
                self.switch_bootstrap()?;
            }
        }
        result.map_err(ClientError::retriable_if_unreachable)
    }

    fn by_leader<P: Clone>(
        &mut self,
        topic: &TopicRef,
        partitions: &[P],
        index: fn(&P) -> i32,
    ) -> Result<BTreeMap<NodeId, Vec<P>>, ClientError> {
        let mut shares = BTreeMap::<_, Vec<P>>::new();
        for partition in partitions {
            let leader = self.leader(&topic.name, index(partition))?;
            shares.entry(leader).or_default().push(partition.clone());
        }
        Ok(shares)
    }

    fn list_offsets(&mut self, request: &ListOffsetsRequest) -> Result<Response, ClientError> {
        let mut all = ListOffsetsResponse::default();
        for topic in &request.topics {
            for (leader, share) in self.by_leader(&topic.topic, &topic.partitions, |it| it.index)? {
                let mut part = request.clone();
                part.topics = vec![topic.clone()];
                part.topics[0].partitions = share;
                match self.call_node(leader, &Request::ListOffsets(part))? {
                    Response::ListOffsets(it) => all.topics.extend(it.topics),
                    other => return Ok(other),
                }
            }
        }
        Ok(Response::ListOffsets(all))
    }

    fn fetch(&mut self, request: &FetchRequest) -> Result<Response, ClientError> {
        let mut all = FetchResponse::default();
        let mut shares = BTreeMap::<_, Vec<_>>::new();
        let mut request = request.clone();
        for mut topic in mem::take(&mut request.topics) {
            let partitions = mem::take(&mut topic.partitions);
            for (leader, partitions) in self.by_leader(&topic.topic, &partitions, |it| it.index)? {
                let mut share = topic.clone();
                share.partitions = partitions;
                shares.entry(leader).or_default().push(share);
            }
        }
        let max_wait_ms = match shares.len() {
            ..=1 => request.max_wait_ms,
            _ if self.is_busy => 0,
            leaders => ROUND_MS / leaders as i32,
        };
        for (leader, share) in shares {
            let mut part = request.clone();
            (part.max_wait_ms, part.topics) = (max_wait_ms, share);
            match self.call_node(leader, &Request::Fetch(part))? {
                Response::Fetch(it) if it.error == ErrorCode::None => all.topics.extend(it.topics),
                other => return Ok(other),
            }
        }
        let partitions = all.topics.iter().flat_map(|it| &it.partitions);
        self.is_busy = partitions
            .flat_map(|it| &it.records)
            .any(|it| !it.is_empty());
        Ok(Response::Fetch(all))
    }
}
