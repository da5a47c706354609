//! Helpers that start brokers and commands, wait for them, and collect their output.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use seedlog_core::api::{Request, Response};
use seedlog_net::client::Connection;

pub const SEEDLOG: &str = env!("CARGO_BIN_EXE_seedlog");

/// The watchdog kills any process that runs longer, which ends every wait for it.
pub const PROCESS_TIMEOUT: Duration = Duration::from_secs(120);

/// Kills a process that outlives [`PROCESS_TIMEOUT`], unless this is dropped first.
pub struct Watchdog(#[allow(dead_code, reason = "dropping it tells the thread")] Sender<()>);

pub fn watch(process: &Child) -> Watchdog {
    let (done, over) = channel();
    let id = process.id().to_string();
    std::thread::spawn(move || {
        if over.recv_timeout(PROCESS_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            let _ = Command::new("kill").args(["-KILL", &id]).status();
        }
    });
    Watchdog(done)
}

/// Wait for a process to end.
pub fn ended(process: Child) -> Output {
    let _watched = watch(&process);
    process.wait_with_output().expect("ended")
}

/// Run a command to its end.
pub fn output_of(command: &mut Command) -> Output {
    let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    ended(command.spawn().expect("run"))
}

pub struct Broker {
    pub process: Child,
    pub address: String,
    /// The lines that follow the address.
    pub banner: String,
    _watched: Watchdog,
}

impl Broker {
    /// Begins its [`PROCESS_TIMEOUT`] anew, for a test whose steps have their own bounds.
    pub fn extend_life(&mut self) {
        self._watched = watch(&self.process);
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // A failed test must not leave a broker behind; one that has ended is no error.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub fn scratch_dir(name: &str) -> PathBuf {
    let path = std::env::temp_dir().join(format!("seedlog-binary-{}-{name}", std::process::id()));
    let _ = fs::remove_dir_all(&path);
    path
}

/// A standard error that goes to the test's own output, which the harness shows only if the test fails.
pub fn captured() -> Stdio {
    let (reader, writer) = std::io::pipe().expect("a pipe");
    std::thread::spawn(|| {
        for line in BufReader::new(reader).split(b'\n').map_while(Result::ok) {
            eprintln!("{}", String::from_utf8_lossy(&line));
        }
    });
    writer.into()
}

/// The binary, without the developer's own variables, which would configure a broker or make it warn.
pub fn seedlog() -> Command {
    let mut command = Command::new(SEEDLOG);
    command.stderr(captured());
    // The developer may have a default profile.
    command.env("XDG_CONFIG_HOME", "/dev/null");
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("SEEDLOG_") || text.starts_with("KAFKA_") || text == "NOTIFY_SOCKET" {
            command.env_remove(name);
        }
    }
    command
}

pub fn dev(data: &Path) -> Command {
    dev_with_journal(data, "131072")
}

pub fn dev_with_journal(data: &Path, bytes: &str) -> Command {
    let mut command = seedlog();
    command.args(["dev", "--port", "0", "--journal-initial-bytes", bytes]);
    command.arg("--data").arg(data);
    command.stdin(Stdio::null());
    command
}

/// Start a broker and wait until it says that it is ready.
pub fn start(data: &Path) -> Broker {
    started(&mut dev(data))
}

pub fn started(command: &mut Command) -> Broker {
    ready(spawned(command))
}

/// A broker that has no address before it is [`ready`].
pub fn spawned(command: &mut Command) -> Broker {
    watched(command.stdout(Stdio::piped()).spawn().expect("started"))
}

/// A process that is killed when the result is dropped.
pub fn watched(process: Child) -> Broker {
    Broker {
        address: String::new(),
        banner: String::new(),
        _watched: watch(&process),
        process,
    }
}

pub fn ready(mut broker: Broker) -> Broker {
    let process = &mut broker.process;
    let mut line = String::new();
    let out = process.stdout.as_mut().expect("piped");
    let mut out = BufReader::new(out);
    out.read_line(&mut line).expect("a line");
    // The broker writes its banner at once.
    broker.banner = String::from_utf8_lossy(out.buffer()).into();
    let address = line
        .strip_prefix("seedlog is ready on ")
        .and_then(|rest| rest.split(',').next());
    let address = address.unwrap_or_else(|| {
        let mut output = String::new();
        if let Some(stderr) = process.stderr.as_mut() {
            let _ = stderr.read_to_string(&mut output);
        }
        panic!("not ready: {line}{output}")
    });
    broker.address = address.into();
    broker
}

pub fn client(broker: &Broker, args: &[&str]) -> String {
    client_with(broker, args, &[])
}

/// Run a command with this standard input; returns its standard output. That is a file, because a consumer in a group
/// refuses a pipe.
pub fn client_with(broker: &Broker, args: &[&str], input: &[u8]) -> String {
    let path = scratch_dir(&format!("output-{:?}", std::thread::current().id()));
    let mut command = seedlog();
    command.args(args).args(["-b", &broker.address]);
    command.stdin(Stdio::piped());
    command.stdout(fs::File::create(&path).expect("created"));
    let mut process = command.stderr(Stdio::piped()).spawn().expect("run");
    let _watched = watch(&process);
    let mut stdin = process.stdin.take().expect("piped");
    stdin.write_all(input).expect("read");
    drop(stdin);
    let out = process.wait_with_output().expect("ended");
    let printed = fs::read(&path).expect("readable");
    fs::remove_file(&path).expect("removed");
    let output = String::from_utf8_lossy(&out.stderr).into_owned();
    assert!(out.status.success(), "{args:?}: {output}");
    String::from_utf8_lossy(&printed).into_owned()
}

pub fn send(broker: &Broker, signal: &str) {
    send_to(&broker.process, signal);
}

pub fn send_to(process: &Child, signal: &str) {
    let id = process.id().to_string();
    let sent = Command::new("kill").args([signal, &id]).status();
    assert!(sent.expect("kill").success());
}

/// Stop every thread of a process where it is, and wait until the last one has.
pub fn suspend(process: &Child) {
    send_to(process, "-STOP");
    let tasks = format!("/proc/{}/task", process.id());
    let stopped = |task: &fs::DirEntry| {
        let stat = fs::read_to_string(task.path().join("stat")).unwrap_or_default();
        stat.rsplit(')')
            .next()
            .is_some_and(|rest| rest.starts_with(" T"))
    };
    let all = || {
        fs::read_dir(&tasks)
            .expect("tasks")
            .flatten()
            .all(|task| stopped(&task))
    };
    while !all() {
        std::thread::yield_now();
    }
}

pub fn stop(broker: &mut Broker, signal: &str) -> Option<i32> {
    send(broker, signal);
    broker.process.wait().expect("ended").code()
}

/// Reads every file below a directory.
pub fn contents(scratch_dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(scratch_dir).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(contents(&path))
        } else {
            found.insert(path.clone(), fs::read(&path).expect("readable"));
        }
    }
    found
}

