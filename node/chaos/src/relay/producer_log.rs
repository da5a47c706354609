//! Writes `producers.jsonl`: each batch with its producer id and its sequence, and each change of a producer's epoch.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use seedlog_core::api::{ProduceRequest, Request, Response};
use seedlog_core::batch::parse_header;
use serde_json::{Value, json};

use crate::findings::Seconds;
use crate::history::{History, PendingRequest, parts};

#[derive(Debug)]
pub struct ProducerLog {
    /// After an error, nothing more is written.
    file: io::Result<BufWriter<File>>,
}

fn batches(history: &History, request: &ProduceRequest, response: Option<&Response>) -> Vec<Value> {
    let results = match response {
        Some(Response::Produce(it)) => &it.topics[..],
        _ => &[],
    };
    let each = parts(request).filter_map(|(topic, part)| {
        let header = parse_header(part.records.as_deref()?).ok()?;
        let of_topic = results.iter().filter(|it| it.topic == *topic);
        let result = of_topic
            .flat_map(|it| &it.partitions)
            .find(|it| it.index == part.index);
        Some(json!({
            "topic": history.names.topic_of(topic.id).filter(|_| topic.name.is_empty()).unwrap_or(topic.name.clone()),
            "partition": part.index,
            "producer_id": header.producer_id,
            "epoch": header.producer_epoch,
            "sequence": header.base_sequence,
            "records": header.record_count,
            "error": result.map(|it| it.error.name()),
            "offset": result.map(|it| it.base_offset),
        }))
    });
    each.collect()
}

/// The fields of a request's lines, apart from those that all have.
fn entries(history: &History, request: &Request, response: Option<&Response>) -> Vec<Value> {
    let (error, granted) = match response {
        Some(Response::InitProducerId(it)) => (Some(it.error), (it.producer_id, it.producer_epoch)),
        Some(Response::EndTxn(it)) => (Some(it.error), (it.producer_id, it.producer_epoch)),
        _ => (None, (-1, -1)),
    };
    let mut entry = match request {
        Request::Produce(it) => return batches(history, it, response),
        Request::InitProducerId(it) => {
            json!({"transactional_id": it.transactional_id, "producer_id": it.producer_id, "epoch": it.producer_epoch})
        }
        Request::EndTxn(it) => json!({
            "transactional_id": it.transactional_id,
            "producer_id": it.producer_id,
            "epoch": it.producer_epoch,
            "commit": it.committed,
        }),
        _ => return Vec::new(),
    };
    entry["error"] = json!(error.map(|it| it.name()));
    (entry["new_producer_id"], entry["new_epoch"]) = (granted.0.into(), granted.1.into());
    vec![entry]
}

impl ProducerLog {
    pub const NAME: &str = "producers.jsonl";

    pub fn create(folder: &Path) -> io::Result<ProducerLog> {
        let file = Ok(BufWriter::new(File::create(folder.join(Self::NAME))?));
        Ok(ProducerLog { file })
    }

    /// Adds the lines of a request whose client gets this response now, or none.
    pub fn write(
        &mut self,
        history: &History,
        node: usize,
        call: &PendingRequest,
        response: Option<&Response>,
    ) {
        for mut entry in entries(history, &call.request, response) {
            entry["api"] = call.request.api().name.into();
            entry["sent_at"] = json!(Seconds(call.origin.at));
            entry["ended_at"] = json!(Seconds(history.timeline.now()));
            entry["client"] = json!(*call.origin.client);
            entry["instance"] = call.origin.instance.into();
            entry["broker"] = node.into();
            entry["reached_broker"] = call.is_forwarded.into();
            if let Ok(Err(error)) = self.file.as_mut().map(|it| writeln!(it, "{entry}")) {
                self.file = Err(error);
            }
        }
    }

    pub fn finish(self) -> io::Result<()> {
        self.file?.flush()
    }
}
