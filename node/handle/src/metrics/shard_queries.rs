//! Handles the queries of a metrics scrape on a shard's thread.
//!
//! Requests go straight to the core, and high watermarks come over the peer links. The client port is not used, because
//! a broker may be unable to reach the advertised addresses.

use std::collections::BTreeMap;
use std::sync::mpsc::Sender;

use seedlog_core::api::Response;
use seedlog_core::contract::peer::{Address, Datagram, HighWatermark, HighWatermarks, PeerMessage};
use seedlog_core::ids::{ConnId, PartitionId};
use seedlog_core::image::Image;
use seedlog_core::metadata::shard_of;
use seedlog_core::shard::Shard;

use crate::event::Partition;

/// The first feature level at which brokers request high watermarks from each other. An older build closes the link
/// when it receives that message.
const PEER_QUERY_LEVEL: i16 = 4;

/// The queries for which one shard still awaits a response.
#[derive(Debug, Default)]
pub struct PendingQueries {
    calls: BTreeMap<ConnId, Sender<Response>>,
    /// Identifies the latest request for high watermarks. Only one scrape runs at a time.
    token: u64,
    in_flight: usize,
    high_watermarks: Option<Sender<(Partition, i64)>>,
}

/// The shard that knows this partition's high watermark: an in-sync replica on this broker, or else the leader.
fn holder(shard: &Shard, image: &Image, id: PartitionId) -> Option<Address> {
    let (config, state) = (shard.config(), image.partition(id)?);
    if state.isr.contains(&config.node) || image.level() < PEER_QUERY_LEVEL {
        return Some(Address {
            node: config.node,
            incarnation: 0,
            shard: shard_of(id, config.shards),
        });
    }
    let leader = image.unfenced(state.leader)?;
    Some(Address {
        node: leader.node,
        incarnation: leader.incarnation,
        shard: shard_of(id, leader.shards),
    })
}

impl PendingQueries {
    /// Registers that the response on this connection goes to the metrics port.
    pub fn register(&mut self, conn: ConnId, caller: Sender<Response>) {
        self.calls.insert(conn, caller);
    }

    /// Removes and returns the waiting scrape, if this connection belongs to one.
    pub fn take_caller(&mut self, conn: ConnId) -> Option<Sender<Response>> {
        self.calls.remove(&conn)
    }

    /// Starts a query for high watermarks. Returns the datagrams to send.
    pub fn request_high_watermarks(
        &mut self,
        shard: &Shard,
        partitions: Vec<Partition>,
        sender: Sender<(Partition, i64)>,
    ) -> Vec<Datagram> {
        let mut requests = BTreeMap::<Address, Vec<HighWatermark>>::new();
        for (name, index) in partitions {
            let found = shard.image().and_then(|image| {
                let id = PartitionId {
                    topic: *image.names().get(&name)?,
                    index: index as u32,
                };
                Some((holder(shard, image, id)?, id))
            });
            if let Some((holder, id)) = found {
                requests
                    .entry(holder)
                    .or_default()
                    .push(HighWatermark { id, offset: -1 });
            }
        }
        (self.token, self.in_flight) = (self.token + 1, requests.len());
        self.high_watermarks = (!requests.is_empty()).then_some(sender);
        let from = Address {
            node: shard.config().node,
            incarnation: 0,
            shard: shard.config().shard.0,
        };
        let token = self.token;
        let each = requests.into_iter().map(|(to, partitions)| Datagram {
            from,
            to,
            message: PeerMessage::HighWatermarksWanted(HighWatermarks { token, partitions }),
        });
        each.collect()
    }

    /// Handles a datagram about high watermarks, and adds any response to `out`. Returns any other datagram unchanged.
    pub fn handle_datagram(
        &mut self,
        shard: &Shard,
        datagram: Box<Datagram>,
        out: &mut Vec<Datagram>,
    ) -> Option<Box<Datagram>> {
        match &datagram.message {
            PeerMessage::HighWatermarksWanted(request) => out.push(Datagram {
                from: datagram.to,
                to: datagram.from,
                message: PeerMessage::HighWatermarks(local_high_watermarks(shard, request)),
            }),
            PeerMessage::HighWatermarks(response) => self.on_response(shard, response),
            _ => return Some(datagram),
        }
        None
    }

    fn on_response(&mut self, shard: &Shard, response: &HighWatermarks) {
        let (Some(sender), Some(image), true) = (
            &self.high_watermarks,
            shard.image(),
            response.token == self.token,
        ) else {
            return;
        };
        for it in response.partitions.iter().filter(|it| it.offset >= 0) {
            if let Some(topic) = image.topic_of(it.id) {
                // The scrape may have timed out.
                let _ = sender.send(((topic.name().into(), it.id.index as i32), it.offset));
            }
        }
        self.in_flight -= 1;
        self.high_watermarks.take_if(|_| self.in_flight == 0);
    }
}

fn local_high_watermarks(shard: &Shard, request: &HighWatermarks) -> HighWatermarks {
    let mut offsets = BTreeMap::from_iter(request.partitions.iter().map(|it| (it.id, -1)));
    for replica in shard.replicas().take_while(|_| shard.is_ready()) {
        offsets
            .entry(replica.log().id())
            .and_modify(|it| *it = replica.high_watermark());
    }
    let each = offsets
        .into_iter()
        .map(|(id, offset)| HighWatermark { id, offset });
    HighWatermarks {
        token: request.token,
        partitions: each.collect(),
    }
}
