//! The handshake between two brokers: each identifies itself and proves that it has the cluster key.
//!
//! The order is the dialer's hello, the listener's hello, the TLS handshake if both offer it, the dialer's proof and the
//! listener's proof. A proof is an HMAC-SHA256 of the sender's role, both hellos and the TLS exporter value. It cannot
//! be replayed or reflected, and it fails if a relay strips the offer or terminates TLS. Without TLS, later traffic is
//! neither encrypted nor signed.

use std::io;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use hmac::{Hmac, KeyInit, Mac};
use rustix::net::sockopt;
use seedlog_base::config::cluster_key::Key;
use seedlog_base::stream::{Stream, protocol_error};
use seedlog_core::codec::Malformed;
use seedlog_core::ids::{NodeId, Uuid};
use seedlog_net::peer::{HEADER_LEN, HELLO_BYTES_MAX, Hello, frame_len};
use sha2::Sha256;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::TcpStream;

use super::tls::{self, PeerTls};

/// The time limit for a handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The TCP keepalive interval.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
const PROOF_LEN: usize = 32;
const DIALER: &[u8] = b"seedlog dialer";
const LISTENER: &[u8] = b"seedlog listener";
const WRONG_PROOF: &str =
    "its cluster key differs from this broker's, or a relay has changed the connection";
const NO_TLS: &str = "it does not offer TLS, and this broker has --peer-tls required; it runs an older build or has --peer-tls off";

/// The identity that a node presents to its peers.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The node id.
    pub node: NodeId,
    /// The cluster id.
    pub cluster: Uuid,
    /// The address at which other nodes reach this one.
    pub address: String,
    /// The nodes of `--voters`, sorted by id, with their peer addresses.
    pub voters: Vec<(NodeId, String)>,
    /// The cluster key.
    pub key: Key,
    /// `--peer-tls`.
    pub tls: PeerTls,
}

/// Identifies one of the links to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkId {
    /// The peer.
    pub node: NodeId,
    /// The shard whose thread serves this bulk link, on both nodes. `None` for the control link, which the
    /// metadata shard serves.
    pub shard: Option<u16>,
}

impl LinkId {
    /// The link that a dialer has opened with this hello.
    pub fn dialed_by(hello: &Hello) -> LinkId {
        LinkId {
            node: hello.from,
            shard: hello.is_bulk.then_some(hello.shard),
        }
    }

    /// Whether the link carries bulk traffic, as opposed to control traffic.
    pub fn is_bulk(self) -> bool {
        self.shard.is_some()
    }
}

/// What the proofs cover.
struct Transcript {
    /// The dialer's hello and the listener's.
    hellos: [Bytes; 2],
    /// The TLS exporter value. Without TLS it is empty, so that the proofs equal those of builds without TLS.
    exported: Vec<u8>,
}

/// The [`protocol_error`] for bytes that cannot be decoded.
pub fn malformed(why: Malformed) -> io::Error {
    protocol_error(why.0)
}

