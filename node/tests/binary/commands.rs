//! Tests of `seedlog produce` and `seedlog consume`, and of how commands report errors to a slow reader.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::process::Stdio;
use std::sync::{Arc, Mutex};

use crate::ports::serving;
use crate::process::*;

#[test]
fn what_consume_prints_as_json_produce_takes() {
    let data = scratch_dir("json");
    let broker = start(&data);
    for topic in ["from", "to"] {
        client(&broker, &["topic", "create", topic, "--partitions", "3"]);
    }
    let keyed = words("produce from --key-separator : --raw -H trace=1=2");
    client_with(&broker, &keyed, b"a:1\nb:2\n\xff:\xfe\n");
    client_with(
        &broker,
        &["produce", "from", "-o", "json"],
        b"{\"key\": \"a\", \"value\": null}\n",
    );
    let print = |topic, how: &[&str]| {
        let out = client(&broker, &[&["consume", topic, "--until-end"], how].concat());
        let mut lines: Vec<String> = out.lines().map(str::to_string).collect();
        lines.sort();
        lines
    };
    let printed = print("from", &["-o", "json"]);
    assert_eq!(printed.len(), 4, "{printed:?}");
    let line = printed.iter().find(|line| line.contains("\"key\":\"b\""));
    let line = line.unwrap_or_else(|| panic!("{printed:?}"));
    assert!(
        line.contains(r#""value":"2","headers":[["trace","1=2"]]"#),
        "{line}"
    );
    client_with(
        &broker,
        &["produce", "to", "-o", "json"],
        printed.join("\n").as_bytes(),
    );
    assert_eq!(print("to", &["-o", "json"]).len(), 4);
    for how in [&["-o", "json"][..], &["--meta"], &["--key-separator", "="]] {
        assert_eq!(print("to", how), print("from", how), "{how:?}");
    }
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn consume_starts_at_the_given_position() {
    let data = scratch_dir("from");
    let broker = start(&data);
    let old = b"{\"value\": \"old\", \"timestamp\": 1000}\n{\"value\": \"new\"}\n";
    client_with(&broker, &words("produce times -o json"), old);
    for (from, found) in [
        ("start", "old\nnew\n"),
        ("0", "old\nnew\n"),
        ("1", "new\n"),
        ("1h", "new\n"),
        ("1970-01-01T00:00:01Z", "old\nnew\n"),
        ("1970-01-01T00:00:02Z", "new\n"),
        ("end", ""),
    ] {
        let printed = client(
            &broker,
            &["consume", "times", "--until-end", "--from", from],
        );
        assert_eq!(printed, found, "{from}");
    }
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

/// `consume | head` is no failure, and ends whether or not there is more to print.
#[test]
fn a_closed_output_pipe_is_not_an_error() {
    let data = scratch_dir("enough");
    let broker = start(&data);
    for (topic, count) in [("large", 50_000), ("small", 1)] {
        let lines = "a line that is printed\n".repeat(count);
        client_with(&broker, &["produce", topic], lines.as_bytes());
        let mut command = seedlog();
        command.args(["consume", topic, "-b", &broker.address]);
        let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = command.spawn().expect("run");
        let mut first = [0; 6];
        let mut out = process.stdout.take().expect("piped");
        out.read_exact(&mut first).expect("read");
        drop(out);
        let out = ended(process);
        let output = (out.status.code(), out.stderr);
        assert_eq!(output, (Some(0), Vec::new()), "{topic}");
    }
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn lines_go_into_a_topic_that_takes_little_at_once() {
    let data = scratch_dir("little");
    let broker = start(&data);
    let little = ["topic", "create", "little", "--config"];
    client(
        &broker,
        &[&little[..], &["max.message.bytes=2000"]].concat(),
    );
    let lines: Vec<String> = (0..2_000).map(|n| n.to_string()).collect();
    let lines = lines.join("\n") + "\n";
    client_with(&broker, &["produce", "little"], lines.as_bytes());
    let read = client(&broker, &["consume", "little", "--until-end"]);
    assert!(read == lines, "{} bytes", read.len());
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

/// A topic refuses a whole batch for one record's timestamp. In a stream, the earlier records are still written.
#[test]
fn a_record_from_the_future_takes_none_before_it_with_it() {
    let data = scratch_dir("future");
    let broker = start(&data);
    client(&broker, &["topic", "create", "times"]);
    let mut command = seedlog();
    command.args(["produce", "times", "-o", "json", "-b", &broker.address]);
    let command = command.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().expect("run");
    let line = |value: &str, rest: &str| format!("{{\"value\": \"{value}\"{rest}}}\n");
    let far = line("never", ", \"timestamp\": 32503680000000");
    let input = [line("one", ""), line("two", ""), far, line("three", "")].concat();
    let mut stdin = process.stdin.take().expect("piped");
    stdin.write_all(input.as_bytes()).expect("read");
    let output = failed(&ended(process));
    drop(stdin);
    assert!(output.contains("INVALID_TIMESTAMP"), "{output}");
    assert!(
        output.contains("line 3 of the input") && output.contains("the lines before it were sent"),
        "{output}"
    );
    let read = client(&broker, &["consume", "times", "--until-end"]);
    assert!(
        read.starts_with("one\ntwo\n") && !read.contains("never"),
        "{read}"
    );
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

/// In a stream, the lines before a bad one are still sent. If that fails too, both errors are reported.
#[test]
fn a_bad_line_hides_no_record_that_was_refused() {
    let data = scratch_dir("hides");
    let broker = start(&data);
    client(&broker, &words("topic create little"));
    let mut command = seedlog();
    command.args(["produce", "little", "-o", "json", "-b", &broker.address]);
    let command = command.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().expect("run");
    let mut stdin = process.stdin.take().expect("piped");
    stdin.write_all(b"{\"value\": \"one\"}\n").expect("read");
    await_records(&broker, "little", "one\n");
    // Only the broker knows of this limit.
    client(
        &broker,
        &words("topic alter little --config max.message.bytes=500"),
    );
    let input = format!("{{\"value\": \"{}\"}}\nno json\n", "x".repeat(1000));
    stdin.write_all(input.as_bytes()).expect("read");
    drop(stdin);
    let output = failed(&ended(process));
    assert!(output.contains("1 records acknowledged"), "{output}");
    assert!(output.contains("line 3 of the input"), "{output}");
    assert!(output.contains("MESSAGE_TOO_LARGE"), "{output}");
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

/// A TCP proxy in front of a broker.
struct Proxy {
    address: String,
    /// The broker's address, which changes if the broker restarts.
    target: Arc<Mutex<String>>,
    /// Both ends of every connection so far.
    streams: Arc<Mutex<Vec<TcpStream>>>,
}

impl Proxy {
    /// Closes every connection, as a broker does at shutdown or after the idle timeout.
    fn close_all(&self) {
        for stream in self.streams.lock().expect("unharmed").drain(..) {
            // It may be closed already.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

fn proxy(broker: &Broker) -> Proxy {
    let target = Arc::new(Mutex::new(broker.address.clone()));
    let streams = Arc::new(Mutex::new(Vec::new()));
    let (broker, known) = (target.clone(), streams.clone());
    let address = serving(move |client| {
        let target = broker.lock().expect("unharmed").clone();
        // While no broker runs, the client's connection is closed.
        let server = TcpStream::connect(target)?;
        for (from, to) in [(&client, &server), (&server, &client)] {
            let (mut from, mut to) = (from.try_clone()?, to.try_clone()?);
            std::thread::spawn(move || std::io::copy(&mut from, &mut to));
        }
        known.lock().expect("unharmed").extend([client, server]);
        Ok(())
    });
    Proxy {
        address,
        target,
        streams,
    }
}

/// Waits until the topic holds exactly these lines.
fn await_records(broker: &Broker, topic: &str, wanted: &str) {
    while client(broker, &["consume", topic, "--until-end"]) != wanted {
        std::thread::yield_now();
    }
}

/// The producer reconnects after an idle connection was closed, and a signal makes it report incomplete input.
#[test]
fn a_quiet_source_loses_no_line_with_its_connection_and_says_that_it_was_stopped() {
    let data = scratch_dir("quiet");
    let broker = start(&data);
    client(&broker, &["topic", "create", "quiet"]);
    let proxy = proxy(&broker);
    let mut command = seedlog();
    command.args(["produce", "quiet", "-b", &proxy.address]);
    command.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().expect("run");
    let mut input = process.stdin.take().expect("piped");
    input.write_all(b"one\n").expect("read");
    await_records(&broker, "quiet", "one\n");
    proxy.close_all();
    input.write_all(b"two\n").expect("read");
    await_records(&broker, "quiet", "one\ntwo\n");
    send_to(&process, "-TERM");
    let out = ended(process);
    let output = String::from_utf8_lossy(&out.stderr).into_owned();
    assert_eq!(out.status.code(), Some(130), "{output}");
    assert!(output.starts_with("2 records acknowledged"), "{output}");
    drop((input, broker));
    fs::remove_dir_all(&data).expect("removed");
}

/// A long-running consumer meets pauses, closed connections and broker restarts.
#[test]
fn a_reader_goes_on_after_a_pause_and_with_the_next_broker() {
    let data = scratch_dir("reader");
    let mut broker = start(&data);
    client(&broker, &["topic", "create", "read"]);
    let proxy = proxy(&broker);
    let mut command = seedlog();
    command.args(["consume", "read", "-b", &proxy.address]);
    let mut process = command.stdout(Stdio::piped()).spawn().expect("run");
    let watched = watch(&process);
    let mut lines = BufReader::new(process.stdout.take().expect("piped"));
    let mut reads = |broker: &Broker, line: &str| {
        client_with(broker, &["produce", "read"], line.as_bytes());
        let mut read = String::new();
        lines.read_line(&mut read).expect("a line");
        assert_eq!(read, line);
    };
    reads(&broker, "one\n");
    // Ctrl-Z and `fg` interrupt the wait for a response, but must not cause a reconnect.
    for _ in 0..3 {
        suspend(&process);
        send_to(&process, "-CONT");
        reads(&broker, "after a pause\n");
    }
    assert_eq!(proxy.streams.lock().expect("unharmed").len(), 2);
    proxy.close_all();
    reads(&broker, "over a new connection\n");
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    proxy.close_all();
    let broker = start(&data);
    *proxy.target.lock().expect("unharmed") = broker.address.clone();
    reads(&broker, "from the next broker\n");
    send_to(&process, "-KILL");
    process.wait().expect("ended");
    drop((watched, broker));
    fs::remove_dir_all(&data).expect("removed");
}

/// With `2>&1 | less`, a broker would drop the line, but a command must wait to print its error.
#[test]
fn a_command_waits_for_a_full_pipe_to_print_its_error() {
    let (mut reader, writer) = crate::full_pipe();
    let mut command = seedlog();
    command.args(["topic", "ls", "-b", "127.0.0.1:1"]);
    let process = command.stderr(writer).spawn().expect("run");
    drop(command);
    let _watched = watch(&process);
    // The command can only be sleeping on the pipe, because a closed port refuses a connection at once.
    let state = || fs::read_to_string(format!("/proc/{}/stat", process.id())).expect("not reaped");
    until(state, |it| it.contains(") S ") || it.contains(") Z "));
    let mut output = String::new();
    reader.read_to_string(&mut output).expect("text");
    assert!(output.contains("Connection refused"));
    assert_eq!(ended(process).status.code(), Some(3));
}

/// The parent may read standard error only after the process has exited.
#[test]
fn a_failing_broker_does_not_wait_for_a_full_pipe() {
    let (_reader, writer) = crate::full_pipe();
    let mut command = dev(&scratch_dir("absent"));
    let process = command.arg("--must-exist").stderr(writer).spawn();
    assert_eq!(ended(process.expect("run")).status.code(), Some(1));
}

/// A supervisor may read standard error only after the end, and the reason must then be in it.
#[test]
#[cfg_attr(feature = "portable", ignore = "only Linux can grow a pipe")]
fn the_reason_for_a_stop_arrives_whole_behind_a_full_pipe() {
    let (mut reader, writer) = crate::full_pipe();
    let long = std::env::temp_dir().join("absent/".repeat(1000));
    let process = dev(&long).arg("--must-exist").stderr(writer).spawn();
    assert_eq!(ended(process.expect("run")).status.code(), Some(1));
    let mut output = String::new();
    reader.read_to_string(&mut output).expect("text");
    let output = output.trim_start_matches('x');
    assert!(
        output.contains(&format!("seedlog: {}", long.display())) && output.ends_with('\n'),
        "{output}"
    );
}

/// This takes half a minute, the interval at which `consume` checks for new partitions.
#[test]
fn a_partition_that_is_added_meanwhile_is_written_and_read_and_nothing_twice() {
    let data = scratch_dir("added");
    let broker = start(&data);
    client(&broker, &words("topic create t"));
    let [mut writer, mut reader] = ["produce t -o json", "consume t"].map(|line| {
        let mut command = seedlog();
        command.args(words(line)).args(["-b", &broker.address]);
        spawned(command.stdin(Stdio::piped()))
    });
    let mut input = writer.process.stdin.take().expect("piped");
    let mut lines = BufReader::new(reader.process.stdout.take().expect("piped")).lines();
    let mut passes = |partition: i32, value: &str| {
        let line = format!(r#"{{"partition": {partition}, "value": "{value}"}}"#);
        writeln!(input, "{line}").expect("read");
        assert_eq!(lines.next().expect("a line").expect("text"), value);
    };
    passes(0, "one");
    client(&broker, &words("topic alter t --partitions 2"));
    passes(1, "two");
    passes(0, "three");
    drop((writer, reader, broker));
    fs::remove_dir_all(&data).expect("removed");
}
