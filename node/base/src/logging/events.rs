//! Turns the core's events (`ShardEvent`) and halts into log lines, with a level and advice for the operator.

use std::time::Duration;

use bytesize::ByteSize;
use seedlog_core::config::Config;
use seedlog_core::contract::{Aside, HaltCause, RebalanceCause, ShardEvent};
use seedlog_core::ids::NodeId;
use tokio::task::JoinHandle;
use tracing::Level;

use crate::config::settings::overridden;
use crate::logging::line::{Line, shortened};
use crate::logging::transactions;

/// A shard retries a full disk twice a second, and assumes free space until a write fails again. So free space counts
/// only after this time.
const FREE_FOR: Duration = Duration::from_secs(2);

/// Logs once that the disk is full, and logs the recovery only once it has lasted.
#[derive(Debug, Default)]
pub struct FullDisk {
    recovery: Option<JoinHandle<()>>,
}

impl FullDisk {
    /// Handles [`ShardEvent::DiskFull`].
    pub fn began(&mut self, line: Line) {
        match self.recovery.take().filter(|it| !it.is_finished()) {
            Some(pending) => pending.abort(),
            None => line.log(),
        }
    }

    /// Handles [`ShardEvent::DiskFullOver`].
    pub fn ended(&mut self, line: Line) {
        self.recovery = Some(tokio::task::spawn_local(async move {
            tokio::time::sleep(FREE_FOR).await;
            line.log();
        }));
    }
}

/// The log level of an event. This match is exhaustive on purpose: a new event also needs a text in [`line`].
fn level(note: &ShardEvent) -> Level {
    match note {
        ShardEvent::Ready
        | ShardEvent::Audit(_)
        | ShardEvent::Transaction(_)
        | ShardEvent::DuplicateSequence
        | ShardEvent::SegmentRolled
        | ShardEvent::Carried
        | ShardEvent::WrittenThrough { .. }
        | ShardEvent::Compacted
        | ShardEvent::Retained { .. }
        | ShardEvent::Resharding
        | ShardEvent::Scrubbed { .. }
        | ShardEvent::Repaired { .. }
        | ShardEvent::FaultyLogs(_)
        | ShardEvent::Controller { .. }
        | ShardEvent::PeerAddress { .. }
        | ShardEvent::Voters(_)
        | ShardEvent::HandedOver
        | ShardEvent::Rebalance { .. }
        | ShardEvent::Stalled(None)
        | ShardEvent::TornTail { .. }
        | ShardEvent::DiskFullOver => Level::INFO,
        ShardEvent::LossyRestart
        | ShardEvent::Restored
        | ShardEvent::Recovery { .. }
        | ShardEvent::ListenersUnregistered
        | ShardEvent::SettingOverridden { .. }
        | ShardEvent::Foreign(_)
        | ShardEvent::Stalled(Some(_))
        | ShardEvent::CannotRemove { .. }
        | ShardEvent::CannotCompact { .. }
        | ShardEvent::Quarantined { .. }
        | ShardEvent::SetAside { .. }
        | ShardEvent::SegmentsGrow
        | ShardEvent::ProducersForgotten => Level::WARN,
        ShardEvent::CannotWrite { .. }
        | ShardEvent::CannotLoad { .. }
        | ShardEvent::DataLoss { .. }
        | ShardEvent::CannotRepair { .. }
        | ShardEvent::CannotReplicate { .. }
        | ShardEvent::FaultyRange { .. }
        | ShardEvent::Unrepairable
        | ShardEvent::DiskFull => Level::ERROR,
    }
}

/// Why a node without a peer port stops when it has to reach another.
pub fn needs_peer_port(other: NodeId) -> String {
    format!(
        "the cluster of this data directory also has node {}; start with --peer-listen and --voters",
        other.0
    )
}

/// Adds advice to the reason for a halt. A node with peers can replace a damaged data directory, as they refill it.
pub fn halt_message(
    config: &Config,
    reason: String,
    cause: Option<&HaltCause>,
    has_peers: bool,
) -> String {
    if cause.is_some_and(HaltCause::is_out_of_space) {
        let (count, each) = (config.shards + 1, ByteSize(config.journal_initial_bytes));
        return format!(
            "{reason}. Free space on the disk: a new broker needs {count} journals of {each} each \
             (--journal-initial-bytes)"
        );
    }
    if cause == Some(&HaltCause::ClusterDirectory) {
        return format!("{reason} with other voters; start with --peer-listen and --voters");
    }
    if has_peers && cause.is_some_and(HaltCause::is_unrepairable) {
        format!(
            "{reason}. Other brokers cannot repair this file. If the disk works and the next start also fails: \
             check that every partition has a leader and that no other broker is damaged, move this data directory \
             aside, and start with an empty one and --format-if-empty. Keep the old directory until the broker is \
             in sync again"
        )
    } else {
        reason
    }
}

