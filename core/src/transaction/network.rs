//! Finds the coordinators of transactions, and sends markers.

use std::collections::BTreeMap;

use crate::contract::peer::{Address, CoordinatorPosition, Markers, PartitionMarker, PeerMessage};
use crate::datagrams::{PARTITIONS_PER_DATAGRAM, send};
use crate::group::partition_of;
use crate::ids::PartitionId;
use crate::image::Image;
use crate::turn::Turn;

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
