//! Collects the reports of all shards, and writes them as the response to `/metrics`.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use seedlog_core::api::table::{CORE_APIS, find};
use seedlog_core::image::LEVEL;
use seedlog_core::pools::Pool;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use crate::Handle;
use crate::event::{Event, Query};
use crate::metrics::groups::{self, GroupReport, GroupSeries};
use crate::metrics::options::{Detail, SeriesLimits};
use crate::metrics::page::Page;
use crate::metrics::process::{write_log, write_process};
use crate::metrics::report::{PartitionReport, ReplicasReport, ShardReport};
use crate::metrics::requests::{RequestCounts, Traffic};
use crate::metrics::syncs::{KINDS, SyncCounts};
use crate::metrics::transactions::TransactionCounts;
use crate::metrics::{queues, tiers};
use crate::status::Status;

/// How long a scrape waits for the shards' reports, and for the groups. Prometheus gives up after 10 s.
const SHARDS_TIMEOUT: Duration = Duration::from_secs(3);
const GROUPS_TIMEOUT: Duration = Duration::from_secs(5);

/// The end of a traffic counter's name, its help, and its value.
const TRAFFIC: [(&str, &str, fn(&Traffic) -> u64); 4] = [
    (
        "bytes_in",
        "Bytes of the batches that were accepted from producers",
        |it| it.bytes_in,
    ),
    (
        "records_in",
        "Records that were accepted from producers",
        |it| it.records_in,
    ),
    (
        "bytes_out",
        "Bytes of the batches that were sent to consumers",
        |it| it.bytes_out,
    ),
    ("records_out", "Records that were sent to consumers", |it| {
        it.records_out
    }),
];

/// The name, help and value of each gauge of a replica.
const PARTITION_GAUGES: [(&str, &str, fn(&PartitionReport) -> i64); 4] = [
    (
        "seedlog_partition_size_bytes",
        "Bytes of this broker's replica",
        |it| it.size_bytes as i64,
    ),
    (
        "seedlog_partition_start_offset",
        "The replica's log start offset",
        |it| it.start,
    ),
    (
        "seedlog_partition_high_watermark",
        "The replica's high watermark",
        |it| it.high_watermark,
    ),
    (
        "seedlog_partition_end_offset",
        "The replica's log end offset",
        |it| it.end,
    ),
];

#[derive(Debug)]
struct Scrape {
    status: Arc<Status>,
    limits: SeriesLimits,
    shards: Vec<ShardReport>,
    /// The shards that did not report. Sums over the others would look like a reset, and are left out.
    silent_shards: usize,
    replicas: ReplicasReport,
    groups: GroupSeries,
}

/// Returns the text of all metrics.
pub async fn scrape(handle: &Handle, limits: SeriesLimits) -> String {
    let (mut shards, silent_shards) = shard_reports(handle, limits).await;
    // Without a controller the groups do not load, or their lag stands still.
    let wants_groups = limits.detail > Detail::Broker
        && handle.status.cluster.has_controller()
        && silent_shards == 0;
    let groups = if wants_groups {
        timeout(GROUPS_TIMEOUT, group_reports(handle))
            .await
            .ok()
            .flatten()
    } else {
        None
    };
    let has_groups = limits.detail == Detail::Broker
        || groups
            .as_ref()
            .is_some_and(|all| all.iter().all(|it| it.lag().is_some()));
    let is_metadata_current = shards.iter().any(|it| it.nodes.is_some());
    let replicas = shards.iter_mut().map(|it| std::mem::take(&mut it.replicas));
    let replicas = ReplicasReport::join(replicas, limits);
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Scrape {
        status: handle.status.clone(),
        limits,
        shards,
        silent_shards,
        replicas,
        groups: GroupSeries::new(groups.unwrap_or_default(), limits),
    }));
    let mut text = handle.status.cluster.text(has_groups, is_metadata_current);
    // Writing to a string cannot fail.
    let _ = encode(&mut text, &registry);
    text
}

