//! What an operator is told of what a shard notes.

use std::time::Duration;

use bytesize::ByteSize;
use seedlog_core::config::Config;
use seedlog_core::contract::{Aside, Note};
use seedlog_core::disk::DiskError;
use seedlog_core::ids::NodeId;
use tokio::task::JoinHandle;
use tracing::Level;

use crate::logging::writer::log;

/// A shard tries a full disk twice a second, and takes it for free until it fails again.
const FREE_FOR: Duration = Duration::from_secs(2);

/// Tells once that a disk is full, and that it is not any more once that has lasted.
#[derive(Debug, Default)]
pub struct FullDisk {
    over: Option<JoinHandle<()>>,
}

impl FullDisk {
    /// The line of [`Note::DiskFull`].
    pub fn began(&mut self, level: Level, text: &str) {
        match self.over.take().filter(|it| !it.is_finished()) {
            Some(untold) => untold.abort(),
            None => log(level, text),
        }
    }

    /// The line of [`Note::DiskFullOver`].
    pub fn ended(&mut self, level: Level, text: String) {
        self.over = Some(tokio::task::spawn_local(async move {
            tokio::time::sleep(FREE_FOR).await;
            log(level, &text);
        }));
    }
}

/// How much an operator should mind.
pub fn level(note: &Note) -> Level {
    match note {
        Note::Ready
        | Note::DuplicateSequence
        | Note::SegmentRolled
        | Note::Carried
        | Note::WrittenThrough { .. }
        | Note::Compacted
        | Note::Retained { .. }
        | Note::Resharding
        | Note::Scrubbed { .. }
        | Note::Repaired { .. }
        | Note::FaultyLogs(_)
        | Note::Controller { .. }
        | Note::PeerAddress { .. }
        | Note::Voters(_)
        | Note::HandedOver
        | Note::Stalled(None)
        | Note::TornTail { .. }
        | Note::DiskFullOver => Level::INFO,
        Note::LossyRestart
        | Note::Restored
        | Note::ListenersUnregistered
        | Note::SettingOverridden { .. }
        | Note::Foreign(_)
        | Note::Stalled(Some(_))
        | Note::CannotRemove { .. }
        | Note::CannotCompact { .. }
        | Note::Quarantined { .. }
        | Note::SetAside { .. }
        | Note::SegmentsGrow
        | Note::ProducersForgotten => Level::WARN,
        Note::CannotWrite { .. }
        | Note::CannotLoad { .. }
        | Note::DataLoss { .. }
        | Note::CannotRepair { .. }
        | Note::CannotReplicate { .. }
        | Note::FaultyRange { .. }
        | Note::Unrepairable
        | Note::DiskFull => Level::ERROR,
    }
}

/// Why a node without a peer port stops when it has to reach another.
pub fn needs_peer_port(other: NodeId) -> String {
    format!(
        "this folder's cluster has a node {} too: start with --peer-listen and --voters",
        other.0
    )
}

/// Why a shard cannot go on, with advice. The folder `may_be_replaced` if it is damaged and peers can refill a new one.
pub fn refusal(config: &Config, reason: String, may_be_replaced: bool) -> String {
    if reason.ends_with(&format!("{:?}", DiskError::NoSpace)) {
        let (count, each) = (config.shards + 1, ByteSize(config.journal_initial_bytes));
        return format!("{reason}. Make room on its disk: a new broker's {count} journals take {each} each (--journal-initial-bytes)");
    }
    match may_be_replaced {
        false => reason,
        true => format!(
            "{reason}. Other brokers cannot repair this file. If the disk works and the next start fails too: see that \
             every partition has a leader and that no other broker is damaged, move this folder aside, and start with an \
             empty one and --format-if-empty. Keep the old folder until the broker is in sync again"
        ),
    }
}

fn set_aside(dir: &str, aside: &Aside) -> String {
    format!(
        "{dir}: {} files ({} bytes) of segments that the journal neither lists nor holds, as \
         if it were older than they are: kept as NAME.unlisted{}",
        aside.files,
        aside.bytes,
        match aside.now.is_empty() {
            true => String::new(),
            false => format!(", of this start {}", aside.now.join(" ")),
        }
    )
}

fn torn_tail(shard: &str, blocks: u64) -> String {
    format!(
        "{shard}: the journal's last {blocks} blocks were being written when the process or the \
         machine stopped; nothing in them was acknowledged, and they are cut"
    )
}

