//! Carries out the actions of the sans-IO producer.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use seedlog_core::api::{InitProducerIdRequest, Request, Response};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::planted::Knobs;
use seedlog_core::principal::Identity;
use seedlog_net::proxy::{self, Action, Outcome, Submission, Ticket};
use tokio::sync::{oneshot, Notify};
use tokio::task::spawn_local;
use tokio::time::{timeout_at, Instant};

use super::writers::Writers;
use crate::brokers::Brokers;
use crate::memory::Charge;

struct Inner {
    brokers: Rc<Brokers>,
    machine: RefCell<proxy::Producer>,
    /// A request's charge stays here, because its records are written even if its client leaves.
    waiting: RefCell<BTreeMap<Ticket, (oneshot::Sender<(Vec<Outcome>, Charge)>, Charge)>>,
    changed: Notify,
    started: Instant,
    writers: Writers,
}

#[derive(Clone)]
pub struct Producer(Rc<Inner>);

impl Producer {
    /// Starts its task on this thread.
    pub fn start(brokers: Rc<Brokers>) -> Producer {
        let inner = Rc::new(Inner {
            brokers,
            machine: RefCell::new(proxy::Producer::new(proxy::TIMEOUT_MS, Knobs::default())),
            waiting: RefCell::default(),
            changed: Notify::new(),
            started: Instant::now(),
            writers: Writers::default(),
        });
        spawn_local(inner.clone().run());
        Producer(inner)
    }

    pub fn writers(&self) -> &Writers {
        &self.0.writers
    }

    /// Returns each record's outcome, and the charge.
    pub async fn produce(&self, submission: Submission, charge: Charge) -> (Vec<Outcome>, Charge) {
        let _unfinished = self.0.brokers.handle().http_work.subscribe();
        let (sender, outcomes) = oneshot::channel();
        let ticket = self.0.machine.borrow_mut().submit(self.0.now(), submission);
        self.0.waiting.borrow_mut().insert(ticket, (sender, charge));
        self.0.changed.notify_one();
        outcomes.await.expect("the producer finishes every request")
    }
}

impl Inner {
    fn now(&self) -> seedlog_core::time::Instant {
        seedlog_core::time::Instant(self.started.elapsed().as_nanos() as u64)
    }

    async fn run(self: Rc<Self>) {
        loop {
            let actions = self.machine.borrow_mut().poll(self.now());
            for action in actions {
                if let Action::Finish(ticket, outcomes) = action {
                    let waiting = self.waiting.borrow_mut().remove(&ticket);
                    // The client may have left.
                    let _ = waiting.map(|(sender, charge)| sender.send((outcomes, charge)));
                } else {
                    spawn_local(self.clone().ask_broker(action));
                }
            }
            let deadline = self.machine.borrow().next_deadline();
            match deadline.map(|it| self.started + Duration::from_nanos(it.0)) {
                Some(deadline) => drop(timeout_at(deadline, self.changed.notified()).await),
                None => self.changed.notified().await,
            }
        }
    }

    async fn ask_broker(self: Rc<Self>, action: Action) {
        if let Action::Send {
            attempt,
            identity,
            target,
            request,
        } = action
        {
            let response = self
                .brokers
                .call_leader(&target.0, target.1, &identity, request)
                .await;
            self.machine
                .borrow_mut()
                .responded(self.now(), attempt, response);
        } else {
            let request = Request::InitProducerId(InitProducerIdRequest::default());
            let id = match self
                .brokers
                .call(
                    self.brokers.handle().status.node,
                    &Identity::BROKER,
                    request,
                )
                .await
            {
                Ok(Response::InitProducerId(it)) if it.error == ErrorCode::None => {
                    Some(it.producer_id)
                }
                _ => None,
            };
            self.machine.borrow_mut().add_producer_id(self.now(), id);
        }
        self.changed.notify_one();
    }
}
