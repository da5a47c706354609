//! A blocking connection to one broker. It negotiates API versions, sends requests and waits for their responses.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Args;
use seedlog_core::api::{Request, Response};
use seedlog_core::error_code::ErrorCode;
use seedlog_net::client::Connection;

/// Kafka's port.
const PORT: u16 = 9092;
/// How long an error may take to pass, how long a topic that was only just created may be unknown, and the pause
/// before the next try.
pub const PASSING_MAX: Duration = Duration::from_secs(15);
const KNOWN_WITHIN: Duration = Duration::from_secs(2);
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// The maximum wait for a response.
pub const PATIENCE: Duration = Duration::from_secs(40);
/// In a cluster, the client gives up on a broker that does not respond to ApiVersions within this time.
pub const PULSE: Duration = Duration::from_secs(2);

// A doc comment here would become the help text of each command.
#[derive(Args, Clone, Debug)]
pub struct Target {
    /// Broker address, or a comma-separated list of them. SEEDLOG_BOOTSTRAP also sets it.
    #[arg(long, short = 'b', visible_alias = "bootstrap-server", global = true, default_value = "127.0.0.1:9092", value_parser = addresses)]
    pub bootstrap: String,
}

fn addresses(text: &str) -> Result<String, &'static str> {
    let has_port = |it| {
        with_port(it)
            .rsplit_once(':')
            .is_some_and(|it| it.1.parse::<u16>().is_ok())
    };
    match !text.contains('/') && text.split(',').all(has_port) {
        true => Ok(text.into()),
        false => Err("expected HOST or HOST:PORT"),
    }
}

const NO_KAFKA: &str = "the server does not speak the Kafka protocol";
/// An ApiVersions response has a few hundred bytes. A larger size means that the server speaks another protocol.
const VERSIONS_BYTES_MAX: u32 = 64 << 10;

/// Why a command failed, and the process' exit code.
#[derive(Debug)]
pub struct Failure {
    /// For the user.
    pub text: String,
    /// Exit code: 1 failed, 2 usage, 3 unreachable, 130 stopped before it was done.
    pub code: u8,
    /// What the broker answered, if it is that.
    pub error: ErrorCode,
    /// It may be over in so long: a leader is being chosen, or not all know of a topic yet.
    pub passes: Duration,
}

/// A sentence for the errors that brokers answer without a message.
fn meaning(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
            "the topic or partition does not exist"
        }
        ErrorCode::InvalidTopic => "the topic name is invalid",
        ErrorCode::LeaderNotAvailable => "a partition has no leader",
        ErrorCode::NotLeaderOrFollower => "the broker does not lead the partition",
        ErrorCode::NotEnoughReplicas => "too few replicas are in sync",
        ErrorCode::CoordinatorNotAvailable | ErrorCode::NotCoordinator => {
            "no coordinator is available"
        }
        ErrorCode::CoordinatorLoadInProgress => "the coordinator is still loading",
        ErrorCode::RequestTimedOut => "the request timed out",
        ErrorCode::KafkaStorageError => "the broker cannot read or write its disk",
        _ => return None,
    })
}

impl Failure {
    /// The broker, or what was asked of it, failed.
    pub fn failed(text: impl Into<String>) -> Failure {
        Failure {
            text: text.into(),
            code: 1,
            error: ErrorCode::None,
            passes: Duration::ZERO,
        }
    }

    /// There is no broker, or none any more.
    pub fn unreachable(text: impl Into<String>) -> Failure {
        Failure {
            code: 3,
            ..Failure::failed(text)
        }
    }

    /// The broker answered `what` with this error. An empty message means that `what` gives the cause.
    pub fn answered(code: ErrorCode, what: &str, message: Option<&str>) -> Failure {
        let why = (message.or(meaning(code)).filter(|it| !it.is_empty()))
            .map_or(String::new(), |it| format!(": {it}"));
        let passes = match code {
            ErrorCode::LeaderNotAvailable
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::OffsetNotAvailable
            | ErrorCode::RequestTimedOut
            | ErrorCode::CoordinatorLoadInProgress
            // Codes that this build does not know.
            | ErrorCode::UnknownServerError => PASSING_MAX,
            ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => KNOWN_WITHIN,
            _ => Duration::ZERO,
        };
        let advice = match code {
            ErrorCode::UnknownTopicOrPartition => "; list the topics with `seedlog topic ls`",
            ErrorCode::InvalidTopic if message.is_none() => {
                "; a name has 1 to 249 ASCII letters, digits, '.', '_' or '-'"
            }
            ErrorCode::MessageTooLarge => {
                "; raise the limit with `seedlog topic alter TOPIC --config max.message.bytes=N`"
            }
            ErrorCode::NotEnoughReplicas
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::NotLeaderOrFollower => "; `seedlog cluster status` shows the cause",
            ErrorCode::PreferredLeaderNotAvailable => {
                "; the preferred replica is down or out of sync: see `seedlog cluster status`"
            }
            ErrorCode::RequestTimedOut if !why.contains("take effect") => {
                "; it may still take effect"
            }
            _ => "",
        };
        Failure {
            error: code,
            passes,
            ..Failure::failed(format!("{what}{why} [{}]{advice}", code.name()))
        }
    }

