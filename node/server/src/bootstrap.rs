//! Creates the cluster's first superuser before the listeners open.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use seedlog_base::config::bootstrap_user::BootstrapUser;
use seedlog_base::logging::audit_file;
use seedlog_base::logging::line::Line;
use seedlog_base::logging::rate_limit::LogOnce;
use seedlog_client::access::upsertion;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::AuthorizerMode;
use seedlog_core::sasl::{ITERATIONS, ScramHash};
use seedlog_handle::event::{Event, Query};
use seedlog_handle::status::Status;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tracing::Level;

use crate::error::ServerError;

const RETRY_PAUSE: Duration = Duration::from_millis(100);

type Shard = UnboundedSender<Event>;

fn request(user: &BootstrapUser) -> Result<Request, ServerError> {
    let upsertions =
        ScramHash::ALL.map(|it| upsertion(&user.name, &user.password, it, *ITERATIONS.start()));
    Ok(Request::AlterUserScramCredentials(
        AlterUserScramCredentialsRequest {
            deletions: Vec::new(),
            upsertions: upsertions.into_iter().collect::<Result<_, _>>()?,
            bootstrap: if user.resets {
                BOOTSTRAP_RESET
            } else {
                BOOTSTRAP_ONCE
            },
        },
    ))
}

/// Sends the request until the controller decides it. Returns whether it has changed the cluster.
fn submit(request: &Request, shard: &Shard) -> Result<bool, ServerError> {
    let mut waits = LogOnce::default();
    loop {
        let (caller, responses) = channel();
        let query = Query::Request(Box::new(request.clone()), caller);
        shard
            .send(Event::Query(query))
            .or(Err(ServerError::ShardsGone))?;
        if let Ok(Response::AlterUserScramCredentials(mut response)) = responses.recv() {
            let Some(result) = response.results.pop() else {
                return Ok(false);
            };
            let why = result.error_message.unwrap_or(result.error.name().into());
            match result.error {
                ErrorCode::None => return Ok(true),
                ErrorCode::RequestTimedOut | ErrorCode::NotController => waits.log(
                    Level::INFO,
                    format!("waiting to create the bootstrap user: {why}"),
                ),
                _ => return Err(ServerError::Bootstrap(why)),
            }
        }
        thread::sleep(RETRY_PAUSE);
    }
}

fn ask_authorizer(shard: &Shard) -> Result<oneshot::Receiver<Option<AuthorizerMode>>, ServerError> {
    let (caller, response) = oneshot::channel();
    shard
        .send(Event::Authorizer(caller))
        .or(Err(ServerError::ShardsGone))?;
    Ok(response)
}

/// Waits until a shard has applied the cluster's superusers, and returns its mode. Before that, it would serve anybody.
fn wait_until_applied(shard: &Shard) -> Result<AuthorizerMode, ServerError> {
    loop {
        match ask_authorizer(shard)?.blocking_recv() {
            Ok(Some(mode)) => return Ok(mode),
            _ => thread::sleep(RETRY_PAUSE / 10),
        }
    }
}

fn create(user: &BootstrapUser, shards: &[Shard]) -> Result<Line, ServerError> {
    let has_changed = submit(&request(user)?, &shards[0])?;
    let mut is_enforced = true;
    for shard in shards {
        is_enforced &= wait_until_applied(shard)? == AuthorizerMode::Enforce;
    }
    let (level, result, text) = match (has_changed, user.resets) {
        (true, true) if user.is_generated => (
            Level::INFO,
            "reset",
            "set the superuser's password from its file",
        ),
        (true, true) => (
            Level::WARN,
            "reset",
            "set the superuser's password; remove --bootstrap-reset, or every start sets it again",
        ),
        (true, false) => (
            Level::INFO,
            "created",
            "created the first superuser; the cluster enforces ACLs",
        ),
        (false, _) if !is_enforced => (
            Level::WARN,
            "ignored",
            "the cluster already has superusers or an authorizer mode, so --bootstrap-user changes nothing, and ACLs are not enforced; see `seedlog acl enforce`",
        ),
        (false, _) => (
            Level::INFO,
            "ignored",
            "the cluster already has superusers or an authorizer mode, so --bootstrap-user changes nothing",
        ),
    };
    let line = Line::event(level, "bootstrap_user", text).with("result", result);
    Ok(line.with("principal", format!("User:{}", user.name)))
}

/// Submits the node's settings, and creates the user, if there is one. Completes once all these data shards know the
/// outcome. Returns the mode that is then in force, unless the shards are stopping.
pub async fn run(
    user: Option<BootstrapUser>,
    shards: Vec<Shard>,
    status: Arc<Status>,
    label: Option<NodeId>,
) -> Result<Option<AuthorizerMode>, ServerError> {
    crate::cluster_configs::run(shards.clone(), status, label).await?;
    let first = shards[0].clone();
    if let Some(user) = user {
        let (done, outcome) = oneshot::channel();
        let thread = thread::Builder::new().name("bootstrap".into());
        thread
            .spawn(move || done.send(create(&user, &shards)).is_ok())
            .map_err(ServerError::cannot("start a thread"))?;
        let line = outcome.await.or(Err(ServerError::ShardsGone))??;
        audit_file::write_to_both(line.of(label));
    }
    let Ok(response) = ask_authorizer(&first) else {
        return Ok(None);
    };
    Ok(response
        .await
        .ok()
        .map(|it| it.unwrap_or(AuthorizerMode::Off)))
}
