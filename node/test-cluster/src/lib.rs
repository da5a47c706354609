//! Starts three Seedlog brokers for a test, strikes them with faults, and reports what the clients did wrong.
//!
//! The crate runs `seedlog chaos`, so the `seedlog` binary must be on the `PATH`, or named by `SEEDLOG_BIN`.
//! `docs/testing.md` in Seedlog's repository lists the faults and the findings.
//!
//! ```no_run
//! # fn place_order(_bootstrap: &str) {}
//! let cluster = seedlog_test::Cluster::start()?;
//! cluster.fault("on produce 1 lose-response")?;
//! place_order(cluster.bootstrap());
//! let report = cluster.report()?;
//! assert!(report.has_passed(), "{report}");
//! # Ok::<(), std::io::Error>(())
//! ```

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::{env, fmt};

use serde_json::Value;

/// A running cluster. It ends and its files are removed when this is dropped, or when the test's process dies.
#[derive(Debug)]
#[non_exhaustive]
pub struct Cluster {
    supervisor: Child,
    bootstrap: String,
    /// The URL of the control API.
    control: String,
    registry: String,
}

/// The verdict on what the clients have done so far. It displays as `seedlog chaos` prints it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Report(Value);

impl Cluster {
    /// Starts a cluster without faults, and returns when it is ready.
    ///
    /// # Errors
    /// If the binary is missing, or the cluster does not start.
    pub fn start() -> io::Result<Cluster> {
        let mut command = Command::new(env::var_os("SEEDLOG_BIN").unwrap_or("seedlog".into()));
        Cluster::start_with(command.arg("chaos"))
    }

    /// Like [`Cluster::start`], for a command of your own, such as `seedlog chaos --seed 7`.
    ///
    /// # Errors
    /// If the command does not start a cluster. The error quotes what it has printed.
    pub fn start_with(command: &mut Command) -> io::Result<Cluster> {
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let supervisor = command.spawn().map_err(|error| {
            let program = command.get_program().display();
            io::Error::new(
                error.kind(),
                format!("cannot run {program}: {error}; put it on the PATH, or set SEEDLOG_BIN"),
            )
        })?;
        let mut cluster = Cluster {
            supervisor,
            bootstrap: String::new(),
            control: String::new(),
            registry: String::new(),
        };
        let mut line = String::new();
        if let Some(out) = &mut cluster.supervisor.stdout {
            BufReader::new(out).read_line(&mut line)?;
        }
        let addresses = serde_json::from_str::<Value>(&line).unwrap_or_default();
        let (Some(bootstrap), Some(control)) = (
            addresses["bootstrap"].as_str(),
            addresses["control"].as_str(),
        ) else {
            return Err(io::Error::other(format!(
                "the cluster has not started: {line}{}",
                cluster.end()
            )));
        };
        (cluster.bootstrap, cluster.control) = (bootstrap.into(), control.into());
        cluster.registry = addresses["registry"].as_str().unwrap_or_default().into();
        Ok(cluster)
    }

    /// The value for a client's `bootstrap.servers`.
    pub fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// The value for a serializer's `schema.registry.url`: the URL at each broker, with commas between them.
    pub fn registry(&self) -> &str {
        &self.registry
    }

    /// Carries out lines of a story, such as `topic orders partitions=3` or `crash leader of orders/0`.
    ///
    /// A fault with `on` or `at` waits for its request or its time. Any other has struck when this returns.
    ///
    /// # Errors
    /// If a line has a mistake, or cannot strike.
    pub fn fault(&self, lines: &str) -> io::Result<()> {
        self.call("POST", "faults", lines).map(drop)
    }

    /// Ends all faults, and returns when every replica is in sync again.
    ///
    /// # Errors
    /// If the cluster does not recover.
    pub fn heal(&self) -> io::Result<()> {
        self.call("DELETE", "faults", "").map(drop)
    }

    /// Judges what the clients have done so far.
    ///
    /// # Errors
    /// If faults keep the logs from being read.
    pub fn report(&self) -> io::Result<Report> {
        self.call("GET", "report", "").map(Report)
    }

    fn call(&self, method: &str, route: &str, body: &str) -> io::Result<Value> {
        let (address, token) = self
            .control
            .trim_start_matches("http://")
            .split_once('/')
            .unwrap_or_default();
        let gone = |error: io::Error| {
            io::Error::new(error.kind(), format!("the cluster has ended: {error}"))
        };
        let (mut stream, mut response) =
            (TcpStream::connect(address).map_err(gone)?, String::new());
        let request = format!(
            "{method} /{token}/{route} HTTP/1.0\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes())?;
        stream.read_to_string(&mut response)?;
        let body: Value =
            serde_json::from_str(response.split_once("\r\n\r\n").unwrap_or_default().1)?;
        match body["error"].as_str() {
            Some(error) => Err(io::Error::other(error)),
            None => Ok(body),
        }
    }

    /// Ends the cluster, and returns what it has printed to its standard error.
    fn end(&mut self) -> String {
        drop(self.supervisor.stdin.take());
        let mut printed = Vec::new();
        if let Some(mut stderr) = self.supervisor.stderr.take() {
            let _ = stderr.read_to_end(&mut printed);
        }
        let _ = self.supervisor.wait();
        String::from_utf8_lossy(&printed).trim_end().into()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let printed = self.end();
        // The test harness shows this only if the test has failed.
        if std::thread::panicking() {
            eprintln!("{printed}");
        }
    }
}

impl Report {
    /// Whether no finding is an error.
    pub fn has_passed(&self) -> bool {
        self.0["passed"] == true
    }

    /// Whether there is a finding of this kind, such as `duplicate` or `given-up`.
    pub fn has(&self, kind: &str) -> bool {
        self.0["kinds"].get(kind).is_some()
    }

    /// The whole report, as `report.json` holds it.
    pub fn json(&self) -> String {
        self.0.to_string()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0["text"].as_str().unwrap_or_default())
    }
}
