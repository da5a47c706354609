//! One admitted request, as its handler sees it.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::rc::Rc;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::body::Incoming;
use hyper::header::{
    ACCEPT, AsHeaderName, CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, ORIGIN, USER_AGENT,
};
use hyper::http::request::Parts;
use seedlog_base::config::suggest::closest;
use seedlog_client::filter::Filter;
use seedlog_client::time::Zone;
use seedlog_net::consumer::Isolation;
use serde::de::DeserializeOwned;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until, timeout};

use super::client::Client;
use super::error::ApiError;
use super::format::{Format, MEDIA_TYPES};
use super::login::LoginSession;
use super::memory::{Charge, Pool, UserLocks};
use super::registry::{RecordDecoder, Registry, RegistryClient};
use super::reply::{self, Reply};
use super::workers;
use super::{body, json};

/// The most consumer instances, tails, long polls and produce streams, together.
const STREAMS_MAX: usize = 1_000;
/// The most Fetch requests that return records at the same time. Their responses are outside the pool.
const FETCHES_MAX: usize = 16;
/// The most pages of searches that are filled at the same time. Their records are outside the pool.
const SEARCHES_MAX: usize = 4;
/// How long a further page waits for its turn.
const SEARCH_WAIT: Duration = Duration::from_secs(10);
/// The timer cannot keep a shorter pause. Such pauses add up while filters are busy, and lapse when they are idle.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// The limits that all requests share.
pub struct Limits {
    pub pool: Pool,
    pub large_changes: UserLocks,
    pub fetches: Semaphore,
    /// One permit for each worker thread. A queue for them would hold fetched records and pages outside the pool.
    pub encoders: Arc<Semaphore>,
    filters_paused_until: Cell<Instant>,
    searches: Arc<Semaphore>,
    streams: Arc<Semaphore>,
}

impl Limits {
    pub fn within(memory_limit: u64) -> Limits {
        Limits {
            pool: Pool::within(memory_limit),
            large_changes: UserLocks::default(),
            fetches: Semaphore::new(FETCHES_MAX),
            encoders: Arc::new(Semaphore::new(workers::threads())),
            filters_paused_until: Cell::new(Instant::now()),
            searches: Arc::new(Semaphore::new(SEARCHES_MAX)),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
        }
    }

    /// Counts the page of a search.
    pub async fn begin_search(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        let permit = timeout(SEARCH_WAIT, self.searches.clone().acquire_owned()).await;
        let permit = permit.ok().and_then(Result::ok);
        permit.ok_or_else(|| ApiError::unavailable("the broker is busy with other searches"))
    }

    /// Pauses a search or a tail whose filter has just worked for this time.
    ///
    /// A filter may read a whole topic. To spare the producers, all filters together work only half of the time.
    pub async fn pause_filter(&self, work: Duration) {
        let now = Instant::now();
        let until = self.filters_paused_until.get().max(now - work) + 2 * work;
        self.filters_paused_until.set(until);
        if until >= now + PAUSE_MIN {
            sleep_until(until).await;
        }
    }

    /// Counts something that stays open.
    pub fn open_stream(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        let full = |_| {
            ApiError::unavailable(format!(
                "the broker has {STREAMS_MAX} consumers, tails and long polls"
            ))
        };
        self.streams.clone().try_acquire_owned().map_err(full)
    }
}

/// An isolation level by its name in Kafka.
pub struct IsolationLevel(pub Isolation);

impl FromStr for IsolationLevel {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<IsolationLevel, Self::Err> {
        seedlog_client::records::isolation(text).map(IsolationLevel)
    }
}

pub const V2: &str = "application/vnd.kafka.v2+json";

