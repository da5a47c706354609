//! A blocking connection to one broker. It negotiates API versions, logs in, sends requests and waits for responses.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use bytes::Bytes;
use seedlog_base::random;
use seedlog_core::api::{Request, Response, SaslAuthenticateRequest, SaslHandshakeRequest};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::sasl::SaslClient;
use seedlog_net::client::Connection;

use crate::error::{ClientError, ClientErrorKind, ConnectionError, LoginError};
use crate::security::Security;
use crate::stream::Stream;

/// Kafka's port.
const PORT: u16 = 9092;
/// The maximum wait for a response.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);
/// In a cluster, the client gives up on a broker that does not respond to ApiVersions within this time.
pub const LIVENESS_TIMEOUT: Duration = Duration::from_secs(2);

/// An ApiVersions response has a few hundred bytes. A larger size means that the server speaks another protocol.
const VERSIONS_BYTES_MAX: u32 = 64 << 10;
/// How a TLS alert begins, which a TLS server sends in response to plain text.
const TLS_ALERT: [u8; 2] = [21, 3];
/// Brokers refuse a new login within a second of the last one.
const RENEWAL_PAUSE: Duration = Duration::from_millis(1_050);

/// A connection to a broker.
#[derive(Debug)]
pub struct BrokerConnection {
    address: String,
    stream: Stream,
    security: Security,
    /// When to log in again, if the session has an end.
    renew_at: Option<Instant>,
    logged_in_at: Instant,
    /// Whether the broker has responded to anything but ApiVersions.
    has_responded: bool,
    codec: Connection,
    /// Responses that have arrived but were not returned yet, with their correlation ids.
    responses: VecDeque<(i32, Response)>,
    /// The read buffer.
    buffer: Vec<u8>,
    timeout: Duration,
}

/// Adds the default port to an address that has none.
pub fn with_port(address: &str) -> String {
    match address.parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, PORT).to_string(),
        Err(_) if address.ends_with(']') || !address.contains(':') => format!("{address}:{PORT}"),
        Err(_) => address.to_string(),
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

impl AsFd for BrokerConnection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.socket().as_fd()
    }
}

impl BrokerConnection {
    /// Connects, negotiates API versions and logs in. See [`BrokerConnection::set_timeout`] for `timeout`.
    pub fn connect(
        address: &str,
        timeout: Duration,
        security: &Security,
    ) -> Result<BrokerConnection, ClientError> {
        security.check()?;
        security.check_login_at(&with_port(address))?;
        let mut connection = BrokerConnection::open(address, timeout, security)?;
        connection.log_in()?;
        Ok(connection)
    }

    /// Connects and negotiates API versions, each within `timeout`.
    fn open(
        address: &str,
        timeout: Duration,
        security: &Security,
    ) -> Result<BrokerConnection, ClientError> {
        let address = &with_port(address);
        let unreachable = |cause| ClientError::unreachable(address, cause);
        let resolved = address
            .to_socket_addrs()
            .map_err(|e| unreachable(ConnectionError::Resolve(e)))?;
        let mut last = unreachable(ConnectionError::NoAddress);
        for target in resolved {
            match TcpStream::connect_timeout(&target, timeout.min(Duration::from_secs(5))) {
                Ok(socket) => {
                    let stream = Stream::new(socket, address, security.tls.as_ref())
                        .map_err(|e| unreachable(ConnectionError::Socket(e)))?;
                    let codec = Connection::new("seedlog-cli");
                    let address = address.clone();
                    let mut client = BrokerConnection {
                        address,
                        stream,
                        security: security.clone(),
                        renew_at: None,
                        logged_in_at: Instant::now(),
                        has_responded: false,
                        codec,
                        responses: VecDeque::new(),
                        buffer: vec![0; 256 << 10],
                        timeout,
                    };
                    client.set_timeout(timeout)?;
                    client.negotiate().map_err(unreachable)?;
                    return Ok(client);
                }
                Err(e) => last = unreachable(ConnectionError::Socket(e)),
            }
        }
        Err(last)
    }

    /// Sets the socket timeout. After each silence of this length, the broker must prove on a new connection that it is
    /// alive.
    pub fn set_timeout(&mut self, timeout: Duration) -> Result<(), ClientError> {
        self.timeout = timeout;
        let socket = self.stream.socket();
        let set = socket
            .set_read_timeout(Some(timeout))
            .and(socket.set_write_timeout(Some(timeout)));
        set.map_err(|e| self.lost(ConnectionError::Socket(e)))
    }

    fn lost(&self, cause: ConnectionError) -> ClientError {
        ClientError::unreachable(&self.address, cause)
    }

