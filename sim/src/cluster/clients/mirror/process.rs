//! A process of `seedlog mirror run`. It drives the real copier, and crashes during the faults.
//!
//! A client has one request in flight. So the copier's requests wait in a list, as do their results, and both are taken
//! in any order.

use seedlog_core::api::*;
use seedlog_core::batch::Compression;
use seedlog_core::ids::NodeId;
use seedlog_core::time::Instant;
use seedlog_core::work::{compress, plain};
use seedlog_net::mirror::{Channel, Codecs, Copier, Difference, Limits, MirroredTopic, Side, Stop};

use crate::cluster::clients::context::{Context, Outgoing, Routes, Script};
use crate::cluster::history::Phase;
use crate::cluster::history::metadata::{partition_id, rows};
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::scenario::workload::{EARLIEST, MirrorPlan, source_of};

const CODECS: Codecs = Codecs {
    decompress: |attributes, records| plain(attributes, records, 1 << 20).ok(),
    compress: |codec, records| compress(codec, &Compression::DEFAULT, records).ok(),
};

#[derive(Clone)]
pub struct MirrorProcess {
    nth: u64,
    plan: MirrorPlan,
    copier: Option<Copier>,
    /// Whether it has had its last restart.
    is_last: bool,
    topics: Vec<MirroredTopic>,
    unsent: Vec<(Channel, Request)>,
    sent: Option<(Channel, Request)>,
    results: Vec<(Channel, Result<Response, String>)>,
}

impl MirrorProcess {
    pub fn new(nth: u64, plan: MirrorPlan) -> MirrorProcess {
        MirrorProcess {
            nth,
            plan,
            copier: None,
            is_last: false,
            topics: Vec::new(),
            unsent: Vec::new(),
            sent: None,
            results: Vec::new(),
        }
    }

    fn limits(&self) -> Limits {
        Limits {
            partition_bytes: self.plan.partition_bytes as usize,
            request_bytes: self.plan.partition_bytes as usize * 3 / 2,
            bytes_per_second: None,
            // A former leader answers for as long as its lease lasts.
            shorter_ms: 1_600,
        }
    }

    /// Shortens the waits of a request, because it holds up all others.
    fn outgoing(&self, channel: Channel, mut request: Request, cx: &mut Context) -> Outgoing {
        let is_alone = self.unsent.is_empty() && self.results.is_empty();
        match &mut request {
            Request::Fetch(it) => {
                it.max_wait_ms = it.max_wait_ms.min(if is_alone { 100 } else { 5 })
            }
            Request::Produce(it) => it.timeout_ms = 1_500,
            Request::ListOffsets(it) => it.timeout_ms = 1_500,
            _ => {}
        }
        let node = Some(channel.node).filter(|it| *it != NodeId::NONE);
        (node.unwrap_or_else(|| cx.any_node()), request)
    }
}

/// Records the log starts that a response shows.
fn note_starts(request: &Request, response: &Response, cx: &mut Context) {
    let (metadata, mirrors) = (&cx.history.metadata, &mut cx.history.mirrors);
    let id_of = |topic: &TopicRef, index: i32| {
        if topic.id.is_zero() {
            metadata.partition(&topic.name, index as u32)
        } else {
            partition_id(topic.id, index)
        }
    };
    match (request, response) {
        (Request::ListOffsets(asked), Response::ListOffsets(found)) => {
            let earliest = rows(&asked.topics).filter(|(_, it)| it.timestamp == EARLIEST);
            let ids = Vec::from_iter(earliest.map(|(topic, it)| id_of(topic, it.index)));
            rows(&found.topics)
                .map(|(topic, it)| (id_of(topic, it.index), it.offset))
                .filter(|(id, _)| ids.contains(id))
                .for_each(|(id, start)| mirrors.note_named_start(id, start));
        }
        (_, Response::Fetch(fetched)) => {
            for (topic, it) in rows(&fetched.topics) {
                mirrors.note_fetched_start(id_of(topic, it.index), it.log_start_offset);
            }
        }
        _ => {}
    }
}

