//! Connects a shard to the remote store's thread, and logs the events of tiered storage.

use std::sync::Arc;
use std::time::Duration;

use seedlog_base::logging::line::Line;
use seedlog_base::logging::rate_limit::RateLimited;
use seedlog_core::contract::{RemoteConfig, TierEvent};
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::shard::Shard;
use seedlog_handle::Handle;
use seedlog_handle::event::Event;
use seedlog_handle::status::Status;
use seedlog_remote::thread::StoreThread;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;
use tracing::Level;

/// The most failures that a shard logs in ten seconds. An outage has one for each partition and each retry.
const FAILURES_MAX: u32 = 3;

pub struct RemoteLink {
    store: Option<(StoreThread, RemoteConfig)>,
    /// The shard's own queue.
    results: UnboundedSender<Event>,
    status: Arc<Status>,
    label: Option<NodeId>,
    failures: RateLimited,
}

impl RemoteLink {
    pub fn new(
        store: Option<(StoreThread, RemoteConfig)>,
        results: UnboundedSender<Event>,
        handle: &Handle,
        label: Option<NodeId>,
    ) -> RemoteLink {
        RemoteLink {
            store,
            results,
            status: handle.status.clone(),
            label,
            failures: RateLimited::new(FAILURES_MAX, Duration::from_secs(10)),
        }
    }

    pub fn attach_to(&self, shard: &mut Shard) {
        self.store
            .iter()
            .for_each(|(_, config)| shard.attach_store(*config));
    }

    /// Takes the operations and the events of a turn.
    #[inline]
    pub fn dispatch(&mut self, shard: &mut Shard) {
        if let Some((thread, _)) = &self.store {
            for (op, request) in shard.take_remote() {
                let results = self.results.clone();
                // This fails only if the shard has ended.
                thread.submit(request, move |result| {
                    drop(results.send(Event::Remote(op, result)))
                });
            }
        }
        for event in shard.take_tier_events() {
            self.log(shard, event);
        }
    }

    #[cold]
    fn log(&mut self, shard: &Shard, event: TierEvent) {
        let about = |level, name, id: Option<PartitionId>, text: String| {
            let topic = id.and_then(|id| Some((shard.image()?.topic_of(id)?.name(), id.index)));
            match topic {
                Some((topic, index)) => {
                    Line::event(level, name, format!("{topic}/{index}: {text}"))
                        .with("topic", topic)
                        .with("partition", index)
                }
                None => Line::event(level, name, text),
            }
        };
        match event {
            TierEvent::Failed { partition, reason } => {
                self.status
                    .remote_failed_at
                    .send_replace(Some(Instant::now()));
                let line = about(
                    Level::WARN,
                    "remote_store_failed",
                    partition,
                    format!("{reason}; the broker tries again"),
                );
                self.failures.log_line(line.of(self.label));
            }
            TierEvent::Forked {
                partition,
                borrowed,
            } => {
                let text = format!(
                    "a new fork of its archive begins with the offsets {} to {} of an earlier one",
                    borrowed.start,
                    borrowed.end - 1
                );
                about(Level::INFO, "archive_forked", Some(partition), text)
                    .of(self.label)
                    .log();
            }
            TierEvent::NothingToRestore { partition } => {
                let text = "it begins empty, because the archive to restore has no index of it in this store".into();
                about(Level::WARN, "archive_not_found", Some(partition), text)
                    .of(self.label)
                    .log();
            }
            TierEvent::Emptied { archive } => {
                let text =
                    format!("the deleted archive {archive} is removed from the remote store");
                about(Level::INFO, "archive_emptied", None, text)
                    .with("archive", archive)
                    .of(self.label)
                    .log();
            }
            _ => {}
        }
    }
}
