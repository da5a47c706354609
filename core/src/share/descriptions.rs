//! Tells a gateway what only a leader knows of queues: where their logs end, and who holds their locks.

use super::Queues;
use super::hosted::QueueKey;
use crate::api::OpenOffsets;
use crate::contract::peer::{Address, PeerMessage, QueueMessage};
use crate::contract::{LogBounds, QueueDatagram, QueueDescription};
use crate::datagrams::send;
use crate::storage::Storage;
use crate::turn::Turn;

impl Queues {
    /// Responds to a datagram with `bounds_wanted`.
    pub fn describe(
        &mut self,
        turn: &mut Turn,
        storage: &Storage,
        to: Address,
        request: &QueueDatagram,
    ) {
        let (now, wanted) = (self.begin(turn), &request.bounds_wanted);
        let bounds = wanted.iter().map(|it| match storage.replica(it.id) {
            Some(replica) if replica.leader_epoch() >= 0 => LogBounds {
                id: it.id,
                start: replica.start(),
                high_watermark: replica.high_watermark(),
            },
            _ => *it,
        });
        let group = request.group.as_deref().map(Into::into);
        let descriptions = wanted.iter().filter_map(|LogBounds { id, .. }| {
            let key = QueueKey::new(*id, group.as_ref()?);
            let hosted = self.all.get_mut(&key)?;
            hosted.refresh_config(turn, &key, now);
            self.touched.insert(key);
            let ranges = hosted.queue()?.describe(now);
            let ranges = ranges.take(OpenOffsets::listed_for(wanted.len())).collect();
            Some(QueueDescription { id: *id, ranges })
        });
        let message = QueueDatagram {
            token: request.token,
            bounds: bounds.collect(),
            descriptions: descriptions.collect(),
            ..Default::default()
        };
        send(turn, to, PeerMessage::Queues(QueueMessage(message)));
    }
}