impl Script for MirrorProcess {
    fn next_request(&mut self, _: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let is_chaos = cx.history.phase == Phase::Chaos;
        // By the last reads, a source that has lost records may have grown beyond its copy.
        let is_last = cx.history.phase == Phase::Reading && !self.is_last;
        if is_last || (is_chaos && self.copier.is_some() && cx.draw.chance(1, 150)) {
            cx.findings.count_if("mirror-crashed", is_chaos);
            cx.history.mirrors.stopped.retain(|it| it.1 != self.nth);
            self.is_last = is_last;
            (self.copier, self.unsent, self.results) = (None, Vec::new(), Vec::new());
        }
        let (limits, knobs) = (self.limits(), cx.history.knobs);
        let copier = self
            .copier
            .get_or_insert_with(|| Copier::new(limits, CODECS, knobs));
        for topic in &mut self.topics {
            topic.compacts = cx.history.metadata.compacted.contains(&topic.source.id);
        }
        copier.set_topics(self.topics.clone());
        let now = Instant(cx.findings.now_us * 1_000);
        while !self.results.is_empty() && (self.unsent.is_empty() || cx.draw.chance(2, 3)) {
            let (channel, result) = self
                .results
                .swap_remove(cx.draw.below(self.results.len() as u64) as usize);
            copier.receive(now, channel, result);
        }
        cx.findings
            .count_if("mirror-overtaken", !copier.take_events().is_empty());
        self.unsent.extend(copier.poll(now));
        let count = Some(self.unsent.len() as u64).filter(|it| *it > 0)?;
        let (channel, request) = self.unsent.swap_remove(cx.draw.below(count) as usize);
        self.sent = Some((channel, request.clone()));
        Some(self.outgoing(channel, request, cx))
    }

    /// Only a promotion, an unclean election, or a record that returns after its deletion may stop a topic.
    fn check(&mut self, cx: &mut Context) -> Verdict {
        for MirroredTopic { source, target, .. } in &self.topics {
            let key = (target.id, self.nth);
            let Some(stop) = self.copier.as_ref().and_then(|it| it.stop_of(target.id)) else {
                cx.history.mirrors.stopped.remove(&key);
                continue;
            };
            let metadata = &cx.history.metadata;
            let has_lost = |it| metadata.partitions[&it].lost_at.is_some();
            let has_diverged = metadata
                .partitions_of(&source.name)
                .into_iter()
                .any(has_lost);
            let has_returned = matches!(*stop, Stop::Differs(index, Difference::Only(Side::Source, offset))
                if cx.history.mirrors.has_returned(metadata.partition(&source.name, index), offset));
            require!(
                cx.history.mirrors.promoted == Some(target.id)
                    || has_returned
                    || (has_diverged && *stop != Stop::Promoted),
                "mirror-stuck",
                "{} stops without a cause: {stop}",
                target.name
            );
            let is_new = cx.history.mirrors.stopped.insert(key);
            cx.findings
                .count_if("mirror-diverged", is_new && has_diverged);
        }
        Ok(())
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        use seedlog_core::error_code::ErrorCode::{OffsetOutOfRange, PolicyViolation};
        let mut errors = Vec::new();
        response.for_each_error(|it| errors.push(it));
        if !matches!(response, Response::Metadata(_)) {
            errors
                .into_iter()
                .try_for_each(|it| cx.allows(it, &[OffsetOutOfRange, PolicyViolation]))?;
        }
        if let Some((channel, request)) = self.sent.take() {
            note_starts(&request, &response, cx);
            self.results.push((channel, Ok(response)));
        }
        Ok(true)
    }

    fn on_no_response(&mut self, _: &mut Context) {
        self.results
            .extend(self.sent.take().map(|it| (it.0, Err("no response".into()))));
    }

    fn on_metadata(&mut self, response: &MetadataResponse) {
        let named = |it: &TopicMetadata| TopicRef {
            name: it.name().into(),
            id: it.id,
        };
        for copy in &response.topics {
            let source = response
                .topics
                .iter()
                .find(|it| Some(it.name()) == source_of(copy.name()));
            let is_new = self.topics.iter().all(|it| it.target.id != copy.id);
            self.topics
                .extend(source.filter(|_| is_new).map(|source| MirroredTopic {
                    source: named(source),
                    target: named(copy),
                    partitions: copy.partitions.len() as u32,
                    compacts: false,
                }));
        }
    }

    fn is_done(&self, phase: Phase) -> bool {
        phase != Phase::Reading || self.is_last
    }

    fn may_be_held(&self) -> bool {
        true
    }

    fn is_private(&self) -> bool {
        true
    }
}
