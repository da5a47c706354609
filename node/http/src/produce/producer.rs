//! The async driver of the sans-IO producer.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use seedlog_client::clock;
use seedlog_core::api::{InitProducerIdRequest, Request, Response};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::planted::Knobs;
use seedlog_core::principal::Identity;
use seedlog_net::proxy::{self, Action, Outcome, Submission, Ticket};
use tokio::sync::{Notify, oneshot};
use tokio::task::spawn_local;
use tokio::time::timeout;

use super::writers::Writers;
use crate::memory::Charge;
use seedlog_handle::brokers::{Brokers, CLIENT_ID};

struct Inner {
    brokers: Rc<Brokers>,
    machine: RefCell<proxy::Producer>,
    /// A request's charge stays here, because its records are written even if its client leaves.
    waiting: RefCell<BTreeMap<Ticket, (oneshot::Sender<(Vec<Outcome>, Charge)>, Charge)>>,
    changed: Notify,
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
        let ticket = self.0.machine.borrow_mut().submit(clock::now(), submission);
        self.0.waiting.borrow_mut().insert(ticket, (sender, charge));
        self.0.changed.notify_one();
        outcomes.await.expect("the producer finishes every request")
    }
}

impl Inner {
    async fn run(self: Rc<Self>) {
        loop {
            let actions = self.machine.borrow_mut().poll(clock::now());
            for action in actions {
                if let Action::Finish(ticket, outcomes) = action {
                    let waiting = self.waiting.borrow_mut().remove(&ticket);
                    // The client may have left.
                    let _ = waiting.map(|(sender, charge)| sender.send((outcomes, charge)));
                } else {
                    spawn_local(self.clone().send(action));
                }
            }
            let deadline = self.machine.borrow().next_deadline();
            match deadline.map(clock::until) {
                Some(wait) => drop(timeout(wait, self.changed.notified()).await),
                None => self.changed.notified().await,
            }
        }
    }

    async fn send(self: Rc<Self>, action: Action) {
        let brokers = &self.brokers;
        if let Action::Send {
            attempt,
            identity,
            target: (topic, index),
            request,
        } = action
        {
            let response = brokers.call_leader(&topic, index, &identity, request).await;
            let mut machine = self.machine.borrow_mut();
            machine.responded(clock::now(), attempt, response);
        } else {
            let request = Request::InitProducerId(InitProducerIdRequest::default());
            let node = brokers.handle().status.node;
            let id = match brokers
                .call(node, &Identity::BROKER, CLIENT_ID, request)
                .await
            {
                Ok(Response::InitProducerId(it)) if it.error == ErrorCode::None => {
                    Some(it.producer_id)
                }
                _ => None,
            };
            self.machine.borrow_mut().add_producer_id(clock::now(), id);
        }
        self.changed.notify_one();
    }
}
