//! `seedlog consume --queue`: a member of a share group that accepts each record once it is printed and flushed.
//!
//! There is no heartbeat thread, and no lock is renewed. Records whose output blocks for longer than their lock go to other
//! workers too.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::thread;
use std::time::{Duration, Instant};

use seedlog_base::logging::writer::report_error;
use seedlog_base::random;
use seedlog_client::error::{check_code, check_response, with_retries, ClientError, Retries};
use seedlog_client::queues::{self, read_acquired, Worker};
use seedlog_client::records::READ_LIMITS;
use seedlog_client::routing::Client;
use seedlog_client::topics::check_topic_id;
use seedlog_client::{groups, response};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_net::consumer::{is_fenced, Offsets, TopicPartition};

use super::reader::{check_output_open, unreadable, watch_signals, Printed, Reader, IDLE};
use crate::advice::with_advice;
use crate::error::CommandError;
use crate::group::name::find_group;

/// The most records of one fetch, as in Kafka's Java client.
const RECORDS_MAX: u64 = 500;
/// The waits at all leaders take so long together.
const ROUND_MS: i32 = 200;

struct Member {
    worker: Worker,
    epoch: i32,
    heartbeat_at: Instant,
    assigned: Vec<i32>,
}

/// Makes the partitions that the group has never read begin at `--from`.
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
    if described.is_some_and(|it| !it.members.is_empty()) {
        return Ok(());
    }
    let known = queues::queues_of(client, group)?;
    let starts = reader.options.from.offsets(client, topic, &reader.ends)?;
    let starts = starts
        .into_iter()
        .map(|(index, offset)| (TopicPartition::new(topic.name(), index), offset));
    let starts = Offsets::from_iter(starts.filter(|it| !known.contains_key(&it.0)));
    match (!starts.is_empty()).then(|| queues::reset(client, group, &starts)) {
        Some(Err(failure)) if failure.code() != ErrorCode::NonEmptyGroup => Err(failure.into()),
        _ => Ok(()),
    }
}

impl Member {
    fn heartbeat(&mut self, client: &mut Client) -> Result<(), ClientError> {
        let request = self.worker.heartbeat(self.epoch);
        let response = with_retries(|| {
            let response = client.call_with_reconnect(&request)?;
            check_response(&response, &format!("member of group {}", self.worker.group))?;
            Ok(response!(ShareGroupHeartbeat, response))
        });
        let response = match response {
            Err(failure) if is_fenced(failure.code()) && self.epoch != 0 => {
                self.epoch = 0;
                return Ok(());
            }
            other => other?,
        };
        self.epoch = response.member_epoch;
        self.heartbeat_at = Instant::now()
            + Duration::from_millis(response.heartbeat_interval_ms.unsigned_abs().into());
        if let Some(Assigned { topics }) = response.assignment {
            let own = topics
                .into_iter()
                .filter(|it| it.topic_id == self.worker.topic.id);
            self.assigned = own.flat_map(|it| it.partitions).collect();
            // The topic may have been recreated, or the coordinator may not know it yet.
            if self.assigned.is_empty() {
                check_topic_id(client, &self.worker.topic)?;
            }
        }
        Ok(())
    }

    /// Prints the records of one leader's response, and then accepts them. Returns the first error of a partition.
    fn print(
        &self,
        client: &mut Client,
        node: NodeId,
        response: ShareFetchResponse,
        reader: &Reader,
        printed: &mut Printed,
    ) -> Result<Option<ClientError>, CommandError> {
        let name = &self.worker.topic.name;
        let (printer, mut out) = (
            reader.options.printer(name),
            io::BufWriter::new(io::stdout().lock()),
        );
        let mut error = check_code(
            response.error,
            &format!("group {}", self.worker.group),
            response.error_message.as_deref(),
        )
        .err();
        let mut outcomes = BTreeMap::new();
        for part in response.topics.iter().flat_map(|it| &it.partitions) {
            let what = format!("fetch of {name}/{}", part.index);
            error = error.or(check_code(part.error, &what, part.error_message.as_deref()).err());
            let mut written = Ok(());
            let read = read_acquired(part, READ_LIMITS, |record, plain, _| {
                if written.is_ok() {
                    written = printer.print(&mut out, part.index, &record.into_record(plain));
                }
                printed.left = printed.left.saturating_sub(1);
                printed.bar.inc(1);
                Some(AcknowledgeType::Accept)
            });
            written
                .and_then(|()| out.flush())
                .map_err(CommandError::output)?;
            let read = read.map_err(|it| ClientError::from(unreadable(&what, it)))?;
            outcomes.extend((!read.is_empty()).then_some((part.index, read)));
        }
        if !outcomes.is_empty() {
            let response = client.call_at(node, &self.worker.acknowledge(&outcomes));
            if let Err(failure) =
                response.and_then(|it| check_response(&it, &format!("accepting records of {name}")))
            {
                report_error(&format!(
                    "{}; they may be delivered again",
                    with_advice(&failure)
                ));
            }
        }
        Ok(error)
    }

