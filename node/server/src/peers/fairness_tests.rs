//! Tests that TLS records without plaintext cannot hold a thread, on a peer's connection or on a client's.

use std::future::{Future, poll_fn};
use std::io::{ErrorKind, Write};
use std::pin::pin;
use std::sync::{Arc, OnceLock};

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hmac;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{
    ClientConfig, ClientConnection, Connection, KeyLog, RootCertStore, ServerConfig,
    ServerConnection,
};
use seedlog_base::config::store::provider;
use seedlog_base::stream::Stream;
use seedlog_base::transport::{Transport, handshake};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};

const SENT_BYTES: usize = 3 << 20;
/// The most ciphertext that a task may consume in one turn.
const TURN_BYTES_MAX: usize = 600 << 10;
const HANDSHAKE: u8 = 22;
const APPLICATION_DATA: u8 = 23;
const KEY_UPDATE: [u8; 5] = [24, 0, 0, 1, 0];

#[derive(Debug, Default)]
struct ClientSecret(OnceLock<Vec<u8>>);

impl KeyLog for ClientSecret {
    fn log(&self, label: &str, _: &[u8], secret: &[u8]) {
        if label == "CLIENT_TRAFFIC_SECRET_0" {
            self.0.get_or_init(|| secret.into());
        }
    }
}

/// HKDF-Expand-Label of RFC 8446, for at most one block of SHA-384.
fn expand(secret: &[u8], label: &str, size: u8) -> Vec<u8> {
    let info = [
        &[0, size, 6 + label.len() as u8],
        &b"tls13 "[..],
        label.as_bytes(),
        &[0, 1],
    ]
    .concat();
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA384, secret), &info).as_ref()[..size.into()].into()
}

/// Encrypts one record. rustls itself never sends an empty one.
fn record(secret: &[u8], sequence: u8, content_type: u8, content: &[u8]) -> Vec<u8> {
    let key = UnboundKey::new(&AES_256_GCM, &expand(secret, "key", 32)).expect("a key");
    let mut nonce = expand(secret, "iv", 12);
    nonce[11] ^= sequence;
    let nonce = Nonce::try_assume_unique_for_key(&nonce).expect("a nonce");
    let header = [APPLICATION_DATA, 3, 3, 0, content.len() as u8 + 17];
    let mut body = [content, &[content_type]].concat();
    let sealed =
        LessSafeKey::new(key).seal_in_place_append_tag(nonce, Aad::from(header), &mut body);
    sealed.expect("sealed");
    [&header[..], &body].concat()
}

/// The server's end of a session whose client sends empty records and key updates, and then the byte `x`.
async fn flooded() -> (TcpStream, Connection) {
    let made = rcgen::generate_simple_self_signed(["a".to_string()]).expect("a certificate");
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let mut server = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("supported")
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key.into())
        .expect("a pair");
    let (secret, mut roots) = (Arc::new(ClientSecret::default()), RootCertStore::empty());
    (server.key_log, server.send_tls13_tickets) = (secret.clone(), 0);
    roots.add(made.cert.der().clone()).expect("a root");
    let client = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("supported")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let client = ClientConnection::new(client.into(), "a".try_into().expect("a name"));
    let mut client = Connection::from(client.expect("a session"));
    let mut server = Connection::from(ServerConnection::new(server.into()).expect("a session"));

    let port = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let dialed = TcpStream::connect(port.local_addr().expect("bound"))
        .await
        .expect("connected");
    let (accepted, _) = port.accept().await.expect("accepted");
    tokio::try_join!(
        handshake(&mut client, &dialed),
        handshake(&mut server, &accepted)
    )
    .expect("a handshake");

    let (mut secret, mut bytes) = (secret.0.get().expect("logged").clone(), Vec::new());
    while bytes.len() < SENT_BYTES {
        bytes.extend(record(&secret, 0, APPLICATION_DATA, &[]));
        bytes.extend(record(&secret, 1, HANDSHAKE, &KEY_UPDATE));
        secret = expand(&secret, "traffic upd", 48);
    }
    bytes.extend(record(&secret, 0, APPLICATION_DATA, b"x"));
    let mut dialed = dialed.into_std().expect("a socket");
    dialed.set_nonblocking(false).expect("set");
    std::thread::spawn(move || dialed.write_all(&bytes));
    (accepted, server)
}

async fn assert_takes_turns(read: impl Future<Output = u8>) {
    let (mut read, mut turns) = (pin!(read), 0);
    let counted = poll_fn(|context| {
        turns += 1;
        read.as_mut().poll(context)
    });
    assert_eq!(counted.await, b'x');
    assert!(turns >= SENT_BYTES / TURN_BYTES_MAX, "{turns} turns");
}

#[tokio::test]
async fn a_peer_that_sends_no_plaintext_leaves_the_thread_to_others() {
    let (tcp, tls) = flooded().await;
    let mut stream = Stream {
        tcp,
        tls: Some(Box::new(tls)),
    };
    assert_takes_turns(async { stream.read_u8().await.expect("a byte") }).await;
}

#[tokio::test]
async fn a_client_that_sends_no_plaintext_leaves_the_thread_to_others() {
    let (tcp, tls) = flooded().await;
    let (transport, mut byte) = (Transport::new(tcp, Some(tls)), [0]);
    let read = async {
        loop {
            transport.readable().await.expect("open");
            match transport.try_read(&mut byte) {
                Ok(_) => return byte[0],
                Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock, "{error}"),
            }
        }
    };
    assert_takes_turns(read).await;
}
