//! The authorization rules of the APIs that read, write or query partitions.

use super::rights::{Guarded, Rights, Verdict, remove};
use crate::api::AclOperation::{
    self, ClusterAction, Delete, Describe, IdempotentWrite, Read, Write,
};
use crate::api::*;
use crate::batch::is_mirror_append;
use crate::error_code::ErrorCode;

/// Builds a topic's part of the response, with `error` for each partition.
fn refusal<T: PerTopic, R: PerTopic>(
    topic: &T,
    error: ErrorCode,
    failed: impl Fn(&T::Partition, ErrorCode) -> R::Partition,
) -> R {
    let (topic, partitions) = topic.parts();
    let partitions = partitions.iter().map(|it| failed(it, error));
    R::new(topic.clone(), partitions.collect())
}

/// Removes the topics on which the client lacks `operation`, and returns their refusals.
fn refuse_topics<T: PerTopic, R: PerTopic>(
    topics: &mut Vec<T>,
    by_id: bool,
    operation: AclOperation,
    rights: &mut Rights,
    failed: impl Fn(&T::Partition, ErrorCode) -> R::Partition,
) -> Verdict<Vec<R>> {
    Verdict::Run(remove(topics, |topic| {
        let error = rights
            .require_on_topic(operation, topic.parts().0, by_id)
            .err()?;
        Some(refusal(topic, error, &failed))
    }))
}

impl Guarded for ProduceRequest {
    type Kept = Vec<TopicProduced>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        let failed = |it: &PartitionProduce, error| PartitionProduced {
            index: it.index,
            error,
            base_offset: -1,
            ..PartitionProduced::default()
        };
        let of_transaction = match &self.transactional_id {
            _ if !self.has_transactional_batch() => Ok(()),
            Some(id) => rights.require(Write, AclResourceType::TransactionalId, id),
            None => Err(ErrorCode::TransactionalIdAuthorizationFailed),
        };
        // As in Kafka, this error takes precedence over topic errors. A missing id fails even without ACLs.
        if let Err(error) = of_transaction {
            return Verdict::Run(remove(&mut self.topics, |it| {
                Some(refusal(it, error, failed))
            }));
        }
        if rights.authorizer().is_open() {
            return Verdict::Run(Vec::new());
        }
        // A mirror's append skips the topic's validation, and its records seem to come from the source.
        let mut refused = remove(&mut self.topics, |topic| {
            let mut records = topic.partitions.iter().flat_map(|it| &it.records);
            records.find(|it| is_mirror_append(it))?;
            let error = rights.require_on_cluster(ClusterAction).err()?;
            Some(refusal(topic, error, failed))
        });
        let verdict = refuse_topics(&mut self.topics, self.by_id, Write, rights, failed);
        verdict.map(|mut kept| {
            kept.append(&mut refused);
            kept
        })
    }

    fn filter(response: &mut ProduceResponse, kept: Self::Kept, _: &Rights) {
        response.topics.extend(kept);
    }
}

impl Guarded for InitProducerIdRequest {
    type Kept = ();

    fn check(&mut self, rights: &mut Rights) -> Verdict<()> {
        let may_write = |it: &Rights| it.authorizer().has_on_any(Write, AclResourceType::Topic);
        Verdict::whole(match &self.transactional_id {
            Some(id) => rights.require(Write, AclResourceType::TransactionalId, id),
            None if may_write(rights) => Ok(()),
            None => rights.require_on_cluster(IdempotentWrite),
        })
    }

    fn filter(_: &mut InitProducerIdResponse, (): (), _: &Rights) {}
}

fn fetch_error(index: i32, error: ErrorCode) -> PartitionFetched {
    PartitionFetched {
        aborted: Some(Vec::new()),
        ..PartitionFetched::failed(index, error)
    }
}

/// The gateway has expanded an incremental fetch to its whole session if rights may have changed. A replica id grants
/// nothing.
impl Guarded for FetchRequest {
    type Kept = Vec<TopicFetched>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        let failed = |it: &PartitionFetch, error| fetch_error(it.index, error);
        refuse_topics(&mut self.topics, self.by_id, Read, rights, failed)
    }

    /// Authorizes the topics again, because the fetch may have been parked for a long time.
    fn filter(response: &mut FetchResponse, kept: Self::Kept, rights: &Rights) {
        let is_checked =
            rights.authorizer().is_enforcing() && !planted!(rights, ParkedFetchUnfiltered);
        for TopicFetched { topic, partitions } in response.topics.iter_mut().filter(|_| is_checked)
        {
            // Only an unknown id has no name.
            let is_denied = !topic.name.is_empty()
                && !rights
                    .authorizer()
                    .permits(Read, AclResourceType::Topic, &topic.name);
            for it in partitions {
                if is_denied {
                    *it = fetch_error(it.index, ErrorCode::TopicAuthorizationFailed);
                } else if !rights.is_current() && it.error == ErrorCode::None {
                    *it = PartitionFetched::failed(it.index, ErrorCode::NotLeaderOrFollower);
                }
            }
        }
        response.topics.extend(kept);
    }
}

impl Guarded for ListOffsetsRequest {
    type Kept = Vec<TopicOffsets>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        let failed = |it: &PartitionOffsetQuery, error| PartitionOffset::none(it.index, error);
        refuse_topics(&mut self.topics, false, Describe, rights, failed)
    }

    fn filter(response: &mut ListOffsetsResponse, kept: Self::Kept, _: &Rights) {
        response.topics.extend(kept);
    }
}

impl Guarded for OffsetForLeaderEpochRequest {
    type Kept = Vec<TopicEpochEnds>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        if rights.has_on_cluster(ClusterAction) {
            return Verdict::Run(Vec::new());
        }
        let failed = |it: &EpochQuery, error| EpochEnd {
            error,
            index: it.index,
            leader_epoch: -1,
            end_offset: -1,
        };
        refuse_topics(&mut self.topics, false, Describe, rights, failed)
    }

    fn filter(response: &mut OffsetForLeaderEpochResponse, kept: Self::Kept, _: &Rights) {
        response.topics.extend(kept);
    }
}

impl Guarded for DeleteRecordsRequest {
    type Kept = Vec<TopicRecordsDeleted>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        let failed = |it: &NewLogStart, error| RecordsDeleted {
            index: it.index,
            low_watermark: -1,
            error,
        };
        refuse_topics(&mut self.topics, false, Delete, rights, failed)
    }

    fn filter(response: &mut DeleteRecordsResponse, kept: Self::Kept, _: &Rights) {
        response.topics.extend(kept);
    }
}

impl Guarded for DescribeProducersRequest {
    type Kept = Vec<TopicProducers>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        let failed = |&index: &i32, error| PartitionProducers {
            index,
            error,
            ..PartitionProducers::default()
        };
        refuse_topics(&mut self.topics, false, Read, rights, failed)
    }

    fn filter(response: &mut DescribeProducersResponse, kept: Self::Kept, _: &Rights) {
        response.topics.extend(kept);
    }
}
