//! A transactional producer and a `read_committed` reader for the tests of transactions.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::batch::{BatchSpec, Marker, build_batch, into_transactional, parse_header};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::limits::Limits;

use super::broker::{Broker, ask, fetch_of, named};

/// Starts a broker that has `__transaction_state`, and a topic `t` of four partitions.
pub fn broker_within(settings: &[(&str, &str)], limits: Limits) -> Broker {
    let few = [("transaction.state.log.num.partitions", "2")];
    let mut broker = Broker::with(&[&few, settings].concat(), limits);
    broker.create("t", 4, &[]);
    let request = FindCoordinatorRequest {
        keys: vec!["x".into()],
        key_type: 1,
        ..Default::default()
    };
    let told = ask!(broker, FindCoordinator, request);
    assert_eq!(told.coordinators[0].error, ErrorCode::None);
    broker
}

pub fn broker() -> Broker {
    broker_within(&[], Limits::DEFAULT)
}

pub fn init_of(id: &str) -> InitProducerIdRequest {
    InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 10_000,
        knows_fenced: true,
        ..Default::default()
    }
}

#[derive(Clone)]
pub struct Producer {
    pub name: String,
    pub id: i64,
    pub epoch: i16,
    pub conn: u64,
    /// Whether the producer uses the transaction protocol of KIP-890.
    pub is_v2: bool,
    sequences: BTreeMap<i32, i32>,
}

impl Producer {
    pub fn start(broker: &mut Broker, name: &str, is_v2: bool) -> Producer {
        let told = ask!(broker, InitProducerId, init_of(name));
        assert_eq!(told.error, ErrorCode::None);
        Producer {
            name: name.into(),
            id: told.producer_id,
            epoch: told.producer_epoch,
            conn: 0,
            is_v2,
            sequences: BTreeMap::new(),
        }
    }

    /// Requests an epoch bump (KIP-360).
    pub fn init_again(&self, broker: &mut Broker) -> (ErrorCode, i64, i16) {
        let request = InitProducerIdRequest {
            producer_id: self.id,
            producer_epoch: self.epoch,
            ..init_of(&self.name)
        };
        let told = ask!(broker, InitProducerId, request);
        (told.error, told.producer_id, told.producer_epoch)
    }

    pub fn add_of(&self, partitions: &[i32]) -> AddPartitionsToTxnRequest {
        AddPartitionsToTxnRequest {
            transactional_id: self.name.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            knows_fenced: true,
            topics: vec![TxnTopic {
                name: "t".into(),
                partitions: partitions.to_vec(),
            }],
        }
    }

    pub fn add(&self, broker: &mut Broker, partitions: &[i32]) -> Vec<ErrorCode> {
        let told = ask!(
            broker,
            self.conn,
            AddPartitionsToTxn,
            self.add_of(partitions)
        );
        told.topics[0]
            .partitions
            .iter()
            .map(|it| it.error)
            .collect()
    }

    /// Builds the Produce for the producer's next batch, of one record, to a partition of `t`.
    pub fn produce_of(&mut self, broker: &Broker, index: i32) -> ProduceRequest {
        let next = self.sequences.entry(index).or_default();
        let spec = BatchSpec {
            base_sequence: std::mem::replace(next, *next + 1),
            ..BatchSpec::plain(broker.now.wall_ms)
        };
        let batch = build_batch(spec, &[(None, b"value")]);
        let records = Some(into_transactional(&batch, self.id, self.epoch));
        ProduceRequest {
            transactional_id: Some(self.name.clone()),
            acks: -1,
            adds_partitions: self.is_v2,
            knows_abortable: self.is_v2,
            topics: vec![TopicProduce::new(
                named("t"),
                vec![PartitionProduce { index, records }],
            )],
            ..Default::default()
        }
    }

    pub fn produce(&mut self, broker: &mut Broker, index: i32) -> Result<i64, ErrorCode> {
        let request = self.produce_of(broker, index);
        match &ask!(broker, self.conn, Produce, request).topics[0].partitions[0] {
            it if it.error == ErrorCode::None => Ok(it.base_offset),
            it => Err(it.error),
        }
    }

    /// Adds the partition if the producer's protocol needs that, and produces. Returns the offset.
    pub fn write(&mut self, broker: &mut Broker, index: i32) -> i64 {
        if !self.is_v2 {
            assert_eq!(self.add(broker, &[index]), [ErrorCode::None]);
        }
        self.produce(broker, index).expect("it is appended")
    }

    pub fn end_of(&self, committed: bool) -> EndTxnRequest {
        EndTxnRequest {
            transactional_id: self.name.clone(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
            knows_fenced: true,
            raises_epoch: self.is_v2,
        }
    }

    pub fn end(&mut self, broker: &mut Broker, committed: bool) -> ErrorCode {
        let told = ask!(broker, self.conn, EndTxn, self.end_of(committed));
        if self.is_v2 && told.error == ErrorCode::None {
            (self.id, self.epoch) = (told.producer_id, told.producer_epoch);
            self.sequences.clear();
        }
        told.error
    }

    /// Builds the TxnOffsetCommit of this offset in partition 0 of `t`, for the group `g`.
    pub fn offsets_of(&self, offset: i64) -> TxnOffsetCommitRequest {
        TxnOffsetCommitRequest {
            transactional_id: self.name.clone(),
            group_id: "g".into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            adds_partition: self.is_v2,
            knows_abortable: self.is_v2,
            topics: vec![TxnTopicCommit {
                name: "t".into(),
                partitions: vec![TxnPartitionCommit {
                    offset,
                    ..Default::default()
                }],
            }],
            ..Default::default()
        }
    }

    /// Adds the group if the producer's protocol needs that, and commits the offset in the transaction.
    pub fn send_offset(&self, broker: &mut Broker, offset: i64) -> ErrorCode {
        if !self.is_v2 {
            let request = AddOffsetsToTxnRequest {
                transactional_id: self.name.clone(),
                producer_id: self.id,
                producer_epoch: self.epoch,
                group_id: "g".into(),
                knows_fenced: true,
            };
            assert_eq!(
                ask!(broker, AddOffsetsToTxn, request).error,
                ErrorCode::None
            );
        }
        ask!(broker, TxnOffsetCommit, self.offsets_of(offset)).topics[0].partitions[0].error
    }
}

/// Returns the offsets of the records that a `read_committed` consumer gets from a partition of `t`.
pub fn read_committed(broker: &mut Broker, index: i32) -> Vec<i64> {
    let request = FetchRequest {
        isolation: 1,
        ..fetch_of("t", &[(index, 0)])
    };
    let told = ask!(broker, Fetch, request)
        .topics
        .remove(0)
        .partitions
        .remove(0);
    assert_eq!(told.error, ErrorCode::None);
    let bytes = told.records.concat();
    let mut aborted = told.aborted.expect("a list");
    let mut rest = &bytes[..];
    let mut offsets = Vec::new();
    while let Ok(header) = parse_header(rest) {
        let covers = |it: &AbortedTransaction| {
            it.producer_id == header.producer_id && it.first_offset <= header.base_offset
        };
        match Marker::parse(&rest[..header.size]) {
            Some(_) => aborted.retain(|it| !covers(it)),
            None if aborted.iter().any(covers) => {}
            None => offsets.push(header.base_offset),
        }
        rest = &rest[header.size..];
    }
    offsets
}

pub fn described(broker: &mut Broker, id: &str) -> DescribedTransaction {
    let transactional_ids = vec![id.into()];
    let request = DescribeTransactionsRequest { transactional_ids };
    ask!(broker, DescribeTransactions, request)
        .transactions
        .remove(0)
}
