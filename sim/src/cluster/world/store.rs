//! The simulated remote store: a map of objects, and its faults.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::contract::{
    RemoteConfig, RemoteDone, RemoteError, RemoteOpId, RemoteRequest, RemoteResult,
};

use super::node::ShardAddress;
use crate::cluster::scenario::plan::Kind;
use crate::cluster::scenario::workload::TieringPlan;

/// The time after which the driver gives an operation up.
pub const DEADLINE_US: u64 = 3_000_000;
/// The longest time for which an operation may still take effect after that.
pub const LATE_US: u64 = 1_000_000;
/// The longest time of a message to or from a healthy store.
pub(super) const LATENCY_US: u64 = 3_000;
const KEYS_IN_LISTING: usize = 7;

pub type Objects = BTreeMap<String, Bytes>;

/// An operation on its way to the store.
#[derive(Clone, Debug)]
pub struct Operation {
    pub(super) place: ShardAddress,
    pub(super) op: RemoteOpId,
    pub(super) request: RemoteRequest,
    pub(super) is_private: bool,
    pub(super) outcome: Outcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Sound,
    /// The shard gets an error, although the operation takes effect.
    Unknown,
    /// A Put stores other bytes, or a Get returns them. The number chooses the damage.
    Damaged(u64),
}

#[derive(Clone, Debug, Default)]
pub struct Store {
    pub objects: Objects,
    /// The objects that were deleted with their archive.
    pub(super) emptied: Objects,
    /// The objects that nodes with a wrong configuration have put elsewhere.
    pub(super) private: BTreeMap<usize, Objects>,
    /// Each fault's kind, its end, and the bit mask of the nodes that it strikes.
    pub(super) faults: Vec<(Kind, u64, u8)>,
    /// The time until which a fault may explain a failed operation.
    pub failing_until_us: u64,
}

impl TieringPlan {
    pub fn remote_config(&self) -> RemoteConfig {
        let mut config = RemoteConfig::default();
        (config.object_bytes, config.chunk_bytes) = (self.object_bytes, self.chunk_bytes);
        config.page_entries = self.page_entries as usize;
        config.cache_bytes = self.cache_kib << 10;
        config.upload_interval_ms = self.upload_ms;
        config.collect_interval_ms = 2_000;
        config.late_put_ms = (DEADLINE_US + LATE_US) / 1_000 + 200;
        config
    }
}

/// Flips this bit of a byte, or cuts the end off.
fn damaged(bytes: &[u8], value: u64, bit: u8) -> Bytes {
    let mut bytes = bytes.to_vec();
    let at = (value as usize / 2) % bytes.len().max(1);
    match bytes.get_mut(at).filter(|_| value.is_multiple_of(2)) {
        Some(byte) => *byte ^= 1 << bit,
        None => bytes.truncate(at),
    }
    bytes.into()
}

pub(super) fn run(
    objects: &mut Objects,
    request: &RemoteRequest,
    outcome: Outcome,
) -> RemoteResult {
    // A Get that undid the damage of a Put would vouch for bytes that the store does not have. Nothing can detect that.
    let bit = u8::from(matches!(request, RemoteRequest::Get { .. }));
    let pass = |bytes: Bytes| match outcome {
        Outcome::Damaged(value) => damaged(&bytes, value, bit),
        _ => bytes,
    };
    match request {
        RemoteRequest::Put { key, pieces } => {
            drop(objects.insert(key.clone(), pass(pieces.concat().into())))
        }
        RemoteRequest::Get { key, range } => {
            let bytes = objects.get(key).ok_or(RemoteError::Absent)?;
            let within = |at: u64| bytes.len().min(at as usize);
            let range = range.clone().unwrap_or(0..u64::MAX);
            return Ok(RemoteDone::Data(pass(
                bytes.slice(within(range.start)..within(range.end)),
            )));
        }
        RemoteRequest::List { prefix, after } => {
            let all = objects.range(prefix.clone()..).map(|(key, _)| key);
            let mut all = all
                .take_while(|it| it.starts_with(prefix))
                .filter(|it| Some(*it) > after.as_ref());
            let keys = all.by_ref().take(KEYS_IN_LISTING).cloned().collect();
            let is_last = all.next().is_none();
            return Ok(RemoteDone::Keys { keys, is_last });
        }
        _ => drop(objects.remove(request.key())),
    }
    Ok(RemoteDone::Done)
}

impl Store {
    /// Returns the store for a copy of the world, without faults. Metadata that goes back cannot bring a deleted archive
    /// back, so the operator does that.
    pub fn healed(&self) -> Store {
        let mut objects = self.objects.clone();
        objects.extend(self.emptied.clone());
        Store {
            objects,
            failing_until_us: self.failing_until_us,
            ..Store::default()
        }
    }

    /// Returns the end of the faults of this kind that strike this node now.
    pub(super) fn fault_until(&self, kind: Kind, node: usize, now_us: u64) -> Option<u64> {
        let striking = self
            .faults
            .iter()
            .filter(|it| it.0 == kind && it.2 & 1 << node != 0);
        striking.map(|it| it.1).max().filter(|it| now_us < *it)
    }
}
