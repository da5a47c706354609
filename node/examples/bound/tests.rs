//! Tests that the bound really stores and verifies batches. A bound that skipped part of the work would be meaningless.

use std::path::PathBuf;

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::batch::{build_batch, verify, BatchSpec};
use seedlog_net::client::Connection;

use super::*;

/// Sends a request. Returns `None` if the connection closes before the response.
fn call(mut server: &TcpStream, request: &Request) -> Option<Response> {
    let (mut codec, mut chunk) = (Connection::new("test"), vec![0; 1 << 16]);
    for (key, version) in wire::OFFERED {
        codec.set_version(key, version);
    }
    server.write_all(&codec.request(request).1).expect("sent");
    loop {
        let size = server.read(&mut chunk).ok().filter(|it| *it > 0)?;
        let responses = codec.receive(chunk[..size].to_vec().into());
        if let Some((_, response)) = responses.expect("sound").pop() {
            return Some(response);
        }
    }
}

fn topic() -> TopicRef {
    TopicRef {
        name: "t".into(),
        ..Default::default()
    }
}

fn is_taken(server: &TcpStream, batch: Bytes) -> bool {
    let partition = PartitionProduce {
        records: Some(batch),
        ..Default::default()
    };
    let topics = vec![TopicProduce::new(topic(), vec![partition])];
    call(
        server,
        &Request::Produce(ProduceRequest {
            topics,
            acks: -1,
            ..Default::default()
        }),
    )
    .is_some()
}

/// The offset of each batch that a Fetch brings, and a byte of its values.
fn fetched(server: &TcpStream, fetch_offset: i64) -> Option<Vec<(i64, u8)>> {
    let partition = PartitionFetch {
        fetch_offset,
        ..Default::default()
    };
    let topics = vec![TopicFetch::new(topic(), vec![partition])];
    let Response::Fetch(response) = call(
        server,
        &Request::Fetch(FetchRequest {
            topics,
            ..Default::default()
        }),
    )?
    else {
        panic!("another answer");
    };
    let records = response.topics[0].partitions[0].records.concat();
    let batches = seedlog_net::records::batches(records.into()).expect("whole");
    Some(Vec::from_iter(batches.iter().map(|(_, it)| {
        (verify(it).expect("sound").base_offset, it[100])
    })))
}

fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bound");
    let address = listener.local_addr().expect("bound");
    (listener, address)
}

/// Runs the log on a thread. Returns its address and its data directory.
fn start(role: Role) -> (SocketAddr, PathBuf) {
    let (listener, address) = listen();
    // The temporary directory may not support direct I/O.
    let binary = std::env::current_exe().expect("known");
    let dir = binary.with_extension(format!("{}-{}", std::process::id(), address.port()));
    let own = dir.clone();
    std::thread::spawn(move || run(&listener, &own, role, Shared::default()));
    (address, dir)
}

fn connect(address: SocketAddr) -> TcpStream {
    TcpStream::connect(address).expect("connected")
}

fn batch(byte: u8, size: usize) -> Bytes {
    build_batch(BatchSpec::plain(2), &[(None, &vec![byte; size][..]); 2])
}

#[test]
fn batches_go_to_the_disk_and_back_only_if_they_are_sound() {
    let (address, dir) = start(Role::Alone);
    let (server, second) = (connect(address), connect(address));
    // Two for the ring, more than there are appenders, and one that is larger than a share.
    for (nth, size) in (0..).zip([99, 99, 5_000, 5_000, 5_000, 5_000, 5_000, 600_000]) {
        assert!(is_taken(&server, batch(nth, size)));
    }
    for (offset, wanted) in [(0, 0..7), (3, 1..7), (4, 2..7), (14, 7..8)] {
        let wanted = Vec::from_iter(wanted.map(|nth| (2 * i64::from(nth), nth)));
        assert_eq!(fetched(&server, offset), Some(wanted));
    }
    let mut damaged = batch(9, 99).to_vec();
    damaged[100] = 0;
    assert!(!is_taken(&second, damaged.into()));
    let file = File::options().write(true).open(dir.join("0.0"));
    file.and_then(|it| it.write_all_at(&[0], 1_000))
        .expect("written");
    assert_eq!(fetched(&server, 0), None);
    std::fs::remove_dir_all(&dir).expect("removed");
}

/// A follower that reads one frame, and then either acknowledges it or hangs up.
fn scripted_follower(acknowledges: bool) -> SocketAddr {
    let (listener, address) = listen();
    std::thread::spawn(move || {
        let (mut leader, mut length) = (listener.accept()?.0, [0; 4]);
        leader.read_exact(&mut length)?;
        leader.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize])?;
        if acknowledges {
            leader.write_all(&replication::SYNCED)?;
        }
        io::Result::Ok(())
    });
    address
}

#[test]
fn the_leader_responds_only_when_both_followers_have_acknowledged() {
    for acknowledges in [[true, true], [true, false], [false, true]] {
        let (address, dir) = start(Role::Leader(acknowledges.map(scripted_follower)));
        let responds = is_taken(&connect(address), batch(1, 99));
        std::fs::remove_dir_all(dir).expect("removed");
        assert_eq!(responds, acknowledges == [true, true], "{acknowledges:?}");
    }
}

#[test]
fn acknowledged_batches_are_in_the_files_of_all_three_replicas() {
    let (first, second) = (start(Role::Follower), start(Role::Follower));
    let leader = start(Role::Leader([first.0, second.0]));
    let server = connect(leader.0);
    // The second batch takes several reads.
    let batches = [batch(1, 99), batch(2, 300_000), batch(3, 99)];
    for batch in &batches {
        assert!(is_taken(&server, batch.clone()));
    }
    for (_, dir) in [leader, first, second] {
        let journal = std::fs::read(dir.join("0.journal")).expect("read");
        std::fs::remove_dir_all(dir).expect("removed");
        for batch in &batches {
            assert!(journal.windows(batch.len()).any(|it| it == batch));
        }
    }
}