/// Returns the reports that arrive in time, and the number of the others.
async fn shard_reports(handle: &Handle, limits: SeriesLimits) -> (Vec<ShardReport>, usize) {
    let asked = Vec::from_iter(handle.shards.borrow().iter().map(|shard| {
        let (sender, receiver) = oneshot::channel();
        // A shard that is gone drops the sender.
        let _ = shard.send(Event::Query(Query::Report(limits, sender)));
        receiver
    }));
    let (count, deadline, mut reports) = (asked.len(), Instant::now() + SHARDS_TIMEOUT, Vec::new());
    for receiver in asked {
        reports.extend(
            timeout_at(deadline, receiver)
                .await
                .ok()
                .and_then(Result::ok),
        );
    }
    let silent = count - reports.len();
    (reports, silent)
}

async fn group_reports(handle: &Handle) -> Option<Vec<GroupReport>> {
    let turn = handle.groups_turn.clone().lock_owned().await;
    let shard = handle.shards.borrow().first().cloned()?;
    let collected = tokio::task::spawn_blocking(move || {
        // Hold the lock until the last response, even if the scrape has timed out.
        let _turn = turn;
        groups::collect(&shard)
    });
    collected.await.ok()?.ok()
}

impl Collector for Scrape {
    fn encode(&self, encoder: DescriptorEncoder) -> fmt::Result {
        let page = &mut Page(encoder);
        self.write_node(page)?;
        write_process(page)?;
        write_log(page)?;
        self.status.security.write(page)?;
        self.status.registry.write(page)?;
        self.write_journals(page)?;
        self.write_pools(page)?;
        self.write_quorum(page)?;
        if self.silent_shards == 0 {
            self.write_requests(page)?;
            self.write_syncs(page)?;
            self.write_replicas(page)?;
            self.write_transactions(page)?;
            tiers::write(&Vec::from_iter(self.shards.iter().map(|it| it.tiers)), page)?;
            queues::write(
                &Vec::from_iter(self.shards.iter().map(|it| it.queues)),
                page,
            )?;
        }
        self.groups.write(page)
    }
}

impl Scrape {
    fn write_node(&self, page: &mut Page) -> fmt::Result {
        let status = &self.status;
        let build = [
            ("version", env!("CARGO_PKG_VERSION").to_string()),
            ("max_feature_level", LEVEL.to_string()),
            ("node", status.node.0.to_string()),
            ("cluster_id", status.cluster_id.to_base64()),
        ];
        page.gauges(
            "seedlog_build_info",
            "Always 1; the labels name the build and the node",
            [(build, 1)],
        )?;
        page.gauge(
            "process_start_time_seconds",
            "When the broker started, since 1970",
            status.started_at.as_secs_f64(),
        )?;
        self.write_disk(page)?;
        page.gauge(
            "seedlog_broker_pending_settings",
            "1 while the cluster has not taken this node's settings for all brokers",
            i64::from(status.has_pending_settings.load(Relaxed)),
        )?;
        page.gauge(
            "seedlog_broker_unresponsive_shards",
            "Shards that did not report in time for this scrape",
            self.silent_shards,
        )?;
        let is_cut = [
            ("topics", Detail::Topic, self.replicas.has_more_topics),
            (
                "partitions",
                Detail::Partition,
                self.replicas.count > self.replicas.partitions.len(),
            ),
            ("groups", Detail::Topic, self.groups.has_more_groups),
            ("offsets", Detail::Partition, self.groups.has_more_offsets),
        ];
        let is_cut = is_cut.map(|(kind, needed, is_cut)| {
            (
                [("kind", kind)],
                i64::from(is_cut && self.limits.detail >= needed),
            )
        });
        page.gauges(
            "seedlog_metrics_truncated",
            "1 if --metrics-max-items has left out items of this kind",
            is_cut,
        )
    }

    fn write_disk(&self, page: &mut Page) -> fmt::Result {
        let status = &self.status;
        if let Some(space) = status.space.read() {
            page.gauge(
                "seedlog_disk_total_bytes",
                "The size of the data directory's file system",
                space.total,
            )?;
            page.gauge(
                "seedlog_disk_used_bytes",
                "Bytes in use on that file system, by any program",
                space.used,
            )?;
            page.gauge(
                "seedlog_disk_free_bytes",
                "Bytes that the broker may still write there",
                space.usable,
            )?;
        }
        page.gauge(
            "seedlog_disk_full",
            "1 while the file system has no space for segments",
            i64::from(status.is_disk_full()),
        )
    }

