//! Remembers the jobs whose last attempt has failed under `consume --queue --exec`, so that its exit code shows them.

use std::collections::BTreeSet;

use seedlog_base::logging::escape;
use seedlog_client::resend::DEAD_LETTER_TOPIC;
use seedlog_client::routing::Client;
use seedlog_client::topics::{configs_in, configs_request};
use seedlog_core::api::{RESOURCE_GROUP, Request};
use seedlog_core::error_code::ErrorCode;

use crate::error::CommandError;

const LIMIT: &str = "share.delivery.count.limit";

#[derive(Default)]
pub struct GivenUp {
    /// The partition and the offset of each job.
    jobs: BTreeSet<(i32, i64)>,
    /// Whether a job is there only because the group's delivery limit could not be read.
    is_in_doubt: bool,
    /// Each further request would show in the audit log.
    is_denied: bool,
    has_letters: bool,
}

impl GivenUp {
    /// Reads the limit anew each time, because it may change while a worker runs.
    fn limit(&mut self, client: &mut Client, group: &str) -> Option<i16> {
        if self.is_denied {
            return None;
        }
        let request = Request::DescribeConfigs(configs_request(RESOURCE_GROUP, group));
        let configs = client
            .call_with_reconnect(&request)
            .and_then(|it| configs_in(it, group));
        self.is_denied =
            (configs.as_ref()).is_err_and(|it| it.code() == ErrorCode::GroupAuthorizationFailed);
        let configs = configs.ok()?;
        let value = |name| configs.iter().find(|it| it.name == name)?.value.as_deref();
        self.has_letters = value(DEAD_LETTER_TOPIC).is_some_and(|it| !it.trim().is_empty());
        value(LIMIT)?.parse().ok()
    }

    /// Notes a failed attempt. Returns what becomes of the job.
    pub fn fail(
        &mut self,
        client: &mut Client,
        group: &str,
        job: (i32, i64),
        attempt: i16,
    ) -> &'static str {
        let limit = self.limit(client, group);
        if limit.is_some_and(|it| attempt < it) {
            return "it comes again";
        }
        self.jobs.insert(job);
        self.is_in_doubt |= limit.is_none();
        limit.map_or(
            "it comes again unless that was its last",
            |_| "that was its last",
        )
    }

    pub fn succeed(&mut self, job: (i32, i64)) {
        self.jobs.remove(&job);
    }

    /// Fails if a job was given up.
    pub fn check(&self, group: &str, topic: &str) -> Result<(), CommandError> {
        let Some((partition, offset)) = self.jobs.first() else {
            return Ok(());
        };
        let jobs = match self.jobs.len() {
            1 => format!("job {topic}/{partition} at offset {offset}"),
            count => {
                format!("{count} jobs, the first of them {topic}/{partition} at offset {offset}")
            }
        };
        let group = escape::name(group);
        Err(CommandError::failed(if self.is_in_doubt {
            format!(
                "may have given up {jobs}; the group's {LIMIT} could not be read, which needs DESCRIBE_CONFIGS"
            )
        } else if self.has_letters {
            format!("gave up {jobs}; `seedlog group resend {group}` sends dead letters back")
        } else {
            format!(
                "gave up {jobs}; the group has no dead letter topic, so read such jobs with `seedlog consume --from`"
            )
        }))
    }
}
