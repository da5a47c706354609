//! An operator who creates the mirror topics, trims them, and promotes one. Meanwhile it tries all that a mirror topic
//! must refuse: a producer's record, a transaction, and after the promotion the mirror's offset commits.

use seedlog_core::api::*;
use seedlog_core::batch::MirrorAppend;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, Uuid};
use seedlog_core::image::{MIRROR_MEMBER_ID, MIRROR_SOURCE, MirrorSource};
use seedlog_net::consumer::{Isolation, LATEST};
use seedlog_net::records::{self, Record};

use crate::cluster::clients::context::{Context, Outgoing, Route, Routes, Script};
use crate::cluster::clients::errors::first_error;
use crate::cluster::clients::probes::{alter_resource, config_change};
use crate::cluster::history::Phase;
use crate::cluster::report::findings::Violation;
use crate::cluster::scenario::workload::{
    CLEANUP_POLICY, FOREIGN_KEY, MirrorPlan, SKIPPED, STAMPED, TIMESTAMP_TYPE, TRIMMED, TopicPlan,
    source_of,
};
use crate::kernel::MIRROR_PREFIX;

/// The id of its group, and its transactional id.
const ID: &str = "mirrored";

#[derive(Clone)]
pub struct MirrorOperator {
    plan: MirrorPlan,
    /// The name, the id and the number of partitions of each topic that has no copy, by the last metadata.
    uncopied: Vec<(String, Uuid, u32)>,
    /// The copy that the current requests are about, and whether they are a transaction's.
    route: Route,
    is_transaction: bool,
    /// The coordinator or the leader that gets the next request.
    broker: NodeId,
    producer: (i64, i16),
    /// The request that follows from the last response.
    next: Option<Outgoing>,
    has_promoted: bool,
    /// Whether it has seen, after the faults, that every source has its copy.
    is_done: bool,
}

impl MirrorOperator {
    pub fn new(plan: MirrorPlan) -> MirrorOperator {
        MirrorOperator {
            plan,
            uncopied: Vec::new(),
            route: Route::default(),
            is_transaction: false,
            broker: NodeId::NONE,
            producer: (-1, -1),
            next: None,
            has_promoted: false,
            is_done: false,
        }
    }

    fn creation(&self, cx: &mut Context) -> Option<Request> {
        let mirrored = cx.plan.mirrored_topics();
        let (name, topic, partitions) = self
            .uncopied
            .iter()
            .find(|it| mirrored.contains(&&it.0[..]))?;
        let source = MirrorSource {
            cluster: "sim".into(),
            topic: *topic,
        }
        .to_string();
        let mut configs = vec![(MIRROR_SOURCE, &source[..])];
        if cx.history.metadata.compacted.contains(topic) {
            configs.extend([
                (CLEANUP_POLICY, "compact"),
                ("max.compaction.lag.ms", "1000"),
            ]);
        }
        if name == STAMPED {
            configs.extend([
                (TIMESTAMP_TYPE, "LogAppendTime"),
                ("compression.type", "lz4"),
            ]);
        }
        let holders = cx.plan.holders();
        let replicas = cx
            .draw
            .between(cx.plan.least_copies.min(holders), holders.min(3));
        Some(
            TopicPlan::new(
                &format!("{MIRROR_PREFIX}{name}"),
                *partitions,
                replicas,
                &configs,
            )
            .request(),
        )
    }

    fn intrusion(&mut self, cx: &mut Context) -> Outgoing {
        self.is_transaction = false;
        match cx.draw.below(4) {
            0 => cx.find_coordinator(ID),
            1 if cx.plan.has_transactions() => {
                self.is_transaction = true;
                cx.find_transaction_coordinator(ID)
            }
            2 if source_of(&self.route.name) == Some(TRIMMED) => {
                let source = cx.history.metadata.partition(TRIMMED, self.route.id.index);
                (
                    self.route.leader,
                    self.route.delete_before(cx.history.log(source).start_acked),
                )
            }
            _ => {
                let record = Record {
                    timestamp: cx.wall_ms(),
                    key: Some(FOREIGN_KEY.into()),
                    value: Some(FOREIGN_KEY.into()),
                    ..Record::default()
                };
                (
                    self.route.leader,
                    self.route.produce(records::build(&[record], None), 1_500),
                )
            }
        }
    }

    fn commit(&self) -> Request {
        let partitions = vec![PartitionCommit {
            index: self.route.id.index as i32,
            ..PartitionCommit::default()
        }];
        Request::OffsetCommit(OffsetCommitRequest {
            group_id: ID.into(),
            member_id: MIRROR_MEMBER_ID.into(),
            topics: vec![TopicCommit {
                topic: self.route.by_name(),
                partitions,
            }],
            ..OffsetCommitRequest::default()
        })
    }

