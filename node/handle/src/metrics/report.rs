//! What one shard contributes to a scrape. The shard builds it on its own thread, between two turns.

use std::collections::BTreeMap;

use seedlog_base::logging::quorum::Heartbeats;
use seedlog_core::contract::{JournalReport, QueueReport, TierReport};
use seedlog_core::ids::NodeId;
use seedlog_core::image::{Image, PartitionState};
use seedlog_core::partition::Replica;
use seedlog_core::pools::Pools;
use seedlog_core::shard::Shard;
use seedlog_core::time::Now;

use crate::metrics::options::{Detail, SeriesLimits};
use crate::metrics::requests::{RequestCounts, RequestMetrics, Traffic};
use crate::metrics::syncs::{SyncCounts, SyncMetrics};
use crate::metrics::transactions::{OpenTransactions, TransactionCounts};

/// The counters that a shard keeps while the broker has a metrics port.
#[derive(Debug, Default)]
pub struct Counters {
    pub requests: RequestMetrics,
    pub syncs: SyncMetrics,
    pub rebalances: u64,
    pub transactions: TransactionCounts,
}

/// A topic's share of one shard, or of the broker.
#[derive(Clone, Copy, Debug, Default)]
pub struct TopicReport {
    pub traffic: Traffic,
    pub size_bytes: u64,
}

/// One replica.
#[derive(Debug)]
pub struct PartitionReport {
    pub topic: String,
    pub index: u32,
    pub size_bytes: u64,
    pub start: i64,
    pub high_watermark: i64,
    pub end: i64,
    /// On a leader, the records that each follower lacks.
    pub lags: Vec<(NodeId, i64)>,
    pub open_transactions: OpenTransactions,
}

/// What only the metadata shard knows.
#[derive(Debug)]
pub struct NodesReport {
    pub voters: usize,
    pub silent_voters: usize,
    /// Whether each node is fenced. Empty without a controller, which alone can fence.
    pub fenced: Vec<(NodeId, bool)>,
}

/// The state and the counters of one shard.
#[derive(Debug)]
pub struct ShardReport {
    /// The value of the label `shard`.
    pub name: String,
    pub journal: JournalReport,
    pub journal_max_bytes: u64,
    /// The metadata shard serves no clients, and has none.
    pub pools: Option<Pools>,
    pub nodes: Option<NodesReport>,
    pub connections: usize,
    pub requests: RequestCounts,
    pub syncs: SyncCounts,
    pub oldest_sync_ms: u64,
    pub rebalances: u64,
    pub transactions: TransactionCounts,
    pub queues: QueueReport,
    pub tiers: TierReport,
    pub replicas: ReplicasReport,
}

/// The replicas of one shard, or of the broker. Its lists have the first items by name, so that a series stays.
#[derive(Debug, Default)]
pub struct ReplicasReport {
    pub count: usize,
    pub size_bytes: u64,
    /// The records that each follower lacks, in all partitions that are led here.
    pub lags: BTreeMap<NodeId, i64>,
    pub open_transactions: OpenTransactions,
    pub topics: BTreeMap<String, TopicReport>,
    /// Whether topics were left out.
    pub has_more_topics: bool,
    pub partitions: Vec<PartitionReport>,
}

/// The records that each follower of a leader lacks. A follower that does not fetch is left out: its end is unknown.
fn lags(shard: &Shard, now: Now, replica: &Replica, state: &PartitionState) -> Vec<(NodeId, i64)> {
    let (log, me) = (replica.log(), shard.config().node);
    let followers = state
        .replicas
        .iter()
        .filter(|it| replica.leads_others() && **it != me);
    let lags = followers.filter_map(|&node| {
        let end = if replica.high_watermark() == log.end() && state.isr.contains(&node) {
            log.end()
        } else {
            shard.follower_end(now, log.id(), node)?
        };
        Some((node, (log.end() - end).max(0)))
    });
    lags.collect()
}

