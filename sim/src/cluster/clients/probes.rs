//! A probe request for each API, with which a tenant tests its rights. An allowed probe disturbs no other client.

use seedlog_core::api::*;
use seedlog_core::batch::into_transactional;
use seedlog_core::ids::NodeId;
use seedlog_core::message;
use seedlog_net::consumer::topic_ref;
use seedlog_net::records::{self, Record};

use super::context::Context;
use crate::cluster::history::tenancy::{GROUPS, HIDDEN, PASSING, TAG, TRANSACTIONAL_IDS};

/// A name that no user, group member or feature has.
const NOBODY: &str = "nobody";
const NO_NODE: NodeId = NodeId(99);
const NO_PRODUCER: i64 = 1 << 50;
const TIMEOUT_MS: i32 = 1_000;

fn first_partition(topic: &str) -> Vec<TopicIndexes> {
    vec![TopicIndexes {
        topic: topic_ref(topic),
        partitions: vec![0],
    }]
}

fn next_serial(cx: &mut Context) -> u64 {
    cx.history.tenancy.serial += 1;
    cx.history.tenancy.serial
}

pub fn new_topic(name: &str, validate_only: bool) -> Request {
    let topics = vec![NewTopic {
        name: name.into(),
        partitions: 1,
        replication_factor: -1,
        ..NewTopic::default()
    }];
    Request::CreateTopics(CreateTopicsRequest {
        topics,
        timeout_ms: TIMEOUT_MS,
        validate_only,
    })
}

/// Returns the change that sets a config, or with `None` deletes it.
pub fn config_change(name: &str, value: Option<&str>) -> ConfigChange {
    ConfigChange {
        name: name.into(),
        operation: value.map_or(OPERATION_DELETE, |_| OPERATION_SET),
        value: value.map(Into::into),
    }
}

pub fn alter_configs(resources: Vec<ConfigChanges>) -> Request {
    Request::IncrementalAlterConfigs(IncrementalAlterConfigsRequest {
        resources,
        validate_only: false,
    })
}

pub fn alter_resource(resource_type: i8, name: &str, configs: Vec<ConfigChange>) -> Request {
    alter_configs(vec![ConfigChanges {
        resource_type,
        resource_name: name.into(),
        configs,
    }])
}

pub fn set_configs(resource_type: i8, name: &str, configs: &[(&str, &str)]) -> Request {
    let set = |&(name, value)| config_change(name, Some(value));
    alter_resource(resource_type, name, configs.iter().map(set).collect())
}

/// Returns a Produce of one record with a unique value.
pub fn produce(topic: TopicRef, cx: &mut Context) -> Request {
    let serial = next_serial(cx);
    let width = cx.draw.between(20, 600) as usize;
    let record = Record {
        timestamp: cx.wall_ms(),
        value: Some(format!("{serial:width$}").into()),
        ..Record::default()
    };
    let records = Some(records::build(&[record], None));
    let partitions = vec![PartitionProduce { index: 0, records }];
    Request::Produce(ProduceRequest {
        acks: -1,
        timeout_ms: TIMEOUT_MS,
        by_id: !topic.id.is_zero(),
        topics: vec![TopicProduce::new(topic, partitions)],
        ..ProduceRequest::default()
    })
}

pub fn fetch(topic: TopicRef, fetch_offset: i64, max_wait_ms: i32) -> FetchRequest {
    let partition = PartitionFetch {
        fetch_offset,
        max_bytes: 1_500,
        ..PartitionFetch::default()
    };
    FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        max_bytes: 1_500,
        by_id: !topic.id.is_zero(),
        topics: vec![TopicFetch::new(topic, vec![partition])],
        ..FetchRequest::default()
    }
}

/// Returns a request of this API that names `topic` and `group` where it can, or `None` for the SASL APIs.
pub fn probe(key: i16, topic: &str, group: &str, cx: &mut Context) -> Option<Request> {
    let mut request = Request::empty(key)?;
    match &mut request {
        Request::SaslHandshake(_) | Request::SaslAuthenticate(_) => return None,
        // This probe would let the brokers load queues before all have their groups' configs.
        Request::AlterShareGroupOffsets(_)
            if cx.plan.workload.queues.is_some() && !cx.history.queues.is_set_up =>
        {
            return None;
        }
        Request::Produce(_) => request = produce(topic_ref(topic), cx),
        Request::Fetch(it) => *it = fetch(topic_ref(topic), 0, 0),
        Request::CreateTopics(_) => request = new_topic(topic, topic != PASSING),
        Request::IncrementalAlterConfigs(_) => {
            let tag = (1_000_000 + next_serial(cx)).to_string();
            request = set_configs(RESOURCE_TOPIC, topic, &[(TAG, &tag)]);
        }
        other => {
            name_topic(other, topic, cx.draw.chance(1, 3));
            name_group(other, group, topic, cx.draw.chance(1, 3));
            name_queue(other, group, topic, cx);
            make_harmless(other);
        }
    }
    name_transaction(&mut request, group, topic, cx);
    Some(request)
}