/// Asserts exit code 1, and returns standard error.
pub fn failed(out: &Output) -> String {
    assert_eq!(out.status.code(), Some(1), "{out:?}");
    String::from_utf8_lossy(&out.stderr).into_owned()
}

/// Asserts exit code 1 and a message of one line, and returns it. A broker may have logged its start before.
pub fn refused(out: &Output) -> String {
    let output = failed(out);
    let lines = output.split_inclusive('\n');
    let output = String::from_iter(lines.filter(|it| !it.contains("  event=starting ")));
    assert_eq!(output.lines().count(), 1, "{output}");
    output
}

/// Run a command that is to fail; returns its one line.
pub fn client_refused(broker: &Broker, args: &[&str]) -> String {
    refused(&output_of(
        seedlog().args(args).args(["-b", &broker.address]),
    ))
}

/// Polls until the output satisfies `is_right`, and returns that output.
pub fn until(mut poll: impl FnMut() -> String, is_right: impl Fn(&str) -> bool) -> String {
    let began = Instant::now();
    loop {
        let seen = poll();
        if is_right(&seen) {
            return seen;
        }
        assert!(began.elapsed() < PROCESS_TIMEOUT / 2, "it stays so: {seen}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Sends one request on a new connection.
pub fn call(broker: &Broker, request: &Request) -> Response {
    call_at(&broker.address, request)
}

pub fn call_at(address: &str, request: &Request) -> Response {
    call_on(&TcpStream::connect(address).expect("connected"), request)
}

pub fn call_on(mut stream: &TcpStream, request: &Request) -> Response {
    let mut codec = Connection::new("test");
    stream.write_all(&codec.request(request).1).expect("sent");
    loop {
        let mut chunk = [0; 4096];
        let size = stream.read(&mut chunk).expect("read");
        assert_ne!(size, 0, "closed");
        let responses = codec.receive(chunk[..size].to_vec().into());
        if let Some((_, response)) = responses.expect("an answer").pop() {
            return response;
        }
    }
}

/// A broker whose groups do not wait.
pub fn dev_for_groups(data: &Path) -> Command {
    let mut command = dev(data);
    for config in [
        "group.initial.rebalance.delay.ms=0",
        "group.consumer.min.heartbeat.interval.ms=50",
        "group.consumer.heartbeat.interval.ms=50",
        "offsets.topic.num.partitions=2",
    ] {
        command.args(["--config", config]);
    }
    command
}

/// The words of a command line.
pub fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}
