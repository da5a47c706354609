//! Logs what has changed between two metadata images: nodes, topics, leaders and ISRs.
//!
//! Partitions with the same change share one line, so a failover of thousands of partitions takes a few lines.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::ids::{NodeId, Uuid};
use seedlog_core::image::{Image, MemberRecord, PartitionsRecord, Topic};
use tracing::Level;

use crate::logging::line::{ITEMS_MAX, Line, listed};

/// The most debug lines for one image. The metadata shard writes them, and must not miss its heartbeats.
const DETAILS_MAX: usize = 1_000;

/// What the log remembers of adjacent partitions that are alike.
#[derive(Clone, Debug, PartialEq)]
struct Range {
    /// The index after the last partition.
    end: u32,
    leader: NodeId,
    isr: Box<[NodeId]>,
    is_under_min_isr: bool,
    is_moving: bool,
    /// The leader epoch of the last unclean election.
    loss_epoch: Option<i32>,
}

impl Range {
    fn new(topic: &Topic, record: &PartitionsRecord) -> Range {
        let state = &record.state;
        Range {
            end: record.end(),
            leader: state.leader,
            isr: state.isr[..].into(),
            is_under_min_isr: state.isr.len() < topic.min_isr(state),
            is_moving: !state.target.is_empty(),
            loss_epoch: state.loss.map(|it| it.leader_epoch),
        }
    }

    /// Compares without allocating, because most ranges of an image are unchanged.
    fn is_current(&self, topic: &Topic, record: &PartitionsRecord) -> bool {
        let state = &record.state;
        (self.end, self.leader, &self.isr[..]) == (record.end(), state.leader, &state.isr[..])
            && self.is_under_min_isr == (state.isr.len() < topic.min_isr(state))
            && self.is_moving != state.target.is_empty()
            && self.loss_epoch == state.loss.map(|it| it.leader_epoch)
    }

    fn changes_to(&self, new: &Range) -> Vec<Change> {
        let leader = match (self.leader, new.leader) {
            (from, to) if from == to => None,
            (from, NodeId::NONE) => Some(Change::Offline(from)),
            (NodeId::NONE, to) => Some(Change::Online(to)),
            (from, to) => Some(Change::Leader(from, to)),
        };
        let left = self.isr.iter().filter(|it| !new.isr.contains(it));
        let joined = new.isr.iter().filter(|it| !self.isr.contains(it));
        // A reassignment ends by removing healthy replicas.
        let has_moved = self.is_moving && !new.is_moving;
        let others = [
            (self.loss_epoch != new.loss_epoch).then_some(Change::Unclean(new.leader)),
            (self.is_under_min_isr != new.is_under_min_isr)
                .then_some(Change::UnderMinIsr(new.is_under_min_isr)),
            (self.is_moving != new.is_moving).then_some(Change::Moving(new.is_moving)),
            leader,
        ];
        (others.into_iter().flatten())
            .chain(left.map(|it| Change::LeftIsr(*it, has_moved)))
            .chain(joined.map(|it| Change::JoinedIsr(*it)))
            .collect()
    }
}

/// A change of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Unclean(NodeId),
    /// From and to.
    Leader(NodeId, NodeId),
    Offline(NodeId),
    Online(NodeId),
    /// The broker, and whether the end of a reassignment has removed it.
    LeftIsr(NodeId, bool),
    JoinedIsr(NodeId),
    UnderMinIsr(bool),
    Moving(bool),
}

