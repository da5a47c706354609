//! Writes the seed inputs of the fuzz targets, one valid message per API, version and direction: `cargo run -p
//! seedlog-net --example fuzz_requests -- FOLDER`.

#![allow(
    clippy::disallowed_methods,
    reason = "a tool of the fuzzers writes its files"
)]

use std::fs;
use std::path::{Path, PathBuf};

use seedlog_core::api::table::{APIS, CORE_APIS};
use seedlog_core::batch::{BatchSpec, build_batch};
use seedlog_core::contract::peer::*;
use seedlog_net::peer;

#[path = "../tests/oracle/generated.rs"]
mod generated;

fn write(folder: &Path, name: &str, input: &[u8]) {
    fs::create_dir_all(folder).expect("a folder");
    fs::write(folder.join(name), input).expect("a file");
}

/// The body of a hello, and of datagrams with one item in each list.
fn peer_frames(folder: &Path) {
    fn one<T: Default>() -> Vec<T> {
        vec![T::default()]
    }
    let batches = vec![bytes::Bytes::from_static(b"batches")];
    let continuations = vec![Continuation {
        batches: batches.clone(),
        ..Continuation::default()
    }];
    let progress = vec![Progress {
        is_unfit: true,
        cleaned_to: 1,
        ..Progress::default()
    }];
    let messages = [
        PeerMessage::Status(Default::default()),
        PeerMessage::Leaving(Default::default()),
        PeerMessage::Request(Default::default()),
        PeerMessage::AlterIsr(AlterIsr { changes: one() }),
        PeerMessage::Pull(Pull {
            positions: one(),
            progress,
            ..Pull::default()
        }),
        PeerMessage::Pulled(Pulled {
            continuations,
            watermarks: one(),
            ..Pulled::default()
        }),
        PeerMessage::CopyWanted(Default::default()),
        PeerMessage::Copied(Copied {
            batches,
            ..Copied::default()
        }),
    ];
    for (number, message) in messages.into_iter().enumerate() {
        let (from, to) = Default::default();
        let frame = peer::encode(&Datagram { from, to, message }).concat();
        write(
            folder,
            &format!("datagram-{number}"),
            &frame[peer::HEADER_LEN..],
        );
    }
    let hello = peer::Hello::default().encode();
    write(folder, "hello", &hello[peer::HEADER_LEN..]);
    write(folder, "frame", &hello);
}

fn main() {
    let folder = PathBuf::from(std::env::args().nth(1).expect("a folder"));
    for (api, version) in generated::versions(&APIS) {
        let name = format!("{}-{version}", api.name);
        let put = |target, head: &[u8], rest: &[u8]| {
            write(&folder.join(target), &name, &[head, rest].concat())
        };
        let at = APIS.iter().position(|it| it == api).expect("an API") as u8;
        let byte = (version - api.min) as u8;
        // From the client id on.
        let request = generated::request(api, version).slice(12..);
        put("requests", &[at, byte], &request);
        put(
            "server_connection",
            &[0, 2, 1, 9, at, version as u8, request.len() as u8],
            &request,
        );
        if let Some(entry) = CORE_APIS.iter().position(|it| it == api) {
            let answer = generated::response(api, version).slice(8..);
            put("responses", &[entry as u8, byte], &answer);
            put(
                "client_connection",
                &[0, at, byte, 2, 1, 9, 1, 0, answer.len() as u8],
                &answer,
            );
        }
    }
    peer_frames(&folder.join("peer_frames"));
    let batch = build_batch(BatchSpec::plain(70), &[(Some(b"k"), b"v"), (None, b"w")]);
    write(
        &folder.join("responses"),
        "records",
        &[&[0xff], &batch[..]].concat(),
    );
}
