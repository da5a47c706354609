//! End-to-end tests of the `seedlog` binary, one module per area.
//!
//! This file tests a single broker's process: its directory lock, signals, damaged journals and client connections.

mod access;
mod balance;
mod bench;
mod chaos;
mod check;
mod clear_text;
mod cluster;
mod command_config;
mod commands;
mod dev_secure;
mod doctor;
mod exec;
mod export;
mod formats;
mod groups;
mod http;
mod inspect;
mod kafka;
mod kafka_file;
mod limits;
mod listeners;
mod log;
mod memory;
mod metrics;
mod migration;
mod mirror;
mod mistakes;
mod operate;
mod ports;
mod process;
mod queues;
mod recover;
mod refusals;
mod repair;
mod security;
mod slips;
mod sole_voter;
mod stopping;
mod systemd;
mod tiering;
mod tls;
mod tokens;
mod transactions;
mod wipe;
mod write_through;

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;
use seedlog_net::client::Connection;

use process::*;

#[test]
fn a_second_process_names_directory_and_owner_and_writes_nothing() {
    let data = scratch_dir("owner");
    let broker = start(&data);
    // The broker writes periodically, so stop it. It keeps the lock meanwhile.
    suspend(&broker.process);
    let before = contents(&data);
    let output = refused(&output_of(&mut dev(&data)));
    assert!(output.contains(&data.display().to_string()), "{output}");
    assert!(
        output.contains(&broker.process.id().to_string()),
        "{output}"
    );
    assert!(contents(&data) == before, "something was written");
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

/// Otherwise the broker would write records to unlinked files, or a second broker could start.
#[test]
fn a_broker_whose_directory_or_lock_or_journal_is_gone_ends() {
    for gone in ["", "lock", "journal", "journal/shard-0.ring"] {
        let (data, moved) = (scratch_dir("removed"), scratch_dir("removed-moved"));
        let mut broker = started(dev(&data).stderr(Stdio::piped()));
        fs::rename(data.join(gone), &moved).expect("moved");
        let mut output = String::new();
        let stderr = broker.process.stderr.as_mut().expect("piped");
        stderr.read_to_string(&mut output).expect("text");
        let code = broker.process.wait().expect("ended").code();
        assert_eq!(code, Some(1), "{output}");
        assert!(output.contains(&data.display().to_string()), "{output}");
        assert!(output.contains("while the broker ran"), "{output}");
        // The broker may have created files again before it noticed.
        for path in [data, moved] {
            let _ = fs::remove_dir_all(&path).or_else(|_| fs::remove_file(&path));
        }
    }
}

#[test]
fn both_signals_stop_cleanly_and_topics_stay() {
    let data = scratch_dir("signals");
    for (number, signal) in ["-TERM", "-INT"].into_iter().enumerate() {
        let mut broker = start(&data);
        let names: Vec<String> = (0..=number).map(|n| format!("topic-{n}")).collect();
        client(&broker, &["topic", "create", &names[number]]);
        let listed = client(&broker, &["topic", "ls"]);
        assert!(names.iter().all(|name| listed.contains(name)), "{listed}");
        assert_eq!(stop(&mut broker, signal), Some(0), "{signal}");
    }
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_limit_on_the_size_of_files_is_an_error_with_its_reason() {
    let data = scratch_dir("fsize");
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -f 16 && exec \"$@\"", "sh", SEEDLOG]);
    let output = failed(&output_of(command.args(dev(&data).get_args())));
    assert!(output.contains(".ring.new: File too large"), "{output}");
    fs::remove_dir_all(&data).expect("removed");
}

