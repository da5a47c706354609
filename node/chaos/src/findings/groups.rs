//! Checks the groups' committed offsets: `skipped` and `stall`.

use std::collections::BTreeMap;
use std::ops::Range;

use seedlog_client::error::ClientError;
use seedlog_client::groups::committed_by;
use seedlog_client::queues::{queues_of, starts};
use seedlog_client::routing::Client;
use seedlog_client::topics::Isolation;
use seedlog_net::consumer::{Offsets, TopicPartition};

use super::finding::{Cause, Finding, Level, Seconds, records};
use crate::history::{Commits, Group, History, Name, Operation, Origin};
use crate::kind::Kind;
use crate::logs::Log;

const NOTES_MAX: usize = 3;

/// Asks once for each group's offsets and each topic's bounds.
struct Lookups<'a> {
    client: &'a mut Client,
    committed: BTreeMap<String, Offsets>,
    logs: BTreeMap<String, Log>,
}

impl Lookups<'_> {
    fn new(client: &mut Client) -> Lookups<'_> {
        Lookups {
            client,
            committed: BTreeMap::new(),
            logs: BTreeMap::new(),
        }
    }

    fn committed(&mut self, group: &str) -> Result<&Offsets, ClientError> {
        if !self.committed.contains_key(group) {
            self.client.find_coordinator(group)?;
            self.committed
                .insert(group.into(), committed_by(self.client, group)?);
        }
        Ok(&self.committed[group])
    }

    /// The lowest offset of each queue that a share group is not done with.
    fn starts(&mut self, group: &str) -> Result<Offsets, ClientError> {
        self.client.find_coordinator(group)?;
        Ok(starts(&queues_of(self.client, group)?))
    }

    /// Visits the offsets that have a record. Markers, aborted and deleted records have none.
    fn read(
        &mut self,
        key: &TopicPartition,
        offsets: Range<i64>,
        mut visit: impl FnMut(i64) -> bool,
    ) -> Result<(), ClientError> {
        if offsets.is_empty() {
            return Ok(());
        }
        let mut log = match self.logs.remove(&key.topic) {
            Some(log) => log,
            None => Log::open(self.client, &key.topic, Isolation::ReadCommitted)?,
        };
        log.read(self.client, key.index, offsets, |it| visit(it.offset))?;
        self.logs.insert(key.topic.clone(), log);
        Ok(())
    }
}

pub fn skipped(client: &mut Client, history: &History) -> Result<Vec<Finding>, ClientError> {
    let (mut lookups, mut findings) = (Lookups::new(client), Vec::new());
    for skip in &history.commits.skips {
        let (Operation::Commit(group), partition) = (&skip.operation, &skip.partition) else {
            continue;
        };
        // The commit may have been aborted, or taken back.
        let kept = lookups
            .committed(group)?
            .get(partition)
            .copied()
            .unwrap_or(0);
        let remedy = "Commit only the offsets of records that the consumer has returned and you have \
                      processed. Look for a seek that runs at each assignment or after an error.";
        let (mut finding, mut count) = (
            Finding::new(Kind::Skipped, String::new(), remedy).of(&skip.origin),
            0,
        );
        let Range { start, end } = skip.offsets;
        for gap in history.fetches.unsent(partition, start..end.min(kept)) {
            lookups.read(partition, gap, |offset| {
                count += 1;
                finding.add_offsets(partition, offset..offset + 1);
                true
            })?;
        }
        finding.summary = format!(
            "{} skipped by group {group}",
            records(count, ["was", "were"])
        );
        finding.evidence = format!(
            "The group moved from offset {start} to {end} of {partition} at {}. No client was sent these records.",
            Seconds(skip.origin.at)
        );
        let before = history.timeline.cause_of(&skip.origin);
        finding.fault = before.as_deref().map(Cause::from);
        findings.extend((count > 0).then_some(finding));
    }
    Ok(findings)
}

/// The groups that the application consumes. One that takes a new group id at each start abandons its earlier groups.
pub fn consumed(commits: &Commits) -> Vec<(&Name, &Group)> {
    let groups = commits.groups.iter().filter(|it| it.1.is_consumed());
    let mut latest = BTreeMap::new();
    for (_, Group { last_request, .. }) in groups.clone() {
        let of_instance = latest.entry(last_request.instance).or_default();
        *of_instance = last_request.incarnation.max(*of_instance);
    }
    let is_latest = |it: &Origin| it.incarnation == latest[&it.instance];
    groups.filter(|it| is_latest(&it.1.last_request)).collect()
}

