//! Gives each client the addresses of the listener that it connected to.
//!
//! Responses are built with each broker's first address. [`Addresses::rewrite`] is the one place that replaces those,
//! so no API can send a client to another listener.

use crate::api::*;
use crate::config::{ClientListener, DEFAULT_LISTENER, LISTENERS_SINCE};
use crate::contract::Origin;
use crate::error_code::ErrorCode;
use crate::gateway::Gateway;
use crate::ids::{ConnId, NodeId};
use crate::image::Image;
use crate::turn::Turn;

/// Where the clients of one listener reach a broker.
enum Address<'a> {
    /// At the broker's first address, which the response has already.
    First,
    Other(&'a str, u16),
    /// The broker has no listener of that name.
    Missing,
}

/// The brokers' addresses for the clients of one listener.
#[derive(Clone, Copy)]
pub struct Addresses<'a> {
    image: &'a Image,
    node: NodeId,
    listeners: &'a [ClientListener],
    index: usize,
}

impl Gateway {
    /// The addresses that are advertised to the client of this connection.
    pub(in crate::gateway) fn addresses<'a>(
        &'a self,
        turn: &Turn<'a>,
        conn: ConnId,
    ) -> Addresses<'a> {
        Addresses {
            image: turn.image,
            node: turn.config.node,
            listeners: &self.listeners,
            index: self.conns.get(&conn).map_or(0, |it| it.listener),
        }
    }

    /// The listeners that speak Kafka's protocol.
    pub(in crate::gateway) fn kafka_listeners(&self) -> &[ClientListener] {
        &self.listeners[..self.listeners.partition_point(|it| !it.is_http)]
    }

    /// See [`crate::contract::peer::Registration::listeners`].
    pub fn advertised_listeners(&self) -> Vec<Listener> {
        let all = self.kafka_listeners();
        let is_named = all.iter().any(|it| it.name != DEFAULT_LISTENER);
        let each = all.iter().filter(|_| is_named).map(|it| Listener {
            name: it.name.clone(),
            host: it.advertised.0.clone(),
            port: it.advertised.1,
        });
        each.collect()
    }
}