/// Puts the topic into a request. With `lists_all`, a request that can list all topics names none.
fn name_topic(request: &mut Request, topic: &str, lists_all: bool) {
    let name = || topic.to_string();
    match request {
        Request::Metadata(it) => {
            it.topics = (!lists_all).then(|| vec![topic_ref(topic).into()]);
            it.allow_auto_topic_creation = false;
        }
        Request::DescribeTopicPartitions(it) => {
            it.topics
                .extend((!lists_all).then(|| Named { name: name() }));
            // The cursor of the next page names a topic.
            it.limit = 1;
        }
        Request::ListOffsets(it) => {
            let latest = PartitionOffsetQuery {
                timestamp: -1,
                ..PartitionOffsetQuery::default()
            };
            it.topics = vec![TopicOffsetQuery::new(topic_ref(topic), vec![latest])];
        }
        Request::OffsetForLeaderEpoch(it) => {
            let partitions = vec![Default::default()];
            it.topics = vec![TopicEpochQuery::new(topic_ref(topic), partitions)];
        }
        Request::DeleteRecords(it) => {
            let partitions = vec![Default::default()];
            it.topics = vec![TopicLogStarts::new(topic_ref(topic), partitions)];
            it.timeout_ms = TIMEOUT_MS;
        }
        Request::DescribeProducers(it) => it.topics = first_partition(topic),
        Request::DeleteTopics(it) => {
            it.topics = vec![TopicToDelete {
                name: Some(PASSING.into()),
                ..TopicToDelete::default()
            }];
            it.timeout_ms = TIMEOUT_MS;
        }
        Request::CreatePartitions(it) => {
            it.topics = vec![TopicGrowth {
                name: name(),
                total: 2,
                assignments: None,
            }];
            (it.timeout_ms, it.validate_only) = (TIMEOUT_MS, true);
        }
        Request::DescribeConfigs(it) => it.resources.push(ConfigQuery {
            resource_type: RESOURCE_TOPIC,
            resource_name: name(),
            keys: Some(vec![TAG.into()]),
        }),
        Request::AlterConfigs(it) => {
            it.resources.push(ConfigReplacement {
                resource_type: RESOURCE_TOPIC,
                resource_name: name(),
                configs: Vec::new(),
            });
            it.validate_only = true;
        }
        Request::AlterReplicaLogDirs(it) => it.dirs.push(LogDirTarget {
            path: "/data".into(),
            topics: vec![TopicLogDirTarget {
                name: name(),
                partitions: vec![0],
            }],
        }),
        _ => {}
    }
}

/// Puts the group into a request, with an unknown member id. With `lists_all`, an OffsetFetch names no topic.
fn name_group(request: &mut Request, group: &str, topic: &str, lists_all: bool) {
    let id = group.to_string();
    let member = NOBODY.to_string();
    match request {
        Request::FindCoordinator(it) => it.keys = vec![id],
        Request::DescribeGroups(it) => it.groups = vec![id],
        Request::ConsumerGroupDescribe(it) => it.groups = vec![id],
        Request::DeleteGroups(it) => it.groups = vec![id],
        Request::JoinGroup(it) => (it.group_id, it.member_id) = (id, member),
        Request::SyncGroup(it) => (it.group_id, it.member_id) = (id, member),
        Request::Heartbeat(it) => (it.group_id, it.member_id) = (id, member),
        Request::LeaveGroup(it) => {
            it.group_id = id;
            it.members.push(LeavingMember {
                member_id: member,
                ..LeavingMember::default()
            });
        }
        Request::ConsumerGroupHeartbeat(it) => {
            (it.group_id, it.member_id, it.member_epoch) = (id, member, 1);
            it.topic_names = Some(vec![topic.into()]);
        }
        Request::OffsetCommit(it) => {
            it.group_id = GROUPS[0].into();
            it.topics = vec![TopicCommit {
                topic: topic_ref(topic),
                partitions: vec![PartitionCommit::default()],
            }];
        }
        Request::OffsetFetch(it) => it.groups.push(GroupOffsetQuery {
            group_id: id,
            topics: (!lists_all).then(|| first_partition(topic)),
            ..GroupOffsetQuery::default()
        }),
        Request::OffsetDelete(it) => {
            it.group_id = id;
            it.topics.push(TopicOffsetDelete {
                name: topic.into(),
                partitions: vec![PartitionIndex { index: 0 }],
            });
        }
        _ => {}
    }
}

