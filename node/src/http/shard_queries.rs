//! Handles the queries of a metrics scrape on a shard's thread.
//!
//! Requests go straight to the core, and high watermarks come over the peer links. The client port is not used, because
//! a broker may be unable to reach the advertised addresses.

use std::collections::BTreeMap;
use std::sync::mpsc::Sender;

use seedlog_core::api::Response;
use seedlog_core::contract::peer::{Address, Datagram, HighWatermark, HighWatermarks, PeerMessage};
use seedlog_core::ids::{ConnId, PartitionId};
use seedlog_core::metadata::{shard_of, Image};
use seedlog_core::shard::Shard;

use crate::server::event::Partition;

/// The first feature level at which brokers request high watermarks from each other. An older build closes the link
/// when it receives that message.
const ASKED_OF_PEERS_SINCE: i16 = 4;

/// The queries for which one shard still awaits a response.
#[derive(Debug, Default)]
pub struct Inquiries {
    calls: BTreeMap<ConnId, Sender<Response>>,
    /// Identifies the latest request for high watermarks. Only one scrape runs at a time.
    token: u64,
    unanswered: usize,
    high_watermarks: Option<Sender<(Partition, i64)>>,
}

/// The shard that knows this partition's high watermark: an in-sync replica on this broker, or else the leader.
fn holder(shard: &Shard, image: &Image, id: PartitionId) -> Option<Address> {
    let (config, state) = (shard.config(), image.partition(id)?);
    if state.isr.contains(&config.node) || image.level() < ASKED_OF_PEERS_SINCE {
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

impl Inquiries {
    /// Registers that the response on this connection goes to the metrics port.
    pub fn call(&mut self, conn: ConnId, caller: Sender<Response>) {
        self.calls.insert(conn, caller);
    }

    /// Removes and returns the waiting scrape, if this connection belongs to one.
    pub fn caller(&mut self, conn: ConnId) -> Option<Sender<Response>> {
        self.calls.remove(&conn)
    }

    /// Starts a query for high watermarks. Returns the datagrams to send.
    pub fn ask(
        &mut self,
        shard: &Shard,
        partitions: Vec<Partition>,
        answers: Sender<(Partition, i64)>,
    ) -> Vec<Datagram> {
        let mut questions = BTreeMap::<Address, Vec<HighWatermark>>::new();
        for (name, index) in partitions {
            let found = shard.image().and_then(|image| {
                let id = PartitionId {
                    topic: *image.names().get(&name)?,
                    index: index as u32,
                };
                Some((holder(shard, image, id)?, id))
            });
            if let Some((holder, id)) = found {
                questions
                    .entry(holder)
                    .or_default()
                    .push(HighWatermark { id, offset: -1 });
            }
        }
        (self.token, self.unanswered) = (self.token + 1, questions.len());
        self.high_watermarks = Some(answers).filter(|_| !questions.is_empty());
        let from = Address {
            node: shard.config().node,
            incarnation: 0,
            shard: shard.config().shard.0,
        };
        let token = self.token;
        let each = questions.into_iter().map(|(to, partitions)| Datagram {
            from,
            to,
            message: PeerMessage::HighWatermarksWanted(HighWatermarks { token, partitions }),
        });
        each.collect()
    }

    /// Handles a datagram about high watermarks, and adds any response to `out`. Returns any other datagram unchanged.
    pub fn hear(
        &mut self,
        shard: &Shard,
        datagram: Box<Datagram>,
        out: &mut Vec<Datagram>,
    ) -> Option<Box<Datagram>> {
        match &datagram.message {
            PeerMessage::HighWatermarksWanted(question) => out.push(Datagram {
                from: datagram.to,
                to: datagram.from,
                message: PeerMessage::HighWatermarks(answer(shard, question)),
            }),
            PeerMessage::HighWatermarks(answer) => self.answered(shard, answer),
            _ => return Some(datagram),
        }
        None
    }

    fn answered(&mut self, shard: &Shard, answer: &HighWatermarks) {
        let (Some(asker), Some(image), true) = (
            &self.high_watermarks,
            shard.image(),
            answer.token == self.token,
        ) else {
            return;
        };
        for it in answer.partitions.iter().filter(|it| it.offset >= 0) {
            if let Some(topic) = image.topic_of(it.id) {
                // The scrape may have timed out.
                let _ = asker.send(((topic.name().into(), it.id.index as i32), it.offset));
            }
        }
        self.unanswered -= 1;
        self.high_watermarks.take_if(|_| self.unanswered == 0);
    }
}

fn answer(shard: &Shard, question: &HighWatermarks) -> HighWatermarks {
    let mut offsets = BTreeMap::from_iter(question.partitions.iter().map(|it| (it.id, -1)));
    for replica in shard.replicas().take_while(|_| shard.is_ready()) {
        offsets
            .entry(replica.log().id())
            .and_modify(|it| *it = replica.high_watermark());
    }
    let each = offsets
        .into_iter()
        .map(|(id, offset)| HighWatermark { id, offset });
    HighWatermarks {
        token: question.token,
        partitions: each.collect(),
    }
}
