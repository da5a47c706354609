//! Addresses, sends and repeats the datagrams of transactions.

use std::collections::BTreeMap;

use crate::contract::peer::{
    Address, CoordinatorPosition, Datagram, Markers, PartitionMarker, PeerMessage,
};
use crate::contract::ShardMessage;
use crate::group::partition_of;
use crate::ids::{NodeId, PartitionId, ShardId};
use crate::image::Image;
use crate::metadata::shard_of;
use crate::turn::Turn;

/// The most partitions that one datagram names.
pub const PARTITIONS_PER_DATAGRAM: usize = 1_000;

/// The growing waits between the copies of a datagram.
pub type Backoff = crate::time::Backoff<50, 1_000>;

fn address_of(turn: &Turn, node: NodeId, shard: impl Fn(u16) -> u16) -> Option<Address> {
    let member = turn.image.members().get(&node)?;
    Some(Address {
        node,
        incarnation: member.incarnation,
        shard: shard(member.shards),
    })
}

fn own_address(turn: &Turn) -> Option<Address> {
    address_of(turn, turn.config.node, |_| turn.config.shard.0)
}

/// Whether a datagram was meant for this shard of this process. Tokens begin anew at each start.
pub fn is_for_this_shard(turn: &Turn, datagram: &Datagram) -> bool {
    own_address(turn) == Some(datagram.to)
}

/// The shard that leads this partition, and its leader epoch.
pub fn leader_of(turn: &Turn, id: PartitionId) -> Option<(Address, i32)> {
    let state = turn.image.partition(id)?;
    let address = address_of(turn, state.leader, |shards| shard_of(id, shards))?;
    Some((address, state.leader_epoch))
}

/// Whether this broker leads the partition in this epoch.
pub fn leads(turn: &Turn, id: PartitionId, epoch: i32) -> bool {
    let state = turn.image.partition(id);
    state.is_some_and(|it| (it.leader, it.leader_epoch) == (turn.config.node, epoch))
}

/// The partition of `__transaction_state` that holds this transactional id.
pub fn coordinator_of(image: &Image, id: &str) -> Option<PartitionId> {
    let (topic, known) = image.transactions_topic()?;
    let index = partition_of(id, known.partitions());
    Some(PartitionId { topic, index })
}

/// The partition of `__transaction_state` that this position is in.
pub fn coordinator_at(image: &Image, position: CoordinatorPosition) -> Option<PartitionId> {
    let (topic, _) = image.transactions_topic()?;
    let index = position.index;
    Some(PartitionId { topic, index })
}

/// Whether the position is one of the current coordinator. Ignoring all others fences an old coordinator.
pub fn is_current(image: &Image, position: CoordinatorPosition) -> bool {
    let state = coordinator_at(image, position).and_then(|id| image.partition(id));
    state.is_some_and(|it| it.leader_epoch == position.epoch)
}

/// Sends a datagram to a shard of this broker or of another.
pub fn send(turn: &mut Turn, to: Address, message: PeerMessage) {
    let Some(from) = own_address(turn) else {
        return;
    };
    if to.node != from.node {
        turn.send(from, to, message);
    } else if to.shard < turn.config.running {
        let datagram = Box::new(Datagram { from, to, message });
        turn.send_to_shard(ShardId(to.shard), ShardMessage::Transaction(datagram));
    }
}

/// Sends markers, or their confirmations, in as few datagrams as possible.
pub fn send_markers(
    turn: &mut Turn,
    by_receiver: BTreeMap<Address, Vec<PartitionMarker>>,
    kind: fn(Markers) -> PeerMessage,
) {
    for (to, all) in by_receiver {
        for some in all.chunks(PARTITIONS_PER_DATAGRAM) {
            let markers = some.to_vec();
            send(turn, to, kind(Markers { markers }));
        }
    }
}