    fn write_journals(&self, page: &mut Page) -> fmt::Result {
        let each = |value: fn(&ShardReport) -> u64| {
            self.shards
                .iter()
                .map(move |it| ([("shard", &it.name)], value(it)))
        };
        page.gauges(
            "seedlog_journal_used_bytes",
            "Bytes of the journal that wait for a checkpoint",
            each(|it| it.journal.used_bytes),
        )?;
        page.gauges(
            "seedlog_journal_wiping",
            "Whether old records are due to be erased from the journal's file, and are still there",
            each(|it| it.journal.is_wiping.into()),
        )?;
        page.gauges(
            "seedlog_journal_size_bytes",
            "The present size of the journal",
            each(|it| it.journal.size_bytes),
        )?;
        page.gauges(
            "seedlog_journal_max_bytes",
            "The size to which the journal may grow",
            each(|it| it.journal_max_bytes),
        )?;
        let ages = each(|it| it.oldest_sync_ms).map(|(labels, ms)| (labels, ms as f64 / 1e3));
        page.gauges(
            "seedlog_sync_pending_seconds",
            "The age of the shard's oldest sync in flight, or 0",
            ages,
        )
    }

    fn write_pools(&self, page: &mut Page) -> fmt::Result {
        let mut pools = Vec::new();
        for (shard, it) in self
            .shards
            .iter()
            .filter_map(|it| Some((&it.name[..], it.pools?)))
        {
            let named = [
                ("frames", it.frames),
                ("produces", it.produces),
                ("requests", it.requests),
                ("parked", it.parked),
                ("fetches", it.fetches),
                ("replies", it.replies),
                ("large_replies", it.large_replies),
            ];
            pools.extend(named.map(|(name, pool)| ([("shard", shard), ("pool", name)], pool)));
        }
        let each = |value: fn(&Pool) -> u64| {
            pools
                .iter()
                .map(move |(labels, pool)| (*labels, value(pool)))
        };
        page.gauges(
            "seedlog_pool_used_bytes",
            "Memory that clients hold in this pool",
            each(Pool::held),
        )?;
        page.gauges(
            "seedlog_pool_max_bytes",
            "The bound of this pool",
            each(Pool::max),
        )
    }

    fn write_quorum(&self, page: &mut Page) -> fmt::Result {
        let Some(nodes) = self.shards.iter().find_map(|it| it.nodes.as_ref()) else {
            return Ok(());
        };
        page.gauge(
            "seedlog_quorum_voters",
            "Voters of the metadata quorum",
            nodes.voters,
        )?;
        page.gauge(
            "seedlog_quorum_silent_voters",
            "Voters that this node does not hear",
            nodes.silent_voters,
        )?;
        let fenced = nodes
            .fenced
            .iter()
            .map(|(node, is_fenced)| ([("broker", node.0)], i64::from(*is_fenced)));
        page.gauges(
            "seedlog_cluster_node_fenced",
            "1 if the controller has fenced this node",
            fenced,
        )
    }

    fn write_requests(&self, page: &mut Page) -> fmt::Result {
        let mut all = RequestCounts::default();
        self.shards.iter().for_each(|it| all.add(&it.requests));
        let apis = Vec::from_iter(
            all.apis
                .iter()
                .filter_map(|(key, it)| Some((find(*key)?.name, it))),
        );
        page.counters(
            "seedlog_requests",
            "Requests from clients",
            apis.iter().map(|(api, it)| ([("api", *api)], it.requests)),
        )?;
        let errors = apis.iter().flat_map(|(api, it)| {
            it.errors
                .iter()
                .map(|(code, count)| ([("api", *api), ("error", code.name())], *count))
        });
        page.counters(
            "seedlog_request_errors",
            "Error codes in responses, one for each partition or other item",
            errors,
        )?;
        let timed = apis
            .iter()
            .filter(|(api, _)| CORE_APIS.iter().any(|it| it.name == *api));
        let latencies = timed.map(|(api, it)| ([("api", *api)], &it.latency));
        page.histograms(
            "seedlog_request_duration_seconds",
            "Time from decoding a request until its response",
            latencies,
        )?;
        page.histogram(
            "seedlog_produce_batch_bytes",
            "Sizes of the batches that were accepted",
            &all.batch_sizes,
        )?;
        for (name, help, value) in TRAFFIC {
            page.counter(&format!("seedlog_broker_{name}"), help, value(&all.traffic))?;
            let topics = self
                .replicas
                .topics
                .iter()
                .map(|(topic, it)| ([("topic", topic)], value(&it.traffic)));
            page.counters(&format!("seedlog_topic_{name}"), help, topics)?;
        }
        let connections: usize = self.shards.iter().map(|it| it.connections).sum();
        page.gauge(
            "seedlog_connections",
            "Open client connections",
            connections,
        )?;
        page.gauge(
            "seedlog_connections_max",
            "The most client connections that the broker accepts",
            self.status.sockets.load(Relaxed),
        )?;
        page.counter(
            "seedlog_connections_accepted",
            "Client connections that were accepted",
            all.accepted_connections,
        )?;
        let rebalances: u64 = self.shards.iter().map(|it| it.rebalances).sum();
        page.counter(
            "seedlog_broker_rebalances",
            "Rebalances of the groups that this broker coordinates",
            rebalances,
        )
    }

