//! The relay between clients and a broker. It records each exchange, and strikes those that a fault waits for.
//!
//! The relay decodes a copy of each frame, and forwards the original bytes. It keeps the order of responses, and loses
//! a request or a response only by closing the connection, as a real network does.

mod owners;
mod producer_log;
mod triggers;

use std::cell::RefCell;
use std::convert::Infallible;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use seedlog_client::error::first_error;
use seedlog_core::api::Response;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::limits::Limits;
use seedlog_net::tap::{self, Header};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader, Interest};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep};

use crate::history::{self, History, Lane, PendingRequest, Strike};
use crate::refusals::Refusal;
use crate::story::{RequestFault, Requests};
use owners::Owners;
pub use producer_log::ProducerLog;
pub use triggers::Fired;
use triggers::{RefusedBatches, Trigger, Triggers, expects_response};

/// The most requests of one connection that wait for their responses.
const IN_FLIGHT_MAX: usize = 32;
/// How a TLS handshake begins.
const TLS_HELLO: [u8; 2] = [22, 3];

/// What the relays of all brokers share.
#[derive(Debug, Default)]
pub struct Relay {
    pub history: RefCell<History>,
    pub triggers: Triggers,
    /// The requests that reach no broker for now, once for each fault that holds them.
    pub held: watch::Sender<Vec<Requests>>,
    pub owners: Owners,
    pub producer_log: RefCell<Option<ProducerLog>>,
    first_request: Notify,
}

/// Accepts the next connection. An error means that descriptors are short, which may pass.
pub async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            Err(_) => sleep(Duration::from_millis(50)).await,
        }
    }
}

impl Relay {
    /// Whether the first request has come.
    pub fn has_begun(&self) -> bool {
        self.history.borrow().timeline.began.is_some()
    }

    /// Waits for the first request, from which a story's times count.
    pub async fn beginning(&self) -> Instant {
        loop {
            if let Some(began) = self.history.borrow().timeline.began {
                return began.into();
            }
            self.first_request.notified().await;
        }
    }

    /// Relays the listener's connections to a broker. Each lasts until its client or the broker closes it.
    pub async fn serve(
        self: Rc<Self>,
        listener: TcpListener,
        node: usize,
        broker: SocketAddr,
    ) -> Infallible {
        loop {
            let client = accept(&listener).await;
            let connection = Rc::new(Connection {
                relay: self.clone(),
                node,
                history: history::Connection::of(self.owners.instance_at(&client)).into(),
            });
            // A broken connection concerns only its client.
            spawn_local(async move { drop(connection.relay(client, broker).await) });
        }
    }
}

