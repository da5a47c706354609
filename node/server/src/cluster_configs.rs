//! Has the controller take this node's settings for the whole cluster, before the listeners open.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use seedlog_base::logging::line::Line;
use seedlog_core::api::{Request, Response};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_handle::event::{Event, Query};
use seedlog_handle::status::Status;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tracing::Level;

use crate::error::ServerError;

const APPLY_PAUSE: Duration = Duration::from_millis(10);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

type Shard = UnboundedSender<Event>;

/// Returns the request that is due in the view of this shard.
fn due(shard: &Shard) -> Result<Option<Request>, ServerError> {
    loop {
        let (caller, response) = oneshot::channel();
        let query = Event::Query(Query::SettingsRequest(caller));
        shard.send(query).or(Err(ServerError::ShardsGone))?;
        match response.blocking_recv() {
            Ok(request) => return request.map_err(ServerError::Settings),
            Err(_) => thread::sleep(APPLY_PAUSE),
        }
    }
}

/// Sends the request that is due, until all shards have applied it. Returns the controller's reason if it declines.
fn submit(shards: &[Shard]) -> Result<Option<String>, ServerError> {
    for shard in shards {
        while let Some(request) = due(shard)? {
            let (caller, responses) = channel();
            let query = Event::Query(Query::Request(Box::new(request), caller));
            shard.send(query).or(Err(ServerError::ShardsGone))?;
            let result = match responses.recv() {
                Ok(Response::AlterConfigs(mut it)) => it.results.pop(),
                _ => None,
            };
            match result {
                Some(it) if it.error == ErrorCode::None => thread::sleep(APPLY_PAUSE),
                Some(it) if it.error == ErrorCode::InvalidRequest => {
                    return Ok(Some("the controller has an older build".into()));
                }
                Some(it) => return Ok(Some(it.error_message.unwrap_or(it.error.name().into()))),
                None => return Ok(Some("the controller has not responded".into())),
            }
        }
    }
    Ok(None)
}

/// Goes on beside a node that serves. A rolling upgrade or a full disk of the controller must not hold up its start.
fn retry(shards: &[Shard], status: &Status, why: &str, label: Option<NodeId>) {
    let log = |level, text: String| Line::event(level, "cluster_configs", text).of(label).log();
    let text = format!("the cluster has not taken this node's settings yet: {why}; retrying");
    log(Level::WARN, text);
    loop {
        thread::sleep(RETRY_PAUSE);
        match submit(shards) {
            Ok(Some(_)) => {}
            Ok(None) => {
                status.has_pending_settings.store(false, Relaxed);
                return log(
                    Level::INFO,
                    "the cluster has taken this node's settings".into(),
                );
            }
            Err(ServerError::Settings(why)) => return log(Level::ERROR, why),
            Err(_) => return,
        }
    }
}

/// Completes once these data shards have applied the settings, or the controller has declined them for now.
pub async fn run(
    shards: Vec<Shard>,
    status: Arc<Status>,
    label: Option<NodeId>,
) -> Result<(), ServerError> {
    let (done, outcome) = oneshot::channel();
    let work = move || match submit(&shards) {
        Ok(Some(why)) => {
            status.has_pending_settings.store(true, Relaxed);
            let _ = done.send(Ok(()));
            retry(&shards, &status, &why, label);
        }
        // The shards report why they have ended.
        Ok(None) | Err(ServerError::ShardsGone) => drop(done.send(Ok(()))),
        Err(error) => drop(done.send(Err(error))),
    };
    let thread = thread::Builder::new().name("settings".into());
    thread
        .spawn(work)
        .map_err(ServerError::cannot("start a thread"))?;
    outcome.await.or(Err(ServerError::ShardsGone))?
}
