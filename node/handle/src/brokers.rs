//! Sends the Kafka requests of a broker's own clients to the cluster's brokers, and knows which broker leads a partition.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use seedlog_core::api::{FetchResponse, Request, Response, ShareFetchResponse, TopicMetadata};
use seedlog_core::contract::peer::Proxied;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, Uuid};
use seedlog_core::image::QuotaKind;
use seedlog_core::principal::{Identity, Principal};
use seedlog_net::client::Connection;
use seedlog_net::consumer::metadata_request;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::Handle;
use crate::event::Event;

/// The client id of all requests but those of the HTTP API's admin routes. Quotas can name it.
pub const CLIENT_ID: &str = "seedlog-http";
/// The wait for a response, beyond a Fetch's own. It exceeds the time that a request allows its broker.
const TIMEOUT: Duration = Duration::from_secs(7);
/// The leaders of a topic are looked up again after this time, which is also how soon a request leaves a lost leader.
const LEADERS_KEPT: Duration = Duration::from_millis(250);
/// A cache is swept when it has this many entries.
const SWEEP_AT: usize = 1_024;

/// The broker has begun to stop.
#[derive(Clone, Copy, Debug)]
pub struct Stopping;

/// The leader of each partition of a topic.
pub struct Leaders {
    pub topic_id: Uuid,
    pub nodes: Vec<NodeId>,
    until: Cell<Instant>,
}

impl Leaders {
    /// `None` if the partition does not exist, or has no leader.
    pub fn of(&self, index: i32) -> Option<NodeId> {
        let node = self.nodes.get(usize::try_from(index).ok()?)?;
        Some(*node).filter(|it| *it != NodeId::NONE)
    }

    pub fn has(&self, index: i32) -> bool {
        (0..self.nodes.len() as i32).contains(&index)
    }
}

pub struct Brokers {
    handle: Arc<Handle>,
    next_token: Cell<u64>,
    turn: Cell<u32>,
    leaders: RefCell<BTreeMap<String, Rc<Leaders>>>,
    /// One lookup at a time serves all who wait for it.
    lookup: Mutex<()>,
    /// Until when a leader has asked each client to pause.
    pauses: RefCell<BTreeMap<(QuotaKind, Principal), Instant>>,
}

impl Brokers {
    /// `first_token` must be random, so that no late response to an earlier process matches a request.
    pub fn new(handle: Arc<Handle>, first_token: u64) -> Brokers {
        Brokers {
            handle,
            next_token: Cell::new(first_token),
            turn: Cell::new(0),
            leaders: RefCell::default(),
            lookup: Mutex::new(()),
            pauses: RefCell::default(),
        }
    }

    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Fails once the broker has begun to stop.
    pub fn check_running(&self) -> Result<(), Stopping> {
        if self.handle.status.stops.load(Relaxed) {
            Err(Stopping)
        } else {
            Ok(())
        }
    }

    /// A number that rises by one at each call, for taking turns.
    pub fn next_turn(&self) -> u32 {
        self.turn.replace(self.turn.get().wrapping_add(1))
    }

    fn next_number(&self) -> u64 {
        self.next_token
            .replace(self.next_token.get().wrapping_add(1))
    }

    /// Sends an event to one of this broker's shards. They take turns.
    pub fn send(&self, event: Event) {
        let shards = self.handle.shards.borrow();
        // The last shard hosts the metadata, and serves no client.
        let count = shards.len().saturating_sub(1).max(1) as u64;
        let turn = self.next_token.get() % count;
        if let Some(shard) = shards.get(turn as usize) {
            let _ = shard.send(event);
        }
    }

    async fn exchange(
        &self,
        node: NodeId,
        identity: &Identity,
        client_id: &str,
        request: Request,
        omits_records: bool,
    ) -> Result<Response, ErrorCode> {
        let (mut codec, token) = (Connection::new(client_id), self.next_number());
        let proxied = Proxied {
            omits_records,
            ..Proxied::new(token, identity, codec.request(&request).1)
        };
        let wait_ms = match &request {
            Request::Fetch(it) => it.max_wait_ms.unsigned_abs(),
            _ => 0,
        };
        drop(request);
        let waiting = self
            .handle
            .proxied
            .wait(token, || self.send(Event::Proxy(node, proxied)));
        let frame = timeout(TIMEOUT + Duration::from_millis(wait_ms.into()), waiting)
            .await
            .or(Err(ErrorCode::RequestTimedOut))?;
        for piece in frame {
            let mut whole = codec
                .receive(piece)
                .or(Err(ErrorCode::UnknownServerError))?;
            if let Some((_, response)) = whole.pop() {
                self.note_pause(identity, &response);
                return Ok(response);
            }
        }
        Err(ErrorCode::LeaderNotAvailable)
    }

