//! Sends requests to an HTTP server, with or without TLS. It follows no redirect, and the caller bounds the time.

use std::error::Error;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{HOST, USER_AGENT};
use hyper::http::request::Builder;
use hyper::{Method, Request, Response, Uri};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::config::listeners::HostPort;
use crate::tls::errors::describe_io;

pub type Failure = Box<dyn Error + Send + Sync>;

/// A URL of HTTP or HTTPS, without a user or a password.
#[derive(Clone, Debug)]
pub struct Url {
    pub uri: Uri,
    pub address: HostPort,
    name: ServerName<'static>,
}

impl Url {
    pub fn parse(text: &str) -> Option<Url> {
        let uri: Uri = text.parse().ok()?;
        let port = [("http", 80), ("https", 443)]
            .into_iter()
            .find(|it| uri.scheme_str() == Some(it.0))?
            .1;
        let authority = uri.authority().filter(|it| !it.as_str().contains('@'))?;
        let address = if authority.as_str() == authority.host() {
            format!("{authority}:{port}")
        } else {
            authority.to_string()
        };
        let address = HostPort::parse(&address).ok()?;
        let name = address.host.clone().try_into().ok()?;
        Some(Url { uri, address, name })
    }

    pub fn has_tls(&self) -> bool {
        self.uri.scheme_str() == Some("https")
    }

    fn authority(&self) -> &str {
        self.uri.authority().map_or("", |it| it.as_str())
    }

    /// The URL for a message. The query may have a secret.
    pub fn without_query(&self) -> String {
        format!(
            "{}://{}{}",
            self.uri.scheme_str().unwrap_or_default(),
            self.authority(),
            self.uri.path()
        )
    }

    /// Begins a request to this server. `target` is a path with its query.
    pub fn request(&self, method: Method, target: &str) -> Builder {
        let request = Request::builder()
            .method(method)
            .uri(target)
            .header(HOST, self.authority());
        request.header(USER_AGENT, concat!("seedlog/", env!("CARGO_PKG_VERSION")))
    }

    pub async fn connect<B: RequestBody>(
        &self,
        tls: Option<Arc<ClientConfig>>,
    ) -> Result<Connection<B>, Failure> {
        let tcp = TcpStream::connect((&self.address.host[..], self.address.port)).await?;
        tcp.set_nodelay(true)?;
        match tls {
            None => Connection::over(tcp).await,
            Some(config) => {
                let stream = TlsConnector::from(config)
                    .connect(self.name.clone(), tcp)
                    .await;
                Connection::over(stream.map_err(|it| describe_io(&it))?).await
            }
        }
    }
}

pub trait RequestBody: Body<Data: Send, Error: Into<Failure>> + Send + 'static {}

impl<B: Body<Data: Send, Error: Into<Failure>> + Send + 'static> RequestBody for B {}

/// It carries one request after the other, and closes when it is dropped.
pub struct Connection<B = String>(SendRequest<B>);

impl<B: RequestBody> Connection<B> {
    async fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> Result<Connection<B>, Failure> {
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        // A response reports its own errors. Many servers close without TLS's alert, which fails only the connection.
        tokio::spawn(connection);
        Ok(Connection(sender))
    }

    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    pub async fn send(&mut self, request: Request<B>) -> Result<Response<Incoming>, Failure> {
        self.0.ready().await?;
        Ok(self.0.send_request(request).await?)
    }
}

pub async fn read_body(response: Response<Incoming>, bytes_max: usize) -> Result<Vec<u8>, Failure> {
    let mut body = response.into_body();
    let mut bytes = Vec::with_capacity(bytes_max.min(body.size_hint().lower() as usize));
    while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
        if bytes.len() > bytes_max {
            return Err(format!("the response is larger than {} MiB", bytes_max >> 20).into());
        }
    }
    Ok(bytes)
}
