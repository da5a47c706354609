//! Drives the [`Copier`], with a thread for each of its connections.

use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use seedlog_client::clock::now;
use seedlog_client::connection::{BrokerConnection, LIVENESS_TIMEOUT, with_port};
use seedlog_client::error::{ClientError, ClientErrorKind};
use seedlog_client::records::READ_LIMITS;
use seedlog_client::response;
use seedlog_core::api::table::ApiRequest;
use seedlog_core::api::{MetadataRequest, Request, Response};
use seedlog_core::batch::Compression;
use seedlog_core::ids::NodeId;
use seedlog_core::planted::Knobs;
use seedlog_core::work::compress;
use seedlog_net::consumer::metadata_request;
use seedlog_net::mirror::{Channel, Codecs, Copier, Limits};

use super::cluster::{Brokers, await_quota};

pub const CODECS: Codecs = Codecs {
    decompress: READ_LIMITS.decompress,
    compress: |codec, records| compress(codec, &Compression::DEFAULT, records).ok(),
};

const TICK: Duration = Duration::from_millis(20);
/// A connection and its thread end after this time without a request.
const IDLE: Duration = Duration::from_secs(60);
/// Before this version of Metadata (Kafka 2.4), its leader epochs are stale during a reassignment.
const RELIABLE_EPOCHS_SINCE: i16 = 9;

/// A request, and the addresses to try.
type Call = (Vec<String>, Request);
type Answer = (Channel, Result<Response, String>);

/// The copier of a running mirror.
#[derive(Clone)]
pub struct Copying(Arc<Mutex<Copier>>);

impl Copying {
    /// Starts the threads, which run until the process ends.
    pub fn start(brokers: [Brokers; 2], bytes_per_second: Option<u64>) -> io::Result<Copying> {
        let limits = Limits {
            partition_bytes: 2 << 20,
            request_bytes: 4 << 20,
            bytes_per_second,
            shorter_ms: 10_000,
        };
        let copying = Copying(Arc::new(
            Copier::new(limits, CODECS, Knobs::default()).into(),
        ));
        let driven = copying.clone();
        thread::Builder::new()
            .name("copier".into())
            .spawn(move || driven.drive(brokers))?;
        Ok(copying)
    }

    pub fn lock(&self) -> MutexGuard<'_, Copier> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn drive(&self, mut brokers: [Brokers; 2]) {
        let (answers, answered) = channel::<Answer>();
        let mut connections = BTreeMap::<Channel, (Sender<Call>, std::time::Instant)>::new();
        loop {
            let first = answered.recv_timeout(TICK).ok();
            let mut copier = self.lock();
            for (channel, result) in first.into_iter().chain(answered.try_iter()) {
                // Its connection has been checked.
                if let Ok(Response::Metadata(metadata)) = &result {
                    _ = brokers[channel.side as usize].learn(metadata);
                }
                copier.receive(now(), channel, result);
            }
            connections.retain(|_, (_, used_at)| used_at.elapsed() < IDLE);
            for (to, request) in copier.poll(now()) {
                let brokers = &brokers[to.side as usize];
                let calls = match connections.remove(&to) {
                    Some((calls, _)) => Ok(calls),
                    None => connect(to, brokers.clone(), answers.clone()),
                };
                match calls {
                    Ok(calls) => {
                        _ = calls.send((brokers.addresses_of(to.node), request));
                        connections.insert(to, (calls, std::time::Instant::now()));
                    }
                    Err(error) => {
                        copier.receive(now(), to, Err(format!("cannot start a thread: {error}")))
                    }
                }
            }
        }
    }
}

fn connect(to: Channel, mut brokers: Brokers, answers: Sender<Answer>) -> io::Result<Sender<Call>> {
    let (calls, called) = channel();
    let thread = thread::Builder::new().name(format!("{} {}", to.side, to.node.0));
    thread.spawn(move || serve(to, &mut brokers, &called, &answers))?;
    Ok(calls)
}

fn serve(to: Channel, brokers: &mut Brokers, calls: &Receiver<Call>, answers: &Sender<Answer>) {
    let mut connection = None::<BrokerConnection>;
    for (turn, (mut addresses, request)) in calls.iter().enumerate() {
        // A broker that is cut off from its cluster would give the same old metadata for ever.
        let asks_another = to.node == NodeId::NONE && turn % 8 == 7;
        connection.take_if(|it| {
            asks_another
                || (to.node != NodeId::NONE
                    && addresses.len() == 1
                    && with_port(&addresses[0]) != it.address())
        });
        let first = (turn / 8) % addresses.len();
        addresses.rotate_left(first);
        let result = call(&mut connection, &addresses, brokers, request);
        result.iter().for_each(await_quota);
        _ = answers.send((to, result.map_err(|it| it.to_string())));
    }
}

/// Connects to a broker of the right cluster.
fn open(address: &str, brokers: &mut Brokers) -> Result<BrokerConnection, ClientError> {
    let mut connection = BrokerConnection::connect(address, LIVENESS_TIMEOUT, &brokers.security)?;
    let request = Request::Metadata(metadata_request([]));
    brokers.learn(&response!(Metadata, connection.call(&request)?))?;
    Ok(connection)
}

fn forget_epochs(request: &mut Request) {
    match request {
        Request::Fetch(it) => (it.topics.iter_mut().flat_map(|it| &mut it.partitions))
            .for_each(|it| it.current_leader_epoch = -1),
        Request::ListOffsets(it) => (it.topics.iter_mut().flat_map(|it| &mut it.partitions))
            .for_each(|it| it.current_leader_epoch = -1),
        _ => {}
    }
}

fn call(
    kept: &mut Option<BrokerConnection>,
    addresses: &[String],
    brokers: &mut Brokers,
    mut request: Request,
) -> Result<Response, ClientError> {
    let mut connection = kept
        .take()
        .ok_or(ClientError::from(ClientErrorKind::NoBroker));
    for address in addresses {
        connection = connection.or_else(|_| open(address, brokers));
    }
    let mut connection = connection?;
    if connection.version_of(MetadataRequest::API.key) < RELIABLE_EPOCHS_SINCE {
        forget_epochs(&mut request);
    }
    let response = connection.call(&request)?;
    *kept = Some(connection);
    Ok(response)
}
