//! Builds responses.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::{Frame, SizeHint};
use hyper::header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER};
use tokio::sync::mpsc::{Receiver, Sender, channel};

use super::error::ApiError;

pub const JSON: &str = "application/json";

pub type Reply = hyper::Response<Body>;

/// A response's body.
pub enum Body {
    Whole(Bytes),
    Stream(Receiver<Bytes>),
    /// A stream that is whole only after an empty chunk.
    Download(Receiver<Bytes>),
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let next = match self.get_mut() {
            Body::Whole(bytes) => {
                Poll::Ready(Some(std::mem::take(bytes)).filter(|it| !it.is_empty()))
            }
            Body::Stream(chunks) => chunks.poll_recv(context),
            Body::Download(chunks) => match ready!(chunks.poll_recv(context)) {
                Some(chunk) => Poll::Ready(Some(chunk).filter(|it| !it.is_empty())),
                None => return Poll::Ready(Some(Err(io::ErrorKind::UnexpectedEof.into()))),
            },
        };
        next.map(|it| it.map(|it| Ok(Frame::data(it))))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Body::Whole(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Body::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Body::Stream(_) | Body::Download(_) => SizeHint::default(),
        }
    }
}

fn typed(status: StatusCode, content_type: &'static str, body: Body) -> Reply {
    let mut reply = Reply::new(body);
    *reply.status_mut() = status;
    reply
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    reply
}

pub fn whole(status: StatusCode, content_type: &'static str, bytes: Bytes) -> Reply {
    typed(status, content_type, Body::Whole(bytes))
}

pub fn no_content() -> Reply {
    let mut reply = Reply::new(Body::Whole(Bytes::new()));
    *reply.status_mut() = StatusCode::NO_CONTENT;
    reply
}

/// A response that ends when the sender is dropped. The sender has room only after the last chunk has gone out.
pub fn stream(content_type: &'static str) -> (Sender<Bytes>, Reply) {
    let (sender, chunks) = channel(1);
    (
        sender,
        typed(StatusCode::OK, content_type, Body::Stream(chunks)),
    )
}

/// A [`stream`] that ends with an empty chunk. If the sender is dropped before that, the connection breaks off, so that
/// no client takes a part for the whole.
pub fn download(content_type: &'static str) -> (Sender<Bytes>, Reply) {
    let (sender, chunks) = channel(1);
    (
        sender,
        typed(StatusCode::OK, content_type, Body::Download(chunks)),
    )
}

pub fn error(error: &ApiError) -> Reply {
    let mut reply = whole(
        error.status(),
        JSON,
        format!("{}\n", error.to_json()).into(),
    );
    if let Some(seconds) = error.retry_after {
        reply.headers_mut().insert(RETRY_AFTER, seconds.into());
    }
    reply
}
