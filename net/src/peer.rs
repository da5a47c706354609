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
/// The bytes of a frame before its body.
pub const HEADER_LEN: usize = 10;
/// The most bytes in a [`Hello`]'s frame.
pub const HELLO_BYTES_MAX: usize = 1024;
const LENGTH_LEN: usize = 4;

/// Returns the most bytes in a frame: the largest batch, plus the rest of a response. However large the journal is, no
/// client can send a batch of half a GiB.
pub fn frame_bytes_max(config: &Config) -> usize {
    config.batch_bytes_max().min(512 << 20) as usize + (32 << 20)
}

/// Returns the length in bytes of the whole frame that has this header.
///
/// # Errors
/// If the frame has another version, is shorter than its header, or has more than `most` bytes.
pub fn frame_len(header: &[u8; HEADER_LEN], most: usize) -> Result<usize, Malformed> {
    let mut header = &header[..];
    let len = (header.get_u32() as usize).saturating_add(LENGTH_LEN);
    match len {
        _ if header.get_i16() != VERSION => Err(Malformed(
            "it speaks another protocol, or another version of it",
        )),
        ..HEADER_LEN => Err(Malformed("a frame is shorter than its header")),
        _ if len > most => Err(Malformed("a frame exceeds this broker's size limit")),
        _ => Ok(len),
    }
}

/// Encodes a datagram as one frame, in pieces to be sent in order. Record batches are not copied.
pub fn encode(datagram: &Datagram) -> Vec<Bytes> {
    framed(|writer| datagram.write(writer))
}

/// Decodes one complete frame. The datagram takes at most a few times the frame's memory, whatever its lengths claim.
///
/// # Errors
/// If the bytes are not exactly one valid frame with a datagram.
pub fn decode(frame: Bytes) -> Result<Datagram, Malformed> {
    unframed(frame, Datagram::read)
}

pub(crate) fn framed(write: impl FnOnce(&mut Writer)) -> Vec<Bytes> {
    let mut writer = Writer::new(VERSION, Form::Flexible);
    write(&mut writer);
    let mut pieces = writer.finish();
    let len = HEADER_LEN - LENGTH_LEN + pieces.iter().map(Bytes::len).sum::<usize>();
    let mut header = Vec::with_capacity(HEADER_LEN);
    // A length that overflows becomes the maximum, which every receiver refuses.
    header.put_u32(u32::try_from(len).unwrap_or(u32::MAX));
    header.put_i16(VERSION);
    header.put_u32((pieces.iter()).fold(0, |crc, piece| crc32c::crc32c_append(crc, piece)));
    pieces.insert(0, header.into());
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
    /// The first message from each end of a connection. The dialer sends its hello before the listener does.
    pub struct Hello {
        /// The sender's cluster id.
        cluster: Uuid;
        /// The sender's `--voters`, sorted. A build of feature level 1 has no other peers.
        voters: Vec<NodeId>;
        /// The sender's node id.
        from: NodeId;
        /// The node id that the sender expects at the other end.
        to: NodeId;
        /// Whether the connection is for datagrams that are [`Datagram::is_bulk`].
        is_bulk: bool;
        /// Whether the sender has a cluster key.
        has_key: bool;
        /// A random nonce, so that a proof of the cluster key is valid only on this connection.
        challenge: Uuid;
        /// The address at which the sender listens for peers. A build of feature level 1 leaves it empty.
        address: String, tag(0);
        /// Whether the sender offers TLS. If both ends do, the TLS handshake follows the two hellos.
        offers_tls: bool, tag(1);
        /// The most bulk connections that the sender accepts from one peer. It is 0 from a build that always has one.
        bulk_links: u16, tag(2);
        /// The shard that is to read this bulk connection.
        shard: u16, tag(3);
    }
}

impl Hello {
    /// Encodes the hello as one frame.
    pub fn encode(&self) -> Bytes {
        framed(|writer| self.write(writer)).concat().into()
    }

    /// Decodes a hello from one complete frame.
    ///
    /// # Errors
    /// If the bytes are not exactly one valid frame with a hello.
    pub fn decode(frame: Bytes) -> Result<Hello, Malformed> {
        unframed(frame, Hello::read)
    }

    /// Explains to an operator why this broker cannot work with the sender of `theirs`. Returns `None` if it can.
    pub fn mismatch(&self, theirs: &Hello) -> Option<String> {
        let ids = |it: &Hello| Vec::from_iter(it.voters.iter().map(|node| node.0));
        let me = self.from.0;
        let other = theirs.from.0;
        Some(if theirs.cluster != self.cluster {
            let theirs = theirs.cluster.to_base64();
            let ours = self.cluster.to_base64();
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
            format!(
                "it is broker {other}, which is no peer of broker {me}: each node needs an id of its own"
            )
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
