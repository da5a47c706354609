//! Drives the sans-IO writer of dead letters, on a thread of its own.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use seedlog_base::logging::line::{Line, shortened};
use seedlog_base::logging::rate_limit::RateLimited;
use seedlog_base::random;
use seedlog_client::clock;
use seedlog_core::api::{Request, Response};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::DeadLetterConfigs;
use seedlog_core::planted::Knobs;
use seedlog_core::principal::Identity;
use seedlog_core::time::Now;
use seedlog_core::work::{PLAIN_BATCH_MAX, plain};
use seedlog_handle::Handle;
use seedlog_handle::brokers::{Brokers, CLIENT_ID};
use seedlog_handle::event::{Event, Query};
use seedlog_net::consumer::{ReadLimits, TopicPartition};
use seedlog_net::dead_letters::{Action, Warning, Writer};
use seedlog_net::proxy::TIMEOUT_MS;
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{Instant, sleep_until};
use tracing::Level;

/// How long a writer that gets no response waits before it reads changed configs. A read goes through all groups.
const CONFIGS_KEPT: Duration = Duration::from_millis(100);
const READ_LIMITS: ReadLimits = ReadLimits {
    decompress: |attributes, records| plain(attributes, records, PLAIN_BATCH_MAX).ok(),
    headers_max: 100_000,
    header_name_bytes_max: usize::MAX,
};

fn now() -> Now {
    Now {
        mono: clock::now(),
        wall_ms: clock::now_ms(),
    }
}

/// Returns `None` if the broker has no metadata yet.
async fn configs(handle: &Handle) -> Option<DeadLetterConfigs> {
    let (sender, configs) = oneshot::channel();
    // The last shard hosts the metadata, so it has each change first.
    let shard = handle.shards.borrow().last().cloned()?;
    shard
        .send(Event::Query(Query::DeadLetterConfigs(sender)))
        .ok()?;
    configs.await.ok()
}

/// Passes the newest configs to the writer. Returns when to try again, if the broker has no metadata yet.
async fn update_configs<T>(
    handle: &Handle,
    changes: &mut watch::Receiver<T>,
    writer: &mut Writer,
) -> Option<Instant> {
    changes.mark_unchanged();
    let Some(all) = configs(handle).await else {
        return Some(Instant::now() + CONFIGS_KEPT);
    };
    writer.set_configs(all);
    None
}

async fn send(
    brokers: &Brokers,
    leader_of: Option<TopicPartition>,
    request: Request,
) -> Result<Response, ErrorCode> {
    let (node, identity) = (brokers.handle().status.node, &Identity::BROKER);
    match leader_of {
        Some(it) => {
            brokers
                .call_leader(&it.topic, it.index, identity, request)
                .await
        }
        None => brokers.call(node, identity, CLIENT_ID, request).await,
    }
}

fn line_of(warning: &Warning) -> Line {
    let (group, topic, why) = (
        shortened(&warning.group),
        shortened(&warning.topic),
        &warning.why,
    );
    let (event, text) = if warning.lacks_copies {
        let text =
            format!("dead letters of group {group} go to {topic} without their copies: {why}");
        ("dead_letters_without_copy", text)
    } else {
        let text = format!(
            "cannot move the dead letters of group {group} to {topic} yet, so they stay open: {why}"
        );
        ("dead_letters_wait", text)
    };
    Line::event(Level::WARN, event, text)
        .with("group", group)
        .with("topic", topic)
}

async fn run(brokers: Rc<Brokers>, mut writer: Writer, label: Option<NodeId>) {
    let handle = brokers.handle();
    let mut changes = handle.status.changed_at.subscribe();
    let mut configs_due = Some(Instant::now());
    let mut warnings = [(); 2].map(|()| RateLimited::every(Duration::from_secs(60)));
    let mut requests = JoinSet::new();
    let mut _unfinished;
    loop {
        if brokers.check_running().is_err() {
            writer.set_configs(DeadLetterConfigs::default());
        }
        for action in writer.poll(now()) {
            match action {
                Action::Send {
                    token,
                    leader_of,
                    request,
                } => {
                    let brokers = brokers.clone();
                    requests.spawn_local(async move {
                        (token, send(&brokers, leader_of, *request).await)
                    });
                }
                Action::Warn(it) => {
                    warnings[usize::from(it.lacks_copies)].log_line(line_of(&it).of(label))
                }
            }
        }
        _unfinished = writer.is_busy().then(|| handle.http_work.subscribe());
        let deadline = writer
            .next_deadline()
            .map(|it| Instant::now() + clock::until(it));
        tokio::select! {
            Some(Ok((token, response))) = requests.join_next() => {
                // The response may show a letter that is newer than the writer's configs.
                if configs_due.is_some() || changes.has_changed().unwrap_or(false) {
                    configs_due = update_configs(handle, &mut changes, &mut writer).await;
                }
                writer.responded(now(), token, response);
            }
            Ok(()) = changes.changed(), if configs_due.is_none() => configs_due = Some(Instant::now() + CONFIGS_KEPT),
            () = sleep_until(configs_due.unwrap_or_else(Instant::now)), if configs_due.is_some() => {
                configs_due = update_configs(handle, &mut changes, &mut writer).await;
            }
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {}
        }
    }
}

/// Starts the thread, which runs until the process ends. See [`Line::of`] for `label`.
pub fn start(handle: Arc<Handle>, label: Option<NodeId>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()?;
    let mut first_token = [0; 8];
    random::fill(&mut first_token).map_err(io::Error::other)?;
    let member_id = random::uuid().map_err(io::Error::other)?.to_base64();
    let writer = Writer::new(member_id, READ_LIMITS, TIMEOUT_MS, Knobs::default());
    let drive = move || {
        let brokers = Brokers::new(handle, u64::from_be_bytes(first_token));
        LocalSet::new().block_on(&runtime, run(brokers.into(), writer, label))
    };
    thread::Builder::new()
        .name("dead-letters".into())
        .spawn(drive)
        .map(drop)
}
