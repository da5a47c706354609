//! Addresses, sends and repeats the datagrams between coordinators and the leaders of partitions.

use crate::contract::ShardMessage;
use crate::contract::peer::{Address, Datagram, PeerMessage};
use crate::ids::{NodeId, PartitionId, ShardId};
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
