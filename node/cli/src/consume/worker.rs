//! `seedlog consume --queue`: a worker of a share group.
//!
//! Without `--exec` it accepts each record once it is printed and flushed, and renews no lock. With `--exec` it takes one
//! record at a time, and the command's exit code decides.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::thread;
use std::time::{Duration, Instant};

use seedlog_base::logging::writer::report_error;
use seedlog_base::random;
use seedlog_client::error::{ClientError, Retries, check_code};
use seedlog_client::position::Position;
use seedlog_client::records::READ_LIMITS;
use seedlog_client::routing::Client;
use seedlog_client::{groups, queues, response};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_net::consumer::{Offsets, Outcomes, TopicPartition, Worker, read_acquired};
use seedlog_net::records::Record;

use super::exec::{self, Job};
use super::given_up::GivenUp;
use super::reader::{IDLE, Printed, Reader, check_output_open, unreadable, watch_signals};
use super::share_member::{Locks, ShareMember};
use crate::advice::with_advice;
use crate::error::CommandError;
use crate::group::name::find_group;
use crate::record_json::Schemas;

/// The most records of one fetch, as in Kafka's Java client.
const RECORDS_MAX: u64 = 500;
/// The waits at all leaders take so long together.
const ROUND_MS: i32 = 200;
/// The pause after a failed job doubles between these bounds. A command that always fails would otherwise spend the
/// attempts of hundreds of jobs in a second.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

struct Work<'a> {
    client: &'a mut Client,
    reader: &'a Reader<'a>,
    printed: &'a mut Printed,
    member: ShareMember,
    /// Whether a signal has come.
    is_stopped: &'a dyn Fn() -> bool,
    last_leader: NodeId,
    /// The pause after the last job, which is zero if that has succeeded, and its end.
    pause: Duration,
    paused_until: Instant,
    given_up: GivenUp,
}

/// Makes a group that has never read the topic begin at `--from`.
fn start_queues(
    client: &mut Client,
    group: &str,
    reader: &Reader,
    topic: &TopicMetadata,
) -> Result<(), CommandError> {
    let described = groups::describe_one(client, group, false)?;
    if described
        .as_ref()
        .is_some_and(|it| it.protocol != queues::SHARE)
    {
        return Err(CommandError::failed(format!(
            "{group} is a consumer group; use --group, or another id"
        )));
    }
    // A partition that was added since begins at its first record.
    let has_begun = |client: &mut Client| {
        queues::queues_of(client, group).map(|all| all.keys().any(|it| it.topic == topic.name()))
    };
    if has_begun(client)? {
        return Ok(());
    }
    let starts = reader.options.from.offsets(client, topic, &reader.ends)?;
    let starts = starts
        .into_iter()
        .map(|(index, offset)| (TopicPartition::new(topic.name(), index), offset));
    match queues::reset(client, group, &Offsets::from_iter(starts)) {
        Err(failure) if failure.code() == ErrorCode::NonEmptyGroup => {}
        other => return Ok(other?),
    }
    // Whoever may not read the configs cannot know where the group begins.
    let configs = groups::configs(client, group).unwrap_or_default();
    let reset = configs
        .iter()
        .find(|it| it.name == "share.auto.offset.reset");
    let is_as_asked = matches!(
        (
            reset.and_then(|it| it.value.as_deref()),
            &reader.options.from
        ),
        (Some("earliest") | None, Position::Start) | (Some("latest"), Position::End)
    );
    if !is_as_asked && !has_begun(client)? {
        report_error(&format!(
            "warning: group {group} has members, so it begins on {} by its share.auto.offset.reset, and not at --from; to change \
             that, stop the members and run `seedlog group reset`",
            topic.name()
        ));
    }
    Ok(())
}