    fn by_leader(&self, client: &mut Client) -> Result<BTreeMap<NodeId, Vec<i32>>, ClientError> {
        let (mut all, mut leaderless) = (BTreeMap::<_, Vec<_>>::new(), None);
        for index in &self.assigned {
            match client.leader(&self.worker.topic.name, *index) {
                Ok(leader) => all.entry(leader).or_default().push(*index),
                Err(failure) => leaderless = Some(failure),
            }
        }
        leaderless.filter(|_| all.is_empty()).map_or(Ok(all), Err)
    }

    /// Fetches from each leader in turn. Returns the first error of a broker.
    fn round(
        &self,
        client: &mut Client,
        is_busy: bool,
        reader: &Reader,
        printed: &mut Printed,
    ) -> Result<Option<ClientError>, CommandError> {
        let leaders = match self.by_leader(client) {
            Ok(leaders) => leaders,
            Err(failure) => return Ok(Some(failure)),
        };
        if leaders.is_empty() {
            thread::sleep(IDLE);
        }
        let mut first_error = None;
        for (node, indexes) in &leaders {
            if printed.left == 0 {
                break;
            }
            let wait_ms = if is_busy {
                0
            } else {
                ROUND_MS / leaders.len() as i32
            };
            let request = Request::ShareFetch(self.worker.fetch(
                indexes,
                printed.left.min(RECORDS_MAX) as i32,
                wait_ms,
            ));
            let error = match client.call_at(*node, &request) {
                Ok(response) => self.print(
                    client,
                    *node,
                    response!(ShareFetch, response),
                    reader,
                    printed,
                )?,
                Err(failure) => Some(failure.retriable_if_unreachable()),
            };
            first_error = first_error.or(error);
        }
        Ok(first_error)
    }

    /// Whether the group is done with the offsets that the topic had when the command began.
    fn is_at_end(&self, client: &mut Client, reader: &Reader) -> Result<bool, ClientError> {
        let all = queues::queues_of(client, &self.worker.group)?;
        Ok(reader.ends.iter().all(|(index, end)| {
            let queue = all.get(&TopicPartition::new(&self.worker.topic.name, *index));
            queue.is_some_and(|it| it.start_offset >= *end || it.lag == 0)
        }))
    }

    fn run(
        &mut self,
        client: &mut Client,
        reader: &Reader,
        printed: &mut Printed,
    ) -> Result<(), CommandError> {
        let (is_stopped, mut retries, mut is_busy) = (watch_signals()?, Retries::default(), false);
        while printed.left > 0 && !is_stopped() {
            check_output_open()?;
            if Instant::now() >= self.heartbeat_at {
                self.heartbeat(client)?;
            }
            let before = printed.left;
            let error = self.round(client, is_busy, reader, printed)?;
            is_busy = printed.left < before;
            match error.filter(|_| !is_busy) {
                // The heartbeat connects again, and finds out whether the topic is gone.
                Some(failure) if retries.allow(&failure) => {
                    thread::sleep(IDLE);
                    self.heartbeat_at = Instant::now();
                }
                Some(failure) => return Err(failure.into()),
                None if reader.options.until_end && self.is_at_end(client, reader)? => break,
                None => retries = Retries::default(),
            }
        }
        Ok(())
    }
}

/// Works until a signal comes, enough is printed, or with `--until-end` the group is done with the end offsets.
pub fn work(
    client: &mut Client,
    group: &str,
    reader: &Reader,
    topic: &TopicMetadata,
    printed: &mut Printed,
) -> Result<(), CommandError> {
    let group = find_group(client, group)?;
    start_queues(client, &group, reader, topic)?;
    let mut member = Member {
        worker: Worker {
            group,
            member_id: random::uuid()?.to_base64(),
            topic: reader.topic.clone(),
        },
        epoch: 0,
        heartbeat_at: Instant::now(),
        assigned: Vec::new(),
    };
    let outcome = member.run(client, reader, printed);
    // A member that cannot leave is removed after its session timeout.
    if member.epoch > 0 && !outcome.as_ref().is_err_and(CommandError::is_unreachable) {
        member.epoch = LEAVES;
        let _ = member.heartbeat(client);
    }
    outcome
}