impl<'a> Addresses<'a> {
    fn of(&self, node: NodeId) -> Address<'a> {
        if self.index == Origin::PROXIED {
            return Address::First;
        }
        let own = self.listeners.get(self.index);
        let name = own.map_or(DEFAULT_LISTENER, |it| &it.name);
        if node == self.node {
            let other = own.filter(|_| self.index > 0).map(|it| &it.advertised);
            return other.map_or(Address::First, |(host, port)| Address::Other(host, *port));
        }
        // Below that level the metadata has no names, and the brokers' first listeners belong together.
        let is_first = match self.image.level() {
            ..LISTENERS_SINCE => self.index == 0,
            _ => name == DEFAULT_LISTENER,
        };
        let member = self.image.members().get(&node);
        match member.map_or(&[][..], |it| &it.listeners) {
            [] if is_first => Address::First,
            listeners => {
                let found = listeners.iter().find(|it| it.name == name);
                found.map_or(Address::Missing, |it| Address::Other(&it.host, it.port))
            }
        }
    }

    /// This broker has no listener for these clients.
    pub fn lacks(&self, node: NodeId) -> bool {
        node != NodeId::NONE && matches!(self.of(node), Address::Missing)
    }

    /// Writes a broker's address into a response. Returns false if it has none.
    fn fill(&self, node: NodeId, host: &mut Option<String>, port: &mut i32) -> bool {
        match self.of(node) {
            Address::First => {}
            Address::Other(other, at) => (*host, *port) = (Some(other.into()), at.into()),
            Address::Missing => return false,
        }
        true
    }

    fn fill_all(&self, endpoints: &mut Vec<Endpoint>) {
        endpoints.retain_mut(|it| self.fill(it.node, &mut it.host, &mut it.port));
    }

    /// Kafka counts a replica without the listener as offline (`KRaftMetadataCache.isReplicaOffline`).
    fn mark_offline(&self, replicas: &[NodeId], offline: &mut Vec<NodeId>) {
        if replicas.iter().any(|it| self.lacks(*it)) {
            let is_offline = |it: &NodeId| self.lacks(*it) || offline.contains(it);
            *offline = replicas.iter().copied().filter(is_offline).collect();
        }
    }

    /// Any broker takes admin requests, so this one stands in for a controller that the client cannot reach.
    fn replace_controller(&self, controller: &mut NodeId) {
        if self.lacks(*controller) {
            *controller = self.node;
        }
    }

    fn drop_hint(&self, leader: &mut Option<Box<CurrentLeader>>) {
        leader.take_if(|it| self.lacks(it.node));
    }

    fn rewrite_metadata(&self, response: &mut MetadataResponse) {
        self.fill_all(&mut response.brokers);
        self.replace_controller(&mut response.controller);
        for it in response.topics.iter_mut().flat_map(|it| &mut it.partitions) {
            self.mark_offline(&it.replicas, &mut it.offline_replicas);
            if self.lacks(it.leader) {
                (it.leader, it.error) = (NodeId::NONE, ErrorCode::ListenerNotFound);
            }
        }
    }

    fn rewrite_coordinator(&self, it: &mut Coordinator) {
        if it.node != NodeId::NONE && !self.fill(it.node, &mut it.host, &mut it.port) {
            *it = Coordinator {
                key: std::mem::take(&mut it.key),
                node: NodeId::NONE,
                port: -1,
                error: ErrorCode::CoordinatorNotAvailable,
                error_message: Some("the group's coordinator lacks this listener".into()),
                ..Coordinator::default()
            };
        }
    }

    /// Replaces every address in a response, and leaves out the brokers that have none for these clients.
    pub fn rewrite(&self, response: &mut Response) {
        match response {
            Response::Metadata(it) => self.rewrite_metadata(it),
            Response::DescribeCluster(it) => {
                let brokers = &mut it.brokers;
                brokers.retain_mut(|it| self.fill(it.node, &mut it.host, &mut it.port));
                self.replace_controller(&mut it.controller);
            }
            Response::DescribeTopicPartitions(it) => {
                for it in it.topics.iter_mut().flat_map(|it| &mut it.partitions) {
                    self.mark_offline(&it.replicas, &mut it.offline_replicas);
                    if self.lacks(it.leader) {
                        it.leader = NodeId::NONE;
                    }
                }
            }
            Response::FindCoordinator(it) => {
                let each = it.coordinators.iter_mut();
                each.for_each(|it| self.rewrite_coordinator(it));
            }
            Response::Produce(it) if !it.endpoints.is_empty() => {
                self.fill_all(&mut it.endpoints);
                let each = it.topics.iter_mut().flat_map(|it| &mut it.partitions);
                each.for_each(|it| self.drop_hint(&mut it.leader));
            }
            Response::Fetch(it) if !it.endpoints.is_empty() => {
                self.fill_all(&mut it.endpoints);
                let each = it.topics.iter_mut().flat_map(|it| &mut it.partitions);
                each.for_each(|it| self.drop_hint(&mut it.leader));
            }
            Response::ShareFetch(it) if !it.endpoints.is_empty() => {
                self.fill_all(&mut it.endpoints);
                let each = it.topics.iter_mut().flat_map(|it| &mut it.partitions);
                each.filter(|it| self.lacks(it.leader.node))
                    .for_each(|it| it.leader = CurrentLeader::default());
            }
            Response::ShareAcknowledge(it) if !it.endpoints.is_empty() => {
                self.fill_all(&mut it.endpoints);
                let each = it.topics.iter_mut().flat_map(|it| &mut it.partitions);
                each.filter(|it| self.lacks(it.leader.node))
                    .for_each(|it| it.leader = CurrentLeader::default());
            }
            _ => {}
        }
    }
}