impl ReplicasReport {
    fn new(
        shard: &Shard,
        image: &Image,
        requests: &RequestMetrics,
        limits: SeriesLimits,
        now: Now,
    ) -> ReplicasReport {
        let mut report = ReplicasReport::default();
        let (mut topics, mut hosted) = (BTreeMap::<&str, TopicReport>::new(), Vec::new());
        for replica in shard.replicas() {
            let (id, size_bytes) = (replica.log().id(), replica.log().size());
            report.size_bytes += size_bytes;
            let Some((topic, state)) = image.topic_of(id).zip(image.partition(id)) else {
                continue;
            };
            topics.entry(topic.name()).or_default().size_bytes += size_bytes;
            for (node, lag) in lags(shard, now, replica, state) {
                *report.lags.entry(node).or_default() += lag;
            }
            report
                .open_transactions
                .add(OpenTransactions::of(replica, now.wall_ms));
            hosted.push((topic.name(), id.index, replica, state));
        }
        for (id, traffic) in &requests.topics {
            if let Some(topic) = image.topics().get(id) {
                topics.entry(topic.name()).or_default().traffic = *traffic;
            }
        }
        let most = limits.items_at(Detail::Topic);
        report.has_more_topics = topics.len() > most;
        report.topics = topics
            .into_iter()
            .take(most)
            .map(|(name, it)| (name.into(), it))
            .collect();
        report.count = hosted.len();
        let most = limits.items_at(Detail::Partition);
        if hosted.len() > most {
            hosted.select_nth_unstable_by_key(most, |it| (it.0, it.1));
            hosted.truncate(most);
        }
        let partitions = hosted
            .into_iter()
            .map(|(topic, index, replica, state)| PartitionReport {
                topic: topic.into(),
                index,
                size_bytes: replica.log().size(),
                start: replica.start(),
                high_watermark: replica.high_watermark(),
                end: replica.log().end(),
                lags: lags(shard, now, replica, state),
                open_transactions: OpenTransactions::of(replica, now.wall_ms),
            });
        report.partitions = partitions.collect();
        report
    }

    /// Joins the reports of all shards, and applies the limits again.
    pub fn join(
        reports: impl Iterator<Item = ReplicasReport>,
        limits: SeriesLimits,
    ) -> ReplicasReport {
        let mut all = ReplicasReport::default();
        for report in reports {
            all.count += report.count;
            all.size_bytes += report.size_bytes;
            all.open_transactions.add(report.open_transactions);
            all.has_more_topics |= report.has_more_topics;
            all.partitions.extend(report.partitions);
            for (node, lag) in report.lags {
                *all.lags.entry(node).or_default() += lag;
            }
            for (name, more) in report.topics {
                let topic = all.topics.entry(name).or_default();
                topic.traffic.add(more.traffic);
                topic.size_bytes += more.size_bytes;
            }
        }
        while all.topics.len() > limits.items_at(Detail::Topic) {
            all.topics.pop_last();
            all.has_more_topics = true;
        }
        all.partitions
            .sort_unstable_by(|a, b| (&a.topic, a.index).cmp(&(&b.topic, b.index)));
        all.partitions.truncate(limits.items_at(Detail::Partition));
        all
    }
}

impl ShardReport {
    /// Reports on a shard that serves.
    pub fn new(
        shard: &Shard,
        counters: &Counters,
        limits: SeriesLimits,
        now: Now,
    ) -> Option<ShardReport> {
        let (config, image) = (shard.config(), shard.image().filter(|_| shard.is_ready())?);
        let nodes = shard.quorum().map(|report| {
            let members = image
                .members()
                .values()
                .take_while(|_| report.leader.is_some());
            NodesReport {
                voters: report.voters.len(),
                fenced: members.map(|it| (it.node, it.fenced_at >= 0)).collect(),
                silent_voters: Heartbeats {
                    me: config.node,
                    now: now.mono,
                    report,
                }
                .silent_voters()
                .len(),
            }
        });
        Some(ShardReport {
            name: if config.is_quorum() {
                "metadata".into()
            } else {
                config.shard.0.to_string()
            },
            journal: shard.journal(),
            journal_max_bytes: config.journal_max_bytes.max(shard.journal().size_bytes),
            pools: (!config.is_quorum()).then(|| *shard.pools()),
            nodes,
            connections: shard.connections(),
            requests: counters.requests.counts.clone(),
            syncs: counters.syncs.counts.clone(),
            oldest_sync_ms: counters.syncs.oldest_ms(now.mono),
            rebalances: counters.rebalances,
            transactions: counters.transactions,
            queues: shard.queues(),
            tiers: shard.tiers(),
            replicas: ReplicasReport::new(shard, image, &counters.requests, limits, now),
        })
    }
}
