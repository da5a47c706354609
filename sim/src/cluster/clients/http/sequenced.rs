//! An HTTP client that chooses its own producer id and sequence, so that it may repeat a request.

use std::collections::BTreeMap;

use seedlog_core::ids::PartitionId;

use crate::cluster::clients::context::Context;
use crate::cluster::history::proxy::HttpRequest;

#[derive(Clone, Default)]
pub struct Sequenced {
    producer_id: i64,
    /// The epoch and the next sequence of each partition.
    next: BTreeMap<PartitionId, (i16, i32)>,
    last: Option<HttpRequest>,
    repeats_left: u64,
}

impl Sequenced {
    pub fn new(producer_id: i64) -> Sequenced {
        Sequenced {
            producer_id,
            ..Sequenced::default()
        }
    }

    /// Returns the client's next request, if one is due. `new_request` makes a request for a single partition.
    ///
    /// A repeat may come at any time: while the first copy waits, after its response, or after a restart of the proxy.
    pub fn next_request(
        &mut self,
        cx: &mut Context,
        new_request: impl FnOnce(&mut Context) -> HttpRequest,
    ) -> Option<HttpRequest> {
        if self.repeats_left > 0 {
            self.repeats_left -= 1;
            return self.last.clone();
        }
        let proxy = &cx.history.proxy;
        if proxy.waiting.values().any(|it| it.1.producer.is_some()) {
            return None;
        }
        if let Some(last) = self.last.take() {
            let id = last.records[0].0;
            let (epoch, sequence) = self.next.entry(id).or_default();
            // After a failure, the old sequence may or may not be used up.
            if proxy.last_sequenced == last.producer.map(|it| (id, it)) {
                *sequence += last.records.len() as i32;
            } else {
                *epoch += 1;
                *sequence = 0;
            }
        }
        let request = new_request(cx);
        let (epoch, sequence) = *self.next.entry(request.records[0].0).or_default();
        self.repeats_left = cx.draw.below(3);
        self.last = Some(HttpRequest {
            producer: Some((self.producer_id, epoch, sequence)),
            is_repeated: self.repeats_left > 0,
            ..request
        });
        self.last.clone()
    }
}
