//! The fuzz target for frames between brokers. `sim/src/cluster/tests/hostile.rs` tests how a shard handles the values.

use bytes::Bytes;
use seedlog_core::codec::Wire;

use crate::peer::{HEADER_LEN, HELLO_BYTES_MAX, Hello, decode, encode, frame_len, framed};

/// Decodes the input as a hello and as a datagram: once as a frame, and once as the body of a well-formed frame.
pub fn peer_frames(input: &[u8]) {
    if let Some(Ok(len)) = input
        .first_chunk()
        .map(|header| frame_len(header, HELLO_BYTES_MAX))
    {
        assert!((HEADER_LEN..=HELLO_BYTES_MAX).contains(&len));
    }
    for frame in [
        input.to_vec(),
        framed(|writer| input.iter().for_each(|it| it.write(writer))).concat(),
    ]
    .map(Bytes::from)
    {
        if let Ok(hello) = Hello::decode(frame.clone()) {
            let _ = hello.mismatch(&hello);
            assert_eq!(Hello::decode(hello.encode()), Ok(hello));
        }
        if let Ok(datagram) = decode(frame) {
            assert_eq!(decode(encode(&datagram).concat().into()), Ok(datagram));
        }
    }
}
