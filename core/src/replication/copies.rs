//! Fetches batches from other replicas to repair a damaged segment, and serves such requests. Any replica may ask any
//! other, with or without a leader.
//!
//! A response names its request, so there is no session: a lost request is repeated to the next peer. A peer that
//! cannot read a batch sends nothing. It never sends the following batches, as that would look like a gap left by
//! compaction.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::contract::peer::*;
use crate::disk::DiskResult;
use crate::ids::{NodeId, OpId, OpOwner, PartitionId};
use crate::log::{ColdRead, ReadPlan, SegmentVerifier, Verified};
use crate::metadata::{METADATA, shard_of};
use crate::partition::Replica;
use crate::storage::{Storage, piece_bytes};
use crate::time::Instant;
use crate::turn::Turn;

/// How long a repair waits for a peer before it tries the next one. It tries each peer `ATTEMPTS` times.
const RESPONSE_MS: u64 = 400;
const ATTEMPTS: usize = 4;

/// Requests copies of batches for this shard's repairs.
#[derive(Clone, Debug, Default)]
pub struct CopyFetcher {
    wanted: Option<CopyWanted>,
    /// The peers that are left to try. The first gets its request at `request_at`.
    peers: VecDeque<Address>,
    request_at: Instant,
    /// The peer that got the last request.
    awaited: Option<NodeId>,
    /// The peer that last sent batches. It is tried first.
    last_source: Option<NodeId>,
    responses: Vec<Copied>,
    quorum_nodes: BTreeSet<NodeId>,
}

/// The shards of other brokers that may have this log. A broker that cannot read its metadata relies on `quorum_nodes`.
fn peers(turn: &Turn, id: PartitionId, quorum_nodes: &BTreeSet<NodeId>) -> Vec<Address> {
    let members = turn.image.members();
    let nodes: BTreeSet<NodeId> = match id {
        // An older build closes the connection when it gets an unknown message.
        _ if turn.has_metadata() && turn.image.level() < 2 => BTreeSet::new(),
        METADATA => {
            let known = members.keys().chain(&turn.config.voters);
            known.chain(quorum_nodes).copied().collect()
        }
        _ => {
            let state = turn.image.partition(id);
            state.iter().flat_map(|it| &it.replicas).copied().collect()
        }
    };
    let address = |node| {
        let shard = if id == METADATA {
            QUORUM_SHARD
        } else {
            shard_of(id, members.get(&node)?.shards)
        };
        (node != turn.config.node).then_some(Address {
            node,
            incarnation: 0,
            shard,
        })
    };
    nodes.into_iter().filter_map(address).collect()
}

impl CopyFetcher {
    /// Records that this node takes part in the metadata quorum.
    pub fn add_quorum_node(&mut self, node: NodeId) {
        self.quorum_nodes.insert(node);
    }

    pub fn receive(&mut self, turn: &Turn, from: NodeId, copy: Copied) {
        if self.wanted == Some(copy.asked) {
            self.peers.retain(|it| it.node != from);
            self.last_source = (!copy.batches.is_empty()).then_some(from);
            self.responses.push(copy);
            if self.awaited == Some(from) {
                self.request_at = turn.now.mono;
            }
        }
    }

    pub fn take_responses(&mut self) -> Vec<Copied> {
        std::mem::take(&mut self.responses)
    }

    /// Requests `wanted` from the next peer, if that is due. Returns false if no peer is left.
    pub fn request(&mut self, turn: &mut Turn, me: Address, wanted: Option<CopyWanted>) -> bool {
        let is_new = std::mem::replace(&mut self.wanted, wanted) != wanted;
        let Some(wanted) = wanted.filter(|_| is_new || self.request_at <= turn.now.mono) else {
            return true;
        };
        if is_new {
            let mut peers = peers(turn, wanted.id, &self.quorum_nodes);
            peers.sort_by_key(|it| {
                let is_fenced = turn.image.unfenced(it.node).is_none();
                (is_fenced, Some(it.node) != self.last_source)
            });
            planted!(turn, RepairAsksOnePeer => peers.truncate(1));
            self.peers = peers.repeat(ATTEMPTS).into();
        }
        let Some(peer) = self.peers.pop_front() else {
            self.wanted = None;
            return false;
        };
        self.awaited = Some(peer.node);
        self.request_at = turn.after_ms(RESPONSE_MS);
        turn.send(me, peer, PeerMessage::CopyWanted(wanted));
        true
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.wanted.and(Some(self.request_at))
    }
}