impl Change {
    fn line(self, subject: &str) -> Line {
        let line =
            |level, event, text: &str| Line::event(level, event, format!("{subject}: {text}"));
        match self {
            Change::Unclean(NodeId(to)) => line(
                Level::ERROR,
                "unclean_election",
                &format!("broker {to} was elected uncleanly, so records may be lost"),
            )
            .with("to", to),
            Change::Leader(NodeId(from), NodeId(to)) => line(
                Level::INFO,
                "leader_changed",
                &format!("the leader changed from broker {from} to broker {to}"),
            )
            .with("from", from)
            .with("to", to),
            Change::Offline(NodeId(from)) => line(
                Level::ERROR,
                "partition_offline",
                &format!("offline; broker {from} has led, and no replica can take over"),
            )
            .with("from", from),
            Change::Online(NodeId(to)) => line(
                Level::INFO,
                "partition_online",
                &format!("online again, led by broker {to}"),
            )
            .with("to", to),
            Change::LeftIsr(NodeId(node), is_planned) => {
                let level = if is_planned { Level::INFO } else { Level::WARN };
                line(level, "isr_shrunk", &format!("broker {node} left the ISR")).with("node", node)
            }
            Change::JoinedIsr(NodeId(node)) => line(
                Level::INFO,
                "isr_expanded",
                &format!("broker {node} joined the ISR"),
            )
            .with("node", node),
            Change::UnderMinIsr(true) => line(
                Level::ERROR,
                "under_min_isr",
                "the ISR is below min.insync.replicas, so writes are refused",
            ),
            Change::UnderMinIsr(false) => line(
                Level::INFO,
                "min_isr_restored",
                "the ISR has min.insync.replicas again",
            ),
            Change::Moving(true) => line(
                Level::INFO,
                "reassignment_began",
                "a reassignment has begun",
            ),
            Change::Moving(false) => line(
                Level::INFO,
                "reassignment_ended",
                "the reassignment has ended",
            ),
        }
    }
}

/// The partitions that have had one change.
#[derive(Default)]
struct Affected {
    count: usize,
    /// The first of them.
    names: Vec<String>,
}

/// Compares each metadata image with the one before.
#[derive(Debug, Default)]
pub struct MetadataLog {
    /// `None` before the first image, which is no news.
    offset: Option<i64>,
    level: i16,
    members: BTreeMap<NodeId, MemberRecord>,
    decommissioning: BTreeSet<NodeId>,
    topics: BTreeMap<Uuid, (String, Vec<Range>)>,
}

impl MetadataLog {
    /// Whether [`MetadataLog::follow`] has seen this image.
    pub fn has_seen(&self, image: &Image) -> bool {
        self.offset == Some(image.offset())
    }

    /// The lines for what is new in this image. With `is_verbose`, the first partitions also get a debug line each.
    pub fn follow(
        &mut self,
        image: &Image,
        why_fenced: impl Fn(NodeId) -> String,
        is_verbose: bool,
    ) -> Vec<Line> {
        let mut lines = self.follow_nodes(image, why_fenced);
        lines.extend(self.follow_decommissioning(image));
        if std::mem::replace(&mut self.level, image.level()) != image.level() {
            let text = format!("the cluster's feature level is {}", self.level);
            lines.push(
                Line::event(Level::INFO, "feature_level", text).with("feature_level", self.level),
            );
        }
        lines.extend(self.follow_topics(image));
        lines.extend(self.follow_partitions(image, is_verbose));
        match self.offset.replace(image.offset()) {
            Some(_) => lines,
            None => Vec::new(),
        }
    }