    /// A signal came before the command was done.
    pub fn stopped(text: impl Into<String>) -> Failure {
        Failure {
            code: 130,
            ..Failure::failed(text)
        }
    }

    /// There is no broker, or none any more.
    pub fn is_unreachable(&self) -> bool {
        self.code == 3
    }

    /// The command was used wrongly.
    pub fn usage(text: impl Into<String>) -> Failure {
        Failure {
            code: 2,
            ..Failure::failed(text)
        }
    }
}

/// Ask again, for a while from the first error on, as long as the answer is one that passes.
pub fn patiently<T>(mut ask: impl FnMut() -> Result<T, Failure>) -> Result<T, Failure> {
    let mut failed = None;
    loop {
        match ask() {
            Err(failure) if failed.get_or_insert_with(Instant::now).elapsed() < failure.passes => {
                thread::sleep(ASK_AGAIN);
            }
            other => return other,
        }
    }
}

/// An error unless `code` is success; `what` is what was tried.
pub fn ok(code: ErrorCode, what: &str, message: Option<&str>) -> Result<(), Failure> {
    match code {
        ErrorCode::None => Ok(()),
        code => Err(Failure::answered(code, what, message)),
    }
}

/// The broker answered something else than what was asked.
pub fn unexpected<T>(response: &Response) -> Result<T, Failure> {
    Err(Failure::failed(format!(
        "unexpected response from the broker: {response:?}"
    )))
}

/// A connection to a broker.
#[derive(Debug)]
pub struct Line {
    address: String,
    stream: TcpStream,
    codec: Connection,
    /// Responses that have arrived but were not returned yet, with their correlation ids.
    answers: VecDeque<(i32, Response)>,
    /// The read buffer.
    buffer: Vec<u8>,
    patience: Duration,
}

/// Adds the default port to an address that has none.
fn with_port(address: &str) -> String {
    match address.parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, PORT).to_string(),
        Err(_) if address.ends_with(']') || !address.contains(':') => format!("{address}:{PORT}"),
        Err(_) => address.to_string(),
    }
}

/// Why no answer came.
fn unanswered(error: &io::Error, waited: Duration) -> String {
    match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => {
            format!(
                "no response within {} s; the server may still be starting, or may not be a Kafka broker",
                waited.as_secs()
            )
        }
        _ => format!("the connection broke: {error}"),
    }
}

/// What to do about it, where that is known.
fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        ErrorKind::ConnectionRefused => {
            "; start a broker with `seedlog dev`, or give another address with -b HOST:PORT"
        }
        _ => "",
    }
}

impl Line {
    /// Connects and negotiates API versions, each within `timeout`.
    pub fn connect(address: &str, patience: Duration) -> Result<Line, Failure> {
        let address = &with_port(address);
        let unreachable = |why: String| Failure::unreachable(format!("{address}: {why}"));
        let resolved = address
            .to_socket_addrs()
            .map_err(|e| unreachable(format!("{e}; give another address with -b HOST:PORT")))?;
        let mut last = unreachable("the host name has no address".into());
        for target in resolved {
            match TcpStream::connect_timeout(&target, patience.min(Duration::from_secs(5))) {
                Ok(stream) => {
                    stream
                        .set_nodelay(true)
                        .map_err(|e| unreachable(e.to_string()))?;
                    let codec = Connection::new("seedlog-cli");
                    let address = address.clone();
                    let mut client = Line {
                        address,
                        stream,
                        codec,
                        answers: VecDeque::new(),
                        buffer: vec![0; 256 << 10],
                        patience,
                    };
                    client.set_patience(patience)?;
                    client.agree().map_err(unreachable)?;
                    return Ok(client);
                }
                Err(e) => last = unreachable(format!("{e}{}", advice(&e))),
            }
        }
        Err(last)
    }

    /// Sets the socket timeout. After each silence of this length, the broker must prove on a new connection that it is
    /// alive.
    pub fn set_patience(&mut self, patience: Duration) -> Result<(), Failure> {
        self.patience = patience;
        let set = self
            .stream
            .set_read_timeout(Some(patience))
            .and(self.stream.set_write_timeout(Some(patience)));
        set.map_err(|e| self.lost(&e.to_string()))
    }

    fn lost(&self, why: &str) -> Failure {
        Failure::unreachable(format!("{}: {why}", self.address))
    }

    /// Performs one read or write. Waits up to [`REQUEST_TIMEOUT`], as long as the broker is alive.
    fn transfer(
        &mut self,
        mut act: impl FnMut(&mut Line) -> io::Result<usize>,
    ) -> Result<usize, Failure> {
        let mut waited = Duration::ZERO;
        loop {
            let error = match act(self) {
                Ok(0) => return Err(self.lost("the broker closed the connection")),
                Ok(size) => return Ok(size),
                // A process that was stopped and resumed (Ctrl-Z, `fg`) gets EINTR here: see signal(7).
                Err(e) if e.kind() == ErrorKind::Interrupted => continue,
                Err(e) => e,
            };
            waited += self.patience;
            if waited >= PATIENCE
                || !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
            {
                return Err(self.lost(&unanswered(&error, waited)));
            }
            Line::connect(&self.address, self.patience)?;
        }
    }

