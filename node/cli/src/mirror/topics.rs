//! Compares the topics of both sides, and creates, grows and configures the copies. It deletes none.

use std::collections::BTreeMap;
use std::io::stdout;

use seedlog_client::error::{ClientError, check_response};
use seedlog_client::mirrors::mark_in;
use seedlog_client::topics::create_partitions_request;
use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use seedlog_core::image::{MIRROR_SOURCE, MirrorSource};
use seedlog_net::mirror::MirroredTopic;

use super::cluster::{Cluster, TIMEOUT_MS, value_of};
use super::configs::{self, CLEANUP_POLICY, DELETE_RETENTION_MS, compacts};
use super::flags::Topics;
use crate::error::CommandError;
use crate::output::counted;

/// The source of each mirror topic among `names`, as `node` or any broker of the target knows it.
pub fn marks(
    target: &mut Cluster,
    node: Option<NodeId>,
    names: &[&String],
) -> Result<BTreeMap<String, MirrorSource>, CommandError> {
    let keys = Some(vec![MIRROR_SOURCE.into()]);
    let mut marks = BTreeMap::new();
    for (name, configs) in target.configs(node, RESOURCE_TOPIC, names, keys)? {
        let configs = configs.map_err(|it| CommandError::failed(format!("topic {name}: {it}")))?;
        marks.extend(mark_in(&configs).map(|it| (name, it)));
    }
    Ok(marks)
}

/// A change of the target.
#[derive(Clone, Debug)]
pub enum Change {
    Create(NewTopic),
    /// The topic gets this number of partitions.
    Grow(i32),
    Configure(Vec<ConfigChange>),
}

impl Change {
    pub fn in_words(&self) -> String {
        match self {
            Change::Create(it) => format!(
                "create it with {}",
                counted(it.partitions, "partition", stdout())
            ),
            Change::Grow(total) => format!("grow it to {total} partitions"),
            Change::Configure(changes) => format!("set {}", configs::in_words(changes)),
        }
    }

    pub fn as_done(&self) -> String {
        match self {
            Change::Create(it) => format!(
                "created with {}",
                counted(it.partitions, "partition", stdout())
            ),
            Change::Grow(total) => format!("grown to {total} partitions"),
            Change::Configure(_) => self.in_words(),
        }
    }

    pub fn apply(
        &self,
        target: &mut Cluster,
        name: &str,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let request = match self.clone() {
            Change::Create(topic) => Request::CreateTopics(CreateTopicsRequest {
                topics: vec![topic],
                timeout_ms: TIMEOUT_MS,
                validate_only,
            }),
            Change::Grow(total) => Request::CreatePartitions(CreatePartitionsRequest {
                validate_only,
                ..create_partitions_request(name, total, TIMEOUT_MS)
            }),
            Change::Configure(configs) => {
                Request::IncrementalAlterConfigs(IncrementalAlterConfigsRequest {
                    resources: vec![ConfigChanges {
                        resource_type: RESOURCE_TOPIC,
                        resource_name: name.into(),
                        configs,
                    }],
                    validate_only,
                })
            }
        };
        check_response(
            &target.call(&request)?,
            &format!("cannot {}", self.in_words()),
        )
    }
}

/// A mirror topic of this source.
#[derive(Clone, Debug)]
pub struct Copy {
    /// Its source has the id that the mark names.
    pub topic: MirroredTopic,
    /// For how long the source keeps a tombstone, if it compacts the topic.
    pub tombstone_ms: Option<i64>,
    pub changes: Vec<Change>,
    /// Whether somebody has given the copy more partitions than its source has.
    pub has_surplus: bool,
}

pub const SURPLUS: &str = "its copy has more partitions than the source, so keys would move; add them on the source too, or delete the copy";
pub const ORDINARY: &str = "the target has an ordinary topic of that name; delete it for a copy, or leave it out with --exclude";

/// What the two sides have under one name.
#[derive(Clone, Debug)]
pub enum Standing {
    /// Only the source has the topic.
    New(Change),
    Mirrored(Copy),
    /// The source has a later topic of that name.
    Recreated(Copy),
    /// The source has no such topic any more, or hides it.
    Orphaned(Copy),
    /// The target's topic is no mirror. It may be promoted.
    Ordinary,
    /// The topic is left alone, for this reason.
    Refused(String),
}

impl Standing {
    pub fn copy(&self) -> Option<&Copy> {
        match self {
            Standing::Mirrored(it) | Standing::Recreated(it) | Standing::Orphaned(it) => Some(it),
            _ => None,
        }
    }
}

pub type Standings = BTreeMap<String, Standing>;