/// Puts the group and the topic into a request about share groups. None creates such a group.
fn name_queue(request: &mut Request, group: &str, topic: &str, cx: &Context) {
    let (id, name) = (group.to_string(), topic.to_string());
    let topic_id = cx.history.metadata.partition(topic, 0).topic;
    // A request by id cannot name a topic that does not exist. Whoever knows an id may learn whether it exists.
    let known = (!topic_id.is_zero() && topic != HIDDEN).then(|| {
        message!(ShareTopic {
            topic_id,
            partitions: vec![Default::default()]
        })
    });
    let sender = (Some(id.clone()), Some(NOBODY.into()));
    match request {
        Request::ShareGroupHeartbeat(it) => {
            (it.group_id, it.member_id, it.member_epoch) = (id, NOBODY.into(), 1);
            it.topic_names = Some(vec![name]);
        }
        Request::ShareGroupDescribe(it) => it.groups = vec![id],
        Request::ShareFetch(it) => {
            (it.group_id, it.member_id) = sender;
            it.topics.extend(known);
        }
        Request::ShareAcknowledge(it) => {
            (it.group_id, it.member_id) = sender;
            (it.session_epoch, it.topics) = (1, Vec::from_iter(known));
        }
        Request::DescribeShareGroupOffsets(it) => {
            let topics = Some(vec![message!(ShareTopicQuery {
                name,
                partitions: vec![0]
            })]);
            it.groups.push(message!(ShareOffsetsQuery {
                group_id: id,
                topics
            }));
        }
        Request::AlterShareGroupOffsets(it) => {
            let partitions = vec![message!(SharePartitionReset { index: 99 })];
            (it.group_id, it.topics) = (id, vec![message!(ShareTopicReset { name, partitions })]);
        }
        Request::DeleteShareGroupOffsets(it) => {
            (it.group_id, it.topics) = (id, vec![message!(ShareTopicToDelete { name })])
        }
        _ => {}
    }
}

/// Puts a transactional id into a request. The producer id belongs to no transactional id, so no transaction begins.
fn name_transaction(request: &mut Request, group: &str, topic: &str, cx: &mut Context) {
    // Two probes that differ only in their topic must get equal responses, so nothing is drawn here.
    let is_transactional = group == GROUPS[1];
    let id = TRANSACTIONAL_IDS[usize::from(is_transactional)].to_string();
    match request {
        Request::FindCoordinator(it) if is_transactional => (it.key_type, it.keys) = (1, vec![id]),
        Request::InitProducerId(it) if is_transactional => {
            (it.transactional_id, it.transaction_timeout_ms) = (Some(id), TIMEOUT_MS)
        }
        Request::Produce(it) if is_transactional => {
            it.transactional_id = Some(id);
            let record = Record {
                timestamp: cx.wall_ms(),
                ..Record::default()
            };
            let batch = records::build(&[record], Some((NO_PRODUCER, 0, 0)));
            it.topics[0].partitions[0].records = Some(into_transactional(&batch, NO_PRODUCER, 0));
        }
        Request::AddPartitionsToTxn(it) => {
            (it.transactional_id, it.producer_id) = (id, NO_PRODUCER);
            it.topics.push(TxnTopic {
                name: topic.into(),
                partitions: vec![0],
            });
        }
        Request::AddOffsetsToTxn(it) => {
            (it.transactional_id, it.producer_id, it.group_id) = (id, NO_PRODUCER, group.into())
        }
        Request::TxnOffsetCommit(it) => {
            (it.transactional_id, it.producer_id, it.group_id) = (id, NO_PRODUCER, group.into());
            it.topics.push(TxnTopicCommit {
                name: topic.into(),
                partitions: vec![Default::default()],
            });
        }
        Request::EndTxn(it) => (it.transactional_id, it.producer_id) = (id, NO_PRODUCER),
        Request::DescribeTransactions(it) => it.transactional_ids = vec![id],
        Request::WriteTxnMarkers(it) => it.markers.push(WritableTxnMarker {
            producer_id: NO_PRODUCER,
            topics: vec![WritableTxnTopic {
                name: NOBODY.into(),
                partitions: vec![0],
            }],
            ..Default::default()
        }),
        _ => {}
    }
}

/// Fills in a request that needs a right on the cluster, so that it affects nothing that exists.
fn make_harmless(request: &mut Request) {
    let principal = format!("User:{NOBODY}");
    match request {
        Request::CreateAcls(it) => it.creations.push(AclBinding {
            resource_type: AclResourceType::Group.code(),
            resource_name: NOBODY.into(),
            pattern_type: AclPatternType::Literal.code(),
            principal,
            host: "*".into(),
            operation: AclOperation::Read.code(),
            permission_type: AclPermission::Allow.code(),
        }),
        Request::DeleteAcls(it) => it.filters.push(AclFilter {
            principal: Some(principal),
            ..AclFilter::default()
        }),
        Request::AlterUserScramCredentials(it) => it.deletions.push(CredentialDeletion {
            name: NOBODY.into(),
            mechanism: 1,
        }),
        Request::AlterClientQuotas(it) => it.entries.push(QuotaChanges::default()),
        Request::UpdateFeatures(it) => it.updates.push(FeatureUpdate {
            feature: NOBODY.into(),
            ..FeatureUpdate::default()
        }),
        Request::ElectLeaders(it) => it.topics = Some(Vec::new()),
        Request::DescribeLogDirs(it) => it.topics = Some(Vec::new()),
        Request::DescribeQuorum(it) => *it = DescribeQuorumRequest::of_metadata(),
        Request::UnregisterBroker(it) => it.node = NO_NODE,
        Request::AddRaftVoter(it) => (it.node, it.timeout_ms) = (NO_NODE, TIMEOUT_MS),
        Request::RemoveRaftVoter(it) => it.node = NO_NODE,
        _ => {}
    }
}