/// Reads the next frame, which may have up to `max_bytes`.
pub async fn read_frame(
    stream: &mut (impl AsyncRead + Unpin),
    max_bytes: usize,
) -> io::Result<Bytes> {
    let mut header = [0; HEADER_LEN];
    stream.read_exact(&mut header).await?;
    let len = frame_len(&header, max_bytes).map_err(malformed)?;
    let mut frame = Vec::with_capacity(len).limit(len);
    frame.put_slice(&header);
    while frame.has_remaining_mut() {
        if stream.read_buf(&mut frame).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(frame.into_inner().into())
}

/// Makes the kernel close a connection whose peer acknowledges nothing for three seconds. By default TCP retries for 15
/// minutes with growing pauses, and so stays silent long after the network has healed.
fn set_keepalive(stream: &TcpStream) -> io::Result<()> {
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(stream, KEEPALIVE_INTERVAL)?;
    seedlog_base::os::set_tcp_user_timeout(stream, 3_000)?;
    stream.set_nodelay(true)
}

impl Identity {
    /// The voters' ids.
    pub fn ids(&self) -> Vec<NodeId> {
        self.voters.iter().map(|(node, _)| *node).collect()
    }

    /// Whether this node offers TLS. Without a key, TLS would authenticate nobody.
    pub fn offers_tls(&self) -> bool {
        self.tls != PeerTls::Off && !self.key.0.is_empty()
    }

    fn hello(&self, link: LinkId, bulk_links: u16) -> io::Result<Hello> {
        let mut challenge = Uuid::ZERO;
        getrandom::fill(&mut challenge.0).map_err(|e| io::Error::other(e.to_string()))?;
        Ok(Hello {
            cluster: self.cluster,
            voters: self.ids(),
            from: self.node,
            to: link.node,
            is_bulk: link.is_bulk(),
            has_key: !self.key.0.is_empty(),
            challenge,
            address: self.address.clone(),
            offers_tls: self.offers_tls(),
            bulk_links,
            shard: link.shard.unwrap_or(0),
        })
    }

    fn proof(&self, role: &[u8], transcript: &Transcript) -> Hmac<Sha256> {
        let mac = Hmac::<Sha256>::new_from_slice(&self.key.0).expect("a key may have any length");
        mac.chain_update(role)
            .chain_update(&transcript.hellos[0])
            .chain_update(&transcript.hellos[1])
            .chain_update(&transcript.exported)
    }

    /// Checks the peer's hello, and starts TLS if both ends offer it. Returns [`Transcript::exported`].
    async fn negotiate(
        &self,
        stream: &mut Stream,
        ours: &Hello,
        theirs: &Hello,
        session: fn() -> Result<rustls::Connection, rustls::Error>,
    ) -> io::Result<Vec<u8>> {
        if let Some(why) = ours.mismatch(theirs) {
            return Err(protocol_error(why));
        }
        match ours.offers_tls && theirs.offers_tls {
            true => stream.start_tls(session().map_err(io::Error::other)?).await,
            false if self.tls == PeerTls::Required => Err(protocol_error(NO_TLS)),
            false => Ok(Vec::new()),
        }
    }

    /// Performs the dialer's side of the handshake, for a node with so many bulk links. Returns the listener's
    /// authenticated hello.
    pub async fn dial_handshake(
        &self,
        stream: &mut Stream,
        link: LinkId,
        bulk_links: u16,
    ) -> io::Result<Hello> {
        set_keepalive(&stream.tcp)?;
        let ours = self.hello(link, bulk_links)?;
        stream.write_all(&ours.encode()).await?;
        let hellos = [ours.encode(), read_frame(stream, HELLO_BYTES_MAX).await?];
        let theirs = Hello::decode(hellos[1].clone()).map_err(malformed)?;
        let exported = self.negotiate(stream, &ours, &theirs, tls::client).await?;
        let transcript = Transcript { hellos, exported };
        stream
            .write_all(&self.proof(DIALER, &transcript).finalize().into_bytes())
            .await?;
        let mut proof = [0; PROOF_LEN];
        stream.read_exact(&mut proof).await?;
        let proven = self.proof(LISTENER, &transcript).verify_slice(&proof);
        proven.map_err(|_| protocol_error(WRONG_PROOF))?;
        Ok(theirs)
    }

    /// Performs the listener's side of the handshake. Returns the dialer's authenticated hello.
    pub async fn accept_handshake(
        &self,
        stream: &mut Stream,
        bulk_links: u16,
    ) -> io::Result<Hello> {
        set_keepalive(&stream.tcp)?;
        let first = read_frame(stream, HELLO_BYTES_MAX).await?;
        let theirs = Hello::decode(first.clone()).map_err(malformed)?;
        let ours = self.hello(LinkId::dialed_by(&theirs), bulk_links)?;
        let hellos = [first, ours.encode()];
        // Respond before checking, so that a refused peer can log the reason.
        stream.write_all(&hellos[1]).await?;
        let exported = self.negotiate(stream, &ours, &theirs, tls::server).await?;
        let transcript = Transcript { hellos, exported };
        let mut proof = [0; PROOF_LEN];
        stream.read_exact(&mut proof).await?;
        if self
            .proof(DIALER, &transcript)
            .verify_slice(&proof)
            .is_err()
        {
            // Send no real proof: it would let an attacker guess keys offline.
            stream.write_all(&[0; PROOF_LEN]).await?;
            return Err(protocol_error(WRONG_PROOF));
        }
        stream
            .write_all(&self.proof(LISTENER, &transcript).finalize().into_bytes())
            .await?;
        Ok(theirs)
    }
}
