//! Carries the library's HTTP requests, but only to the store and to the chosen source of credentials.
//!
//! It follows no redirect and uses no proxy. Of an error's body it keeps only the code, because S3 echoes the request's
//! key id and session token there.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::header::{HOST, HeaderValue, LOCATION, RANGE};
use hyper::{Response, StatusCode};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use rustls::ClientConfig;
use seedlog_base::http_client::{Connection, Failure, Url, read_body};

/// The largest response to a request that names no range: an index, a listing or a token.
const BODY_MAX: usize = 64 << 20;
/// S3 closes a connection that is idle for about 20 s.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// The codes with which a 404 means that one object is absent. Others name a missing bucket.
const ABSENT: [&str; 3] = ["NoSuchKey", "BlobNotFound", ""];

/// The beginning of an error's text. The library puts its own words before it, with a status that may be changed.
pub const ANSWERS: &str = "the server answers";

/// A server that the operator has configured.
pub struct Server {
    url: Url,
    /// Another address whose requests this server gets.
    pub alias: Option<Url>,
    tls: Option<Arc<ClientConfig>>,
    idle: Mutex<Vec<(Instant, Connection<HttpRequestBody>)>>,
}

impl Server {
    pub fn new(url: Url, tls: Option<Arc<ClientConfig>>) -> Server {
        Server {
            url,
            alias: None,
            tls,
            idle: Mutex::default(),
        }
    }

    fn stands_for(&self, url: &Url) -> bool {
        let address = url.address.to_string();
        let is_same = |it: &Url| {
            it.has_tls() == url.has_tls() && it.address.to_string().eq_ignore_ascii_case(&address)
        };
        [&self.url].into_iter().chain(&self.alias).any(is_same)
    }

    fn take_idle(&self) -> Option<Connection<HttpRequestBody>> {
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        idle.retain(|(since, it)| since.elapsed() < IDLE_MAX && !it.is_closed());
        idle.pop().map(|(_, it)| it)
    }

    async fn exchange(&self, mut request: HttpRequest) -> Result<Response<Bytes>, Failure> {
        let bytes_max = BODY_MAX.max(range_len(&request).unwrap_or(0));
        let host = HeaderValue::from_str(request.uri().authority().map_or("", |it| it.as_str()))?;
        request.headers_mut().entry(HOST).or_insert(host);
        let target = request
            .uri()
            .path_and_query()
            .map_or("/", |it| it.as_str())
            .parse()?;
        *request.uri_mut() = target;
        let mut connection = match self.take_idle() {
            Some(connection) => connection,
            None => self.url.connect(self.tls.clone()).await?,
        };
        let (head, body) = connection.send(request).await?.into_parts();
        let body = read_body(Response::new(body), bytes_max).await?;
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        idle.push((Instant::now(), connection));
        Ok(Response::from_parts(head, body.into()))
    }
}

fn range_len(request: &HttpRequest) -> Option<usize> {
    let range = request.headers().get(RANGE)?.to_str().ok()?;
    let (first, last) = range.strip_prefix("bytes=")?.split_once('-')?;
    (last.parse::<usize>().ok()? + 1).checked_sub(first.parse().ok()?)
}

/// The code in an error of XML or of OAuth.
fn error_code(body: &[u8]) -> String {
    let body = String::from_utf8_lossy(body);
    let marks = ["<Code>", "\"error\":\"", "\"error\": \""];
    let rest = marks.iter().find_map(|it| Some(body.split_once(it)?.1));
    let code = rest.unwrap_or_default().chars();
    code.take_while(|it| it.is_ascii_alphabetic() || *it == '_')
        .take(64)
        .collect()
}

fn without_secrets(mut response: Response<Bytes>, server: &Url) -> Response<Bytes> {
    if !response.status().is_success() {
        let (status, code) = (response.status(), error_code(response.body()));
        if response.status() == StatusCode::NOT_FOUND && !ABSENT.contains(&&code[..]) {
            *response.status_mut() = StatusCode::GONE;
        }
        // The library would drop the body of a redirect.
        if response.status().is_redirection() && response.headers().contains_key(LOCATION) {
            *response.status_mut() = StatusCode::MISDIRECTED_REQUEST;
        }
        // It may be the source of credentials that refuses.
        *response.body_mut() = format!(
            "{ANSWERS} {status}: {}",
            format!("{code} from {}", server.address).trim_start()
        )
        .into();
    }
    response
}

#[derive(Clone)]
pub struct Connector(Arc<[Server]>);

impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Connector")
    }
}

impl Connector {
    pub fn to(servers: Vec<Server>) -> Connector {
        Connector(servers.into())
    }

    async fn exchange(&self, request: HttpRequest) -> Result<Response<Bytes>, Failure> {
        let url = Url::parse(&request.uri().to_string()).ok_or("the URL is not one of HTTP")?;
        let server = self.0.iter().find(|it| it.stands_for(&url));
        let server = server
            .ok_or_else(|| format!("{} is not configured, and is not contacted", url.address))?;
        let response = server
            .exchange(request)
            .await
            .map(|it| without_secrets(it, &server.url));
        response.map_err(|error| {
            let cause = error.source().map_or(String::new(), |it| format!(": {it}"));
            format!("{}: {error}{cause}", server.url.address).into()
        })
    }
}

#[async_trait]
impl HttpService for Connector {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = self.exchange(request).await;
        let response = response.map_err(|it| HttpError::new_boxed(HttpErrorKind::Unknown, it))?;
        let body = |it| HttpResponseBody::new(Full::new(it).map_err(|never| match never {}));
        Ok(response.map(body))
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
