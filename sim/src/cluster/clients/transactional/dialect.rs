//! The request versions of one generation of clients, and the errors that those versions know.

use seedlog_core::api::Request;
use seedlog_core::error_code::ErrorCode;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// Protocol v1 from before PRODUCER_FENCED. The producer cannot bump its own epoch.
    Old,
    /// Protocol v1: the producer adds partitions itself, and keeps its epoch across transactions.
    V1,
    /// Protocol v2: a Produce adds its partition, and each EndTxn raises the epoch (KIP-890).
    #[default]
    V2,
    /// Flink's sink, which produces as v2 and ends transactions as v1.
    Mixed,
}

impl Dialect {
    pub fn adds_partitions(self) -> bool {
        matches!(self, Dialect::Old | Dialect::V1)
    }

    pub fn version(self, request: &Request) -> Option<i16> {
        let versions = match request {
            Request::InitProducerId(_) => [1, 4, 5, 5],
            Request::AddPartitionsToTxn(_) => [1, 3, 3, 3],
            Request::AddOffsetsToTxn(_) => [1, 4, 4, 4],
            Request::Produce(_) => [8, 11, 13, 13],
            Request::TxnOffsetCommit(_) => [3, 4, 5, 5],
            Request::EndTxn(_) => [1, 4, 5, 4],
            _ => return None,
        };
        Some(versions[self as usize])
    }

    /// Returns the coordinator's error for an old epoch.
    pub fn fenced(self) -> ErrorCode {
        match self {
            Dialect::Old => ErrorCode::InvalidProducerEpoch,
            _ => ErrorCode::ProducerFenced,
        }
    }

    /// Returns a leader's error for a partition that is not in the transaction.
    pub fn not_added(self) -> ErrorCode {
        match self {
            Dialect::Old => ErrorCode::InvalidTxnState,
            _ => ErrorCode::TransactionAbortable,
        }
    }
}