fn cannot_repair(dir: &str, why: &str) -> String {
    format!(
        "{dir}: it is damaged, and is not repaired yet: {why}. It is tried again. Start its other brokers, and \
         wipe none of them: see \"Damage\" in docs/cluster.md"
    )
}

/// A line, or nothing where all goes its usual way.
pub fn text(config: &Config, note: &Note) -> Option<String> {
    let me = config.shard_name();
    let text = match note {
        Note::Ready
        | Note::DuplicateSequence
        | Note::SegmentRolled
        | Note::Carried
        | Note::WrittenThrough { .. }
        | Note::Compacted
        | Note::Scrubbed { .. }
        | Note::PeerAddress { .. }
        | Note::HandedOver
        | Note::FaultyLogs(_)
        | Note::Unrepairable
        | Note::Retained { .. } => return None,
        Note::ListenersUnregistered => "the cluster's feature level has no named listeners, so clients of all but the first find only this broker: run `seedlog cluster upgrade`".into(),
        Note::Voters(nodes) => format!("the voters are {:?}", Vec::from_iter(nodes.iter().map(|it| it.0))),
        Note::Foreign(node) => format!("node {} is of another cluster with this id, and is ignored: were all founders started on empty folders?", node.0),
        Note::SettingOverridden { name, wanted, in_force } => crate::config::settings::overridden(name, wanted, in_force),
        Note::Restored => "this folder is an older copy: the broker is a new replica, and votes again once the others have admitted it".into(),
        Note::Stalled(Some(shard)) => format!("shard {}, or its disk, stands still: other brokers are to lead", shard.0),
        Note::Stalled(None) => "all shards go on again".into(),
        Note::LossyRestart => format!(
            "{me}: not stopped cleanly, and a topic had opted out of syncing \
             (flush.messages): its last acknowledged records may be lost"
        ),
        Note::CannotWrite { dir } => format!(
            "{dir}: its files cannot be written; the partition goes on in the journal while it can"
        ),
        Note::CannotRemove { dir } => {
            format!("{dir}: what is not needed any more cannot be removed; it is tried again")
        }
        Note::CannotCompact { dir, why } => format!("{dir}: it is not compacted, and is tried again: {why}"),
        Note::Controller { leader: Some(node), epoch } => format!("broker {} is the controller, in epoch {epoch}", node.0),
        Note::Controller { leader: None, .. } => "no controller is heard: one is elected once most brokers reach each other".into(),
        Note::CannotReplicate { why } => format!("a partition is not replicated: {why}"),
        Note::CannotLoad { why } => format!("the groups of a partition are not served until it can be read: {why}"),
        Note::Quarantined { dir } => format!(
            "{dir}: no committed metadata knows this partition, and none says that its topic \
             was deleted: it is kept as it is, and not served"
        ),
        Note::SetAside { dir, aside } => set_aside(dir, aside),
        Note::DataLoss { dir, end } => format!(
            "{dir}: there was an unclean election: this log, which ends at {end}, is deleted and fetched anew"
        ),
        Note::SegmentsGrow => format!(
            "{me}: there are more segments than max.segments: they grow beyond \
             segment.bytes and segment.ms"
        ),
        Note::ProducersForgotten => format!(
            "{me}: there are more idempotent producers than max.producers, counted for each partition: \
             the oldest are forgotten, and a batch that one of those sends again is written twice"
        ),
        Note::Resharding => {
            "another number of shards is wanted than before: partitions move first".into()
        }
        Note::TornTail { blocks } => torn_tail(&me, *blocks),
        Note::FaultyRange { file } => {
            format!("{file}: a part cannot be read or is damaged; reads of it are answered KAFKA_STORAGE_ERROR")
        }
        Note::Repaired { file } => format!("{file}: it is repaired from other brokers, into a new file"),
        Note::CannotRepair { dir, why } => cannot_repair(dir, why),
        Note::DiskFull => format!("{me}: the disk is full: writes are refused"),
        Note::DiskFullOver => format!("{me}: there is space again: writes are accepted"),
    };
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn space_that_does_not_last_is_not_told() {
        let story = async {
            let mut disk = FullDisk::default();
            disk.ended(Level::INFO, String::new());
            let untold = disk.over.as_ref().expect("planned").abort_handle();
            disk.began(Level::ERROR, "");
            // Local tasks take their turns in order.
            tokio::task::spawn_local(async {}).await.expect("ended");
            assert!(untold.is_finished());
        };
        tokio::task::LocalSet::new().run_until(story).await;
    }
}
