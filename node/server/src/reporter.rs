//! Passes what happens on one shard to the log, the metrics and the health checks.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use seedlog_base::logging::admin::{self, AdminLog};
use seedlog_base::logging::audit::AuditLog;
use seedlog_base::logging::events::{self, FullDisk};
use seedlog_base::logging::line::{Line, shortened};
use seedlog_base::logging::metadata::MetadataLog;
use seedlog_base::logging::quorum::{Heartbeats, QuorumLog};
use seedlog_base::logging::rate_limit::{RateLimited, RateLimitedByText};
use seedlog_base::logging::writer::is_enabled;
use seedlog_core::api::{Request, Response};
use seedlog_core::config::ClientListener;
use seedlog_core::contract::peer::PROXY_SINCE;
use seedlog_core::contract::{Discarded, ShardEvent};
use seedlog_core::ids::{ConnId, NodeId, RequestId};
use seedlog_core::image::Image;
use seedlog_core::shard::Shard;
use seedlog_core::time::Instant;
use seedlog_handle::metrics::report::Counters;
use seedlog_handle::status::Status;
use tracing::Level;

/// The most rebalances that a shard logs in ten seconds. A consumer group has one for each member that joins.
const REBALANCES_MAX: u32 = 200;
/// The same for the events of transactions, which clients can cause at will.
const TRANSACTIONS_MAX: u32 = 100;
/// The same for the records that share groups give up.
const DISCARDS_MAX: u32 = 100;

/// Who has sent a request.
#[derive(Clone, Copy)]
pub struct Requester<'a> {
    pub client_id: &'a str,
    pub address: SocketAddr,
    /// The request comes from an admin route of the HTTP API.
    pub is_http_admin: bool,
}

/// What stands for the metadata until a shard has it.
static NO_IMAGE: Image = Image::NONE;

/// One shard's link to the operator.
pub struct Reporter {
    /// The broker's id, if the process runs several.
    label: Option<NodeId>,
    status: Arc<Status>,
    /// `None` without a metrics port.
    pub counters: Option<Counters>,
    admin: AdminLog,
    pub audit: AuditLog,
    quorum: QuorumLog,
    metadata: MetadataLog,
    rebalances: RateLimited,
    transactions: RateLimited,
    discards: RateLimited,
    damage: RateLimitedByText,
    full_disk: FullDisk,
    is_out_of_space: bool,
}

impl Reporter {
    /// A reporter for a shard that has just booted.
    pub fn new(
        label: Option<NodeId>,
        status: Arc<Status>,
        listeners: &[ClientListener],
    ) -> Reporter {
        Reporter {
            label,
            counters: status.is_scraped.then(Counters::default),
            status,
            admin: AdminLog::new(label),
            audit: AuditLog::new(label, listeners),
            quorum: QuorumLog::default(),
            metadata: MetadataLog::default(),
            rebalances: RateLimited::new(REBALANCES_MAX, Duration::from_secs(10)),
            transactions: RateLimited::new(TRANSACTIONS_MAX, Duration::from_secs(10)),
            discards: RateLimited::new(DISCARDS_MAX, Duration::from_secs(10)),
            damage: RateLimitedByText::default(),
            full_disk: FullDisk::default(),
            is_out_of_space: false,
        }
    }

    /// A request was decoded.
    pub fn request(
        &mut self,
        shard: &Shard,
        now: Instant,
        call: (ConnId, RequestId),
        request: &Request,
        requester: Requester,
    ) {
        let image = shard.image().unwrap_or(&NO_IMAGE);
        if let Some(counters) = &mut self.counters {
            counters.requests.begin(call, request, image, now);
        }
        if let Some(action) = admin::action(request, requester.is_http_admin, image) {
            let client = (requester.client_id, requester.address);
            let principal = shard.identity(call.0).map(|it| it.principal.clone());
            self.admin
                .begin(call, request.api().name, action, client, principal);
        }
    }

    /// A response goes to its socket.
    pub fn response(
        &mut self,
        shard: &Shard,
        now: impl FnOnce() -> Instant,
        call: (ConnId, RequestId),
        response: &Response,
    ) {
        let image = shard.image().unwrap_or(&NO_IMAGE);
        if let Some(counters) = &mut self.counters {
            counters.requests.finish(call, response, image, now());
        }
        self.admin.finish(call, response, image);
    }

    /// A client connection has ended.
    pub fn closed(&mut self, conn: ConnId) {
        if let Some(counters) = &mut self.counters {
            counters.requests.close(conn);
        }
        self.admin.close(conn);
    }

