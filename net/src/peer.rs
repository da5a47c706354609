//! The framing between brokers, and the handshake that opens a connection.
//!
//! | bytes | field |
//! |---|---|
//! | 4 | the length of the rest |
//! | 2 | [`VERSION`] |
//! | 4 | the CRC-32C of the body |
//! | the rest | the body in the codec's flexible form: a [`Hello`] in the first frame, then a [`Datagram`] |
//!
//! A tagged field can be added without a new version.

#[doc(hidden)]
pub use crate::legacy::peer::*;
use bytes::{Buf, BufMut, Bytes};
use seedlog_core::codec::{Form, Malformed, Reader, Wire, Writer};
use seedlog_core::config::Config;
use seedlog_core::contract::peer::Datagram;
use seedlog_core::ids::{NodeId, Uuid};
use seedlog_core::schema;

/// The one version that this build speaks.
pub const VERSION: i16 = 1;
/// Bytes of a frame before its body.
pub const HEADER_LEN: usize = 10;
/// Bytes of a [`Hello`]'s frame at most.
pub const HELLO_BYTES_MAX: usize = 1024;
const LENGTH_LEN: usize = 4;

/// Bytes of a frame at most: the largest batch, and what an answer may hold beside it. However large the journal, no
/// client can send a batch of half a GiB.
pub fn frame_bytes_max(config: &Config) -> usize {
    config.batch_bytes_max().min(512 << 20) as usize + (32 << 20)
}

/// Bytes of the whole frame that begins so.
///
/// # Errors
/// If it is of another version, or has more than `most`.
pub fn frame_len(head: &[u8; HEADER_LEN], most: usize) -> Result<usize, Malformed> {
    let mut head = &head[..];
    let len = (head.get_u32() as usize).saturating_add(LENGTH_LEN);
    match len {
        _ if head.get_i16() != VERSION => Err(Malformed(
            "it speaks another protocol, or another version of it",
        )),
        ..HEADER_LEN => Err(Malformed("a frame is shorter than its header")),
        _ if len > most => Err(Malformed("a frame exceeds this broker's size limit")),
        _ => Ok(len),
    }
}

/// A frame, as pieces to be sent one after the other. Record batches are not copied.
pub fn encode(datagram: &Datagram) -> Vec<Bytes> {
    framed(|writer| datagram.write(writer))
}

/// The datagram in one whole frame. It takes a few times the frame's bytes at most, whatever its lengths say.
///
/// # Errors
/// If these bytes are anything else.
pub fn decode(frame: Bytes) -> Result<Datagram, Malformed> {
    unframed(frame, Datagram::read)
}

pub(crate) fn framed(write: impl FnOnce(&mut Writer)) -> Vec<Bytes> {
    let mut writer = Writer::new(VERSION, Form::Flexible);
    write(&mut writer);
    let mut pieces = writer.finish();
    let len = HEADER_LEN - LENGTH_LEN + pieces.iter().map(Bytes::len).sum::<usize>();
    let mut head = Vec::with_capacity(HEADER_LEN);
    // No receiver takes the largest length.
    head.put_u32(u32::try_from(len).unwrap_or(u32::MAX));
    head.put_i16(VERSION);
    head.put_u32((pieces.iter()).fold(0, |crc, piece| crc32c::crc32c_append(crc, piece)));
    pieces.insert(0, head.into());
    pieces
}

fn unframed<T>(
    mut frame: Bytes,
    read: impl FnOnce(&mut Reader) -> Result<T, Malformed>,
) -> Result<T, Malformed> {
    const UNEVEN: Malformed = Malformed("a frame's length is wrong");
    if frame_len(frame.first_chunk().ok_or(UNEVEN)?, usize::MAX)? != frame.len() {
        return Err(UNEVEN);
    }
    frame.advance(HEADER_LEN - size_of::<u32>());
    if frame.get_u32() != crc32c::crc32c(&frame) {
        return Err(Malformed("a frame's checksum is wrong"));
    }
    let mut reader = Reader::new(frame, VERSION, Form::Flexible);
    let message = read(&mut reader)?;
    match reader.remaining() {
        0 => Ok(message),
        _ => Err(Malformed("bytes follow the message")),
    }
}

schema! {
    /// What each end of a connection says first, the dialer before the listener.
    pub struct Hello {
        /// Its cluster.
        cluster: Uuid;
        /// Its `--voters`, in rising order. A build of level 1 has no other peers.
        voters: Vec<NodeId>;
        /// Who speaks.
        from: NodeId;
        /// Whom it takes the other end for.
        to: NodeId;
        /// The connection is for datagrams that are [`Datagram::is_bulk`].
        is_bulk: bool;
        /// It has a cluster key.
        has_key: bool;
        /// Drawn for this connection, so that a proof of the key is good for no other.
        challenge: Uuid;
        /// Where it listens for peers; empty from a build of level 1.
        address: String, tag(0);
        /// It offers TLS. If both ends do, the TLS handshake follows the two hellos.
        offers_tls: bool, tag(1);
        /// The most bulk connections that it accepts from one peer. It is 0 from a build that always has one.
        bulk_links: u16, tag(2);
        /// The shard that is to read this bulk connection.
        shard: u16, tag(3);
    }
}

impl Hello {
    /// Its frame.
    pub fn encode(&self) -> Bytes {
        framed(|writer| self.write(writer)).concat().into()
    }

    /// The one in a whole frame.
    ///
    /// # Errors
    /// If these bytes are anything else.
    pub fn decode(frame: Bytes) -> Result<Hello, Malformed> {
        unframed(frame, Hello::read)
    }

    /// Why who said this cannot work with who said `theirs`, for an operator.
    pub fn mismatch(&self, theirs: &Hello) -> Option<String> {
        let ids = |it: &Hello| Vec::from_iter(it.voters.iter().map(|node| node.0));
        let (me, other) = (self.from.0, theirs.from.0);
        Some(if theirs.cluster != self.cluster {
            let (theirs, ours) = (theirs.cluster.to_base64(), self.cluster.to_base64());
            format!("its cluster id is {theirs}, and this broker's {ours}")
        } else if theirs.address.is_empty() && theirs.voters != self.voters {
            format!(
                "its voters are {:?}, and this broker's {:?}",
                ids(theirs),
                ids(self)
            )
        } else if other == me
            || other < 0
            || (theirs.address.is_empty() && !self.voters.contains(&theirs.from))
        {
            format!("it is broker {other}, which is no peer of broker {me}: each node needs an id of its own")
        } else if theirs.from != self.to {
            format!("it is broker {other}, not broker {}", self.to.0)
        } else if theirs.to != self.from {
            format!(
                "it looks for broker {}, and this is broker {me}",
                theirs.to.0
            )
        } else if theirs.has_key != self.has_key {
            "only one of the two has a cluster key".into()
        } else {
            return None;
        })
    }
}
