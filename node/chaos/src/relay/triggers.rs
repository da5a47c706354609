//! The faults that wait for a request.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Instant;

use seedlog_core::api::{Request, TopicRef};
use seedlog_core::batch::parse_header;
use tokio::sync::oneshot;

use crate::history::{PendingRequest, parts};
use crate::refusals::Refusal;
use crate::story::{Cue, Fault, Planned, RequestFault, Requests};

/// A fault's request has come. The relay keeps the request or its response back until this is dropped.
#[derive(Debug)]
pub struct Fired {
    /// The instance of the command that has sent the request.
    pub instance: usize,
    pub(super) _release: oneshot::Sender<()>,
}

#[derive(Debug)]
pub struct Trigger {
    pub planned: Planned,
    pub cue: Cue,
    /// How many such requests must pass first.
    skips: u32,
    /// Closed if the fault was called off.
    pub fired: oneshot::Sender<Fired>,
}

impl Trigger {
    pub fn request_fault(&self) -> Option<RequestFault> {
        match self.planned.fault {
            Fault::Request(it) => Some(it),
            _ => None,
        }
    }

    fn applies_to(&self, request: &Request) -> bool {
        match self.request_fault() {
            None | Some(RequestFault::LoseRequest) => true,
            Some(_) if !expects_response(request) => false,
            Some(RequestFault::Error(it)) => it.applies_to(request),
            Some(_) => true,
        }
    }
}

pub fn expects_response(request: &Request) -> bool {
    !matches!(request, Request::Produce(it) if it.acks == 0)
}

#[derive(Debug, Default)]
pub struct Triggers(RefCell<Vec<Trigger>>);

impl Triggers {
    /// Dropping the receiver calls the fault off.
    pub fn arm(&self, planned: &Planned, cue: Cue) -> oneshot::Receiver<Fired> {
        let (fired, receiver) = oneshot::channel();
        let mut all = self.0.borrow_mut();
        all.retain(|it| !it.fired.is_closed());
        all.push(Trigger {
            planned: planned.clone(),
            cue,
            skips: cue.nth - 1,
            fired,
        });
        receiver
    }

    /// Counts a request, and takes the fault that it triggers. If several are due, the others wait for later requests.
    pub fn take(&self, call: &PendingRequest) -> Option<Trigger> {
        let request = &call.request;
        let counts = |it: Requests| {
            it.contains(request) && !(it == Requests::AnyCommit && call.is_repeated_commit)
        };
        let (mut all, mut due) = (self.0.borrow_mut(), None);
        let of_api = all
            .iter_mut()
            .enumerate()
            .filter(|it| counts(it.1.cue.requests));
        for (position, trigger) in of_api {
            if trigger.skips == 0 && !trigger.fired.is_closed() && trigger.applies_to(request) {
                due.get_or_insert(position);
            }
            trigger.skips = trigger.skips.saturating_sub(1);
        }
        due.map(|it| all.remove(it))
    }

    /// Lets a fault that could not strike its request wait for the next one.
    pub fn put_back(&self, trigger: Trigger) {
        self.0.borrow_mut().insert(0, trigger);
    }
}

/// A partition, a producer id and its epoch.
type Sequenced = (TopicRef, i32, i64, i16);

/// The batches that the relay has refused on one connection.
///
/// A real leader that refuses a batch also refuses those that the producer has sent behind it. A broker that never saw
/// the first batch might accept them, and so reorder the records.
#[derive(Debug, Default)]
pub struct RefusedBatches {
    /// The latest error, and the end of its effect.
    refusal: Option<(Refusal, Instant)>,
    first_sequences: BTreeMap<Sequenced, i32>,
}

fn sequences(request: &Request) -> Vec<(Sequenced, i32)> {
    let Request::Produce(request) = request else {
        return Vec::new();
    };
    let each = parts(request).filter_map(|(topic, part)| {
        let it = parse_header(part.records.as_deref()?).ok()?;
        let key = (topic.clone(), part.index, it.producer_id, it.producer_epoch);
        it.has_producer().then_some((key, it.base_sequence))
    });
    each.collect()
}

impl RefusedBatches {
    /// Notes that the relay refuses this request.
    pub fn add(&mut self, refusal: Refusal, request: &Request) {
        let batches = sequences(request);
        if let Some(time) = refusal
            .outlasts_request_by()
            .filter(|_| !batches.is_empty())
        {
            self.refusal = Some((refusal, Instant::now() + time));
            self.first_sequences.extend(batches);
        }
    }

    /// Returns the error for a request that has a batch behind a refused one.
    pub fn check(&mut self, request: &Request) -> Option<Refusal> {
        let (refusal, until) = self.refusal?;
        if Instant::now() >= until {
            *self = RefusedBatches::default();
            return None;
        }
        let batches = sequences(request);
        let is_behind = |(key, sequence): &(Sequenced, i32)| {
            self.first_sequences
                .get(key)
                .is_some_and(|it| sequence > it)
        };
        let is_refused = batches.iter().any(is_behind);
        for (key, sequence) in batches {
            if is_refused {
                let first = self.first_sequences.entry(key).or_insert(sequence);
                *first = sequence.min(*first);
            } else {
                self.first_sequences.remove(&key);
            }
        }
        is_refused.then_some(refusal)
    }
}