/// A header's value. One that is not ASCII counts as a question mark, which no check accepts.
pub fn header(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&str> {
    headers.get(name).map(|it| it.to_str().unwrap_or("?"))
}

/// PowerShell's user agent begins like a browser's. A page cannot choose the one of an image, a link or a form.
pub fn is_browser(head: &Parts) -> bool {
    header(&head.headers, USER_AGENT)
        .is_some_and(|it| it.starts_with("Mozilla/") && !it.contains("PowerShell/"))
}

pub struct HttpRequest {
    pub client: Client,
    pub limits: Rc<Limits>,
    pub session: LoginSession,
    pub head: Parts,
    pub body: Incoming,
    /// The memory of the body, and of what is made from it.
    pub charge: Charge,
    /// The scheme, host and port at which the client reaches this broker.
    pub base_url: String,
    /// The listener's option `verbatim-keys`.
    pub has_verbatim_keys: bool,
    /// The listener's option `admin`.
    pub has_admin: bool,
    /// Set if the listener has the option `registry`.
    pub registry: Option<Rc<Registry>>,
}

impl HttpRequest {
    pub fn header(&self, name: impl AsHeaderName) -> Option<&str> {
        header(&self.head.headers, name)
    }

    /// A parameter of the query. `expected` describes a valid value.
    pub fn parameter<T: FromStr>(&self, name: &str, expected: &str) -> Result<Option<T>, ApiError> {
        let query = self.head.uri.query().unwrap_or_default();
        let mut values = form_urlencoded::parse(query.as_bytes()).filter(|it| it.0 == name);
        let value = values.next().map(|it| it.1.parse());
        match (value, values.next()) {
            (Some(Err(_)), _) => Err(ApiError::invalid(format!("{name} must be {expected}"))),
            (_, Some(_)) => Err(ApiError::invalid(format!("{name} is given twice"))),
            (value, None) => Ok(value.and_then(Result::ok)),
        }
    }

    /// A parameter whose parser names the cause of an error.
    pub fn parsed<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Option<T>, ApiError> {
        let text = self.parameter::<String>(name, "text")?;
        let value = text.map(|it| it.parse()).transpose();
        value.map_err(|why| ApiError::invalid(format!("{name}: {why}")))
    }

    /// Gives a filter the zone of the client's clock. The console names it, because it shows local times.
    pub fn localized(&self, filter: Option<Filter>) -> Option<Filter> {
        let minutes = self
            .header("seedlog-utc-offset")
            .and_then(|it| it.parse().ok());
        let zone = minutes.and_then(Zone::ahead_of_utc).unwrap_or(Zone::UTC);
        filter.map(|it| it.in_zone(zone))
    }

    /// Refuses any parameter but these.
    pub fn check_parameters(&self, known: &[&str]) -> Result<(), ApiError> {
        let query = self.head.uri.query().unwrap_or_default();
        match form_urlencoded::parse(query.as_bytes()).find(|(name, _)| !known.contains(&&name[..]))
        {
            Some((name, _)) => Err(ApiError::invalid(format!(
                "this route has no parameter {name}"
            ))),
            None => Ok(()),
        }
    }

    /// Refuses a parameter that is a slip for a known one. A read ignores any other, such as one that defeats a cache.
    pub fn check_spelling(&self, known: &[&str]) -> Result<(), ApiError> {
        let query = self.head.uri.query().unwrap_or_default();
        let mut names = form_urlencoded::parse(query.as_bytes()).map(|it| it.0);
        let of_other_routes = ["from", "to", "start", "end", "offset", "timestamp"];
        let is_slip =
            |name: &str| of_other_routes.contains(&name) || closest(name, known).is_some();
        match names.find(|it| !known.contains(&&it[..]) && is_slip(it)) {
            Some(name) => Err(ApiError::invalid(format!(
                "this route has no parameter {name}; it takes {}",
                known.join(", ")
            ))),
            None => Ok(()),
        }
    }

    /// The parameter `isolation`.
    pub fn isolation(&self) -> Result<Isolation, ApiError> {
        Ok(self
            .parsed("isolation")?
            .map_or(Isolation::ReadCommitted, |IsolationLevel(it)| it))
    }

    /// The parameter `partitions`.
    pub fn partitions(&self) -> Result<Option<BTreeSet<i32>>, ApiError> {
        const EXPECTED: &str = "numbers with commas between them";
        let list = self.parameter::<String>("partitions", EXPECTED)?;
        let indexes = list
            .map(|it| it.split(',').map(str::parse).collect())
            .transpose();
        indexes.map_err(|_| ApiError::invalid(format!("partitions must be {EXPECTED}")))
    }

    /// A parameter that is a number from 0 on.
    pub fn number(&self, name: &str) -> Result<Option<i64>, ApiError> {
        const EXPECTED: &str = "a number, 0 or greater";
        match self.parameter(name, EXPECTED)? {
            Some(..0) => Err(ApiError::invalid(format!("{name} must be {EXPECTED}"))),
            other => Ok(other),
        }
    }

    /// A parameter for which a negative number stands for the default.
    pub fn limit(&self, name: &str) -> Result<Option<i64>, ApiError> {
        Ok(self.parameter(name, "a number")?.filter(|it| *it >= 0))
    }

    /// The schema registry, for a request that needs it.
    pub fn registry(&self) -> Result<RegistryClient, ApiError> {
        let why = "this needs the schema registry, so the listener needs the option registry";
        let registry = self
            .registry
            .clone()
            .ok_or_else(|| ApiError::invalid(why))?;
        Ok(RegistryClient::new(registry, self.client.clone()))
    }

    /// The format that `Accept` asks for, if it names one.
    pub fn accepted_format(&self) -> Result<Option<Format>, ApiError> {
        let accept = self.header(ACCEPT).unwrap_or_default();
        let mut named = MEDIA_TYPES
            .into_iter()
            .filter(|it| accept.contains(it.0))
            .map(|it| it.1);
        match (named.next(), named.next()) {
            (Some(Format::Json), Some(Format::Binary)) => Ok(None),
            (Some(it), _) if it.style().is_some() && self.registry.is_none() => Err(ApiError::new(
                ApiError::WRONG_FORMAT,
                "the listener lacks the option registry; use the format json, binary or text",
            )),
            (first, _) => Ok(first),
        }
    }

    /// The format of a reader without a consumer instance.
    pub fn format(&self) -> Result<Format, ApiError> {
        let named = self.parameter("format", Format::NAMES)?;
        Ok(named.or(self.accepted_format()?).unwrap_or(Format::Json))
    }

    /// What decodes the records for a reader in this format, if it has schemas.
    pub fn decoder(&self, format: Format) -> Result<Option<RecordDecoder>, ApiError> {
        let style = format
            .style()
            .filter(|_| format != Format::BinaryDecoded || self.registry.is_some());
        style
            .map(|style| Ok(RecordDecoder::new(self.registry()?, style)))
            .transpose()
    }

    /// `Content-Type` in lower case, without its parameters.
    pub fn media_type(&self) -> String {
        let kind = self.header(CONTENT_TYPE).unwrap_or_default();
        kind.split(';')
            .next()
            .unwrap_or_default()
            .trim()
            .to_ascii_lowercase()
    }

    /// The format of the body. A form cannot send any of these types, so a foreign page must ask first.
    pub fn content_format(&self) -> Result<Format, ApiError> {
        let media_type = self.media_type();
        let mut known = MEDIA_TYPES
            .into_iter()
            .filter(|it| it.1.style().is_none() || self.registry.is_some());
        if let Some((_, format)) = known.find(|it| it.0 == media_type) {
            return Ok(format);
        }
        let advice = match &media_type[..] {
            reply::JSON => return Ok(Format::Json),
            V2 | "application/vnd.kafka+json" => return Ok(Format::Binary),
            _ if MEDIA_TYPES.iter().any(|it| it.0 == media_type) => {
                "a format with schemas needs the listener's option registry"
            }
            "application/x-ndjson" | "application/jsonl" => json::SEVERAL_OBJECTS,
            _ => "the body is JSON in each of them",
        };
        let [json, binary, text, ..] = MEDIA_TYPES.map(|it| it.0);
        let types = format!("{}, {json}, {binary} or {text}", reply::JSON);
        Err(ApiError::new(
            415,
            format!("Content-Type must be {types}; {advice}"),
        ))
    }

    /// For a route whose body has one format. Only a browser must name it.
    pub fn check_content_type(&self) -> Result<(), ApiError> {
        if self.header(CONTENT_TYPE).is_none()
            && self.header(ORIGIN).is_none()
            && !is_browser(&self.head)
        {
            return Ok(());
        }
        self.content_format().map(drop)
    }

    pub fn is_gzip(&self) -> Result<bool, ApiError> {
        match self.header(CONTENT_ENCODING) {
            None | Some("identity") => Ok(false),
            Some("gzip") => Ok(true),
            Some(_) => Err(ApiError::new(
                415,
                "Content-Encoding must be gzip or absent",
            )),
        }
    }

    pub async fn read_body(&mut self) -> Result<Bytes, ApiError> {
        let is_gzip = self.is_gzip()?;
        body::read(&mut self.body, is_gzip, &self.limits.pool, &mut self.charge).await
    }

    /// Reads and parses a body that may be empty or `null`.
    pub async fn read_optional_json<T: DeserializeOwned>(&mut self) -> Result<Option<T>, ApiError> {
        let body = self.read_body().await?;
        if matches!(body.trim_ascii(), b"" | b"null") {
            return Ok(None);
        }
        self.check_content_type()?;
        json::parse(&body).map(Some)
    }

    pub async fn read_json<T: DeserializeOwned>(&mut self) -> Result<T, ApiError> {
        let body = self.read_optional_json().await?;
        body.ok_or_else(|| ApiError::invalid("this route needs a JSON object as its body"))
    }

    /// Responds with 200 and JSON that is already encoded.
    pub fn encoded(&self, mut bytes: Vec<u8>) -> Result<Reply, ApiError> {
        bytes.push(b'\n');
        Ok(reply::whole(
            StatusCode::OK,
            reply::JSON,
            self.limits.pool.hold(bytes)?,
        ))
    }

    /// Responds with 200 and this value.
    pub fn json(&self, value: &serde_json::Value) -> Result<Reply, ApiError> {
        self.encoded(value.to_string().into_bytes())
    }
}