    /// Performs one read or write. Waits up to [`REQUEST_TIMEOUT`], as long as the broker is alive.
    fn transfer(
        &mut self,
        mut act: impl FnMut(&mut BrokerConnection) -> io::Result<usize>,
    ) -> Result<usize, ClientError> {
        let mut waited = Duration::ZERO;
        loop {
            let error = match act(self) {
                Ok(0) if !self.has_responded && self.security.login.is_none() => {
                    return Err(self.lost(ConnectionError::ClosedWithoutLogin));
                }
                Ok(0) => return Err(self.lost(ConnectionError::Closed)),
                Ok(size) => return Ok(size),
                // A process that was stopped and resumed (Ctrl-Z, `fg`) gets EINTR here: see signal(7).
                Err(e) if e.kind() == ErrorKind::Interrupted => continue,
                Err(e) => e,
            };
            waited += self.timeout;
            if !is_timeout(&error) {
                return Err(self.lost(ConnectionError::Broken(error)));
            }
            if waited >= REQUEST_TIMEOUT {
                return Err(self.lost(ConnectionError::Timeout(waited)));
            }
            BrokerConnection::open(&self.address, self.timeout, &self.security)?;
        }
    }

    /// Negotiates the API versions.
    fn negotiate(&mut self) -> Result<(), ConnectionError> {
        let request = self.codec.request_versions();
        let response = self.exchange_versions(&request)?;
        self.codec
            .take_versions(response)
            .map_err(|close| ConnectionError::NotKafka(io::Error::other(close.reason)))
    }

    /// Logs in, or renews the session (KIP-368). Does nothing without a configured login.
    fn log_in(&mut self) -> Result<(), ClientError> {
        let security = self.security.clone();
        let Some(login) = &security.login else {
            return Ok(());
        };
        security.check()?;
        let (address, began) = (self.address.clone(), Instant::now());
        let fail = |code, reason: &str| {
            security.fail(LoginError {
                address: address.clone(),
                user: login.user.clone(),
                code,
                reason: reason.into(),
            })
        };
        let mechanism = login.mechanism.name().into();
        let offer =
            match self.exchange(&Request::SaslHandshake(SaslHandshakeRequest { mechanism }))? {
                Response::SaslHandshake(it) => it,
                other => return Err(ClientError::unexpected(&other)),
            };
        match offer.error {
            ErrorCode::None => {}
            code if offer.mechanisms.is_empty() || code == ErrorCode::IllegalSaslState => {
                return Err(fail(code, "the listener takes no SASL login"));
            }
            code => {
                return Err(fail(
                    code,
                    &format!("the listener offers only {}", offer.mechanisms.join(", ")),
                ));
            }
        }
        let mut nonce = [0; 24];
        random::fill(&mut nonce).map_err(ClientErrorKind::Random)?;
        let (mut sasl, mut auth_bytes) = SaslClient::start(login.clone(), nonce);
        loop {
            let step = match self.exchange(&Request::SaslAuthenticate(SaslAuthenticateRequest {
                auth_bytes,
            }))? {
                Response::SaslAuthenticate(it) => it,
                other => return Err(ClientError::unexpected(&other)),
            };
            if step.error != ErrorCode::None {
                return Err(fail(
                    step.error,
                    step.error_message.as_deref().unwrap_or("refused"),
                ));
            }
            let next = sasl.step(&step.auth_bytes);
            let Some(next) = next.map_err(|why| fail(ErrorCode::SaslAuthenticationFailed, why))?
            else {
                self.logged_in_at = Instant::now();
                // The last quarter of the session is for requests that are on their way.
                let lifetime_ms = u64::try_from(step.session_lifetime_ms)
                    .ok()
                    .filter(|it| *it > 0);
                self.renew_at =
                    lifetime_ms.and_then(|it| began.checked_add(Duration::from_millis(it / 4 * 3)));
                return Ok(());
            };
            auth_bytes = next;
        }
    }

    /// Sends a request of a login and waits for its response. Responses to earlier requests stay queued.
    fn exchange(&mut self, request: &Request) -> Result<Response, ClientError> {
        let correlation = self.write_request(request)?;
        loop {
            let at = self.responses.iter().position(|it| it.0 == correlation);
            if let Some((_, response)) = at.and_then(|at| self.responses.remove(at)) {
                return Ok(response);
            }
            self.read_responses()?;
        }
    }

    fn renew_session(&mut self) -> Result<(), ClientError> {
        if self.renew_at.is_none_or(|it| it > Instant::now()) {
            return Ok(());
        }
        std::thread::sleep(RENEWAL_PAUSE.saturating_sub(self.logged_in_at.elapsed()));
        self.log_in()
    }