    fn write_syncs(&self, page: &mut Page) -> fmt::Result {
        let mut all = SyncCounts::default();
        self.shards.iter().for_each(|it| all.add(&it.syncs));
        let latencies = KINDS
            .map(|kind| [("kind", kind)])
            .into_iter()
            .zip(&all.latencies);
        page.histograms(
            "seedlog_sync_duration_seconds",
            "Time that a shard waited for a write and its sync",
            latencies,
        )?;
        page.histogram(
            "seedlog_journal_block_bytes",
            "Bytes that one sync of a journal covered",
            &all.block_sizes,
        )
    }

    fn write_transactions(&self, page: &mut Page) -> fmt::Result {
        let counts = Vec::from_iter(self.shards.iter().map(|it| it.transactions));
        TransactionCounts::write(&counts, page)?;
        let open = self.replicas.open_transactions;
        page.gauge(
            "seedlog_broker_open_transactions",
            "Open transactions, counted in each partition that is led here",
            open.count,
        )?;
        page.gauge(
            "seedlog_broker_oldest_transaction_seconds",
            "The age of the oldest open transaction in a partition that is led here, or 0",
            open.oldest_seconds(),
        )?;
        let held = self
            .replicas
            .partitions
            .iter()
            .filter(|it| it.open_transactions.count > 0);
        let ages = held.map(|it| {
            (
                ([("topic", &it.topic)], [("partition", it.index)]),
                it.open_transactions.oldest_seconds(),
            )
        });
        page.gauges(
            "seedlog_partition_oldest_transaction_seconds",
            "The age of the transaction that holds back the last stable offset of a partition that is led here",
            ages,
        )
    }

    fn write_replicas(&self, page: &mut Page) -> fmt::Result {
        let replicas = &self.replicas;
        page.gauge(
            "seedlog_broker_size_bytes",
            "Bytes of all replicas on this broker",
            replicas.size_bytes,
        )?;
        let sizes = replicas
            .topics
            .iter()
            .map(|(topic, it)| ([("topic", topic)], it.size_bytes));
        page.gauges(
            "seedlog_topic_size_bytes",
            "Bytes of the topic's replicas on this broker",
            sizes,
        )?;
        for (name, help, value) in PARTITION_GAUGES {
            let rows = replicas.partitions.iter().map(|it| {
                (
                    ([("topic", &it.topic)], [("partition", it.index)]),
                    value(it),
                )
            });
            page.gauges(name, help, rows)?;
        }
        // Without a controller, a follower that is down stays in the ISR, and would seem to lack nothing.
        if !self.status.cluster.has_controller() {
            return Ok(());
        }
        let lags = replicas
            .lags
            .iter()
            .map(|(node, lag)| ([("follower", node.0)], *lag));
        page.gauges(
            "seedlog_replication_lag_records",
            "Records that a follower lacks in all partitions that are led here",
            lags,
        )?;
        let lags = replicas.partitions.iter().flat_map(|it| {
            it.lags.iter().map(|(node, lag)| {
                let numbers = [
                    ("partition", i64::from(it.index)),
                    ("follower", node.0.into()),
                ];
                (([("topic", &it.topic)], numbers), *lag)
            })
        });
        page.gauges(
            "seedlog_partition_replication_lag_records",
            "Records that a follower lacks in a partition that is led here",
            lags,
        )
    }
}