/// Reads a frame with its length prefix. The buffer grows as bytes arrive, so that a prefix alone claims no memory.
async fn read_frame(from: &mut (impl AsyncRead + Unpin), most: usize) -> io::Result<Bytes> {
    let length = from.read_u32().await?;
    let mut frame = Vec::from(length.to_be_bytes());
    if length as usize > most {
        let why = if frame.starts_with(&TLS_HELLO) {
            "a client speaks TLS, and this cluster does not".into()
        } else {
            format!("a client announces a request of {length} bytes")
        };
        return Err(io::Error::new(ErrorKind::InvalidData, why));
    }
    if from.take(length.into()).read_to_end(&mut frame).await? < length as usize {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    Ok(frame.into())
}

/// Waits until a client has closed its connection, without reading its requests.
async fn closed(client: &OwnedReadHalf) -> io::Result<()> {
    // Unread requests keep the socket ready, so only a pause keeps this from spinning.
    while !client.ready(Interest::READABLE).await?.is_read_closed() {
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

struct Connection {
    relay: Rc<Relay>,
    node: usize,
    history: RefCell<history::Connection>,
}

/// A decoded request that waits for its response. If it is dropped first, the history learns that none came.
struct Exchange {
    connection: Rc<Connection>,
    header: Header,
    call: PendingRequest,
    trigger: Option<Trigger>,
    /// The error that the relay returns without asking the broker.
    refusal: Option<Refusal>,
    has_outcome: bool,
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.record(None);
        if let Some(trigger) = self.trigger.take() {
            self.connection.relay.triggers.put_back(trigger);
        }
    }
}

impl Exchange {
    fn record(&mut self, response: Option<&Response>) {
        if !std::mem::replace(&mut self.has_outcome, true) {
            let mut history = self.connection.relay.history.borrow_mut();
            history.outcome(
                &mut self.connection.history.borrow_mut(),
                &self.call,
                response,
            );
            if let Some(log) = &mut *self.connection.relay.producer_log.borrow_mut() {
                log.write(&history, self.connection.node, &self.call, response);
            }
        }
    }

    fn fault(&self) -> Option<RequestFault> {
        let trigger = self.trigger.as_ref().filter(|it| !it.fired.is_closed());
        trigger?.request_fault()
    }

    /// Tells the waiting fault that its request has come, and waits until it lets the response go.
    async fn fire(&mut self) {
        let is_of_request = self.fault().is_some();
        let Some(Trigger { planned, fired, .. }) = self.trigger.take() else {
            return;
        };
        let strike = is_of_request.then(|| {
            let history = &mut self.connection.relay.history.borrow_mut();
            let lanes = vec![Lane::Client(self.call.origin.client.clone())];
            let strike = Strike::new(&planned, history.timeline.now(), lanes);
            let strike = history.strike(strike);
            self.connection.history.borrow_mut().fault = Some(strike.clone());
            Struck(self.connection.relay.clone(), strike)
        });
        let ((_release, released), instance) = (oneshot::channel(), self.call.origin.instance);
        drop(fired.send(Fired { instance, _release }));
        let _ = released.await;
        drop(strike);
    }

    /// Lets a fault strike before the broker gets the request, and waits while one holds such requests. Returns false if
    /// the request is lost, because its sender has ended meanwhile.
    async fn may_pass(&mut self, client: &OwnedReadHalf) -> bool {
        let is_struck = self.trigger.as_ref().is_some_and(|it| it.cue.is_before);
        if is_struck {
            self.fire().await;
        }
        let (relay, call) = (&self.connection.relay, &self.call);
        let is_free = |held: &Vec<Requests>| !held.iter().any(|it| it.contains(&call.request));
        if !is_struck && is_free(&relay.held.borrow()) {
            return true;
        }
        let mut held = relay.held.subscribe();
        tokio::select! {
            biased;
            _ = closed(client) => return false,
            _ = held.wait_for(is_free) => {}
        }
        let kills = &relay.history.borrow().timeline.kills;
        !kills.contains_key(&call.origin.incarnation)
    }

    /// Returns the frame for the client, or `None` if the connection must close.
    async fn respond(&mut self, frame: Bytes) -> Option<Bytes> {
        let Ok(response) = self.header.read_response(&frame) else {
            return Some(frame);
        };
        let fault = self.fault();
        let is_refused = first_error(&response) != ErrorCode::None;
        let replaced = match fault {
            Some(RequestFault::Error(it)) if !is_refused => {
                it.replace(&self.call.request, &response)
            }
            _ => None,
        };
        let is_due = match fault {
            Some(RequestFault::Error(_)) => replaced.is_some(),
            Some(_) => true,
            // A crash after a refused commit would test nothing.
            None => !is_refused,
        };
        if is_due {
            self.fire().await;
        }
        if fault == Some(RequestFault::LoseResponse) {
            return None;
        }
        self.record(Some(replaced.as_ref().unwrap_or(&response)));
        Some(replaced.map_or(frame, |it| self.header.write_response(it)))
    }
}

/// Records the end of a request's fault when it is dropped, which a closed connection may do early.
struct Struck(Rc<Relay>, Arc<Strike>);

impl Drop for Struck {
    fn drop(&mut self) {
        self.0.history.borrow().timeline.end(&self.1);
    }
}

impl Connection {
    async fn relay(self: Rc<Self>, client: TcpStream, broker: SocketAddr) -> io::Result<()> {
        let broker = TcpStream::connect(broker).await?;
        client.set_nodelay(true)?;
        broker.set_nodelay(true)?;
        let ((from_client, to_client), (from_broker, to_broker)) =
            (client.into_split(), broker.into_split());
        // `None` stands for a request that the relay does not decode.
        let (sender, in_flight) = mpsc::channel(IN_FLIGHT_MAX);
        let outcome = tokio::select! {
            it = self.forward_requests(from_client, to_broker, sender) => it,
            it = forward_responses(from_broker, to_client, in_flight) => it,
        };
        outcome.inspect_err(|error| {
            if error.kind() == ErrorKind::InvalidData {
                self.relay
                    .history
                    .borrow_mut()
                    .timeline
                    .note(Lane::client(""), error.to_string());
            }
        })
    }

    async fn forward_requests(
        self: &Rc<Self>,
        client: OwnedReadHalf,
        mut broker: OwnedWriteHalf,
        in_flight: mpsc::Sender<Option<Exchange>>,
    ) -> io::Result<()> {
        let (mut client, mut refused) = (BufReader::new(client), RefusedBatches::default());
        loop {
            let place = tokio::select! {
                biased;
                it = in_flight.reserve() => it.map_err(|_| ErrorKind::BrokenPipe)?,
                it = closed(client.get_ref()) => return it,
            };
            let frame = read_frame(&mut client, Limits::DEFAULT.request_max_bytes).await?;
            let Some(mut exchange) = self.decode(&frame) else {
                place.send(None);
                broker.write_all(&frame).await?;
                continue;
            };
            let request = &exchange.call.request;
            exchange.refusal = refused.check(request);
            if exchange.refusal.is_none() {
                exchange.trigger = self.relay.triggers.take(&exchange.call);
            }
            if !exchange.may_pass(client.get_ref()).await {
                return Ok(());
            }
            match exchange.fault() {
                Some(RequestFault::LoseRequest) => {
                    exchange.fire().await;
                    return Ok(());
                }
                Some(RequestFault::Error(it)) if !it.is_forwarded() => {
                    refused.add(it, &exchange.call.request);
                    exchange.refusal = Some(it);
                }
                _ => {}
            }
            if exchange.refusal.is_some() {
                place.send(Some(exchange));
                continue;
            }
            exchange.call.is_forwarded = true;
            if expects_response(&exchange.call.request) {
                place.send(Some(exchange));
                broker.write_all(&frame).await?;
            } else {
                broker.write_all(&frame).await?;
                exchange.fire().await;
            }
        }
    }

    fn decode(self: &Rc<Self>, frame: &Bytes) -> Option<Exchange> {
        let (header, request) = tap::read_request(frame.clone(), &Limits::DEFAULT).ok()?;
        if !self.relay.has_begun() {
            self.relay.first_request.notify_waiters();
        }
        let mut history = self.relay.history.borrow_mut();
        let call = history.request(&mut self.history.borrow_mut(), &header.client_id, request);
        Some(Exchange {
            connection: self.clone(),
            header,
            call,
            trigger: None,
            refusal: None,
            has_outcome: false,
        })
    }
}

async fn forward_responses(
    broker: OwnedReadHalf,
    mut client: OwnedWriteHalf,
    mut in_flight: mpsc::Receiver<Option<Exchange>>,
) -> io::Result<()> {
    let mut broker = BufReader::new(broker);
    loop {
        let exchange = tokio::select! {
            biased;
            Some(it) = in_flight.recv() => it,
            // With no request in flight, the broker can only have closed the connection.
            _ = broker.fill_buf() => return Ok(()),
        };
        let frame = match exchange {
            Some(mut it) => match it.refusal {
                Some(refusal) => {
                    it.fire().await;
                    let response = refusal.response(&it.call.request);
                    it.record(Some(&response));
                    Some(it.header.write_response(response))
                }
                None => it.respond(read_frame(&mut broker, usize::MAX).await?).await,
            },
            None => Some(read_frame(&mut broker, usize::MAX).await?),
        };
        match frame {
            Some(frame) => client.write_all(&frame).await?,
            None => return Ok(()),
        }
    }
}