/// A peer's request for a copy, with the state of its read.
#[derive(Clone, Debug)]
struct CopyRequest {
    to: Address,
    wanted: CopyWanted,
    verifier: SegmentVerifier,
    read: Option<(OpId, ColdRead)>,
    found: Verified,
}

impl CopyRequest {
    /// Returns the response, or starts the disk read that it needs first.
    fn response(&mut self, turn: &mut Turn, replica: Option<&Replica>) -> Option<Copied> {
        let mut copy = Copied {
            asked: self.wanted,
            ..Copied::default()
        };
        let Some(replica) = replica.filter(|it| !it.is_quarantined()) else {
            return Some(copy);
        };
        let log = replica.log();
        (copy.start, copy.high_watermark) = (log.start(), replica.high_watermark());
        // A staged log start counts too: the batch that leads a follower over a gap lies below it.
        let lacks = self.wanted.offset < log.start().max(log.pending_start());
        match std::mem::replace(&mut self.found, Verified::Nothing) {
            _ if lacks
                || (planted!(turn, DamagedReplicaServesNoCopy) && !log.faulty().is_empty()) => {}
            Verified::Faulty(_) => {}
            Verified::Whole(_, batches) => copy.batches = batches,
            Verified::Nothing => {
                if let Some(read) = self.verifier.next_read(log) {
                    self.read = Some((turn.disk_for(OpOwner::Replication, read.request()), read));
                    return None;
                }
                let from = self.verifier.offset();
                let max_bytes = piece_bytes(turn.config) as usize;
                let tail = log.below(log.end()).read(from, max_bytes, true);
                if let Ok(ReadPlan::Records(batches)) = tail {
                    copy.batches = batches;
                }
            }
        }
        Some(copy)
    }
}

/// Serves peers' requests for copies, one at a time for each shard of a peer.
#[derive(Clone, Debug, Default)]
pub struct CopyServer {
    requests: BTreeMap<(NodeId, u16), CopyRequest>,
}

impl CopyServer {
    pub fn receive(&mut self, turn: &Turn, to: Address, wanted: CopyWanted) {
        let verifier = SegmentVerifier::new(wanted.offset, piece_bytes(turn.config));
        self.requests
            .entry((to.node, to.shard))
            .or_insert(CopyRequest {
                to,
                wanted,
                verifier,
                read: None,
                found: Verified::Nothing,
            });
    }

    /// Starts the next disk reads, and sends the responses that are complete.
    pub fn send(&mut self, turn: &mut Turn, storage: &Storage, me: Address) {
        if self.requests.is_empty() {
            return;
        }
        self.requests.retain(|_, request| {
            let copy = request
                .read
                .is_none()
                .then(|| request.response(turn, storage.replica(request.wanted.id)))
                .flatten();
            copy.map(|it| turn.send(me, request.to, PeerMessage::Copied(it)))
                .is_none()
        });
    }

    pub fn reads(&self, op: OpId) -> Option<PartitionId> {
        let mut requests = self.requests.values();
        let request = requests.find(|it| it.read.as_ref().is_some_and(|(own, _)| *own == op));
        request.map(|it| it.wanted.id)
    }

    pub fn read_done(&mut self, replica: Option<&mut Replica>, op: OpId, result: DiskResult) {
        let mut requests = self.requests.values_mut();
        let done = requests.find_map(|it| Some((it.read.take_if(|(own, _)| *own == op)?.1, it)));
        let (Some((read, request)), Some(log)) = (done, replica.map(Replica::log_mut)) else {
            return;
        };
        request.found = request.verifier.read_done(log, &read, result);
        if let Verified::Faulty(range) = request.found {
            log.suspect(range);
            if planted!(log, CopySkipsUnreadableBatch) {
                request.verifier.skip_to(range.to);
                request.found = Verified::Nothing;
            }
        }
    }
}
