//! The clients' view of consumer groups: the owner of each partition, and the committed offsets.

use std::collections::BTreeMap;

use seedlog_core::ids::PartitionId;

use crate::cluster::report::findings::{Verdict, require};

/// The owner and the offsets of one partition in one group.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// The last assigned member, unless it has revoked the partition, and the time by which it stops consuming.
    owner: Option<(usize, u64)>,
    /// The highest offset whose commit was sent. `committed` is the highest whose commit was acknowledged or read.
    pub sent: i64,
    pub committed: i64,
}

/// The combined knowledge of one group's members.
#[derive(Clone, Debug, Default)]
pub struct Group {
    pub partitions: BTreeMap<PartitionId, Progress>,
}

impl Group {
    /// Returns a partition in `ids` that a member other than `member` still owns, and that owner.
    pub fn contested(
        &self,
        member: usize,
        ids: &[PartitionId],
        now_us: u64,
    ) -> Option<(PartitionId, usize)> {
        ids.iter().find_map(|id| {
            let (owner, until_us) = self.partitions.get(id)?.owner?;
            (owner != member && now_us < until_us).then_some((*id, owner))
        })
    }

    /// Records that `member` owns exactly these partitions, until `until_us` at the latest.
    ///
    /// Returns how many of them it has taken over from a member that never revoked them.
    pub fn assign(&mut self, member: usize, ids: &[PartitionId], until_us: u64) -> u64 {
        self.revoke(member);
        let owners = ids.iter().map(|id| {
            let progress = self.partitions.entry(*id).or_default();
            progress.owner.replace((member, until_us))
        });
        owners.flatten().count() as u64
    }

    pub fn revoke(&mut self, member: usize) {
        for progress in self.partitions.values_mut() {
            progress.owner.take_if(|it| it.0 == member);
        }
    }

    /// Checks and records a committed offset that the coordinator has returned. -1 stands for none.
    pub fn fetched(&mut self, id: PartitionId, offset: i64) -> Verdict {
        let progress = self.partitions.entry(id).or_default();
        let least = progress.committed;
        let most = progress.sent;
        require!(
            offset.max(0) >= least,
            "commit-lost",
            "the committed offset of {id:?} is {offset}, and {least} was acknowledged"
        );
        require!(
            offset <= most,
            "never-sent",
            "the committed offset of {id:?} is {offset}, and no member has sent more than {most}"
        );
        progress.committed = offset.max(0);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_owner_and_a_wrong_offset_are_rejected() {
        let mut group = Group::default();
        let id = PartitionId::default();
        assert_eq!(
            [10, 15].map(|until_us| group.assign(0, &[id], until_us)),
            [0, 0]
        );
        assert_eq!(group.contested(0, &[id], 14), None);
        assert_eq!(group.contested(1, &[id], 14), Some((id, 0)));
        assert_eq!(group.contested(1, &[id], 15), None);
        assert_eq!(group.assign(1, &[id], 25), 1);
        let progress = group.partitions.entry(id).or_default();
        (progress.committed, progress.sent) = (5, 8);
        let rules = [4, 9, 7, 6].map(|it| group.fetched(id, it).err().map(|it| it.0));
        let lost = Some("commit-lost");
        assert_eq!(rules, [lost, Some("never-sent"), None, lost]);
    }
}
