//! Tests that an idle broker returns memory to the system.

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use crate::process::*;

const MIB: usize = 1 << 20;

/// Returns the broker's resident anonymous memory in bytes. A broker that the watchdog has killed has none, which ends
/// the caller's wait.
fn resident(broker: &Broker) -> usize {
    let status = fs::read_to_string(format!("/proc/{}/status", broker.process.id()));
    let status = status.expect("a process");
    let line = status.lines().find_map(|it| it.strip_prefix("RssAnon:"));
    let kib = line.expect("it still runs").trim_end_matches("kB").trim();
    kib.parse::<usize>().expect("a number") << 10
}

fn wait_until(broker: &Broker, holds: impl Fn(usize) -> bool) {
    while !holds(resident(broker)) {
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn an_idle_broker_gives_back_what_a_request_took() {
    let data = scratch_dir("purged");
    let broker = started(dev(&data).env_remove("MIMALLOC_PURGE_DELAY"));
    let idle = resident(&broker);
    let mut stream = TcpStream::connect(&broker.address).expect("connected");
    // A request that never ends.
    let size = (60 * MIB) as u32;
    stream.write_all(&size.to_be_bytes()).expect("sent");
    stream.write_all(&vec![0; 50 * MIB]).expect("sent");
    wait_until(&broker, |now| now > idle + 40 * MIB);
    drop(stream);
    wait_until(&broker, |now| now < idle + 20 * MIB);
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}