/// A topic of one side, with its configs.
type Described<'a> = Option<(&'a TopicMetadata, &'a [DescribedConfig])>;

fn creation(cluster: &str, topic: &TopicMetadata, wanted: configs::Wanted) -> Change {
    let mark = MirrorSource {
        cluster: cluster.into(),
        topic: topic.id,
    };
    let all = wanted
        .into_iter()
        .chain([(MIRROR_SOURCE.into(), mark.to_string())]);
    Change::Create(NewTopic {
        name: topic.name().into(),
        partitions: topic.partitions.len() as i32,
        replication_factor: -1,
        assignments: Vec::new(),
        configs: all
            .map(|(name, value)| NewConfig::new(&name, &value))
            .collect(),
    })
}

fn standing(
    cluster: &str,
    source: Described,
    target: Described,
    own: &[(String, String)],
) -> Option<Standing> {
    let Some((target, current)) = target else {
        let (source, configs) = source?;
        return Some(Standing::New(creation(
            cluster,
            source,
            configs::wanted(configs, own),
        )));
    };
    let mark = match mark_in(current) {
        Some(mark) if mark.cluster == cluster => mark,
        Some(MirrorSource { cluster, .. }) => {
            return source
                .map(|_| Standing::Refused(format!("it is a mirror of the cluster {cluster}")));
        }
        None => return source.map(|_| Standing::Ordinary),
    };
    let named = |id| TopicRef {
        name: target.name().into(),
        id,
    };
    let mut copy = Copy {
        topic: MirroredTopic {
            source: named(mark.topic),
            target: named(target.id),
            partitions: target.partitions.len() as u32,
            compacts: compacts(value_of(current, CLEANUP_POLICY)),
        },
        tombstone_ms: None,
        changes: Vec::new(),
        has_surplus: false,
    };
    let Some((source, configs)) = source else {
        return Some(Standing::Orphaned(copy));
    };
    // A source that has been upgraded to topic ids goes on under a mark without one.
    if !mark.topic.is_zero() && !source.id.is_zero() && mark.topic != source.id {
        return Some(Standing::Recreated(copy));
    }
    let total = source.partitions.len();
    copy.topic.source.id = source.id;
    copy.has_surplus = total < target.partitions.len();
    copy.topic.partitions = copy.topic.partitions.min(total as u32);
    if compacts(value_of(configs, CLEANUP_POLICY)) {
        copy.topic.compacts = true;
        copy.tombstone_ms = value_of(configs, DELETE_RETENTION_MS).and_then(|it| it.parse().ok());
    }
    copy.changes
        .extend((total > target.partitions.len()).then_some(Change::Grow(total as i32)));
    let changes = configs::changes(&configs::wanted(configs, own), current);
    copy.changes
        .extend((!changes.is_empty()).then_some(Change::Configure(changes)));
    Some(Standing::Mirrored(copy))
}

/// Compares the selected topics, by the last metadata of both sides. `own` has the values of `--config`.
pub fn standings(
    source: &mut Cluster,
    target: &mut Cluster,
    selected: &Topics,
    own: &[(String, String)],
) -> Result<Standings, CommandError> {
    let is_shared = |it: &TopicMetadata| target.topic_id(it.name()) == Some(it.id);
    if source.id == target.id && source.topics.values().all(is_shared) {
        return Err(CommandError::failed(
            "the source and the target are the same cluster; -b or --profile names the target, and --from the source",
        ));
    }
    let mut keys = configs::keys(own);
    keys.push(MIRROR_SOURCE.into());
    let describe = |cluster: &mut Cluster| {
        let names = Vec::from_iter(cluster.topics.keys().filter(|it| selected.has(it)).cloned());
        cluster.configs(
            None,
            RESOURCE_TOPIC,
            &Vec::from_iter(&names),
            Some(keys.clone()),
        )
    };
    let (theirs, ours) = (describe(source)?, describe(target)?);
    let mut all = Standings::new();
    for name in theirs.keys().chain(ours.keys()) {
        let sides = [(&*source, &theirs, "source"), (&*target, &ours, "target")];
        let [source_topic, target_topic] = sides.map(|(cluster, configs, side)| {
            let configs = configs.get(name).map(Result::as_deref).transpose();
            let configs = configs.map_err(|it| format!("on the {side}, {it}"))?;
            Ok::<_, String>(cluster.topics.get(name).zip(configs))
        });
        let standing = source_topic.and_then(|it| Ok(standing(&source.id, it, target_topic?, own)));
        let standing = standing.unwrap_or_else(|why| Some(Standing::Refused(why)));
        all.extend(standing.map(|it| (name.clone(), it)));
    }
    Ok(all)
}
