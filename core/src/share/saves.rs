//! Sends the saves of queues to their coordinators, and takes the responses.
//!
//! A queue has one save in flight, which it repeats unchanged. The changes that arrive meanwhile form the next one.

use std::collections::BTreeMap;

use super::Queues;
use super::hosted::{QueueKey, State};
use crate::contract::peer::{PeerMessage, QueueMessage};
use crate::contract::{QueueDatagram, QueueSave, QueueSaved};
use crate::datagrams::{PARTITIONS_PER_DATAGRAM, leader_of, send};
use crate::error_code::ErrorCode;
use crate::group::coordinator_of;
use crate::ids::PartitionId;
use crate::image::share_config::OffsetReset;
use crate::storage::Storage;
use crate::turn::Turn;

/// A datagram takes no further save once it has so many bytes.
const DATAGRAM_BYTES: u64 = 256 << 10;

fn send_to_coordinator(turn: &mut Turn, coordinator: PartitionId, all: Vec<QueueSave>) {
    // Until the first share group, the cluster may still go back to builds that know no such datagram.
    let Some((to, coordinator_epoch)) =
        leader_of(turn, coordinator).filter(|_| turn.image.has_share_groups())
    else {
        return;
    };
    let mut all = all.into_iter().peekable();
    while all.peek().is_some() {
        let (mut saves, mut bytes) = (Vec::new(), 0);
        while let Some(save) =
            all.next_if(|_| bytes < DATAGRAM_BYTES && saves.len() < PARTITIONS_PER_DATAGRAM)
        {
            bytes += save.bytes();
            saves.push(save);
        }
        let message = QueueDatagram {
            coordinator_epoch,
            saves,
            ..Default::default()
        };
        send(turn, to, PeerMessage::Queues(QueueMessage(message)));
    }
}

impl Queues {
    pub(super) fn send_saves(&mut self, turn: &mut Turn, storage: &Storage, due: Vec<QueueKey>) {
        let mut by_coordinator = BTreeMap::<PartitionId, Vec<QueueSave>>::new();
        for key in due {
            let (replica, token) = (self.leading(turn, storage, &key), self.next_number());
            if let (Ok(replica), Some(hosted)) = (replica, self.all.get_mut(&key)) {
                let save =
                    hosted.next_save(&key, replica, token, &mut self.draws, self.clock.time());
                if let Some(coordinator) = coordinator_of(turn.image, &key.group) {
                    by_coordinator.entry(coordinator).or_default().push(save);
                }
            }
        }
        for (coordinator, saves) in by_coordinator {
            send_to_coordinator(turn, coordinator, saves);
        }
    }

    /// Takes a coordinator's response to one save. `is_full` says that it is out of memory.
    pub fn saved(
        &mut self,
        turn: &mut Turn,
        storage: &Storage,
        response: &QueueSaved,
        is_full: bool,
    ) {
        let now = self.begin(turn);
        let key = QueueKey {
            id: response.id,
            group: response.group[..].into(),
        };
        let replica = self.leading(turn, storage, &key);
        let (Ok(replica), Some(hosted)) = (replica, self.all.get_mut(&key)) else {
            return;
        };
        if hosted.saved(response, is_full, now, &mut self.report) {
            self.void_requests(turn, &key);
            let generation = self.next_number();
            if let Some(hosted) = self.all.get_mut(&key) {
                hosted.adopt(turn, response, replica, generation);
                hosted.refresh(turn, &key, replica, now, &mut self.report);
                if matches!(hosted.state, State::Starting) {
                    // The group has begun on the topic before any record of an added partition (KAFKA-20742).
                    let reset = if response.is_added && !planted!(turn, AddedPartitionStartsAtEnd) {
                        OffsetReset::Earliest
                    } else {
                        hosted.config.offset_reset
                    };
                    self.start_lookup(turn, &key, reset, replica);
                }
            }
        }
        while let Some(waiter) = self.all.get_mut(&key).and_then(|it| it.next_saved_waiter()) {
            self.part_ended(turn, waiter, ErrorCode::None);
        }
        self.touched.insert(key);
    }
}