    /// The cluster's finalized level of this feature, if the broker reports one.
    pub fn level_of(&mut self, feature: &str) -> Option<i16> {
        self.renew_session().ok()?;
        let request = self.codec.request_levels();
        let levels = Connection::levels_in(self.exchange_versions(&request).ok()?)?;
        Some(
            levels
                .iter()
                .find(|it| it.name == feature)?
                .max_version_level,
        )
    }

    /// Sends an encoded ApiVersions request and reads the response frame.
    fn exchange_versions(&mut self, request: &[u8]) -> Result<Bytes, ConnectionError> {
        let none = |e: io::Error| match e.get_ref() {
            _ if is_timeout(&e) => ConnectionError::Timeout(self.timeout),
            Some(cause) if cause.is::<rustls::Error>() => ConnectionError::Tls(e),
            _ => ConnectionError::NotKafka(e),
        };
        match self
            .stream
            .write_all(request)
            .and_then(|()| self.stream.flush())
        {
            Err(e) if self.stream.is_handshaking() && !is_timeout(&e) => {
                return Err(ConnectionError::Tls(e));
            }
            written => written.map_err(none)?,
        }
        let mut size = [0; 4];
        self.stream.read_exact(&mut size).map_err(none)?;
        if size.starts_with(&TLS_ALERT) {
            return Err(ConnectionError::ExpectsTls);
        }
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

    /// How this connection is secured.
    pub fn security(&self) -> &Security {
        &self.security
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
    pub fn call_with_reconnect(&mut self, request: &Request) -> Result<Response, ClientError> {
        let result = match self.call(request) {
            Err(failure) if failure.is_unreachable() => {
                BrokerConnection::connect(&self.address, self.timeout, &self.security).and_then(
                    |client| {
                        *self = client;
                        self.call(request)
                    },
                )
            }
            other => other,
        };
        result.map_err(ClientError::retriable_if_unreachable)
    }

    /// Sends a request and waits for its response.
    pub fn call(&mut self, request: &Request) -> Result<Response, ClientError> {
        let correlation = self.send(request)?;
        loop {
            match self.receive()? {
                (id, response) if id == correlation => return Ok(response),
                // A response to an earlier request that was abandoned.
                _ => {}
            }
        }
    }

    /// Sends a request without waiting. Returns its correlation id.
    pub fn send(&mut self, request: &Request) -> Result<i32, ClientError> {
        // A salted password is enough to log in with SCRAM.
        if matches!(request, Request::AlterUserScramCredentials(it) if !it.upsertions.is_empty())
            && !self.security.may_send_password(&self.address)
        {
            let address = self.address.clone();
            return Err(ClientErrorKind::PasswordInClearText { address }.into());
        }
        self.renew_session()?;
        self.write_request(request)
    }

    fn write_request(&mut self, request: &Request) -> Result<i32, ClientError> {
        if let Some(api) = self.codec.unserved(request) {
            return Err(ClientErrorKind::Unsupported {
                address: self.address.clone(),
                api: api.to_string(),
            }
            .into());
        }
        let (correlation, frame) = self.codec.request(request);
        let mut sent = 0;
        while sent < frame.len() {
            sent += self.transfer(|it| it.stream.write(&frame[sent..]))?;
        }
        self.transfer(|it| it.stream.flush().map(|()| sent))?;
        Ok(correlation)
    }

    /// Waits for the next response. Returns it with its correlation id.
    pub fn receive(&mut self) -> Result<(i32, Response), ClientError> {
        loop {
            if let Some(result) = self.responses.pop_front() {
                return Ok(result);
            }
            self.read_responses()?;
        }
    }

    /// Reads once, and returns all complete responses, oldest first. It is for callers that poll the socket: on a
    /// readable socket it waits at most for the rest of a TLS record.
    pub fn receive_ready(&mut self) -> Result<impl Iterator<Item = Response> + use<>, ClientError> {
        self.read_responses()?;
        Ok(std::mem::take(&mut self.responses)
            .into_iter()
            .map(|it| it.1))
    }

    /// Reads once, and queues the responses that are complete.
    fn read_responses(&mut self) -> Result<(), ClientError> {
        let size = self.transfer(|it| it.stream.read(&mut it.buffer))?;
        self.has_responded = true;
        let responses = self
            .codec
            .receive(Bytes::copy_from_slice(&self.buffer[..size]));
        self.responses.extend(
            responses.map_err(|close| ClientErrorKind::Malformed(close.reason.to_string()))?,
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::with_port;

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