fn set_aside(dir: &str, aside: &Aside) -> String {
    format!(
        "{dir}: the journal does not know {} segment files ({} bytes), as if it were older than they are; they are \
         kept as NAME.unlisted{}",
        aside.files,
        aside.bytes,
        if aside.now.is_empty() {
            String::new()
        } else {
            format!("; set aside by this start: {}", aside.now.join(" "))
        }
    )
}

fn torn_tail(shard: &str, blocks: u64) -> String {
    format!(
        "{shard}: truncated the last {blocks} blocks of the journal, which were being written when the process or \
         the machine stopped; nothing in them was acknowledged"
    )
}

fn cannot_repair(dir: &str, why: &str) -> String {
    format!(
        "{dir}: cannot repair this damaged replica yet: {why}. Retrying. If the partition has other brokers, start \
         them, and do not wipe any of them: see \"Damage\" in docs/operating.md"
    )
}

/// The log line for an event, or `None` for a routine event. `quorum.rs` words a change of the controller.
pub fn line(config: &Config, note: &ShardEvent) -> Option<Line> {
    if let ShardEvent::Rebalance {
        group,
        epoch,
        cause,
        member,
    } = note
    {
        return Some(rebalance(
            &shortened(group),
            *epoch,
            *cause,
            &shortened(member),
        ));
    }
    if let ShardEvent::Transaction(event) = note {
        return transactions::line(event);
    }
    let text = storage_text(&config.shard_name(), note).or_else(|| cluster_text(note))?;
    let line = Line::event(level(note), &event_name(note), text);
    Some(match note {
        ShardEvent::CannotWrite { dir }
        | ShardEvent::CannotRemove { dir }
        | ShardEvent::CannotCompact { dir, .. }
        | ShardEvent::CannotRepair { dir, .. }
        | ShardEvent::Quarantined { dir }
        | ShardEvent::SetAside { dir, .. }
        | ShardEvent::DataLoss { dir, .. } => line.with("dir", dir.as_str()),
        ShardEvent::FaultyRange { file } | ShardEvent::Repaired { file } => {
            line.with("file", file.as_str())
        }
        ShardEvent::Voters(nodes) => {
            line.with("voters", Vec::from_iter(nodes.iter().map(|it| it.0)))
        }
        ShardEvent::Foreign(node) => line.with("node", node.0),
        ShardEvent::Stalled(shard) => line.with("shard", shard.map(|it| it.0)),
        _ => line,
    })
}

/// The variant's name in snake case. The variants are public, so these names stay.
fn event_name(note: &ShardEvent) -> String {
    let mut name = String::new();
    for letter in format!("{note:?}")
        .chars()
        .take_while(char::is_ascii_alphabetic)
    {
        name.extend((letter.is_ascii_uppercase() && !name.is_empty()).then_some('_'));
        name.push(letter.to_ascii_lowercase());
    }
    name
}

fn rebalance(group: &str, epoch: i32, cause: RebalanceCause, member: &str) -> Line {
    let (name, text) = match cause {
        RebalanceCause::Joined => ("joined", "a member has joined"),
        RebalanceCause::Left => ("left", "a member has left"),
        RebalanceCause::Resubscribed => (
            "resubscribed",
            "a member has changed its subscription, or has revoked partitions",
        ),
        RebalanceCause::LeaderRejoined => (
            "leader_rejoined",
            "its leader has rejoined, for example because a topic has changed",
        ),
        RebalanceCause::SessionTimeout => (
            "session_timeout",
            "a member has sent no heartbeat for its session timeout",
        ),
        RebalanceCause::RebalanceTimeout => (
            "rebalance_timeout",
            "a member has not synced or revoked within its rebalance timeout",
        ),
        RebalanceCause::TopicsChanged => ("topics_changed", "a subscribed topic has changed"),
        RebalanceCause::Loaded => (
            "loaded",
            "the coordinator has loaded it without an assignment",
        ),
        _ => ("other", "its members have changed"),
    };
    Line::event(
        Level::INFO,
        "rebalance",
        format!("group {group} rebalances: {text}"),
    )
    .with("group", group)
    .with("epoch", epoch)
    .with("cause", name)
    .with("member", Some(member).filter(|it| !it.is_empty()))
}

