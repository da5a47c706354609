//! The client of a topic with unusual configs: tombstones, compaction with retention, imported records, or no syncs.

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::records;
use seedlog_net::records::Record;

use crate::choices::Choices;
use crate::cluster::clients::context::{Context, Outgoing, Routes, Script};
use crate::cluster::clients::errors::first_error;
use crate::cluster::history::{Phase, records_of};
use crate::cluster::report::findings::{Violation, require};
use crate::cluster::scenario::workload::{TABLE, WINDOWED};

/// The only writer of its topic. In the topic with tombstones, it also reads the log repeatedly.
#[derive(Clone, Default)]
pub struct TableClient {
    topic: &'static str,
    producer: Option<records::Producer>,
    /// The batch that is retried until it is acknowledged, with its record count.
    batch: Option<(Bytes, i64)>,
    is_keyless: bool,
    end: i64,
    position: i64,
}

impl TableClient {
    pub fn new(topic: &'static str) -> TableClient {
        TableClient {
            topic,
            ..TableClient::default()
        }
    }

    fn next_batch(&mut self, cx: &mut Context) -> (Bytes, i64) {
        // A small set of keys fits into one compaction pass, and a large set does not.
        let keys = Choices::new(cx.plan.seed, "keys", 0).between(8, 200);
        let (keys, records_max, time_ms) = match self.topic {
            TABLE => (keys, 12, 1_000),
            // With few keys, this topic's segments shrink, so that compaction merges them.
            WINDOWED => (2, 8, cx.wall_ms() - 50),
            _ => (keys, 3, 1_000),
        };
        let count = cx.draw.between(1, records_max) as i64;
        let record = |offset: i64| Record {
            // Keys go out of use, so that no later value hides a record that compaction has left behind.
            key: Some(vec![(offset as u64 / 4 + cx.draw.below(keys)) as u8].into()),
            // An empty value is no tombstone.
            value: cx
                .draw
                .chance(5, 6)
                .then(|| offset.to_be_bytes().repeat(offset as usize % 17).into()),
            timestamp: time_ms + offset * 7 % 50,
            ..Record::default()
        };
        let records = Vec::from_iter((self.end..self.end + count).map(record));
        let batch = records::build(&records, self.producer);
        if let Some((_, _, sequence)) = &mut self.producer {
            *sequence += count as i32;
        }
        (batch, count)
    }
}

impl Script for TableClient {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        // The compacted topic stays idle after the faults, so that no write helps its replicas to drop tombstones.
        let is_due =
            cx.history.phase == Phase::Chaos || (self.topic != TABLE && cx.has_mixed_load());
        let route = routes.values().find(|it| it.name == self.topic && is_due)?;
        let compacts = self.topic == TABLE;
        self.is_keyless = compacts && cx.draw.chance(1, 40);
        if self.is_keyless {
            let batch = records::build(&[Record::default()], None);
            return Some((route.leader, route.produce(batch, 1_000)));
        }
        if compacts && cx.draw.chance(3, 5) {
            let request = route.fetch(self.position, cx.draw.between(1, 8_000) as i32);
            return Some((route.leader, Request::Fetch(request)));
        }
        if self.batch.is_none() {
            if compacts && (self.producer.is_none() || cx.draw.chance(1, 15)) {
                return Some(cx.producer_id_request());
            }
            self.batch = Some(self.next_batch(cx));
        }
        Some((route.leader, route.produce(self.batch.clone()?.0, 1_000)))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let error = first_error(&response);
        let id = cx.history.metadata.partition(self.topic, 0);
        match &response {
            Response::InitProducerId(response) => {
                self.producer = cx.producer_id(response)?.map(|id| (id, 0, 0))
            }
            Response::Produce(_) if self.is_keyless => {
                require!(
                    error == ErrorCode::InvalidRecord || cx.may_retry(error),
                    "abuse-taken",
                    "{id:?} answers a record without a key with {}",
                    error.name()
                );
            }
            Response::Produce(response) if error == ErrorCode::None => {
                let offset = response.topics[0].partitions[0].base_offset;
                require!(
                    self.producer.is_none() || offset == self.end,
                    "duplicated",
                    "{id:?}: a batch is at offset {offset}, and {} is next",
                    self.end
                );
                self.end += self.batch.take().map_or(0, |(_, count)| count);
            }
            Response::Fetch(response) if !cx.may_retry(error) => {
                self.position = records_of(&response.topics[0].partitions[0].records)?.1
            }
            _ if error == ErrorCode::OutOfOrderSequenceNumber && cx.excuses_former_leader(id) => {}
            _ => cx.allows(error, &[])?,
        }
        Ok(error == ErrorCode::None)
    }

    fn is_private(&self) -> bool {
        true
    }
}