    fn follow_nodes(&mut self, image: &Image, why_fenced: impl Fn(NodeId) -> String) -> Vec<Line> {
        let mut before = std::mem::replace(&mut self.members, image.members().clone());
        let line = |level, event, node: NodeId, text: &str| {
            Line::event(level, event, format!("broker {} {text}", node.0)).with("node", node.0)
        };
        let mut lines = Vec::new();
        for (&node, new) in image.members() {
            // A new cluster lists its voters before any of their processes has registered.
            let Some(old) = before.remove(&node).filter(|it| it.incarnation != 0) else {
                if new.incarnation != 0 {
                    lines.push(line(
                        Level::INFO,
                        "broker_registered",
                        node,
                        "has joined the cluster",
                    ));
                }
                continue;
            };
            let has_restarted = old.incarnation != new.incarnation;
            if old.fenced_at < 0 && new.fenced_at >= 0 {
                let text = format!("is fenced: it {}", why_fenced(node));
                lines.push(line(Level::WARN, "broker_fenced", node, &text));
            } else if new.fenced_at < 0 && (old.fenced_at >= 0 || has_restarted) {
                let how = if has_restarted {
                    "after a restart"
                } else {
                    "without a restart"
                };
                let unfenced = line(
                    Level::INFO,
                    "broker_unfenced",
                    node,
                    &format!("is back, {how}"),
                );
                lines.push(unfenced.with("restarted", has_restarted));
            }
            if old.replaced_at != new.replaced_at && new.replaced_at > 0 {
                let text = "has a new or restored data directory, and copies its replicas again";
                lines.push(line(Level::WARN, "broker_replaced", node, text));
            }
        }
        let gone = before.into_keys();
        lines.extend(
            gone.map(|node| line(Level::INFO, "broker_unregistered", node, "is unregistered")),
        );
        lines
    }

    fn follow_decommissioning(&mut self, image: &Image) -> Vec<Line> {
        let before =
            std::mem::replace(&mut self.decommissioning, image.decommissioning().collect());
        let changed = before.symmetric_difference(&self.decommissioning);
        let lines = changed.map(|node| {
            let (event, text) = match image.members().contains_key(node) {
                true if before.contains(node) => ("decommission_cancelled", "stays after all"),
                true => ("decommission_began", "is being decommissioned"),
                false => ("decommission_ended", "is decommissioned"),
            };
            Line::event(Level::INFO, event, format!("broker {} {text}", node.0))
                .with("node", node.0)
        });
        lines.collect()
    }

    fn follow_topics(&mut self, image: &Image) -> Vec<Line> {
        if self.topics.keys().eq(image.topics().keys()) {
            return Vec::new();
        }
        let (mut deleted, mut created) = (Vec::new(), Vec::new());
        self.topics.retain(|id, (name, _)| {
            let exists = image.topics().contains_key(id);
            deleted.extend((!exists).then(|| name.clone()));
            exists
        });
        for (id, topic) in image.topics() {
            self.topics.entry(*id).or_insert_with(|| {
                created.push(topic.name().to_string());
                (topic.name().into(), Vec::new())
            });
        }
        let both = [
            ("topic_deleted", "deleted", deleted),
            ("topic_created", "created", created),
        ];
        let lines = both.into_iter().filter(|it| !it.2.is_empty());
        let lines = lines.map(|(event, verb, mut names)| {
            let count = names.len();
            let text = match &names[..] {
                [name] => format!("topic {name} was {verb}"),
                _ => format!("{count} topics were {verb}"),
            };
            names.truncate(ITEMS_MAX);
            Line::event(Level::INFO, event, text)
                .with("count", count)
                .with("topics", names)
        });
        lines.collect()
    }

    fn follow_partitions(&mut self, image: &Image, is_verbose: bool) -> Vec<Line> {
        let (mut folded, mut details) = (BTreeMap::<Change, Affected>::new(), Vec::new());
        let details_max = if is_verbose { DETAILS_MAX } else { 0 };
        // `follow_topics` has given both maps the same keys.
        for ((name, known), topic) in self.topics.values_mut().zip(image.topics().values()) {
            let mut pairs = known.iter().zip(topic.ranges());
            if known.len() == topic.ranges().len()
                && pairs.all(|(old, new)| old.is_current(topic, new))
            {
                continue;
            }
            let current = Vec::from_iter(topic.ranges().iter().map(|it| Range::new(topic, it)));
            for (indexes, old, new) in overlaps(known, &current) {
                for change in old.changes_to(new) {
                    let names = indexes.clone().map(|index| format!("{name}/{index}"));
                    let affected = folded.entry(change).or_default();
                    affected.count += indexes.len();
                    affected
                        .names
                        .extend(names.clone().take(ITEMS_MAX - affected.names.len()));
                    details.extend(names.take(details_max - details.len()).map(|name| {
                        let mut line = change
                            .line(&name)
                            .with("isr", Vec::from_iter(new.isr.iter().map(|it| it.0)));
                        line.level = Level::DEBUG;
                        line
                    }));
                }
            }
            *known = current;
        }
        let lines = folded
            .into_iter()
            .map(|(change, Affected { count, names })| {
                let subject = match count {
                    1 => listed(&names, 1),
                    _ => format!("{count} partitions"),
                };
                change
                    .line(&subject)
                    .with("count", count)
                    .with("partitions", names)
            });
        lines.chain(details).collect()
    }
}