    /// Negotiates the API versions.
    fn agree(&mut self) -> Result<(), String> {
        let asked = self.codec.ask_versions();
        let told = self.greet(&asked)?;
        self.codec
            .take_versions(told)
            .map_err(|close| format!("{NO_KAFKA}: {}", close.reason))
    }

    /// The cluster's finalized level of this feature, if the broker reports one.
    pub fn level_of(&mut self, feature: &str) -> Option<i16> {
        let asked = self.codec.ask_levels();
        let levels = Connection::levels_in(self.greet(&asked).ok()?)?;
        Some(
            levels
                .iter()
                .find(|it| it.name == feature)?
                .max_version_level,
        )
    }

    /// Sends an encoded ApiVersions request and reads the response frame.
    fn greet(&mut self, asked: &[u8]) -> Result<Bytes, String> {
        let none = |e: io::Error| match e.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => unanswered(&e, self.patience),
            _ => format!("{NO_KAFKA}: {e}"),
        };
        self.stream.write_all(asked).map_err(none)?;
        let mut size = [0; 4];
        self.stream.read_exact(&mut size).map_err(none)?;
        let size = u32::from_be_bytes(size);
        if size > VERSIONS_BYTES_MAX {
            return Err(none(io::ErrorKind::InvalidData.into()));
        }
        let mut frame = vec![0; size as usize];
        self.stream.read_exact(&mut frame).map_err(none)?;
        Ok(frame.into())
    }

    /// The broker's address.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The negotiated version of the API `key`.
    pub fn version_of(&self, key: i16) -> i16 {
        self.codec.version_of(key)
    }

    /// See [`Connection::version_with_ids`].
    pub fn sends_ids(&self, request: &Request) -> bool {
        self.codec.version_with_ids(request).is_some()
    }

    /// Whether the broker supports a version of this request that this build knows.
    pub fn is_served(&self, request: &Request) -> bool {
        self.codec.unserved(request).is_none()
    }

    /// Like [`BrokerConnection::call`], but reconnects and resends once if the connection is gone. A broker closes idle
    /// connections, and may have restarted. Use it only for idempotent requests.
    pub fn call_anew(&mut self, request: &Request) -> Result<Response, Failure> {
        let asked = match self.call(request) {
            Err(failure) if failure.is_unreachable() => Line::connect(&self.address, self.patience)
                .and_then(|client| {
                    *self = client;
                    self.call(request)
                }),
            asked => asked,
        };
        asked.map_err(|failure| match failure.is_unreachable() {
            true => Failure {
                passes: PASSING_MAX,
                ..failure
            },
            false => failure,
        })
    }

    /// Sends a request and waits for its response.
    pub fn call(&mut self, request: &Request) -> Result<Response, Failure> {
        let asked = self.send(request)?;
        loop {
            match self.receive()? {
                (answered, response) if answered == asked => return Ok(response),
                // A response to an earlier request that was abandoned.
                _ => {}
            }
        }
    }

    /// Sends a request without waiting. Returns its correlation id.
    pub fn send(&mut self, request: &Request) -> Result<i32, Failure> {
        if let Some(api) = self.codec.unserved(request) {
            return Err(Failure::failed(format!(
                "{}: the server supports no version of {api} that this build knows; it may be too old, or this may \
                 be a controller port",
                self.address
            )));
        }
        let (correlation, frame) = self.codec.request(request);
        let mut sent = 0;
        while sent < frame.len() {
            sent += self.transfer(|it| it.stream.write(&frame[sent..]))?;
        }
        Ok(correlation)
    }

    /// Waits for the next response. Returns it with its correlation id.
    pub fn receive(&mut self) -> Result<(i32, Response), Failure> {
        loop {
            if let Some(answer) = self.answers.pop_front() {
                return Ok(answer);
            }
            let size = self.transfer(|it| it.stream.read(&mut it.buffer))?;
            let answers = self
                .codec
                .receive(Bytes::copy_from_slice(&self.buffer[..size]));
            self.answers
                .extend(answers.map_err(|close| Failure::failed(close.reason))?);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{with_port, ErrorCode, Failure};

    #[test]
    fn a_timeout_says_once_that_it_may_take_effect() {
        for message in [
            None,
            Some("the request timed out; it may still take effect"),
        ] {
            let text = Failure::answered(ErrorCode::RequestTimedOut, "topic t", message).text;
            assert_eq!(text.matches("it may").count(), 1, "{text}");
        }
    }

    #[test]
    fn a_port_may_be_left_out() {
        for (given, meant) in [
            ("localhost", "localhost:9092"),
            ("localhost:1", "localhost:1"),
            ("10.0.0.1", "10.0.0.1:9092"),
            ("10.0.0.1:1", "10.0.0.1:1"),
            ("::1", "[::1]:9092"),
            ("[::1]", "[::1]:9092"),
            ("[::1]:1", "[::1]:1"),
        ] {
            assert_eq!(with_port(given), meant);
        }
    }
}
