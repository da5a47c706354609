//! Builds the response to an admin or transaction request that fails as a whole: it timed out or is not authorized.

use super::acls::*;
use super::commits::PartitionOutcome;
use super::configs::*;
use super::credentials::*;
use super::produce::InitProducerIdResponse;
use super::quotas::*;
use super::replicas::*;
use super::share_fetch::*;
use super::share_groups::*;
use super::share_offsets::*;
use super::table::{Request, Response};
use super::topics::*;
use super::transactions::*;
use crate::error_code::ErrorCode;

impl Request {
    /// Builds the response in which every item has this error. Returns [`Response::Nothing`] for a request about
    /// partitions' records, consumer groups or the connection.
    pub(crate) fn refusal(&self, error: ErrorCode, why: &str) -> Response {
        let text = || Some(why.to_string());
        let altered = |resource_type, name: &String| ResourceAltered {
            error,
            error_message: text(),
            resource_type,
            resource_name: name.clone(),
        };
        match self {
            Request::AlterConfigs(request) => {
                let resources = request.resources.iter();
                let results = resources.map(|it| altered(it.resource_type, &it.resource_name));
                let results = results.collect();
                Response::AlterConfigs(AlterConfigsResponse { results })
            }
            Request::IncrementalAlterConfigs(request) => {
                let resources = request.resources.iter();
                let results = resources.map(|it| altered(it.resource_type, &it.resource_name));
                let results = results.collect();
                Response::IncrementalAlterConfigs(IncrementalAlterConfigsResponse { results })
            }
            Request::CreateTopics(request) => {
                let topics = request.topics.iter().map(|it| it.refused(error, why));
                let topics = topics.collect();
                Response::CreateTopics(CreateTopicsResponse { topics })
            }
            Request::DeleteTopics(request) => {
                let topics = request.topics.iter().map(|it| it.refused(error, why));
                let topics = topics.collect();
                Response::DeleteTopics(DeleteTopicsResponse { topics })
            }
            Request::CreatePartitions(request) => {
                let topics = request.topics.iter().map(|it| it.refused(error, why));
                let topics = topics.collect();
                Response::CreatePartitions(CreatePartitionsResponse { topics })
            }
            Request::InitProducerId(_) => Response::InitProducerId(InitProducerIdResponse {
                error,
                producer_id: -1,
                producer_epoch: -1,
            }),
            Request::ListConfigResources(_) => {
                let resources = Vec::new();
                Response::ListConfigResources(ListConfigResourcesResponse { error, resources })
            }
            Request::DescribeLogDirs(_) => {
                let dirs = Vec::new();
                Response::DescribeLogDirs(DescribeLogDirsResponse { error, dirs })
            }
            Request::AlterReplicaLogDirs(it) => {
                Response::AlterReplicaLogDirs(alter_log_dirs_error(it, error))
            }
            _ => self.security_refusal(error, why),
        }
    }

    /// Continues [`Request::refusal`] for the APIs of ACLs, users and quotas.
    fn security_refusal(&self, error: ErrorCode, why: &str) -> Response {
        let text = || Some(why.to_string());
        match self {
            Request::DescribeAcls(_) => Response::DescribeAcls(DescribeAclsResponse {
                error,
                error_message: text(),
                resources: Vec::new(),
            }),
            Request::CreateAcls(request) => {
                let failed = AclCreated {
                    error,
                    error_message: text(),
                };
                let results = vec![failed; request.creations.len()];
                Response::CreateAcls(CreateAclsResponse { results })
            }
            Request::DeleteAcls(request) => {
                let failed = AclsDeleted {
                    error,
                    error_message: text(),
                    matching: Vec::new(),
                };
                let results = vec![failed; request.filters.len()];
                Response::DeleteAcls(DeleteAclsResponse { results })
            }
            Request::DescribeClientQuotas(_) => {
                Response::DescribeClientQuotas(DescribeClientQuotasResponse {
                    error,
                    error_message: text(),
                    entries: None,
                })
            }
            Request::AlterClientQuotas(request) => {
                let entries = request.entries.iter().map(|it| QuotaAltered {
                    error,
                    error_message: text(),
                    entity: it.entity.clone(),
                });
                let entries = entries.collect();
                Response::AlterClientQuotas(AlterClientQuotasResponse { entries })
            }
            Request::DescribeUserScramCredentials(request) => {
                let users = request.users.iter().flatten().map(|it| DescribedUser {
                    user: it.name.clone(),
                    error,
                    ..DescribedUser::default()
                });
                Response::DescribeUserScramCredentials(DescribeUserScramCredentialsResponse {
                    error,
                    error_message: text(),
                    users: users.collect(),
                })
            }
            Request::AlterUserScramCredentials(request) => {
                let results = request.users().into_iter().map(|user| UserAltered {
                    user: user.into(),
                    error,
                    error_message: text(),
                });
                let results = results.collect();
                Response::AlterUserScramCredentials(AlterUserScramCredentialsResponse { results })
            }
            _ => self.transaction_refusal(error, why),
        }
    }

