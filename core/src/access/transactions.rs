//! The authorization rules of the transaction APIs.

use super::rights::{Guarded, Rights, Verdict};
use crate::api::AclOperation::{Alter, ClusterAction, Describe, Read, Write};
use crate::api::AclResourceType::{Group, TransactionalId};
use crate::api::*;
use crate::error_code::ErrorCode;
use crate::image::is_internal;

/// Partitions are added atomically, so one refused topic fails the others too.
impl Guarded for AddPartitionsToTxnRequest {
    type Kept = Vec<TxnTopicAdded>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        if let Err(error) = rights.require(Write, TransactionalId, &self.transactional_id) {
            return Verdict::Refuse(error);
        }
        // As in Kafka, no client may have markers written to an internal topic, whatever the ACLs say.
        let error_of = |it: &TxnTopic| {
            if is_internal(&it.name) {
                Some(ErrorCode::TopicAuthorizationFailed)
            } else {
                rights.require_on_name(Write, &it.name).err()
            }
        };
        let errors = Vec::from_iter(self.topics.iter().map(error_of));
        if errors.iter().all(Option::is_none) {
            return Verdict::Run(Vec::new());
        }
        let topics = self.topics.iter().zip(errors);
        let topics =
            topics.map(|(it, error)| it.outcome(error.unwrap_or(ErrorCode::OperationNotAttempted)));
        Verdict::Answer(topics.collect())
    }

    fn filter(response: &mut AddPartitionsToTxnResponse, kept: Self::Kept, _: &Rights) {
        response.topics.extend(kept);
    }
}

/// Checks the rights to commit a group's offsets in a transaction.
fn require_for_offsets(rights: &mut Rights, id: &str, group: &str) -> Result<(), ErrorCode> {
    rights.require(Write, TransactionalId, id)?;
    rights.require(Read, Group, group)
}

impl Guarded for AddOffsetsToTxnRequest {
    type Kept = ();

    fn check(&mut self, rights: &mut Rights) -> Verdict<()> {
        let outcome = require_for_offsets(rights, &self.transactional_id, &self.group_id);
        Verdict::whole(outcome)
    }

    fn filter(_: &mut AddOffsetsToTxnResponse, (): (), _: &Rights) {}
}

impl Guarded for TxnOffsetCommitRequest {
    type Kept = Vec<TopicOutcomes>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        if let Err(error) = require_for_offsets(rights, &self.transactional_id, &self.group_id) {
            return Verdict::Refuse(error);
        }
        Verdict::each(&mut self.topics, |it| {
            Some(it.outcome(rights.require_on_name(Read, &it.name).err()?))
        })
    }

    fn filter(response: &mut TxnOffsetCommitResponse, kept: Self::Kept, _: &Rights) {
        response.topics.extend(kept);
    }
}

impl Guarded for EndTxnRequest {
    type Kept = ();

    fn check(&mut self, rights: &mut Rights) -> Verdict<()> {
        Verdict::whole(rights.require(Write, TransactionalId, &self.transactional_id))
    }

    fn filter(_: &mut EndTxnResponse, (): (), _: &Rights) {}
}

impl Guarded for WriteTxnMarkersRequest {
    type Kept = ();

    fn check(&mut self, rights: &mut Rights) -> Verdict<()> {
        if rights.has_on_cluster(ClusterAction) {
            Verdict::Run(())
        } else {
            Verdict::whole(rights.require_on_cluster(Alter))
        }
    }

    fn filter(_: &mut WriteTxnMarkersResponse, (): (), _: &Rights) {}
}

impl Guarded for DescribeTransactionsRequest {
    type Kept = Vec<DescribedTransaction>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        Verdict::each(&mut self.transactional_ids, |id| {
            let error = rights.require(Describe, TransactionalId, id).err()?;
            Some(DescribedTransaction::failed(id, error))
        })
    }

    fn filter(response: &mut DescribeTransactionsResponse, kept: Self::Kept, rights: &Rights) {
        for transaction in &mut response.transactions {
            transaction.topics.retain(|it| rights.sees_topic(&it.name));
        }
        response.transactions.extend(kept);
    }
}

impl Guarded for ListTransactionsRequest {
    type Kept = ();

    fn check(&mut self, _: &mut Rights) -> Verdict<()> {
        Verdict::Run(())
    }

    fn filter(response: &mut ListTransactionsResponse, (): (), rights: &Rights) {
        let authorizer = rights.authorizer();
        response
            .transactions
            .retain(|it| authorizer.permits(Describe, TransactionalId, &it.transactional_id));
    }
}