/// The log line for an event that concerns this broker's own files.
fn storage_text(shard: &str, note: &ShardEvent) -> Option<String> {
    Some(match note {
        ShardEvent::CannotWrite { dir } => format!(
            "{dir}: cannot write the segment files; the partition continues in the journal while that has space"
        ),
        ShardEvent::CannotRemove { dir } => {
            format!("{dir}: cannot remove obsolete files; retrying")
        }
        ShardEvent::CannotCompact { dir, why } => {
            format!("{dir}: compaction failed and will be retried: {why}")
        }
        ShardEvent::CannotLoad { why } => format!(
            "cannot load a partition of __consumer_offsets or __transaction_state, so its groups or transactional ids \
             are unavailable: {why}"
        ),
        ShardEvent::Quarantined { dir } => format!(
            "{dir}: the committed metadata has neither this replica nor its deletion; its files are \
             kept but not served"
        ),
        ShardEvent::SetAside { dir, aside } => set_aside(dir, aside),
        ShardEvent::Resharding => {
            "the number of shards has changed; moving partitions before serving".into()
        }
        ShardEvent::SegmentsGrow => format!(
            "{shard}: the number of segments exceeds max.segments, so segments now grow beyond segment.bytes and \
             segment.ms"
        ),
        ShardEvent::ProducersForgotten => format!(
            "{shard}: the number of idempotent producers, counted per partition, exceeds max.producers; the oldest \
             are evicted, and a batch that one of them retries is written twice"
        ),
        ShardEvent::LossyRestart => format!(
            "{shard}: an older build has crashed while a topic had flush.messages, so its \
             last acknowledged records may be lost"
        ),
        ShardEvent::TornTail { blocks } => torn_tail(shard, *blocks),
        ShardEvent::FaultyRange { file } => format!(
            "{file}: a range is unreadable or damaged; reads of it fail with KAFKA_STORAGE_ERROR"
        ),
        ShardEvent::Repaired { file } => {
            format!("{file}: repaired from other brokers, into a new file")
        }
        ShardEvent::CannotRepair { dir, why } => cannot_repair(dir, why),
        ShardEvent::DiskFull => {
            format!("{shard}: the disk is full; writes are refused once the journal is full too")
        }
        ShardEvent::DiskFullOver => {
            format!("{shard}: the disk has free space again; writes are accepted")
        }
        _ => return None,
    })
}

/// The log line for an event that concerns the cluster.
fn cluster_text(note: &ShardEvent) -> Option<String> {
    Some(match note {
        ShardEvent::ListenersUnregistered => String::from(
            "the cluster's feature level has no named listeners, so clients of all listeners but the first see only \
             this broker; run `seedlog cluster upgrade`",
        ),
        ShardEvent::Voters(nodes) => format!(
            "the voters are {:?}",
            Vec::from_iter(nodes.iter().map(|it| it.0))
        ),
        ShardEvent::Foreign(node) => format!(
            "ignoring node {}, which belongs to another cluster with the same id; were all initial voters restarted \
             with empty data directories?",
            node.0
        ),
        ShardEvent::SettingOverridden {
            name,
            wanted,
            in_force,
        } => overridden(name, wanted, in_force),
        ShardEvent::Recovery { survivor, lost } => format!(
            "node {} has recovered the cluster without nodes {:?}; `seedlog cluster status` lists the partitions that \
             may have lost records",
            survivor.0,
            Vec::from_iter(lost.iter().map(|it| it.0))
        ),
        ShardEvent::Restored => String::from(
            "the data directory was restored from an older copy; the broker rejoins as a new replica, and votes \
             again once the other voters have admitted it",
        ),
        ShardEvent::Stalled(Some(shard)) => format!(
            "shard {} or its disk is stalled; this broker asks to be fenced, so that other brokers take over its \
             partitions",
            shard.0
        ),
        ShardEvent::Stalled(None) => "no shard is stalled any more".into(),
        ShardEvent::CannotReplicate { why } => format!("cannot replicate a partition: {why}"),
        ShardEvent::DataLoss { dir, end } => format!(
            "{dir}: after an unclean election, this log (end offset {end}) is deleted and fetched again from the \
             leader"
        ),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn free_space_that_does_not_last_is_not_logged() {
        let story = async {
            let mut disk = FullDisk::default();
            disk.ended(Line::plain(Level::INFO, ""));
            let pending = disk.recovery.as_ref().expect("planned").abort_handle();
            disk.began(Line::plain(Level::ERROR, ""));
            // Local tasks take their turns in order.
            tokio::task::spawn_local(async {}).await.expect("ended");
            assert!(pending.is_finished());
        };
        tokio::task::LocalSet::new().run_until(story).await;
    }
}
