//! Fake servers and proxies that a client may reach instead of a current broker. Each listens until the tests end.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use bytes::Buf;
use seedlog_core::api::table::ApiRequest;
use seedlog_core::api::{DeleteGroupsRequest, FetchRequest, MetadataRequest, OffsetCommitRequest};

use crate::process::Broker;

/// Keys of APIs.
pub const FETCH: i16 = FetchRequest::API.key;
pub const METADATA: i16 = MetadataRequest::API.key;
pub const OFFSET_COMMIT: i16 = OffsetCommitRequest::API.key;

/// Listens on a free port, and runs `serve` on a new thread for each connection. Returns the address.
pub fn serving(serve: impl Fn(TcpStream) -> io::Result<()> + Clone + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bound");
    let address = listener.local_addr().expect("bound").to_string();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let serve = serve.clone();
            thread::spawn(move || serve(client));
        }
    });
    address
}

fn frame(mut from: &TcpStream) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; 4];
    from.read_exact(&mut frame)?;
    let size = (&frame[..]).get_u32();
    from.take(size.into()).read_to_end(&mut frame)?;
    Ok(frame)
}

/// A server that sends this text and discards all input.
pub fn replying(text: &'static str) -> String {
    serving(move |mut client| {
        client.write_all(text.as_bytes())?;
        io::copy(&mut client, &mut io::sink()).map(drop)
    })
}

/// Forwards a client's first request, ApiVersions 0, and lowers the highest versions of these API keys in the response.
fn greet(mut client: &TcpStream, broker: &str, highest: &[(i16, i16)]) -> io::Result<TcpStream> {
    let mut server = TcpStream::connect(broker)?;
    server.write_all(&frame(client)?)?;
    let mut response = frame(&server)?;
    // After length, correlation id, error and count: key, lowest and highest version.
    for api in response[14..].chunks_mut(6) {
        if let Some((_, version)) = highest.iter().find(|it| api[..2] == it.0.to_be_bytes()) {
            api[4..].copy_from_slice(&version.to_be_bytes());
        }
    }
    client.write_all(&response).map(|()| server)
}

/// The broker, but it seems to serve these API keys only up to these versions.
pub fn limited(broker: &Broker, highest: &'static [(i16, i16)]) -> String {
    let broker = broker.address.clone();
    serving(move |client| {
        let server = greet(&client, &broker, highest)?;
        let pass = |mut from: &TcpStream, mut to: &TcpStream| {
            io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Both))
        };
        thread::scope(|scope| {
            scope.spawn(|| pass(&server, &client));
            pass(&client, &server)
        })
    })
}

/// A proxy that reports the API key and version of every request after a connection's first. Each request must have a
/// response.
pub fn watched(broker: &Broker) -> (String, Receiver<(i16, i16)>) {
    let (broker, (sender, requests)) = (broker.address.clone(), channel());
    let address = serving(move |mut client| {
        let mut server = greet(&client, &broker, &[])?;
        loop {
            let request = frame(&client)?;
            let _ = sender.send(((&request[4..]).get_i16(), (&request[6..]).get_i16()));
            server.write_all(&request)?;
            client.write_all(&frame(&server)?)?;
        }
    });
    (address, requests)
}

/// A proxy that replaces the result of a connection's first DeleteGroups with REQUEST_TIMED_OUT.
pub fn first_group_deletion_times_out(broker: &Broker) -> String {
    let (broker, key) = (broker.address.clone(), DeleteGroupsRequest::API.key);
    serving(move |mut client| {
        // In version 1 the response ends with the error code.
        let (mut server, mut is_first) = (greet(&client, &broker, &[(key, 1)])?, true);
        loop {
            let request = frame(&client)?;
            server.write_all(&request)?;
            let mut response = frame(&server)?;
            if (&request[4..]).get_i16() == key && std::mem::take(&mut is_first) {
                response.truncate(response.len() - 2);
                response.extend(7_i16.to_be_bytes());
            }
            client.write_all(&response)?;
        }
    })
}

/// A proxy that forwards ApiVersions, and closes the connection at the next request.
pub fn closing(broker: &Broker) -> String {
    let broker = broker.address.clone();
    serving(move |client| greet(&client, &broker, &[]).and_then(|_| frame(&client).map(drop)))
}
