//! Tests the frames between brokers: round trips, and malformed bytes.

use bytes::Bytes;
use proptest::prelude::*;
use seedlog_core::codec::Malformed;
use seedlog_core::contract::peer::*;
use seedlog_core::ids::{NodeId, Uuid};
use seedlog_net::peer::{HEADER_LEN, Hello, VERSION, decode, encode, frame_len};

fn datagram(message: PeerMessage) -> Datagram {
    let address = |node, shard| Address {
        node: NodeId(node),
        incarnation: 77,
        shard,
    };
    Datagram {
        from: address(1, 3),
        to: address(2, QUORUM_SHARD),
        message,
    }
}

fn pulled(batch: Bytes) -> PeerMessage {
    PeerMessage::Pulled(Pulled {
        continuations: vec![Continuation {
            batches: vec![batch],
            ..Continuation::default()
        }],
        watermarks: vec![LeaderWatermark::default(); 2],
        ..Pulled::default()
    })
}

fn one_of_each_kind() -> [Datagram; 7] {
    let forwarded = Forwarded {
        body: "body".into(),
        ..Forwarded::default()
    };
    [
        PeerMessage::Status(Status::default()),
        PeerMessage::Leaving(Leaving { sequence: 9 }),
        PeerMessage::Request(forwarded.clone()),
        PeerMessage::Response(forwarded),
        PeerMessage::AlterIsr(AlterIsr {
            changes: vec![IsrChange::default()],
        }),
        PeerMessage::Pull(Pull {
            positions: vec![LogPosition::default()],
            ..Pull::default()
        }),
        pulled(vec![5; 600].into()),
    ]
    .map(datagram)
}

/// Builds a frame with a valid header around any body.
fn sealed(body: &[u8]) -> Bytes {
    let len = body.len() as u32 + 6;
    let crc = crc32c::crc32c(body);
    [
        &len.to_be_bytes()[..],
        &VERSION.to_be_bytes(),
        &crc.to_be_bytes(),
        body,
    ]
    .concat()
    .into()
}

#[test]
fn a_frame_comes_back_whole_and_with_no_bit_changed() {
    for datagram in one_of_each_kind() {
        let frame = encode(&datagram).concat();
        assert_eq!(sealed(&frame[HEADER_LEN..]), frame);
        assert_eq!(decode(frame.clone().into()), Ok(datagram));
        for bit in 0..frame.len() * 8 {
            let mut changed = frame.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(changed.into()).is_err(), "{bit}");
        }
        for cut in 0..frame.len() {
            assert!(decode(frame[..cut].to_vec().into()).is_err(), "{cut}");
            assert!(
                decode(sealed(&frame[HEADER_LEN.min(cut)..cut])).is_err(),
                "{cut}"
            );
        }
        let longer = sealed(&[&frame[HEADER_LEN..], &[0]].concat());
        assert_eq!(decode(longer), Err(Malformed("bytes follow the message")));
    }
}

#[test]
fn batches_are_not_copied_on_the_way_out() {
    let batch = Bytes::from(vec![5; 4096]);
    let pieces = encode(&datagram(pulled(batch.clone())));
    assert!(pieces.iter().any(|piece| piece.as_ptr() == batch.as_ptr()));
}

#[test]
fn lengths_are_not_believed() {
    let head = |len| [0, 0, 0, len, 0, VERSION as u8, 0, 0, 0, 0];
    let told = [5, 6, 96, 97].map(|len| frame_len(&head(len), 100).ok());
    assert_eq!(told, [None, Some(10), Some(100), None]);
    let frame = encode(&datagram(PeerMessage::AlterIsr(AlterIsr::default()))).concat();
    let billions = [
        &frame[HEADER_LEN..frame.len() - 2],
        &[0xff, 0xff, 0xff, 0xff, 7, 0],
    ];
    assert_eq!(
        decode(sealed(&billions.concat())),
        Err(Malformed("the message is truncated"))
    );
}

#[test]
fn each_mismatch_of_two_hellos_is_named() {
    let hello = |from, to| Hello {
        voters: [1, 2, 3].map(NodeId).into(),
        from: NodeId(from),
        to: NodeId(to),
        ..Hello::default()
    };
    assert_eq!(hello(1, 2).mismatch(&hello(2, 1)), None);
    for (theirs, words) in [
        (
            Hello {
                cluster: Uuid([1; 16]),
                ..hello(2, 1)
            },
            "cluster id",
        ),
        (
            Hello {
                voters: vec![NodeId(2)],
                ..hello(2, 1)
            },
            "voters are [2]",
        ),
        (
            Hello {
                has_key: true,
                ..hello(2, 1)
            },
            "cluster key",
        ),
        (hello(1, 1), "no peer"),
        (hello(4, 1), "no peer"),
        (hello(3, 1), "not broker 2"),
        (hello(2, 3), "looks for broker 3"),
    ] {
        let theirs = Hello::decode(theirs.encode()).expect("a hello");
        let why = hello(1, 2).mismatch(&theirs).expect(words);
        assert!(why.contains(words), "{why}");
    }
}

proptest! {
    #[test]
    fn hostile_bytes_under_a_good_checksum_are_refused_or_a_datagram(
        kind in 0..7usize,
        edits in prop::collection::vec(any::<(usize, u8)>(), 1..6),
    ) {
        let mut body = encode(&one_of_each_kind()[kind]).concat().split_off(HEADER_LEN);
        let len = body.len();
        edits.into_iter().for_each(|(at, byte)| body[at % len] = byte);
        if let Ok(datagram) = decode(sealed(&body)) {
            prop_assert_eq!(decode(encode(&datagram).concat().into()), Ok(datagram));
        }
    }
}