    /// Sends a request once. The error is LEADER_NOT_AVAILABLE if the broker has not run it.
    pub async fn call(
        &self,
        node: NodeId,
        identity: &Identity,
        client_id: &str,
        request: Request,
    ) -> Result<Response, ErrorCode> {
        self.exchange(node, identity, client_id, request, false)
            .await
    }

    /// Sends a Fetch only to learn when there are records. It returns none, and is charged to no quota.
    pub async fn wait_for_records(
        &self,
        node: NodeId,
        fetch: Request,
    ) -> Result<Response, ErrorCode> {
        self.exchange(node, &Identity::BROKER, CLIENT_ID, fetch, true)
            .await
    }

    /// Like [`Brokers::call`], but gives up as soon as this partition has another leader.
    pub async fn call_leader(
        &self,
        topic: &str,
        index: i32,
        identity: &Identity,
        request: Request,
    ) -> Result<Response, ErrorCode> {
        let leader = || async { self.leaders(topic).await.ok()?.of(index) };
        let node = leader().await.ok_or(ErrorCode::LeaderNotAvailable)?;
        let replaced = async {
            sleep(LEADERS_KEPT).await;
            while leader().await == Some(node) {
                sleep(LEADERS_KEPT).await;
            }
        };
        let response = tokio::select! {
            biased;
            response = self.call(node, identity, CLIENT_ID, request) => response,
            () = replaced => Err(ErrorCode::RequestTimedOut),
        };
        if let Ok(response) = &response {
            response.for_each_error(|_| self.forget_leaders(topic));
        }
        response
    }

    fn known_leaders(&self, topic: &str) -> Option<Rc<Leaders>> {
        let known = self.leaders.borrow().get(topic).cloned();
        known.filter(|it| Instant::now() < it.until.get())
    }

    pub fn forget_leaders(&self, topic: &str) {
        if let Some(known) = self.leaders.borrow().get(topic) {
            known.until.set(Instant::now());
        }
    }

    /// Looks a topic up with the broker's own rights, so the caller must not show the result to a client unchecked.
    pub async fn leaders(&self, topic: &str) -> Result<Rc<Leaders>, ErrorCode> {
        if let Some(known) = self.known_leaders(topic) {
            return Ok(known);
        }
        let _turn = self.lookup.lock().await;
        if let Some(known) = self.known_leaders(topic) {
            return Ok(known);
        }
        let request = Request::Metadata(metadata_request([topic]));
        match self
            .call(
                self.handle.status.node,
                &Identity::BROKER,
                CLIENT_ID,
                request,
            )
            .await?
        {
            Response::Metadata(it) => match it.topics.first() {
                Some(it) if it.error == ErrorCode::None => Ok(self.learn(it)),
                other => Err(other.map_or(ErrorCode::UnknownServerError, |it| it.error)),
            },
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    /// Remembers the leaders of a topic that exists.
    pub fn learn(&self, topic: &TopicMetadata) -> Rc<Leaders> {
        let (mut all, now) = (self.leaders.borrow_mut(), Instant::now());
        let leaders = Rc::new(Leaders {
            topic_id: topic.id,
            nodes: topic.partitions.iter().map(|it| it.leader).collect(),
            until: Cell::new(now + LEADERS_KEPT),
        });
        if all.len() >= SWEEP_AT {
            all.retain(|_, it| now < it.until.get());
        }
        all.insert(topic.name().into(), leaders.clone());
        leaders
    }

    /// A broker pauses a socket for a quota's debt. A proxied request has none, so this side enforces the pause.
    fn note_pause(&self, identity: &Identity, response: &Response) {
        let (quota, millis) = match response {
            Response::Produce(it) if it.throttle_time_ms > 0 => {
                (QuotaKind::Produce, it.throttle_time_ms)
            }
            Response::Fetch(FetchResponse {
                throttle_time_ms, ..
            })
            | Response::ShareFetch(ShareFetchResponse {
                throttle_time_ms, ..
            }) if *throttle_time_ms > 0 => (QuotaKind::Fetch, *throttle_time_ms),
            _ => return,
        };
        let (mut all, now) = (self.pauses.borrow_mut(), Instant::now());
        if all.len() >= SWEEP_AT {
            all.retain(|_, until| now < *until);
        }
        let until = all
            .entry((quota, identity.principal.clone()))
            .or_insert(now);
        *until = (now + Duration::from_millis(millis.unsigned_abs().into())).max(*until);
    }

    /// The time for which this client must still pause.
    pub fn pause(&self, quota: QuotaKind, principal: &Principal) -> Option<Duration> {
        let until = *self.pauses.borrow().get(&(quota, principal.clone()))?;
        until.checked_duration_since(Instant::now())
    }
}