    /// Moves the end up, as `mirror promote --force --skip` does.
    fn skip(&self, expected_end: i64) -> Request {
        let append = MirrorAppend {
            topic: self.route.id.topic,
            expected_end,
            end: expected_end + SKIPPED + 1,
        };
        self.route.produce(append.to_batch(), 1_500)
    }

    /// The request that follows a successful response.
    fn after(&mut self, response: &Response) -> Option<Request> {
        let transactional_id = ID.to_string();
        Some(match response {
            Response::FindCoordinator(it) => {
                self.broker = it.coordinators[0].node;
                if !self.is_transaction {
                    return Some(self.commit());
                }
                Request::InitProducerId(InitProducerIdRequest {
                    transactional_id: Some(transactional_id),
                    transaction_timeout_ms: 1_000,
                    ..Default::default()
                })
            }
            Response::ListOffsets(it) => return Some(self.skip(it.topics[0].partitions[0].offset)),
            Response::InitProducerId(it) => {
                self.producer = (it.producer_id, it.producer_epoch);
                let partitions = vec![self.route.id.index as i32];
                Request::AddPartitionsToTxn(AddPartitionsToTxnRequest {
                    transactional_id,
                    producer_id: it.producer_id,
                    producer_epoch: it.producer_epoch,
                    topics: vec![TxnTopic {
                        name: self.route.name.clone(),
                        partitions,
                    }],
                    ..Default::default()
                })
            }
            Response::AddPartitionsToTxn(_) => Request::EndTxn(EndTxnRequest {
                transactional_id,
                producer_id: self.producer.0,
                producer_epoch: self.producer.1,
                committed: false,
                ..Default::default()
            }),
            _ => return None,
        })
    }
}

impl Script for MirrorOperator {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let (phase, next) = (cx.history.phase, self.next.take());
        if matches!(phase, Phase::Chaos | Phase::Writing)
            && let Some(request) = self.creation(cx)
        {
            return Some((cx.any_node(), request));
        }
        self.is_done |= phase == Phase::Writing;
        if phase != Phase::Chaos || next.is_some() {
            return next.filter(|_| phase == Phase::Chaos);
        }
        // The time after a promotion is short, so that topic then gets all requests.
        let promoted = cx.history.mirrors.promoted;
        let is_chosen = |it: &&Route| {
            source_of(&it.name).is_some() && promoted.is_none_or(|id| id == it.id.topic)
        };
        self.route = cx.any_of(routes.values().filter(is_chosen))?.clone();
        let is_due = (1..=cx.findings.now_us / 1_000).contains(&self.plan.promote_ms);
        if is_due && !self.has_promoted {
            cx.history.mirrors.promoted = Some(self.route.id.topic);
            if cx.draw.chance(1, 3) {
                self.broker = self.route.leader;
                let end = self.route.list_offsets(LATEST, Isolation::ReadUncommitted);
                return Some((self.route.leader, end));
            }
            let deletion = vec![config_change(MIRROR_SOURCE, None)];
            return Some((
                cx.any_node(),
                alter_resource(RESOURCE_TOPIC, &self.route.name, deletion),
            ));
        }
        Some(self.intrusion(cx))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        use ErrorCode::*;
        let error = first_error(&response);
        let refusals: &[_] = match response {
            Response::CreateTopics(_) => &[TopicAlreadyExists],
            Response::DeleteRecords(_) => &[OffsetOutOfRange],
            Response::IncrementalAlterConfigs(_) | Response::FindCoordinator(_) => &[],
            // Its earlier request may be late, and its transaction may time out.
            _ => &[
                PolicyViolation,
                OffsetOutOfRange,
                ConcurrentTransactions,
                ProducerFenced,
                InvalidProducerEpoch,
                InvalidTxnState,
                InvalidProducerIdMapping,
            ],
        };
        cx.allows(error, refusals)?;
        cx.findings
            .count_if("mirror-refusal", error == PolicyViolation);
        self.has_promoted |=
            error == None && matches!(response, Response::IncrementalAlterConfigs(_));
        let next = (error == None).then(|| self.after(&response)).flatten();
        self.next = next.map(|it| (self.broker, it));
        Ok(!matches!(response, Response::CreateTopics(_)) && !cx.may_retry(error))
    }

    fn on_metadata(&mut self, response: &MetadataResponse) {
        let has_copy = |name| {
            response
                .topics
                .iter()
                .any(|it| source_of(it.name()) == Some(name))
        };
        let uncopied = response.topics.iter().filter(|it| !has_copy(it.name()));
        self.uncopied = uncopied
            .map(|it| (it.name().into(), it.id, it.partitions.len() as u32))
            .collect();
    }

    fn is_private(&self) -> bool {
        true
    }

    fn is_done(&self, phase: Phase) -> bool {
        phase != Phase::Writing || self.is_done
    }
}
