//! Starts a broker for the example benchmarks, and connects to it. Any error ends the benchmark with a panic.

use std::collections::VecDeque;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;
use seedlog_net::client::Connection;

/// The one topic.
pub const TOPIC: &str = "bench";
/// An operation that takes longer counts as stuck.
pub const TIMEOUT: Duration = Duration::from_secs(600);

/// Sends a request of the API `$api`, and unwraps the response of the same API.
macro_rules! call {
    ($wire:expr, $api:ident, $request:expr) => {{
        let request = Request::$api($request);
        $wire.send(&request);
        match $wire.receive() {
            Response::$api(response) => response,
            other => panic!("{other:?}"),
        }
    }};
}

pub(crate) use call;

/// A data directory that is removed when this is dropped.
pub struct Scratch(PathBuf);

impl Scratch {
    /// Creates a directory inside `parent`.
    pub fn below(parent: &Path) -> Scratch {
        let path = parent.join(format!("seedlog-bench-{}", std::process::id()));
        fs::create_dir(&path).expect("a new folder");
        Scratch(path)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// A running broker, which is killed at the end.
pub struct Broker {
    /// Its process.
    pub process: Child,
    /// Where it listens.
    pub address: String,
}

impl Broker {
    /// Start one, and wait until it is ready.
    pub fn start(binary: &Path, data: &Scratch, configs: &[&str]) -> Broker {
        let mut command = Command::new(binary);
        command.args(["dev", "--port", "0", "--data"]).arg(&data.0);
        command.args(configs.iter().flat_map(|config| ["--config", config]));
        let mut process = command.stdout(Stdio::piped()).spawn().expect("the binary");
        let mut line = String::new();
        let out = process.stdout.as_mut().expect("piped");
        BufReader::new(out).read_line(&mut line).expect("a line");
        let address = line
            .strip_prefix("seedlog is ready on ")
            .and_then(|it| it.split_once(','));
        Broker {
            address: address.expect("a greeting").0.into(),
            process,
        }
    }

    /// A figure of /proc/PID/status, such as `VmHWM:`, in MB.
    pub fn megabytes(&self, name: &str) -> f64 {
        let status =
            fs::read_to_string(format!("/proc/{}/status", self.process.id())).expect("/proc");
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        let kib = line.and_then(|it| it.trim_end_matches("kB").trim().parse::<f64>().ok());
        kib.expect("a figure") * 1024.0 / 1e6
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A connection with pipelined requests. Responses arrive in request order.
pub struct Wire {
    stream: TcpStream,
    codec: Connection,
    chunk: Vec<u8>,
    responses: VecDeque<Response>,
}

impl Wire {
    /// Connect.
    pub fn to(address: &str) -> Wire {
        let stream = TcpStream::connect(address).expect("connected");
        stream.set_nodelay(true).expect("set");
        stream.set_read_timeout(Some(TIMEOUT)).expect("set");
        Wire {
            stream,
            codec: Connection::new("bench"),
            chunk: vec![0; 64 << 10],
            responses: VecDeque::new(),
        }
    }

    /// Sends a request without waiting.
    pub fn send(&mut self, request: &Request) {
        self.stream
            .write_all(&self.codec.request(request).1)
            .expect("sent");
    }

    /// Waits for the next response.
    pub fn receive(&mut self) -> Response {
        loop {
            if let Some(response) = self.responses.pop_front() {
                return response;
            }
            let size = self.stream.read(&mut self.chunk).expect("an answer");
            assert_ne!(size, 0, "the broker closed the connection");
            let whole = self
                .codec
                .receive(Bytes::copy_from_slice(&self.chunk[..size]));
            self.responses
                .extend(whole.expect("Kafka's protocol").into_iter().map(|it| it.1));
        }
    }

    /// Create [`TOPIC`].
    pub fn create_topic(&mut self, partitions: usize) {
        let topic = NewTopic {
            name: TOPIC.into(),
            partitions: partitions as i32,
            replication_factor: 1,
            ..NewTopic::default()
        };
        let request = CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: 60_000,
            validate_only: false,
        };
        assert_eq!(
            call!(self, CreateTopics, request).topics[0].error,
            ErrorCode::None
        );
    }
}

/// [`TOPIC`] in a request.
pub fn topic() -> TopicRef {
    TopicRef {
        name: TOPIC.into(),
        id: Uuid::ZERO,
    }
}
