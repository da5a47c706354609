//! The configs under which a leader may have decided. An operator changes them while the workers run.

use std::collections::BTreeMap;

use seedlog_core::image::Image;

use crate::cluster::check::versions::Versions;
use crate::cluster::scenario::workload::QUEUE_GROUPS;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Configs {
    pub lock_ms: u64,
    pub deliveries: u64,
    pub locks: u64,
    pub backoff_ms: u64,
    pub backoff_max_ms: u64,
}

impl Configs {
    /// Returns `None` until the operator has configured the group.
    fn of(image: &Image, group: &str) -> Option<Configs> {
        let set = image.group_configs().get(group)?;
        let number = |key| set.iter().find(|it| it.key == key)?.value.parse().ok();
        Some(Configs {
            lock_ms: number("share.record.lock.duration.ms")?,
            deliveries: number("share.delivery.count.limit")?,
            locks: number("share.partition.max.record.locks")?,
            backoff_ms: number("share.retry.backoff.ms").unwrap_or(0),
            backoff_max_ms: number("share.retry.backoff.max.ms").unwrap_or(0),
        })
    }

    /// The time for which a record stays away after so many failed attempts.
    pub fn delay_ms(&self, attempts: i16) -> u64 {
        (self.backoff_ms << (attempts - 1).min(20)).min(self.backoff_max_ms.max(self.backoff_ms))
    }
}

/// The configs of the workers' groups, by metadata offset.
#[derive(Clone, Debug, Default)]
pub struct ConfigHistory(BTreeMap<&'static str, Versions<i64, Configs>>);

impl ConfigHistory {
    /// Records the configs in the newest metadata.
    pub fn note(&mut self, image: &Image) {
        for group in QUEUE_GROUPS {
            let versions = self.0.entry(group).or_default();
            if let Some(new) = Configs::of(image, group).filter(|it| versions.last() != Some(it)) {
                versions.push(image.offset(), new);
            }
        }
    }

    /// The lowest and the highest value of a config that a group has had from this metadata offset on.
    pub(super) fn range(
        &self,
        group: &str,
        from: i64,
        value: impl Fn(&Configs) -> u64,
    ) -> std::ops::RangeInclusive<u64> {
        let versions = &self.0[group];
        let later = versions.since(from + 1).iter().map(|(_, it)| it);
        let all = versions
            .before(from + 1)
            .into_iter()
            .chain(later)
            .map(value);
        let (low, high) = all.fold((u64::MAX, 0), |(low, high), it| (low.min(it), high.max(it)));
        // A shard that lags behind the first configs uses the defaults.
        if versions.before(from + 1).is_none() {
            return low..=u64::MAX;
        }
        low..=high
    }
}