/// `nohup` ignores SIGHUP, and a process on a terminal does not.
#[test]
fn a_terminal_that_is_gone_stops_cleanly_unless_that_is_ignored() {
    let data = scratch_dir("hangup");
    for (how, stops) in [
        ("--default-signal=HUP", true),
        ("--ignore-signal=HUP", false),
    ] {
        let plain = dev(&data);
        let mut command = Command::new("env");
        command.arg(how).arg(SEEDLOG).args(plain.get_args());
        command.stdin(Stdio::null()).stderr(captured());
        let mut broker = started(&mut command);
        if !stops {
            send(&broker, "-HUP");
            client(&broker, &["topic", "ls"]);
        }
        let signal = if stops { "-HUP" } else { "-TERM" };
        assert_eq!(stop(&mut broker, signal), Some(0), "{how}");
    }
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_failed_output_write_is_an_error_and_no_panic() {
    let data = scratch_dir("full-output");
    let broker = start(&data);
    client_with(&broker, &["produce", "a"], b"x\n");
    let full = || fs::OpenOptions::new().write(true).open("/dev/full");
    for args in [
        &["topic", "ls"][..],
        &["topic", "describe", "a"],
        &["topic", "create", "b"],
        &["consume", "a", "--until-end"],
    ] {
        let mut command = seedlog();
        command.args(args).args(["-b", &broker.address]);
        command.stdout(full().expect("a device"));
        let out = ended(command.stderr(Stdio::piped()).spawn().expect("run"));
        let output = String::from_utf8_lossy(&out.stderr);
        assert_eq!(out.status.code(), Some(1), "{args:?}: {output}");
        assert!(output.contains("No space left"), "{args:?}: {output}");
    }
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_line_that_is_typed_is_sent_at_once() {
    let data = scratch_dir("typed");
    let broker = start(&data);
    client(&broker, &["topic", "create", "a"]);
    let all = || client(&broker, &["consume", "a", "--until-end"]);
    let mut command = seedlog();
    command.args(["produce", "a", "-b", &broker.address]);
    let command = command.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().expect("run");
    let _watched = watch(&process);
    let mut typed = process.stdin.take().expect("piped");
    let mut sent = String::new();
    for line in ["x y\n", "\n", "z\r\n"] {
        typed.write_all(line.as_bytes()).expect("read");
        sent += &line.replace('\r', "");
        // The test's watchdog ends this loop if the records never arrive.
        while all() != sent {}
    }
    typed.write_all(b"no end").expect("read");
    drop(typed);
    let out = process.wait_with_output().expect("ended");
    let output = String::from_utf8_lossy(&out.stderr);
    assert!(output.starts_with("4 records acknowledged"), "{output}");
    assert_eq!(all(), sent + "no end\n");
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

/// With short lines, the per-record overhead is most of a batch.
#[test]
fn many_short_lines_fit_into_their_batches() {
    let data = scratch_dir("short");
    let broker = start(&data);
    client(&broker, &["topic", "create", "short"]);
    let lines: Vec<String> = (100_000..250_000).map(|n| n.to_string()).collect();
    client_with(&broker, &["produce", "short"], lines.join("\n").as_bytes());
    assert!(all_lines(&broker, "short") == lines);
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

/// Returns a pipe that is completely full.
fn full_pipe() -> (std::io::PipeReader, std::io::PipeWriter) {
    let (reader, mut writer) = std::io::pipe().expect("a pipe");
    // The default capacity of a Linux pipe (pipe(7)).
    writer.write_all(&[b'x'; 64 << 10]).expect("taken");
    (reader, writer)
}

/// With `seedlog dev | less`, or a terminal held by Ctrl-S, nothing reads the broker's log.
#[test]
fn a_full_pipe_that_nobody_reads_stops_nothing() {
    let data = scratch_dir("full-pipe");
    let (_reader, writer) = full_pipe();
    let mut command = dev(&data);
    let mut broker = started(command.stderr(writer));
    client(&broker, &["topic", "create", "served"]);
    // These bytes are an invalid request, which the broker logs.
    let garbage = || {
        let mut stream = TcpStream::connect(&broker.address).expect("connected");
        stream.write_all(&[255; 8]).expect("sent");
        let mut rest = Vec::new();
        // The broker closes or resets the connection.
        let _ = stream.read_to_end(&mut rest);
    };
    (0..8).for_each(|_| garbage());
    for _ in 0..4 {
        client_with(&broker, &["produce", "served"], b"line");
    }
    assert_eq!(all_lines(&broker, "served").len(), 4);
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_damaged_journal_stops_the_start_with_its_name_and_is_left_alone() {
    let data = scratch_dir("damaged");
    let mut broker = start(&data);
    client(&broker, &["topic", "create", "kept"]);
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    let ring = data.join("journal/shard-0.ring");
    let mut bytes = fs::read(&ring).expect("readable");
    // Damages both copies of the file header.
    bytes[20] ^= 1;
    bytes[4096 + 20] ^= 1;
    fs::write(&ring, &bytes).expect("written");
    let output = refused(&output_of(&mut dev(&data)));
    assert!(output.contains("journal/shard-0.ring"), "{output}");
    let after = fs::read(&ring).expect("readable");
    assert!(after == bytes, "a refused journal was written to");
    fs::remove_dir_all(&data).expect("removed");
}

/// An interrupted copy, a file system repair or an unmounted disk must not be mistaken for a journal that was always
/// short.
#[test]
fn a_journal_that_is_cut_short_or_gone_stops_the_start() {
    for gone in [false, true] {
        let data = scratch_dir("cut");
        let mut broker = start(&data);
        client(&broker, &["topic", "create", "kept"]);
        client_with(&broker, &["produce", "kept"], b"line");
        assert_eq!(stop(&mut broker, "-KILL"), None);
        let journals = data.join("journal");
        let journal = journals.join("shard-0.ring");
        if gone {
            fs::remove_dir_all(&journals).expect("removed")
        } else {
            let file = fs::OpenOptions::new().write(true).open(&journal);
            file.and_then(|file| file.set_len(65_536)).expect("cut");
        }
        let output = refused(&output_of(&mut dev(&data)));
        if gone {
            assert!(output.contains("journal: no journal found"), "{output}")
        } else {
            assert!(output.contains("shard-0.ring"), "{output}");
            assert!(output.contains("its end is missing"), "{output}");
            assert_eq!(fs::metadata(&journal).expect("there").len(), 65_536);
        }
        // Every later start is refused too.
        refused(&output_of(&mut dev(&data)));
        fs::remove_dir_all(&data).expect("removed");
    }
}

#[test]
fn an_irregular_file_is_refused_without_blocking() {
    let data = scratch_dir("pipe");
    let mut broker = start(&data);
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    // The journal directory may be a mount point, and each journal may be a symbolic link.
    fs::create_dir(data.join("journal/lost+found")).expect("made");
    let (ring, elsewhere) = (data.join("journal/shard-0.ring"), data.join("elsewhere"));
    fs::rename(&ring, &elsewhere).expect("moved");
    std::os::unix::fs::symlink(&elsewhere, &ring).expect("linked");
    let mut broker = start(&data);
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    assert!(ring.is_symlink(), "it was replaced");
    // The link now dangles, as it does if its disk is not mounted.
    fs::rename(&elsewhere, data.join("unmounted")).expect("moved");
    let out = output_of(&mut dev(&data));
    let output = String::from_utf8_lossy(&out.stderr).into_owned();
    assert_eq!(out.status.code(), Some(1), "{output}");
    assert!(output.contains("is its disk mounted?"), "{output}");
    assert!(ring.is_symlink(), "it was replaced");
    fs::rename(data.join("unmounted"), &elsewhere).expect("moved");
    for name in ["journal/shard-0.ring", "local-store"] {
        fs::rename(data.join(name), data.join("aside")).expect("moved");
        let made = Command::new("mkfifo").arg(data.join(name)).status();
        assert!(made.expect("mkfifo").success());
        let out = output_of(&mut dev(&data));
        let output = String::from_utf8_lossy(&out.stderr).into_owned();
        assert_eq!(out.status.code(), Some(1), "{output}");
        assert!(output.contains("is not a regular file"), "{output}");
        fs::rename(data.join("aside"), data.join(name)).expect("moved");
    }
    for copy in ["stamp.a", "stamp.b"] {
        fs::remove_file(data.join(copy)).expect("removed");
        let made = Command::new("mkfifo").arg(data.join(copy)).status();
        assert!(made.expect("mkfifo").success());
    }
    let output = refused(&output_of(&mut dev(&data)));
    assert!(output.contains("the stamp is not a file"), "{output}");
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn lines_are_bytes_and_those_before_an_error_are_kept_and_counted() {
    let data = scratch_dir("bytes");
    let broker = start(&data);
    let mut command = seedlog();
    command.args(["produce", "bytes", "-b", &broker.address]);
    command.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().expect("run");
    let large = vec![b'x'; 20 << 20];
    let mut input = process.stdin.take().expect("piped");
    input.write_all(b"first\n\xff\xfe\n").expect("written");
    // If the pipe ended at once, the command would validate all input first and send nothing.
    operate::wait_for_output(&broker, "topic describe bytes", "end=2");
    // The command may exit before it has read everything.
    let _ = input.write_all(&[large.as_slice(), b"\nlast\n"].concat());
    drop(input);
    let out = ended(process);
    let output = String::from_utf8_lossy(&out.stderr).into_owned();
    assert_eq!(out.status.code(), Some(1), "{output}");
    assert!(output.starts_with("2 records acknowledged\n"), "{output}");
    assert!(output.contains("MESSAGE_TOO_LARGE"), "{output}");
    let mut command = seedlog();
    command.args(["consume", "bytes", "--until-end", "-b", &broker.address]);
    assert_eq!(output_of(&mut command).stdout, b"first\n\xff\xfe\n");
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

/// Consumes the whole topic, and returns its lines sorted.
fn all_lines(broker: &Broker, topic: &str) -> Vec<String> {
    let output = client(broker, &["consume", topic, "--until-end"]);
    let mut lines: Vec<String> = output.lines().map(str::to_string).collect();
    lines.sort();
    lines
}

#[test]
fn another_number_of_shards_is_only_another_start() {
    let data = scratch_dir("shards");
    let with = |shards: &str| started(dev(&data).args(["--shards", shards]));
    let mut broker = with("2");
    client(&broker, &["topic", "create", "clicks", "--partitions", "6"]);
    let lines: Vec<String> = (1000..3000).map(|n| format!("line {n}")).collect();
    let input = lines.join("\n");
    client_with(&broker, &["produce", "clicks"], input.as_bytes());
    for (shards, signal) in [("3", "-KILL"), ("1", "-TERM"), ("2", "-KILL")] {
        stop(&mut broker, signal);
        broker = with(shards);
        assert!(
            all_lines(&broker, "clicks") == lines,
            "with {shards} shards"
        );
        let journal = fs::read_dir(data.join("journal")).expect("a folder");
        let names = journal.flatten().map(|entry| entry.file_name());
        let rings = names.filter(|name| name.to_string_lossy().ends_with(".ring"));
        let rings = rings.filter(|name| name != "metadata.ring");
        assert_eq!(rings.count().to_string(), shards);
    }
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

/// The batch exceeds the usual size of a journal block, so one block must grow to hold it.
#[test]
fn a_batch_of_ten_megabytes_goes_in_and_comes_out() {
    let data = scratch_dir("megabytes");
    let mut command = seedlog();
    command.args(["dev", "--port", "0", "--shards", "1", "--data"]);
    let mut broker = started(command.arg(&data).stdin(Stdio::null()));
    let config = ["--config", "max.message.bytes=16000000"];
    client(
        &broker,
        &[&["topic", "create", "large"], &config[..]].concat(),
    );
    let line = "y".repeat(10_000_000);
    client_with(&broker, &["produce", "large"], line.as_bytes());
    client_with(&broker, &["produce", "large"], b"small");
    stop(&mut broker, "-KILL");
    let broker = started(&mut command);
    assert!(all_lines(&broker, "large") == ["small".to_string(), line]);
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

/// The broker accepts a request that is larger than its shard's whole receive budget.
#[test]
fn a_request_larger_than_the_receive_budget_is_served() {
    let data = scratch_dir("large-request");
    let mut command = dev(&data);
    let broker = started(command.args(["--shards", "16"]));
    client(&broker, &["topic", "create", "small"]);
    let topic = TopicRef {
        name: "small".into(),
        id: Uuid::ZERO,
    };
    let partitions = vec![PartitionProduce {
        index: 0,
        records: Some(Bytes::from(vec![7; 12 << 20])),
    }];
    let request = Request::Produce(ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topics: vec![TopicProduce { topic, partitions }],
        ..Default::default()
    });
    let mut stream = TcpStream::connect(&broker.address).expect("connected");
    let mut codec = Connection::new("large");
    for _ in 0..3 {
        let (_, bytes) = codec.request(&request);
        stream.write_all(&bytes).expect("taken");
        match responses(&mut stream, &mut codec, 1).remove(0) {
            Response::Produce(output) => {
                let error = output.topics[0].partitions[0].error;
                assert_eq!(error, ErrorCode::CorruptMessage);
            }
            other => panic!("{other:?}"),
        }
    }
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

/// Complete requests wait for earlier responses to drain, which never happens if the client is gone.
#[test]
fn a_client_that_closes_with_unread_responses_keeps_no_descriptor() {
    let data = scratch_dir("reset");
    let broker = start(&data);
    let scratch_dir = format!("/proc/{}/fd", broker.process.id());
    let sockets = || {
        let open = fs::read_dir(&scratch_dir).expect("it runs");
        let links = open.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
        let sockets = links.filter(|link| link.to_string_lossy().starts_with("socket"));
        sockets.count()
    };
    client(&broker, &["topic", "ls"]);
    let before = sockets();
    let mut codec = Connection::new("reset");
    for _ in 0..5 {
        let mut stream = TcpStream::connect(&broker.address).expect("connected");
        let requests = Request::Metadata(MetadataRequest::default());
        let all: Vec<Bytes> = (0..300_000).map(|_| codec.request(&requests).1).collect();
        // The broker may stop reading before the last of it.
        let _ = stream.set_write_timeout(Some(Duration::from_millis(500)));
        let _ = stream.write_all(&all.concat());
        stream.read_exact(&mut [0]).expect("answers begin");
    }
    let begun = std::time::Instant::now();
    while sockets() > before {
        assert!(begun.elapsed() < Duration::from_secs(20), "they are kept");
        std::thread::sleep(Duration::from_millis(20));
    }
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

fn fetch(topic: &str, max_wait_ms: i32) -> Request {
    let partition = PartitionFetch {
        follower: None,
        index: 0,
        current_leader_epoch: -1,
        fetch_offset: 0,
        last_fetched_epoch: -1,
        max_bytes: 32 << 20,
    };
    let topic = TopicRef {
        name: topic.into(),
        id: Uuid::ZERO,
    };
    Request::Fetch(FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        max_bytes: 32 << 20,
        session_epoch: -1,
        topics: vec![TopicFetch {
            topic,
            partitions: vec![partition],
        }],
        ..Default::default()
    })
}

/// Reads responses until there are at least `count`.
fn responses(stream: &mut TcpStream, codec: &mut Connection, count: usize) -> Vec<Response> {
    let mut found = Vec::new();
    let mut chunk = vec![0; 64 << 10];
    while found.len() < count {
        let size = stream.read(&mut chunk).expect("read");
        assert!(size > 0, "closed after {} answers", found.len());
        let chunk = Bytes::copy_from_slice(&chunk[..size]);
        let more = codec.receive(chunk).expect("understood");
        found.extend(more.into_iter().map(|(_, response)| response));
    }
    found
}

#[test]
fn a_response_holds_no_more_than_fetch_max_bytes() {
    const LINE: usize = 200_000;
    let data = scratch_dir("fetch-max");
    // A response ends where the segment does, and at most 8 of these 36 MB stay in the journal. One shard has the whole
    // pool.
    let start = |settings: &str| {
        let mut command = dev_with_journal(&data, "8MiB");
        command.args(words("--journal-max-bytes 8MiB --shards 1"));
        started(command.args(settings.split_whitespace()))
    };
    let mut broker = start("");
    let lines = [vec![b'x'; LINE], vec![b'\n']].concat().repeat(180);
    client_with(&broker, &["produce", "large"], &lines);
    for (settings, most) in [("", 8 << 20), ("--config fetch.max.bytes=20MB", 20_000_000)] {
        assert_eq!(stop(&mut broker, "-TERM"), Some(0));
        broker = start(settings);
        let Response::Fetch(response) = call(&broker, &fetch("large", 10_000)) else {
            panic!("another answer");
        };
        let bytes = response.topics[0].partitions[0].bytes();
        // A batch has 1 MiB at most.
        assert!((most - (2 << 20)..=most).contains(&bytes), "{bytes}");
    }
    drop(broker);
    let out = output_of(dev(&data).args(["--config", "fetch.max.bytes=1023"]));
    let printed = String::from_utf8_lossy(&out.stderr);
    assert_eq!(out.status.code(), Some(2), "{printed}");
    assert!(printed.contains("from 1024 to 57671680"), "{printed}");
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_shutdown_completes_waiting_fetches() {
    let data = scratch_dir("parked");
    let mut broker = start(&data);
    client(&broker, &["topic", "create", "empty"]);
    let mut stream = TcpStream::connect(&broker.address).expect("connected");
    let mut codec = Connection::new("test");
    // Send both in one write. Once the first has its response, the second has been decoded too, and waits.
    let first = codec
        .request(&Request::Metadata(MetadataRequest::default()))
        .1;
    let second = codec.request(&fetch("empty", 600_000)).1;
    stream.write_all(&[first, second].concat()).expect("sent");
    responses(&mut stream, &mut codec, 1);
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    let response = responses(&mut stream, &mut codec, 1);
    assert!(matches!(&response[0], Response::Fetch(fetch) if fetch.topics.len() == 1));
    fs::remove_dir_all(&data).expect("removed");
}

/// `printf ... | nc -N` closes its sending side. A waiting fetch then returns empty.
#[test]
fn a_half_closed_client_gets_its_responses_and_is_then_closed() {
    let data = scratch_dir("half-closed");
    let broker = start(&data);
    client(&broker, &["topic", "create", "empty"]);
    let mut stream = TcpStream::connect(&broker.address).expect("connected");
    let mut codec = Connection::new("test");
    let first = codec.request(&fetch("empty", 600_000)).1;
    let second = codec
        .request(&Request::Metadata(MetadataRequest::default()))
        .1;
    stream.write_all(&[first, second].concat()).expect("sent");
    stream.shutdown(std::net::Shutdown::Write).expect("ended");
    let responses = responses(&mut stream, &mut codec, 2);
    assert!(matches!(&responses[0], Response::Fetch(fetch) if fetch.topics.len() == 1));
    assert!(matches!(&responses[1], Response::Metadata(_)));
    assert_eq!(stream.read(&mut [0]).expect("closed in order"), 0);
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

/// As on a full disk, a shard has a write that never completes.
#[test]
fn a_stop_that_the_disk_holds_up_ends_all_the_same() {
    let data = scratch_dir("held-up");
    let mut command = dev(&data);
    command.args(["--disk-bytes-per-second", "1", "--stop-max-seconds", "1"]);
    let mut process = command.stderr(Stdio::piped()).spawn().expect("started");
    let watched = watch(&process);
    // The disk threads have started, so the signal handlers are already installed.
    let has_begun = || fs::read_dir(data.join("journal")).is_ok_and(|mut it| it.next().is_some());
    while !has_begun() {
        assert_eq!(process.try_wait().expect("asked"), None, "it has ended");
        std::thread::yield_now();
    }
    send_to(&process, "-TERM");
    drop(watched);
    let output = failed(&ended(process));
    assert!(
        output.contains("clean shutdown did not finish within 1 s"),
        "{output}"
    );
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_journal_larger_than_memory_stops_the_start() {
    let data = scratch_dir("huge");
    let mut broker = start(&data);
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    let journal = data.join("journal/shard-0.ring");
    let file = fs::OpenOptions::new().write(true).open(&journal);
    file.and_then(|file| file.set_len(1 << 43)).expect("grown");
    for command in [&mut dev(&data), seedlog().arg("check").arg(&data)] {
        let output = failed(&output_of(command));
        assert!(output.contains("shard-0.ring: cannot be read"), "{output}");
    }
    let blocks = std::os::unix::fs::MetadataExt::blocks(&fs::metadata(&journal).expect("there"));
    fs::remove_dir_all(&data).expect("removed");
    assert!(blocks * 512 < 1 << 30, "the start has filled the disk");
}

#[test]
fn a_second_signal_stops_at_once() {
    let data = scratch_dir("twice");
    // The journal is so large that write-behind, which starts at a sixteenth of it, does not run. A response would
    // otherwise end where the segments do.
    let mut command = dev_with_journal(&data, "671088640");
    // One shard has the whole fetch pool, and a response may take a quarter of it.
    command.args(["--shards", "1", "--journal-max-bytes", "671088640"]);
    command.args(["--config", "fetch.max.bytes=57671680"]);
    let mut broker = started(command.stderr(Stdio::piped()));
    client(&broker, &["topic", "create", "large"]);
    let line = "x".repeat(100_000);
    let input = vec![line; 300].join("\n");
    client_with(&broker, &["produce", "large"], input.as_bytes());
    // This client fetches more than the socket buffers hold, and reads only the response's size.
    let mut stream = TcpStream::connect(&broker.address).expect("connected");
    let (_, frame) = Connection::new("test").request(&fetch("large", 1000));
    stream.write_all(&frame).expect("sent");
    let mut size = [0; 4];
    stream.read_exact(&mut size).expect("an answer begins");
    assert!(i32::from_be_bytes(size) > 20 << 20);
    send(&broker, "-TERM");
    cluster::logged(&mut broker.process, "stopping; send the signal again");
    assert_eq!(stop(&mut broker, "-INT"), Some(130));
    fs::remove_dir_all(&data).expect("removed");
}
