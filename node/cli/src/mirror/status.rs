//! `seedlog mirror status`: shows what the mirrors have last reported.

use std::collections::BTreeMap;
use std::time::Duration;

use seedlog_client::clock::now_ms;
use seedlog_client::error::with_retries;
use seedlog_core::image::MirrorSource;
use seedlog_net::consumer::{Isolation, LATEST};
use serde_json::{Value, json};

use super::cluster::Cluster;
use super::flags::{Status, Topics};
use super::progress::{self, Progresses, Summary, WRITTEN_EVERY_MS, summaries, with_advice};
use super::topics::marks;
use crate::error::CommandError;
use crate::output::{Output, or_dash, print_json, print_line, print_rows};
use crate::target::Target;

/// The selected mirror topics, and the progress of all their partitions.
pub struct Mirrors {
    pub marks: BTreeMap<String, MirrorSource>,
    pub progresses: Progresses,
}

impl Mirrors {
    pub fn read(target: &mut Cluster, selected: &Topics) -> Result<Mirrors, CommandError> {
        let names = Vec::from_iter(target.topics.keys().filter(|it| selected.has(it)).cloned());
        let marks = marks(target, None, &Vec::from_iter(&names))?;
        let mut stored = if marks.is_empty() {
            Progresses::new()
        } else {
            with_retries(|| progress::read(target))?
        };
        let ends = target.offsets(marks.keys(), LATEST, Isolation::ReadUncommitted);
        let each = target
            .partitions(marks.keys())
            .into_keys()
            .map(|partition| {
                let mut progress = stored.remove(&partition).unwrap_or_default();
                progress.end = ends.get(&partition).copied().unwrap_or(progress.end);
                (partition, progress)
            });
        let progresses = each.collect();
        Ok(Mirrors { marks, progresses })
    }
}

/// Says how long ago a time was.
pub fn ago(time_ms: i64) -> String {
    let seconds = now_ms().saturating_sub(time_ms).max(0) as u64 / 1_000;
    format!(
        "{} ago",
        humantime::format_duration(Duration::from_secs(seconds))
    )
}

/// A topic's state in one word, and what there is to say about it.
fn state(summary: &Summary) -> (&'static str, Option<String>) {
    let is_silent = now_ms().saturating_sub(summary.written_ms) > 2 * WRITTEN_EVERY_MS;
    match (&summary.stopped, summary.trouble()) {
        (Some(why), _) => ("stopped", Some(why.clone())),
        _ if summary.written_ms == 0 => ("idle", Some("no mirror has reported yet".into())),
        _ if is_silent => (
            "idle",
            Some(format!(
                "the mirror last reported {}",
                ago(summary.written_ms)
            )),
        ),
        (_, Some(trouble)) => ("waiting", Some(trouble)),
        _ => ("copying", None),
    }
}

fn json_of(mirrors: &Mirrors, name: &str, summary: &Summary) -> Value {
    let partitions = mirrors.progresses.iter().filter(|it| it.0.topic == name).map(|(key, it)| {
        json!({"partition": key.index, "end": it.end, "source_end": it.source_end, "lag": it.lag(), "copied_ms": it.copied_ms, "trouble": it.trouble})
    });
    let (state, reason) = state(summary);
    json!({
        "topic": name,
        "source": mirrors.marks[name].to_string(),
        "state": state,
        "reason": reason,
        "lag": summary.lag,
        "copied_ms": summary.copied_ms,
        "partitions": Value::from_iter(partitions),
    })
}

pub fn status(flags: &Status, target: &Target, output: Output) -> Result<(), CommandError> {
    let mut target = Cluster::target(target)?;
    let all = || target.topics.keys().cloned().collect();
    let selected = Topics {
        topics: Some(flags.topics.clone())
            .filter(|it| !it.is_empty())
            .unwrap_or_else(all),
        exclude: Vec::new(),
    };
    let mirrors = Mirrors::read(&mut target, &selected)?;
    if let Some(word) = selected
        .unmatched(mirrors.marks.keys())
        .filter(|_| !flags.topics.is_empty())
    {
        return Err(CommandError::failed(format!("no mirror topic fits {word}")));
    }
    let topics = summaries(&mirrors.progresses);
    match output {
        Output::Json => print_json(
            &topics
                .iter()
                .map(|(name, it)| json_of(&mirrors, name, it))
                .collect(),
        )?,
        Output::Terminal if topics.is_empty() => print_line("no mirror topics")?,
        _ => {
            let rows = topics.iter().map(|(name, it)| {
                let (state, reason) = state(it);
                let copied = or_dash(it.copied_ms.map(ago));
                [
                    name.clone(),
                    it.partitions.to_string(),
                    or_dash(it.lag),
                    copied,
                    state.into(),
                    reason.unwrap_or_default(),
                ]
            });
            print_rows(
                output,
                ["TOPIC", "PARTITIONS", "LAG", "COMPLETE AS OF", "STATE", ""],
                rows,
            )?
        }
    }
    let mut stopped = topics
        .iter()
        .filter_map(|(name, it)| Some((name, it.stopped.as_ref()?)));
    match stopped.next() {
        Some((name, why)) => Err(CommandError::failed(format!(
            "topic {name}: {}",
            with_advice(name, why)
        ))),
        None => Ok(()),
    }
}
