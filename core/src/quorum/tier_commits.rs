//! Carries the leaders' proposals of pointers to the controller, and queues them there.
//!
//! `PeerMessage` is released, and can get no further variant. So they travel as a forwarded request with a key that no API
//! has. They get no response: a leader repeats its proposal until the metadata shows it.

use std::collections::BTreeMap;

use crate::codec::{Form, Reader, Wire, Writer};
use crate::contract::CommitTier;
use crate::contract::peer::Forwarded;
use crate::ids::{NodeId, PartitionId, Uuid};
use crate::image::archives::POINTER_BYTES;
use crate::image::{Image, Record};
use crate::metadata::archives;
use crate::turn::Turn;

const KEY: i16 = 10_000;

pub fn encode(epoch: i32, commits: &Vec<CommitTier>) -> Forwarded {
    let mut writer = Writer::new(0, Form::Flexible);
    commits.write(&mut writer);
    Forwarded {
        epoch,
        key: KEY,
        body: writer.into_bytes(),
        ..Forwarded::default()
    }
}

/// Returns `None` for a client's request.
pub fn decode(message: &Forwarded) -> Option<Vec<CommitTier>> {
    (message.key == KEY).then(|| {
        let reader = &mut Reader::new(message.body.clone(), 0, Form::Flexible);
        Wire::read(reader).unwrap_or_default()
    })
}

/// The proposals that the controller has yet to decide: the last one of each partition.
#[derive(Clone, Debug, Default)]
pub struct TierCommits(BTreeMap<(Uuid, PartitionId), (NodeId, CommitTier)>);

impl TierCommits {
    pub fn receive(&mut self, from: NodeId, commits: Vec<CommitTier>) {
        for commit in commits {
            let key = (commit.archive, commit.id);
            // A deposed leader must not displace its successor's proposal.
            if self
                .0
                .get(&key)
                .is_none_or(|(_, it)| it.leader_epoch <= commit.leader_epoch)
            {
                self.0.insert(key, (from, commit));
            }
        }
    }

    /// Decides proposals until their records have about so many bytes.
    pub fn next_records(&mut self, turn: &Turn, image: &Image, bytes: u64) -> Vec<Record> {
        let most = (bytes.min(turn.config.batch_bytes_max() / 2) / POINTER_BYTES).max(1);
        let proposed = std::iter::from_fn(|| self.0.pop_first());
        let decided =
            proposed.map(|(_, (from, it))| archives::commit(turn.knobs(), image, from, &it));
        decided
            .filter(|it| !it.is_empty())
            .take(most as usize)
            .flatten()
            .collect()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }
}