    /// Share groups have given these records up without a dead letter.
    pub fn discarded(&mut self, all: Vec<Discarded>) {
        for it in all {
            let (group, records, first) = (shortened(&it.group), it.records, it.offsets.start);
            let cause = if it.is_rejected {
                "rejected"
            } else {
                "delivery_limit"
            };
            let what = match records {
                1 => format!("offset {first}"),
                _ => format!(
                    "{records} records between the offsets {first} and {}",
                    it.offsets.end - 1
                ),
            };
            let why = if it.is_rejected {
                "a member's rejection"
            } else {
                "the delivery limit"
            };
            let partition = format!("{}/{}", it.topic, it.partition.index);
            let text = format!(
                "share group {group} has given up {what} of {partition} after {why}, without a dead letter"
            );
            let line = Line::event(Level::WARN, "queue_records_discarded", text)
                .with("group", group)
                .with("topic", it.topic)
                .with("partition", it.partition.index)
                .with("records", records)
                .with("cause", cause);
            self.discards.log_line(line.of(self.label));
        }
    }

    /// The effects of a turn are about to leave. A change of the metadata is announced before any response shows it.
    pub fn before_effects(&self, shard: &Shard) {
        let image = shard.image().filter(|_| shard.config().is_quorum());
        if image.is_some_and(|it| !self.metadata.has_seen(it)) {
            self.status.record_change();
        }
    }

    /// A turn has ended with these events.
    pub fn turn(&mut self, shard: &Shard, now: Instant, notes: &[ShardEvent]) {
        let config = shard.config();
        self.set_out_of_space(shard.is_out_of_space());
        if config.is_quorum() {
            self.follow_cluster(shard, now, notes);
        }
        for note in notes {
            if let Some(counters) = &mut self.counters {
                counters.rebalances += u64::from(matches!(note, ShardEvent::Rebalance { .. }));
                self.status.cluster.count_event(config.shard, note);
                if let ShardEvent::Transaction(event) = note {
                    counters.transactions.count(event);
                }
            }
            if let ShardEvent::Audit(audit) = note {
                self.status.security.count(&audit.event);
                self.audit.log(audit);
            }
            let Some(line) = events::line(config, note).map(|it| it.of(self.label)) else {
                continue;
            };
            match note {
                ShardEvent::Rebalance { .. } => self.rebalances.log_line(line),
                ShardEvent::Transaction(_) => self.transactions.log_line(line),
                ShardEvent::FaultyRange { .. } => self.damage.log(line),
                ShardEvent::DiskFull => self.full_disk.began(line),
                ShardEvent::DiskFullOver => self.full_disk.ended(line),
                _ => line.log(),
            }
        }
    }

    fn set_out_of_space(&mut self, is_so: bool) {
        match (std::mem::replace(&mut self.is_out_of_space, is_so), is_so) {
            (false, true) => _ = self.status.full_shards.fetch_add(1, Relaxed),
            (true, false) => _ = self.status.full_shards.fetch_sub(1, Relaxed),
            _ => {}
        }
    }

    /// On the metadata shard: reports elections, outages and changes of the metadata.
    fn follow_cluster(&mut self, shard: &Shard, now: Instant, notes: &[ShardEvent]) {
        let me = shard.config().node;
        let counted = shard.image().filter(|_| self.status.is_scraped);
        self.status.cluster.update(me, counted, notes);
        let is_old = |it: &Image| it.level() < PROXY_SINCE && it.members().len() > 1;
        self.status
            .cannot_proxy
            .store(shard.image().is_some_and(is_old), Relaxed);
        let image = shard.image().filter(|it| !self.metadata.has_seen(it));
        let has_news = !notes.is_empty() || image.is_some() || self.quorum.has_lost_controller();
        let Some(report) = has_news.then(|| shard.quorum()).flatten() else {
            return;
        };
        let (seen, mut lines) = (Heartbeats { me, now, report }, Vec::new());
        for note in notes {
            if let ShardEvent::Controller { leader, epoch } = *note {
                let line = self.quorum.changed(leader, epoch, &seen);
                // A broker without a peer port always elects itself.
                lines.extend(self.status.peers.get().map(|_| line));
            }
        }
        let outage = shard
            .image()
            .and_then(|it| self.quorum.describe_outage(&seen, it));
        lines.extend(
            outage
                .as_ref()
                .and_then(|it| self.quorum.warning(&seen, it)),
        );
        self.status.outage.send_replace(outage);
        if let Some(image) = image {
            let mut others = image.members().keys().filter(|it| **it != me);
            let has_others = others.any(|it| image.unfenced(*it).is_some_and(|it| it.is_broker));
            self.status.has_other_brokers.store(has_others, Relaxed);
            lines.extend(self.metadata.follow(
                image,
                |it| seen.why_fenced(it),
                is_enabled(Level::DEBUG),
            ));
        }
        // Brokers that share a process stop together, and would report each other's departure as an outage.
        if self.label.is_none() || !self.status.stops.load(Relaxed) {
            lines.into_iter().for_each(|it| it.of(self.label).log());
        }
    }
}

impl Drop for Reporter {
    /// [`Status`] outlives the shards, which start again after resharding.
    fn drop(&mut self) {
        self.set_out_of_space(false);
    }
}