    /// Continues [`Request::refusal`] for the APIs of transactions.
    fn transaction_refusal(&self, error: ErrorCode, why: &str) -> Response {
        match self {
            Request::AddPartitionsToTxn(request) => {
                let topics = request.topics.iter().map(|it| it.outcome(error)).collect();
                Response::AddPartitionsToTxn(AddPartitionsToTxnResponse { topics })
            }
            Request::AddOffsetsToTxn(_) => {
                Response::AddOffsetsToTxn(AddOffsetsToTxnResponse { error })
            }
            Request::EndTxn(_) => Response::EndTxn(EndTxnResponse {
                error,
                ..EndTxnResponse::default()
            }),
            Request::WriteTxnMarkers(request) => {
                let markers = request.markers.iter().map(|it| it.outcome(error)).collect();
                Response::WriteTxnMarkers(WriteTxnMarkersResponse { markers })
            }
            Request::TxnOffsetCommit(request) => {
                let topics = request.topics.iter().map(|it| it.outcome(error)).collect();
                Response::TxnOffsetCommit(TxnOffsetCommitResponse { topics })
            }
            Request::DescribeTransactions(request) => {
                let ids = request.transactional_ids.iter();
                let transactions = ids.map(|id| DescribedTransaction::failed(id, error));
                let transactions = transactions.collect();
                Response::DescribeTransactions(DescribeTransactionsResponse { transactions })
            }
            Request::ListTransactions(_) => Response::ListTransactions(ListTransactionsResponse {
                error,
                ..ListTransactionsResponse::default()
            }),
            _ => self.share_refusal(error, why),
        }
    }

    /// Continues [`Request::refusal`] for the APIs of share groups.
    fn share_refusal(&self, error: ErrorCode, why: &str) -> Response {
        let text = || (!why.is_empty()).then(|| why.to_string());
        macro_rules! top_level {
            ($api:ident, $response:ident) => {
                Response::$api($response {
                    error,
                    error_message: text(),
                    ..Default::default()
                })
            };
        }
        match self {
            Request::ShareGroupHeartbeat(_) => {
                top_level!(ShareGroupHeartbeat, ShareGroupHeartbeatResponse)
            }
            Request::ShareFetch(_) => top_level!(ShareFetch, ShareFetchResponse),
            Request::ShareAcknowledge(_) => top_level!(ShareAcknowledge, ShareAcknowledgeResponse),
            Request::AlterShareGroupOffsets(_) => {
                top_level!(AlterShareGroupOffsets, AlterShareGroupOffsetsResponse)
            }
            Request::DeleteShareGroupOffsets(_) => {
                top_level!(DeleteShareGroupOffsets, DeleteShareGroupOffsetsResponse)
            }
            Request::ShareGroupDescribe(request) => {
                let ids = request.groups.iter();
                let groups = ids
                    .map(|id| DescribedShareGroup::failed(id, error, text()))
                    .collect();
                Response::ShareGroupDescribe(ShareGroupDescribeResponse { groups })
            }
            Request::DescribeShareGroupOffsets(request) => {
                let ids = request.groups.iter().map(|it| &it.group_id);
                let groups = ids
                    .map(|id| ShareGroupOffsets::failed(id, error, text()))
                    .collect();
                Response::DescribeShareGroupOffsets(DescribeShareGroupOffsetsResponse { groups })
            }
            _ => self.outcome(error, why),
        }
    }
}

fn alter_log_dirs_error(
    request: &AlterReplicaLogDirsRequest,
    error: ErrorCode,
) -> AlterReplicaLogDirsResponse {
    let failed = |&index: &i32| PartitionOutcome { index, error };
    let topics = request.dirs.iter().flat_map(|it| &it.topics);
    let topics = topics.map(|it| TopicLogDirOutcomes {
        name: it.name.clone(),
        partitions: it.partitions.iter().map(failed).collect(),
    });
    AlterReplicaLogDirsResponse {
        topics: topics.collect(),
    }
}
