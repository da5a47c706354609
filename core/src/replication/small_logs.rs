//! A compact model of logs for the model checks: a log is the list of its records' epochs, all durable. Every operation
//! on one is computed by a real [`Replica`].

use std::collections::BTreeMap;

use super::position::{compare_position, is_match, position_of};
use crate::batch::{BatchSpec, build_batch, place};
use crate::config::Knobs;
use crate::ids::{NodeId, Uuid};
use crate::image::TopicConfig;
use crate::log::Log;
use crate::metadata::METADATA;
use crate::partition::{Leadership, Replica, Watermark};

/// A cache of real logs, by their records' epochs.
pub struct SmallLogs {
    knobs: Knobs,
    made: BTreeMap<Vec<i32>, Log>,
}

impl SmallLogs {
    pub fn new(knobs: Knobs) -> SmallLogs {
        SmallLogs {
            knobs,
            made: BTreeMap::new(),
        }
    }

    fn real(&mut self, epochs: &[i32]) -> &Log {
        self.made.entry(epochs.to_vec()).or_insert_with(|| {
            let mut log = Log::empty(METADATA, Uuid::ZERO, String::new());
            log.configure(TopicConfig::default(), self.knobs);
            for (offset, epoch) in (0..).zip(epochs) {
                let (_, header, records) = place(
                    &build_batch(BatchSpec::plain(0), &[(None, &[])]),
                    offset,
                    *epoch,
                    None,
                );
                assert!(
                    log.append_replicated(offset, &[header, records].concat().into(), 0)
                        .is_ok()
                );
            }
            log.made_durable(log.position());
            log
        })
    }

    /// Returns a follower's log after one response of its leader, which carries at most one record.
    pub fn pulled(&mut self, follower: &[i32], leader: &[i32], epoch: i32) -> Vec<i32> {
        let position = position_of(self.real(follower), epoch);
        let response = compare_position(self.real(leader), position, false);
        if is_match(&response) {
            follower
                .iter()
                .chain(
                    leader
                        .get(follower.len())
                        .filter(|it| Some(*it) >= follower.last()),
                )
                .copied()
                .collect()
        } else {
            follower[..self
                .real(follower)
                .shared_end(response.diverging_epoch, response.diverging_end)
                as usize]
                .into()
        }
    }

    /// The end of a follower's log, if its leader finds that log to be a prefix of its own.
    pub fn verified(&mut self, follower: &[i32], leader: &[i32], epoch: i32) -> Option<i64> {
        let position = position_of(self.real(follower), epoch);
        is_match(&compare_position(self.real(leader), position, false)).then_some(position.end)
    }

    /// Builds a leader with this log and the high watermark `committed`, and reports the followers' ends to it.
    pub fn leader<'a>(
        &mut self,
        log: &[i32],
        leadership: Leadership,
        committed: i64,
        followers: impl Iterator<Item = (NodeId, &'a [i32])>,
    ) -> Replica {
        let epoch = leadership.epoch;
        let mut replica = Replica::new(
            self.real(&log[..log.partition_point(|it| *it < epoch)])
                .clone(),
        );
        replica.lead(leadership.clone());
        *replica.log_mut() = self.real(log).clone();
        replica.log_mut().advance_committed(committed);
        replica.lead(leadership);
        for (node, follower) in followers {
            if let Some(offset) = self.verified(follower, log, epoch) {
                replica.receive_watermark(node, Watermark { epoch, offset });
            }
        }
        replica
    }
}
