//! The thread of the HTTP API, and the life of each connection.

use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use seedlog_base::config::listeners::Listener;
use seedlog_base::random;
use seedlog_base::stream::Stream;
use seedlog_core::contract::Origin;
use seedlog_core::principal::Identity;
use seedlog_handle::Handle;
use seedlog_handle::event::{Accepted, Event};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::{LocalSet, spawn_local};
use tokio::time::timeout;

use super::error::ApiError;
use super::routes::{Peer, Router};
use super::socket::{Busy, HEAD_TIMEOUT, Phase, Socket};
use super::{reply, workers};

/// The descriptors of the thread's runtime. Its connections count under `max.connections`.
pub const DESCRIPTORS: u64 = 4;
/// The pipes to the registry's two child processes, and those of one that starts.
pub const REGISTRY_DESCRIPTORS: u64 = 8;
const CONNECTIONS_MAX: usize = 4_096;
/// The most bytes of a request's head, and of each of a connection's buffers.
const BUFFER_BYTES: usize = 16 << 10;
/// After its last response, a connection is read for this long. A close with unread bytes would reset it, and the
/// client might never see that response.
const LINGER: Duration = Duration::from_secs(1);

/// Starts the thread, which runs until the process ends. It takes connections as [`Event::Accepted`].
pub fn start(
    listeners: Vec<Listener>,
    handle: Arc<Handle>,
    memory_limit: u64,
) -> io::Result<UnboundedSender<Event>> {
    let (sender, connections) = unbounded_channel();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(workers::threads())
        .thread_name("http-worker")
        .build()?;
    let mut seed = [0; 40];
    random::fill(&mut seed).map_err(io::Error::other)?;
    let run = move || {
        let router = || Rc::new(Router::new(listeners, handle, memory_limit, seed));
        let serve = async { accept(router(), connections).await };
        LocalSet::new().block_on(&runtime, serve)
    };
    std::thread::Builder::new().name("http".into()).spawn(run)?;
    Ok(sender)
}

async fn accept(router: Rc<Router>, mut connections: UnboundedReceiver<Event>) {
    let open = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Some(Event::Accepted(accepted)) = connections.recv().await {
        let (router, place) = (router.clone(), open.clone().try_acquire_owned());
        spawn_local(async move {
            // A broken connection concerns only its client.
            let _ = serve(router, *accepted, place.is_ok()).await;
            drop(place);
        });
    }
}

/// A response's body, which keeps its connection busy.
struct Sending {
    body: reply::Body,
    _busy: Busy,
}

impl Body for Sending {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

async fn serve(router: Rc<Router>, accepted: Accepted, has_room: bool) -> io::Result<()> {
    let tcp = TcpStream::from_std(accepted.stream)?;
    tcp.set_nodelay(true)?;
    let origin = Origin {
        listener: accepted.permit.listener,
        identity: Identity {
            principal: accepted.principal,
            address: Some(tcp.peer_addr()?.ip().to_canonical()),
        },
        ..Origin::default()
    };
    let mut tls = accepted.tls.map(Box::new);
    tls.iter_mut()
        .for_each(|it| it.set_buffer_limit(Some(BUFFER_BYTES)));
    let (socket, progress) = Socket::new(Stream { tcp, tls });
    let admitted = if has_room {
        router.admit(&origin).await
    } else {
        Err(ApiError::unavailable(format!(
            "the broker has {CONNECTIONS_MAX} HTTP connections"
        )))
    };
    if let Err(error) = admitted {
        return close(socket, Some(error)).await;
    }
    let peer = Rc::new(Peer::new(origin, accepted.permit));
    let service = service_fn(|request| {
        let (router, peer, busy) = (router.clone(), peer.clone(), progress.begin_request());
        Box::pin(async move {
            let reply = router.respond(&peer, request).await;
            Ok::<_, Infallible>(reply.map(|body| Sending { body, _busy: busy }))
        })
    });
    let mut connection = http1::Builder::new()
        .max_buf_size(BUFFER_BYTES)
        // Without it hyper copies a response, and the pool would lose sight of the copy.
        .writev(true)
        .serve_connection(TokioIo::new(socket), service);
    let error = tokio::select! {
        biased;
        _ = &mut connection => None,
        () = peer.permit.admitted.evicted() => return Ok(()),
        phase = progress.overdue() => matches!(phase, Phase::Head(_)).then(|| {
            ApiError::new(408, format!("the request's head has not arrived within {} s", HEAD_TIMEOUT.as_secs()))
        }),
    };
    close(connection.into_parts().io.into_inner(), error).await
}

/// Closes a connection, after this response if there is one.
async fn close(mut socket: Socket, error: Option<ApiError>) -> io::Result<()> {
    let closing = async {
        if let Some(error) = error {
            let (status, body) = (error.status(), error.to_json().to_string());
            let retry = error
                .retry_after
                .map_or(String::new(), |it| format!("retry-after: {it}\r\n"));
            let head = format!(
                "content-type: {}\r\ncontent-length: {}\r\n{retry}",
                reply::JSON,
                body.len()
            );
            socket
                .write_all(
                    format!("HTTP/1.1 {status}\r\n{head}connection: close\r\n\r\n{body}")
                        .as_bytes(),
                )
                .await?;
        }
        socket.shutdown().await?;
        let mut unread = vec![0; BUFFER_BYTES];
        while socket.read(&mut unread).await? > 0 {}
        Ok(())
    };
    timeout(LINGER, closing).await?
}
