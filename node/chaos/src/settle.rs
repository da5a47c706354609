//! Gives the application time to catch up after the faults.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use seedlog_base::logging::writer::report_error;
use seedlog_client::error::{ClientError, with_retries};
use seedlog_client::routing::Client;
use seedlog_client::topics::{Isolation, metadata};
use seedlog_net::consumer::{Offsets, TopicPartition};
use tokio::time::sleep;

use crate::admin;
use crate::error::ChaosError;
use crate::findings::groups::{Lags, consumed, lags};
use crate::findings::{Due, Settled, copies};
use crate::history::{Commits, FIRST_COMMIT};
use crate::logs::Log;
use crate::scripts::Printed;
use crate::story::{Expectation, Relation};
use crate::supervisor::Supervisor;

const POLL: Duration = Duration::from_millis(200);
/// After this time without progress, the user is told why the run goes on.
const HINT: Duration = Duration::from_secs(8);
/// The default for how long the application may make no progress.
pub const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

/// What the application has yet to do.
#[derive(Debug, PartialEq)]
struct Backlog {
    lags: Lags,
    /// The inputs of `expect copy` that have no output.
    missing: u64,
    /// Whether the application has committed and copied past everything that is missing.
    has_moved_on: bool,
    /// Whether there are records, and a group has not committed yet.
    awaits_commit: bool,
    /// The open transactions, by id and start time.
    transactions: BTreeSet<(String, i64)>,
}

/// The ends of all topics, as far as a consumer can read: not beyond an open transaction.
fn log_ends(client: &mut Client) -> Result<Offsets, ClientError> {
    let (topics, mut ends) = (with_retries(|| metadata(client, None))?, Offsets::new());
    for topic in topics
        .iter()
        .filter(|it| !it.is_internal)
        .map(|it| it.name())
    {
        let bounds = Log::open(client, topic, Isolation::ReadCommitted)?
            .bounds
            .into_iter();
        ends.extend(bounds.map(|(index, it)| (TopicPartition::new(topic, index), it.end)));
    }
    Ok(ends)
}

fn backlog(
    client: &mut Client,
    commits: &Commits,
    expected: &[Expectation],
    printed: &Printed,
    due: &Due,
) -> Result<Backlog, ChaosError> {
    let open = admin::open_transactions(client)?.into_iter();
    let mut backlog = Backlog {
        transactions: open
            .map(|it| (it.transactional_id, it.start_time_ms))
            .collect(),
        lags: lags(client, commits, &due.offsets)?,
        missing: 0,
        has_moved_on: false,
        awaits_commit: due.offsets.values().any(|it| *it > 0)
            && consumed(commits).iter().any(|it| it.1.offsets.is_empty()),
    };
    if !backlog.lags.is_empty() {
        return Ok(backlog);
    }
    let mut has_missing_tail = false;
    for copy in expected.iter().filter(|it| it.relation != Relation::Order) {
        let comparison = copies::compare(client, copy, printed, Some(due))?;
        backlog.missing += comparison.missing.count;
        // An outbox may come back to a row long after it has sent later ones.
        let has_missing_rows = comparison.missing.count > 0 && printed.contains_key(&copy.input);
        has_missing_tail |= comparison.has_missing_tail() || has_missing_rows;
    }
    if backlog.missing > 0 && !has_missing_tail {
        let (groups, ends) = (consumed(commits), log_ends(client)?);
        let is_input = |topic: &str| expected.iter().any(|it| it.input == topic);
        let mut inputs = ends
            .iter()
            .filter(|(key, end)| **end > 0 && is_input(&key.topic));
        backlog.has_moved_on = !backlog.awaits_commit
            && inputs.all(|(key, _)| groups.iter().any(|it| it.1.offsets.contains_key(key)))
            && backlog.transactions.is_empty()
            && lags(client, commits, &ends)?.is_empty();
    }
    Ok(backlog)
}

async fn look(supervisor: &Supervisor, due: Due) -> Result<Backlog, ChaosError> {
    let printed = supervisor.query_all().await?;
    let commits = supervisor
        .faults
        .injector
        .relay
        .history
        .borrow()
        .commits
        .clone();
    let expected = supervisor.expectations.borrow().clone();
    let work = move |client: &mut _| backlog(client, &commits, &expected, &printed, &due);
    supervisor.admin().run(work).await
}

/// Waits until the application has dealt with all records that exist now, or has made no progress for `limit`.
pub async fn settle(
    supervisor: &Supervisor,
    limit: Option<Duration>,
) -> Result<Settled, ChaosError> {
    let due = Due {
        offsets: supervisor
            .admin()
            .run(|client| Ok(log_ends(client)?))
            .await?,
        printed: supervisor.query(|it| vec![it.input.clone()]).await?,
    };
    let (mut last, mut progress_at, mut has_hinted) = (None, Instant::now(), false);
    let (mut old_transactions, mut unblocked_at) = (None::<BTreeSet<_>>, Instant::now());
    loop {
        let began = Instant::now();
        let now = look(supervisor, due.clone()).await?;
        // A transaction that a fault has left open hides records until its timeout, which is not the consumer's doing.
        let old = old_transactions.get_or_insert_with(|| now.transactions.clone());
        old.retain(|it| now.transactions.contains(it));
        if !old.is_empty() {
            unblocked_at = Instant::now();
        }
        let has_caught_up = now.lags.is_empty() && now.missing == 0;
        let is_done = has_caught_up && !now.awaits_commit;
        // What is left now needs at most one more automatic commit.
        let limit = limit.unwrap_or(if has_caught_up || now.has_moved_on {
            FIRST_COMMIT
        } else {
            SETTLE_TIMEOUT
        });
        let state = Some((now.lags.clone(), now.missing, now.has_moved_on));
        if state != last {
            (last, progress_at) = (state, Instant::now());
        }
        if is_done || progress_at.max(unblocked_at).elapsed() >= limit {
            return Ok(Settled {
                due,
                lags: now.lags,
            });
        }
        if progress_at.elapsed() >= HINT && !std::mem::replace(&mut has_hinted, true) {
            let limit = humantime::format_duration(limit);
            report_error(&format!(
                "the application makes no progress; it gets {limit} (--settle)"
            ));
        }
        // A large comparison must leave the brokers to the application for half of the time.
        sleep(POLL.max(began.elapsed())).await;
    }
}
