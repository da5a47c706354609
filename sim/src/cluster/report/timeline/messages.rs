//! Puts the messages between brokers into words.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::api::table;
use seedlog_core::contract::peer::{Continuation, IsrChange, PeerMessage, Pull, Pulled, Status};
use seedlog_core::ids::{PartitionId, Uuid};
use seedlog_core::metadata::METADATA;
use seedlog_net::records;

use super::event::{Event, Kind, name_of};
use super::transactions;

/// Phrases about partitions, each without the partition's name.
type Phrases = Vec<(PartitionId, String)>;

fn status(it: &Status) -> String {
    let leader = match it.leader.0 {
        ..0 => "no controller".into(),
        node => format!("controller n{node}"),
    };
    let vote = match it.voted_for.0 {
        node @ 0.. if it.leader.0 < 0 => format!(", vote for n{node}"),
        _ => String::new(),
    };
    let unfit = if it.is_unfit { ", unfit to lead" } else { "" };
    format!(
        "heartbeat in epoch {}, {leader}{vote}, log end {}{unfit}",
        it.epoch, it.end
    )
}

fn pull(it: &Pull) -> Phrases {
    let positions = it.positions.iter().map(|it| {
        let end = it.end;
        let last = it.last_epoch;
        let epoch = it.leader_epoch;
        let text = match epoch {
            ..0 => "stop sending".into(),
            _ => format!("fetch from {end} in epoch {epoch}, last batch of epoch {last}"),
        };
        (it.id, text)
    });
    let progress = it
        .progress
        .iter()
        .map(|it| (it.id, format!("synced from {} up to {}", it.start, it.end)));
    positions.chain(progress).collect()
}

/// Counts the batches in these pieces. One batch may span several pieces.
fn batch_count(pieces: &[Bytes]) -> usize {
    records::batches(pieces.concat().into()).map_or(0, |it| it.len())
}

fn continuation(it: &Continuation) -> String {
    match batch_count(&it.batches) {
        _ if it.restart_at >= 0 => format!("restart the log at {}", it.restart_at),
        _ if it.diverging_end >= 0 => format!(
            "the logs diverge, epoch {} ends at {}",
            it.diverging_epoch, it.diverging_end
        ),
        0 => format!("no batch from {}", it.position.end),
        1 => format!("1 batch from {}", it.position.end),
        count => format!("{count} batches from {}", it.position.end),
    }
}

fn pulled(it: &Pulled) -> Phrases {
    let batches = it
        .continuations
        .iter()
        .map(|it| (it.position.id, continuation(it)));
    let watermarks = it.watermarks.iter().map(|it| {
        let text = format!("high watermark {} in epoch {}", it.offset, it.leader_epoch);
        (it.id, text)
    });
    batches.chain(watermarks).collect()
}

fn isr_change(it: &IsrChange) -> String {
    match (it.node.0, it.incarnation) {
        (..0, _) => "review the eligible replicas".into(),
        (node, 0) => format!("remove n{node} from the ISR"),
        (node, _) => format!("add n{node} to the ISR"),
    }
}

fn phrases(message: &PeerMessage) -> Phrases {
    let api = |key| table::find(key).map_or("a request", |it| it.name);
    let of_metadata = |text| vec![(METADATA, text)];
    match message {
        PeerMessage::Status(it) => of_metadata(status(it)),
        PeerMessage::Leaving(_) => of_metadata("this broker is shutting down".into()),
        PeerMessage::Request(it) => of_metadata(format!("forwarded {}", api(it.key))),
        PeerMessage::Response(it) if it.key < 0 => of_metadata("not the controller".into()),
        PeerMessage::Response(it) => of_metadata(format!("response to {}", api(it.key))),
        PeerMessage::AlterIsr(it) => {
            Vec::from_iter(it.changes.iter().map(|it| (it.id, isr_change(it))))
        }
        PeerMessage::Pull(it) => pull(it),
        PeerMessage::Pulled(it) => pulled(it),
        PeerMessage::CopyWanted(it) => {
            vec![(it.id, format!("send a good copy from {}", it.offset))]
        }
        PeerMessage::Copied(it) => {
            let count = batch_count(&it.batches);
            let text = format!("a copy of {count} batches from {}", it.asked.offset);
            vec![(it.asked.id, text)]
        }
        PeerMessage::Enlist(_)
        | PeerMessage::Enlisted(_)
        | PeerMessage::Markers(_)
        | PeerMessage::Marked(_) => transactions::sent(message),
        PeerMessage::Queues(it) => {
            let saves = it
                .saves()
                .map(|(group, id)| (id, format!("save the queue of {group}")));
            let responses = it
                .responses()
                .map(|(group, id)| (id, format!("the stored queue of {group}")));
            saves.chain(responses).collect()
        }
        PeerMessage::Proxied(_) | PeerMessage::ProxiedResponse(_) => Vec::new(),
        PeerMessage::HighWatermarksWanted(it) => {
            let ids = it.partitions.iter().map(|it| it.id);
            ids.map(|id| (id, "send the high watermark".into()))
                .collect()
        }
        PeerMessage::HighWatermarks(it) => {
            let all = it.partitions.iter();
            all.map(|it| (it.id, format!("high watermark {}", it.offset)))
                .collect()
        }
    }
}

/// Returns the event of sending `message`, without its time, sender and receiver.
pub fn sent(message: &PeerMessage, names: &BTreeMap<Uuid, String>) -> Event {
    let mut by_partition = BTreeMap::<String, Vec<String>>::new();
    for (id, phrase) in phrases(message) {
        let name = name_of(id, names);
        by_partition.entry(name).or_default().push(phrase);
    }
    let parts = by_partition
        .iter()
        .map(|(name, it)| format!("{name}: {}", it.join(", ")));
    let is_heartbeat = by_partition.is_empty() || matches!(message, PeerMessage::Status(_));
    let text = if by_partition.is_empty() {
        "keep the replication session alive".into()
    } else {
        Vec::from_iter(parts).join("; ")
    };
    Event {
        kind: if is_heartbeat {
            Kind::Heartbeat
        } else {
            Kind::Replication
        },
        text,
        subjects: by_partition.into_keys().collect(),
        is_routine: !matches!(message, PeerMessage::AlterIsr(_)),
        ..Event::default()
    }
}