impl Work<'_> {
    /// Passes each acquired record of a partition to `take`, with its delivery count. Returns the outcomes if all are accepted.
    fn read(
        &mut self,
        part: &SharePartitionFetched,
        mut take: impl FnMut(Record, i16),
    ) -> Result<Outcomes, ClientError> {
        let (outcomes, failed) = read_acquired(part, READ_LIMITS, |record, plain, range| {
            take(record.into_record(plain), range.delivery_count);
            self.printed.left = self.printed.left.saturating_sub(1);
            self.printed.bar.inc(1);
            Some(AcknowledgeType::Accept)
        });
        failed.map_or(Ok(outcomes), |it| {
            Err(unreadable(&self.fetch_of(part), it.error).into())
        })
    }

    fn fetch_of(&self, part: &SharePartitionFetched) -> String {
        format!("fetch of {}/{}", self.reader.topic.name, part.index)
    }

    fn print(&mut self, part: &SharePartitionFetched) -> Result<Outcomes, CommandError> {
        let printer = self.reader.options.printer(&self.reader.topic.name);
        let mut out = io::BufWriter::new(io::stdout().lock());
        let mut written = Ok(());
        let outcomes = self.read(part, |record, _| {
            if written.is_ok() {
                written = printer.print(&mut out, part.index, &record);
            }
        });
        written
            .and_then(|()| out.flush())
            .map_err(CommandError::output)?;
        Ok(outcomes?)
    }

    /// Runs the command for the acquired record of a partition, and keeps its lock meanwhile.
    fn execute(
        &mut self,
        command: &str,
        part: &SharePartitionFetched,
        locks: &mut Locks,
    ) -> Result<Outcomes, CommandError> {
        let mut records = Vec::new();
        let mut outcomes = self.read(part, |record, count| records.push((record, count)))?;
        for (record, delivery_count) in records {
            let mut job = Job::of(self.reader, part.index, &record, &Schemas::default())?;
            job.delivery_count = Some(delivery_count);
            let Job {
                partition, offset, ..
            } = job;
            let name = job.to_string();
            let renewals = BTreeMap::from([(
                partition,
                Outcomes::from([(offset, AcknowledgeType::Renew)]),
            )]);
            let what = format!("renewing the lock of {name}");
            let status = exec::run(command, job, || {
                self.member.keep_membership(
                    &self.reader.options.target.bootstrap,
                    self.client.security(),
                );
                if let Err(failure) = self.member.renew(self.client, locks, &renewals, &what) {
                    report_error(&format!(
                        "{failure}; its lock has ended, or share.renew.acknowledge.enable is false, so the job may come again"
                    ));
                }
            })?;
            if exec::has_not_run(status) {
                self.member.give_back(self.client, locks.leader);
                return Err(CommandError::failed(format!(
                    "the command of --exec could not run ({status}); {name} has spent no attempt"
                )));
            }
            if exec::is_interrupted(status, self.is_stopped) {
                self.member.give_back(self.client, locks.leader);
                report_error(&format!(
                    "{name} was interrupted ({status}), and has spent no attempt"
                ));
                return Ok(Outcomes::new());
            }
            self.pause = if status.success() {
                self.given_up.succeed((partition, offset));
                Duration::ZERO
            } else {
                let group = &self.member.worker.group;
                let fate =
                    (self.given_up).fail(self.client, group, (partition, offset), delivery_count);
                report_error(&format!(
                    "{name} has failed in attempt {delivery_count} ({status}); {fate}"
                ));
                outcomes.insert(offset, AcknowledgeType::Release);
                (2 * self.pause).clamp(PAUSE_MIN, PAUSE_MAX)
            };
            self.paused_until = Instant::now() + self.pause;
        }
        Ok(outcomes)
    }

    /// Handles the records of one leader's response, and then acknowledges them. Returns the first error of a partition.
    fn handle(
        &mut self,
        leader: NodeId,
        response: ShareFetchResponse,
    ) -> Result<Option<ClientError>, CommandError> {
        let group = format!("group {}", self.member.worker.group);
        let mut error = check_code(response.error, &group, response.error_message.as_deref()).err();
        let mut locks = Locks::of(leader, &response);
        let mut all = BTreeMap::new();
        for part in response.topics.iter().flat_map(|it| &it.partitions) {
            error = error.or(check_code(
                part.error,
                &self.fetch_of(part),
                part.error_message.as_deref(),
            )
            .err());
            let outcomes = match &self.reader.options.exec {
                Some(command) => self.execute(command, part, &mut locks)?,
                None => self.print(part)?,
            };
            all.extend((!outcomes.is_empty()).then_some((part.index, outcomes)));
        }
        if !all.is_empty() {
            let verb = if self.pause.is_zero() {
                "accepting"
            } else {
                "releasing"
            };
            let what = format!("{verb} records of {}", self.reader.topic.name);
            if let Err(failure) =
                self.member
                    .acknowledge(self.client, &mut locks, &all, &self.reader.topic.name)
            {
                report_error(&format!(
                    "{what} has failed, so they may come again: {}",
                    with_advice(&failure)
                ));
            }
        }
        Ok(error)
    }

    fn may_fetch(&self) -> bool {
        self.printed.left > 0 && Instant::now() >= self.paused_until
    }

    /// Fetches from each leader in turn. Returns the first error of a broker.
    fn round(&mut self, is_busy: bool) -> Result<Option<ClientError>, CommandError> {
        let leaders = match self.member.by_leader(self.client) {
            Ok(leaders) => leaders,
            Err(failure) => return Ok(Some(failure)),
        };
        if leaders.is_empty() || !self.may_fetch() {
            thread::sleep(IDLE);
        }
        let records_max = self.reader.options.exec.as_ref().map_or(RECORDS_MAX, |_| 1);
        let mut first_error = None;
        // A pause ends a round early, so the next one begins after the leader that was asked last.
        let mut in_turn = Vec::from_iter(&leaders);
        in_turn.sort_by_key(|(node, _)| **node <= self.last_leader);
        for (node, indexes) in in_turn {
            if !self.may_fetch() || (self.is_stopped)() {
                break;
            }
            self.last_leader = *node;
            let wait_ms = if is_busy {
                0
            } else {
                ROUND_MS / leaders.len() as i32
            };
            let records = self.printed.left.min(records_max) as i32;
            let request = Request::ShareFetch(self.member.worker.fetch(indexes, records, wait_ms));
            let error = match self.client.call_at(*node, &request) {
                Ok(response) => self.handle(*node, response!(ShareFetch, response))?,
                Err(failure) => Some(failure.retriable_if_unreachable()),
            };
            first_error = first_error.or(error);
        }
        Ok(first_error)
    }

    /// Whether the group is done with the offsets that the topic had when the command began.
    fn is_at_end(&mut self) -> Result<bool, ClientError> {
        let all = queues::queues_of(self.client, &self.member.worker.group)?;
        Ok(self.reader.ends.iter().all(|(index, end)| {
            let queue = all.get(&TopicPartition::new(&self.reader.topic.name, *index));
            queue.is_some_and(|it| it.start_offset >= *end || it.lag == 0)
        }))
    }

    fn run(&mut self) -> Result<(), CommandError> {
        let mut retries = Retries::default();
        let mut is_busy = false;
        while self.printed.left > 0 && !(self.is_stopped)() {
            check_output_open(self.reader.options)?;
            self.member.heartbeat(self.client, false)?;
            let before = self.printed.left;
            let error = self.round(is_busy)?;
            is_busy = self.printed.left < before;
            match error.filter(|_| !is_busy) {
                // The heartbeat connects again, and finds out whether the topic is gone.
                Some(failure) if retries.allow(&failure) => {
                    thread::sleep(IDLE);
                    self.member.heartbeat(self.client, true)?;
                }
                Some(failure) => return Err(failure.into()),
                None if self.reader.options.until_end && self.is_at_end()? => break,
                None => retries = Retries::default(),
            }
        }
        Ok(())
    }
}

/// Works until a signal comes, enough records are taken, or with `--until-end` the group is done with the end offsets.
pub fn work(
    client: &mut Client,
    group: &str,
    reader: &Reader,
    topic: &TopicMetadata,
    printed: &mut Printed,
) -> Result<(), CommandError> {
    let group = find_group(client, group)?;
    start_queues(client, &group, reader, topic)?;
    let member = ShareMember::new(Worker {
        group,
        member_id: random::uuid()?.to_base64(),
        topic: reader.topic.clone(),
    });
    let mut work = Work {
        client,
        reader,
        printed,
        member,
        is_stopped: &watch_signals()?,
        last_leader: NodeId::NONE,
        pause: Duration::ZERO,
        paused_until: Instant::now(),
        given_up: GivenUp::default(),
    };
    let outcome = work.run();
    if !outcome.as_ref().is_err_and(CommandError::is_unreachable) {
        work.member.leave(work.client);
    }
    match (
        outcome,
        work.given_up
            .check(&work.member.worker.group, &reader.topic.name),
    ) {
        (Err(first), Err(then)) if first.exit_code() != 0 => {
            Err(first.with_outcome(then.to_string()))
        }
        (outcome, given_up) => given_up.and(outcome),
    }
}
