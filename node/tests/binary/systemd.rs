//! Tests of the messages that a broker sends to systemd. The tests own the socket in its place.

use std::fs;
use std::net::TcpStream;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::Stdio;

use crate::cluster::{logged, member};
use crate::process::*;

/// Skips mere changes of the status up to a message with these words, and returns that message.
fn next_with(socket: &UnixDatagram, words: &str) -> String {
    socket.set_read_timeout(Some(PROCESS_TIMEOUT)).expect("set");
    loop {
        let mut bytes = [0; 4096];
        let size = socket.recv(&mut bytes).expect(words);
        let message = String::from_utf8_lossy(&bytes[..size]).into_owned();
        if message.contains(words) {
            return message;
        }
        assert!(
            message.starts_with("STATUS=") && message.lines().count() == 1,
            "{message}"
        );
    }
}

#[test]
fn a_node_reports_whom_it_waits_for_and_is_ready_only_once_it_serves() {
    let data = scratch_dir("notify");
    fs::create_dir(&data).expect("made");
    let socket = UnixDatagram::bind(data.join("socket")).expect("bound");
    let flags = "--cluster-id test --format-if-empty --shards 1";
    let command = |id: usize| member(&data.join(id.to_string()), 8650, id, flags);
    let notifying = || spawned(command(1).env("NOTIFY_SOCKET", data.join("socket")));

    let mut first = notifying();
    next_with(&socket, "waits for broker 2");
    assert_eq!(stop(&mut first, "-TERM"), Some(0));
    next_with(&socket, "STOPPING=1\n");

    let mut first = notifying();
    next_with(&socket, "waits for broker 2");
    let others = [2, 3].map(|id| spawned(&mut command(id)));
    let message = next_with(&socket, "READY=1\n");
    let address = message
        .split_once("STATUS=listening on ")
        .expect(&message)
        .1;
    TcpStream::connect(address.trim_end()).expect("the broker listens");
    assert_eq!(stop(&mut first, "-TERM"), Some(0));
    next_with(&socket, "STOPPING=1\n");
    drop(others);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
#[cfg_attr(feature = "portable", ignore = "only Linux has abstract sockets")]
fn several_brokers_of_one_process_are_ready_together_on_an_abstract_socket() {
    let (data, name) = (
        scratch_dir("notify-dev"),
        format!("seedlog-test-{}", std::process::id()),
    );
    let address = SocketAddr::from_abstract_name(&name).expect("a name");
    let socket = UnixDatagram::bind_addr(&address).expect("bound");
    let brokers = spawned(
        dev(&data)
            .args(["--brokers", "3"])
            .env("NOTIFY_SOCKET", format!("@{name}")),
    );
    assert_eq!(
        next_with(&socket, "READY=1\n")
            .matches("127.0.0.1:")
            .count(),
        3
    );
    drop(brokers);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_missing_socket_costs_only_a_warning() {
    let data = scratch_dir("notify-missing");
    let mut broker = started(
        dev(&data)
            .env("NOTIFY_SOCKET", data.join("none"))
            .stderr(Stdio::piped()),
    );
    assert!(logged(&mut broker.process, "cannot notify systemd").contains("No such file"));
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    fs::remove_dir_all(&data).expect("removed");
}
