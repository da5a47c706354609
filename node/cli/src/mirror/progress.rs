//! Each partition's progress, stored as a commit of one group on the target. `status` thus needs no source.

use std::collections::BTreeMap;

use seedlog_client::error::ClientError;
use seedlog_net::consumer::TopicPartition;
use seedlog_net::mirror::MirroredTopic;
use serde::{Deserialize, Serialize};

use super::cluster::Cluster;
use super::flags::GROUP;
use super::groups::{Committed, TargetGroup};

/// A running mirror writes each partition's progress at least this often.
pub const WRITTEN_EVERY_MS: i64 = 30_000;
/// The most characters of a reason. A commit's metadata is limited.
const REASON_MAX: usize = 400;

/// Times are in ms since 1970, by the mirror's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// The end of the copy. It is the committed offset.
    #[serde(skip)]
    pub end: i64,
    /// The source's high watermark.
    pub source_end: Option<i64>,
    /// The copy has all that the source had committed at this time.
    pub copied_ms: Option<i64>,
    pub written_ms: i64,
    /// Whether either side has ever been compacted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub compacted: bool,
    /// Why the topic has stopped for good.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped: Option<String>,
    /// Why the partition does not advance for now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
}

pub type Progresses = BTreeMap<TopicPartition, Progress>;

impl Progress {
    pub fn lag(&self) -> Option<i64> {
        self.source_end.map(|it| it.saturating_sub(self.end).max(0))
    }

    fn committed(&self) -> Committed {
        let cut = |it: &Option<String>| it.as_ref().map(|it| it.chars().take(REASON_MAX).collect());
        let stored = Progress {
            stopped: cut(&self.stopped),
            trouble: cut(&self.trouble),
            ..*self
        };
        Committed {
            offset: self.end,
            metadata: serde_json::to_string(&stored).unwrap_or_default(),
        }
    }
}

pub fn read(target: &mut Cluster) -> Result<Progresses, ClientError> {
    let commits = TargetGroup::find(target, GROUP, false)?.commits()?;
    let each = commits.into_iter().map(|(partition, it)| {
        // Somebody may have reset the group.
        let stored = serde_json::from_str(&it.metadata).unwrap_or_default();
        (
            partition,
            Progress {
                end: it.offset,
                ..stored
            },
        )
    });
    Ok(each.collect())
}

/// Writes the progress of mirror topics. That of a promoted topic stays as it was.
pub fn write(target: &mut Cluster, all: &Progresses) -> Result<(), ClientError> {
    let commits = all
        .iter()
        .map(|(partition, it)| (partition.clone(), it.committed()));
    TargetGroup::find(target, GROUP, false)?.commit(&commits.collect(), true)
}

/// The progress of one topic's partitions together.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    pub partitions: usize,
    /// The offsets that are not copied, as far as the source's ends are known.
    pub lag: Option<i64>,
    /// The oldest of the partitions' times.
    pub copied_ms: Option<i64>,
    pub written_ms: i64,
    pub compacted: bool,
    pub stopped: Option<String>,
    /// The partitions that do not advance, each with its reason.
    pub troubles: Vec<(i32, String)>,
}

pub type Summaries = BTreeMap<String, Summary>;

pub fn summaries(all: &Progresses) -> Summaries {
    let all = Vec::from_iter(all);
    let topics = all
        .chunk_by(|one, next| one.0.topic == next.0.topic)
        .map(|run| {
            let each = || run.iter().map(|it| it.1);
            let summary = Summary {
                partitions: run.len(),
                lag: each().filter_map(Progress::lag).reduce(i64::saturating_add),
                copied_ms: each().map(|it| it.copied_ms).min().flatten(),
                written_ms: each().map(|it| it.written_ms).max().unwrap_or(0),
                compacted: each().any(|it| it.compacted),
                stopped: each().find_map(|it| it.stopped.clone()),
                troubles: Vec::from_iter(
                    run.iter()
                        .filter_map(|(key, it)| Some((key.index, it.trouble.clone()?))),
                ),
            };
            (run[0].0.topic.clone(), summary)
        });
    topics.collect()
}

impl Summary {
    /// Adds what the topic's configs do not tell: after a change of its policy, each side keeps its own gaps.
    pub fn complete(&self, topic: &MirroredTopic) -> MirroredTopic {
        MirroredTopic {
            compacts: topic.compacts || self.compacted,
            ..topic.clone()
        }
    }

    pub fn trouble(&self) -> Option<String> {
        let (index, why) = self.troubles.first()?;
        Some(match self.troubles.len() - 1 {
            0 => format!("partition {index} waits, because {why}"),
            others => format!("partition {index} and {others} more wait, because {why}"),
        })
    }
}

/// Says why a topic has stopped, and what the operator can do.
pub fn with_advice(topic: &str, why: &str) -> String {
    format!(
        "stopped, because {why}. To keep the copy as it is, run `seedlog mirror promote {topic} --force`. For a new copy, run `seedlog topic rm {topic}` on the target"
    )
}