/// The partitions that both lists have, cut wherever either begins a new range.
fn overlaps<'a>(
    mut old: &'a [Range],
    mut new: &'a [Range],
) -> impl Iterator<Item = (std::ops::Range<u32>, &'a Range, &'a Range)> {
    let mut first = 0;
    std::iter::from_fn(move || {
        let (before, after) = (old.first()?, new.first()?);
        let end = before.end.min(after.end);
        old = &old[usize::from(before.end == end)..];
        new = &new[usize::from(after.end == end)..];
        Some((std::mem::replace(&mut first, end)..end, before, after))
    })
}

#[cfg(test)]
mod tests {
    use seedlog_core::image::{PartitionState, Record, TopicRecord};

    use super::*;

    const ID: Uuid = Uuid([1; 16]);

    fn led(first: u32, count: u32, leader: i32, isr: &[i32]) -> Record {
        let state = PartitionState {
            replicas: [1, 2, 3].map(NodeId).into(),
            isr: isr.iter().copied().map(NodeId).collect(),
            leader: NodeId(leader),
            ..Default::default()
        };
        Record::Partitions(PartitionsRecord {
            topic: ID,
            first,
            count,
            state,
        })
    }

    #[test]
    fn a_failover_of_many_partitions_takes_a_line_for_each_kind_of_change() {
        let (mut image, mut log) = (Image::default(), MetadataLog::default());
        let mut apply = |records: &[Record]| {
            image.apply(records, image.offset() + 1);
            let lines = log.follow(&image, |_| String::new(), false);
            Vec::from_iter(lines.into_iter().map(|it| it.message))
        };
        let topic = Record::Topic(TopicRecord {
            id: ID,
            name: "t".into(),
            configs: Vec::new(),
            ..TopicRecord::default()
        });
        assert_eq!(apply(&[topic, led(0, 100_000, 1, &[1, 2, 3])]), [""; 0]);
        let failover = [
            led(0, 60_000, 2, &[2, 3]),
            led(60_000, 39_999, 3, &[2, 3]),
            led(99_999, 1, -1, &[]),
        ];
        assert_eq!(
            apply(&failover),
            [
                "60000 partitions: the leader changed from broker 1 to broker 2",
                "39999 partitions: the leader changed from broker 1 to broker 3",
                "t/99999: offline; broker 1 has led, and no replica can take over",
                "100000 partitions: broker 1 left the ISR",
                "t/99999: broker 2 left the ISR",
                "t/99999: broker 3 left the ISR",
                "t/99999: the ISR is below min.insync.replicas, so writes are refused",
            ]
        );
        assert_eq!(
            apply(&[led(7, 1, 2, &[2, 3, 1])]),
            ["t/7: broker 1 joined the ISR"]
        );
        assert_eq!(apply(&[led(100_000, 5, 1, &[1])]), [""; 0]);
        image.apply(&[led(0, 60_000, 3, &[2, 3])], image.offset() + 1);
        let verbose = log.follow(&image, |_| String::new(), true);
        let details = verbose.iter().filter(|it| it.level == Level::DEBUG);
        assert_eq!(details.count(), DETAILS_MAX);
    }
}