/// For each group, the offsets that it has yet to commit, if they have a record.
pub type Lags = BTreeMap<Name, BTreeMap<TopicPartition, Range<i64>>>;

/// Finds the groups that have not reached `ends`. A partition counts only once the group has committed in it,
/// or has a queue for it.
pub fn lags(client: &mut Client, commits: &Commits, ends: &Offsets) -> Result<Lags, ClientError> {
    let (mut lookups, mut lags) = (Lookups::new(client), Lags::new());
    for (name, group) in consumed(commits)
        .into_iter()
        .filter(|it| !it.1.offsets.is_empty())
    {
        let positions = if group.is_share {
            lookups.starts(name)?
        } else {
            lookups.committed(name)?.clone()
        };
        for (key, committed) in positions {
            let (offsets, mut has_record) =
                (committed..ends.get(&key).copied().unwrap_or(0), false);
            lookups.read(&key, offsets.clone(), |_| {
                has_record = true;
                false
            })?;
            if has_record && committed >= 0 {
                lags.entry(name.clone()).or_default().insert(key, offsets);
            }
        }
    }
    Ok(lags)
}

/// Says which groups have never committed.
pub fn unchecked(history: &History) -> Vec<String> {
    let groups = consumed(&history.commits).into_iter();
    let silent = groups.filter(|it| !it.1.is_share && it.1.commits == 0);
    let note =
        |(name, _)| format!("group {name} has never committed, so its progress was not checked");
    silent.take(NOTES_MAX).map(note).collect()
}

fn stall(name: &str, group: &Group, lag: u64) -> Finding {
    if group.is_share {
        // Some offsets above the start of a queue may be done.
        let summary = format!("share group {name} has stopped with a lag of up to {lag}");
        let remedy = "Keep polling after an error, and acknowledge each record. A lost acknowledgement \
                      leaves a lock, so --settle must exceed share.record.lock.duration.ms.";
        return Finding::new(Kind::Stall, summary, remedy);
    }
    let summary = format!("group {name} has stopped with a lag of {lag}");
    let remedy = "Keep polling after an error or a rebalance, or let the process exit so that it is \
                  restarted. Commit the offset after the last processed record.";
    Finding::new(Kind::Stall, summary, remedy)
}

/// Finds the lags that the run has waited for in vain, and that a last commit after SIGTERM has not cleared.
pub fn stalls(
    client: &mut Client,
    history: &History,
    ends: &Offsets,
    waited_for: &Lags,
) -> Result<Vec<Finding>, ClientError> {
    let mut findings = Vec::new();
    for (name, mut partitions) in lags(client, &history.commits, ends)? {
        partitions.retain(|key, _| waited_for.get(&name).is_some_and(|it| it.contains_key(key)));
        if partitions.is_empty() {
            continue;
        }
        let group = &history.commits.groups[&name];
        let lag: u64 = partitions
            .values()
            .map(|it| it.end.abs_diff(it.start))
            .sum();
        let commits = history.timeline.activities.iter().rev();
        let mut commits = commits.filter(|it| {
            it.operation == Operation::Commit(name.clone())
                && partitions.contains_key(&it.partition)
        });
        let last = commits.next().map_or(&group.last_request, |it| &it.origin);
        let mut finding = stall(&name, group, lag).of(last);
        let mut later = history
            .timeline
            .strikes
            .iter()
            .filter(|it| it.at >= last.at);
        finding.fault = later
            .next()
            .or(history.timeline.strikes.back())
            .map(|it| Cause::from(&**it));
        finding.evidence = format!(
            "It last moved at {}, and not again after the faults had ended.",
            Seconds(last.at)
        );
        let is_all_sent = partitions
            .iter()
            .all(|(key, it)| history.fetches.unsent(key, it.clone()).is_empty());
        if is_all_sent && lag <= group.largest_commit {
            finding.level = Level::Warning;
            finding.evidence += " It has fetched everything, so it may be waiting for more records before it commits.";
        }
        partitions
            .into_iter()
            .for_each(|(key, offsets)| finding.add_offsets(&key, offsets));
        findings.push(finding);
    }
    Ok(findings)
}
