//! The request that a fault waits for.

use seedlog_core::api::table::{ApiRequest, PRODUCE};
use seedlog_core::api::{
    AcknowledgeType, EndTxnRequest, OffsetCommitRequest, Request, ShareAcknowledgeRequest,
    ShareTopic,
};

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cue {
    pub requests: Requests,
    /// It counts from 1.
    pub nth: u32,
    /// Whether the fault strikes before the broker gets the request.
    pub is_before: bool,
}

/// The requests that a cue counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Requests {
    Api(i16),
    /// Every request by which an application declares work done.
    AnyCommit,
}

fn accepts(topics: &[ShareTopic]) -> bool {
    let partitions = topics.iter().flat_map(|it| &it.partitions);
    let mut batches = partitions.flat_map(|it| &it.acknowledgements);
    batches.any(|it| it.types.contains(&(AcknowledgeType::Accept as i8)))
}

impl Requests {
    pub const PRODUCE: Requests = Requests::Api(PRODUCE);

    pub fn contains(self, request: &Request) -> bool {
        match (self, request) {
            (Requests::Api(key), _) => key == request.api().key,
            (_, Request::OffsetCommit(it)) => !it.topics.is_empty(),
            (_, Request::EndTxn(it)) => it.committed,
            (_, Request::ShareFetch(it)) => accepts(&it.topics),
            (_, Request::ShareAcknowledge(it)) => accepts(&it.topics),
            _ => false,
        }
    }

    pub fn are_commits(self) -> bool {
        let commits = [
            OffsetCommitRequest::API.key,
            EndTxnRequest::API.key,
            ShareAcknowledgeRequest::API.key,
        ];
        self == Requests::AnyCommit || commits.map(Requests::Api).contains(&self)
    }
}
