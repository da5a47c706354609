//! The part of `seedlog group describe` that only a share group has: its queues, its open jobs and its configs.

use seedlog_base::logging::escape;
use seedlog_client::error::ClientError;
use seedlog_client::groups;
use seedlog_client::queues::{Queues, is_share_config, open_offsets_json, queues_of, state_of};
use seedlog_client::routing::Client;
use seedlog_core::api::{DescribedConfig, SOURCE_DEFAULT, SharePartitionOffset};
use seedlog_core::error_code::ErrorCode;
use serde_json::{Value, json};

use crate::cluster::config::{configs_json, print_configs};
use crate::error::CommandError;
use crate::output::{Output, or_dash, print_line, print_table};

pub struct ShareDetails {
    queues: Queues,
    /// `None` if the user may describe the group, but not its configs.
    configs: Option<Vec<DescribedConfig>>,
}

/// Kafka does not tell the open offsets.
fn open(queue: &SharePartitionOffset) -> Option<i64> {
    (queue.end_offset >= 0).then_some(queue.open)
}

/// A leader may not have told its end.
fn lag(queue: &SharePartitionOffset) -> Option<i64> {
    (queue.lag >= 0).then_some(queue.lag)
}

impl ShareDetails {
    pub fn of(client: &mut Client, group: &str) -> Result<ShareDetails, ClientError> {
        let queues = queues_of(client, group)?;
        let configs = match groups::configs(client, group) {
            Err(error) if error.code() == ErrorCode::GroupAuthorizationFailed => None,
            other => Some(
                other?
                    .into_iter()
                    .filter(|it| is_share_config(&it.name))
                    .collect(),
            ),
        };
        Ok(ShareDetails { queues, configs })
    }

    pub fn partitions_json(&self) -> Value {
        Value::from_iter(self.queues.iter().map(|(key, it)| {
            json!({"topic": key.topic, "partition": key.index, "start": it.start_offset, "open": open(it), "lag": lag(it)})
        }))
    }

    /// Adds the open jobs and the configs to the JSON of a group.
    pub fn add_to(&self, mut group: Value) -> Value {
        group["open_offsets"] = open_offsets_json(&self.queues);
        group["configs"] = json!(self.configs.as_deref().map(configs_json));
        group
    }

    pub fn print(&self, output: Output) -> Result<(), CommandError> {
        self.print_queues(output)?;
        self.print_open_jobs(output)?;
        let configs = self.configs.clone().unwrap_or_default();
        if output == Output::Terminal && !configs.is_empty() {
            print_line("")?;
            return print_configs(configs, output);
        }
        let mut set = configs.iter().filter(|it| it.source != SOURCE_DEFAULT);
        set.try_for_each(|it| {
            let value = escape::line(it.value.as_deref().unwrap_or_default());
            print_line(&format!("  config {}={value}", it.name))
        })
    }

    fn print_queues(&self, output: Output) -> Result<(), CommandError> {
        let mut rows = self.queues.iter().map(|(key, it)| {
            let (topic, start) = (escape::name(&key.topic), it.start_offset.to_string());
            [
                topic,
                key.index.to_string(),
                start,
                or_dash(open(it)),
                or_dash(lag(it)),
            ]
        });
        if output == Output::Terminal {
            print_line("")?;
            return print_table(["TOPIC", "PARTITION", "START", "OPEN", "LAG"], rows);
        }
        rows.try_for_each(|[topic, index, start, open, lag]| {
            print_line(&format!(
                "  {topic}/{index}  start={start} open={open} lag={lag}"
            ))
        })
    }

    fn print_open_jobs(&self, output: Output) -> Result<(), CommandError> {
        let all = self
            .queues
            .iter()
            .flat_map(|(key, it)| it.open_offsets.iter().map(move |it| (key, it)));
        let rows = Vec::from_iter(all.map(|(key, it)| {
            let offsets = match (it.first_offset, it.last_offset) {
                (first, last) if first == last => first.to_string(),
                (first, last) => format!("{first}-{last}"),
            };
            let seconds = (it.remaining_ms > 0)
                .then(|| format!("{}s", it.remaining_ms.unsigned_abs().div_ceil(1_000)));
            [
                escape::name(&key.topic),
                key.index.to_string(),
                offsets,
                it.delivery_count.to_string(),
                state_of(it).into(),
                or_dash(it.member_id.as_deref().map(escape::name)),
                or_dash(seconds),
            ]
        }));
        if output == Output::Terminal && !rows.is_empty() {
            print_line("")?;
            return print_table(
                [
                    "TOPIC",
                    "PARTITION",
                    "JOB",
                    "DELIVERIES",
                    "STATUS",
                    "HOLDER",
                    "LEFT",
                ],
                rows,
            );
        }
        rows.iter().try_for_each(|[topic, index, offsets, count, state, holder, left]| {
            print_line(&format!(
                "  job {offsets}  topic={topic} partition={index} deliveries={count} status={state} holder={holder} left={left}"
            ))
        })
    }
}
