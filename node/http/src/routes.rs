//! Admits a request, and passes it to the handler of its route. `openapi.json` describes the same routes.

use std::borrow::Cow;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::Arc;

use hyper::body::Incoming;
use hyper::header::{
    HeaderValue, ACCEPT, ALLOW, AUTHORIZATION, CONNECTION, CONTENT_TYPE, WWW_AUTHENTICATE,
};
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode};
use percent_encoding::percent_decode_str;
use seedlog_base::config::http::HttpOptions;
use seedlog_base::config::listeners::Listener;
use seedlog_core::contract::Origin;
use seedlog_handle::permit::ConnectionPermit;
use seedlog_handle::Handle;

use super::brokers::Brokers;
use super::call::{header, Call, Limits, BINARY_V2, JSON_V2, TEXT_V2, V2};
use super::client::Client;
use super::console::{self, Console};
use super::consumers::Consumers;
use super::error::ApiError;
use super::login::{self, Logins, Session};
use super::memory::Charge;
use super::produce::{self, Producer};
use super::reply::{self, Reply};
use super::{guard, records, tail, topics};

const OPENAPI: &str = include_str!("openapi.json");

/// The client of one connection.
pub struct Peer {
    origin: Origin,
    pub permit: ConnectionPermit,
    has_logged_in: Cell<bool>,
}

impl Peer {
    pub fn new(origin: Origin, permit: ConnectionPermit) -> Peer {
        Peer {
            origin,
            permit,
            has_logged_in: Cell::new(false),
        }
    }
}

pub struct Router {
    listeners: Vec<Listener>,
    brokers: Rc<Brokers>,
    limits: Rc<Limits>,
    logins: Rc<Logins>,
    producer: Producer,
    consumers: Consumers,
    console: Console,
}

/// The methods of a path. It has none if there is no such route.
fn methods(path: &[&str]) -> &'static [&'static str] {
    match path {
        ["brokers" | "topics" | "openapi.json"] | ["v3", "clusters"] | ["v3", "clusters", _] => {
            &["GET", "HEAD"]
        }
        [] | ["topics", _] | ["topics", _, "partitions", _] => &["GET", "HEAD", "POST"],
        ["topics", _, "partitions" | "events"]
        | ["topics", _, "partitions", _, "offsets" | "records"] => &["GET", "HEAD"],
        ["producers"]
        | ["consumers", _]
        | ["v3", "clusters", _, "topics", _, "records" | "records:batch"] => &["POST"],
        ["consumers", _, "instances", _, rest @ ..] => match rest {
            [] => &["DELETE"],
            ["subscription"] => &["GET", "HEAD", "POST", "DELETE"],
            ["assignments" | "offsets"] => &["GET", "HEAD", "POST"],
            // A poll moves the positions, so a HEAD would skip records.
            ["records"] => &["GET"],
            ["positions"] | ["positions", "beginning" | "end"] => &["POST"],
            _ => &[],
        },
        _ => &[],
    }
}

fn segments(head: &Parts) -> Result<Vec<String>, ApiError> {
    let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
    if query
        .into_iter()
        .any(|it| ["access_token", "password", "token"].contains(&&it.0[..]))
    {
        return Err(ApiError::new(
            400,
            "send credentials in the header Authorization, because URLs end up in logs",
        ));
    }
    let path = head.uri.path().trim_end_matches('/');
    let each = path
        .split('/')
        .skip(1)
        .map(|it| percent_decode_str(it).decode_utf8().map(Cow::into_owned));
    each.collect::<Result<_, _>>()
        .map_err(|_| ApiError::new(400, "the path is not UTF-8"))
}

/// The response to a path without this method.
fn no_route(allowed: &[&str]) -> Reply {
    if allowed.is_empty() {
        return reply::error(&ApiError::new(
            404,
            "there is no such route; /openapi.json lists them",
        ));
    }
    let list = allowed.join(", ");
    let mut reply = reply::error(&ApiError::new(405, format!("this path takes only {list}")));
    reply
        .headers_mut()
        .extend(list.parse().ok().map(|it| (ALLOW, it)));
    reply
}

/// Whether a request for `/` wants the console, and not the liveness check of Confluent's proxy.
fn opens_console(head: &Parts) -> bool {
    head.method != Method::POST
        && !header(&head.headers, ACCEPT).is_some_and(|it| it.contains("json"))
}

fn is_tail(head: &Parts) -> bool {
    let in_topics = head
        .uri
        .path()
        .trim_end_matches('/')
        .strip_prefix("/topics/");
    in_topics
        .and_then(|it| it.split_once('/'))
        .is_some_and(|(_, rest)| rest == "events")
}

/// See [`Call::base_url`]. `host` is the request's.
fn base_url(listener: &Listener, options: &HttpOptions, host: &str) -> String {
    let own_scheme = if listener.has_tls { "https" } else { "http" };
    let scheme = options.advertised_scheme.unwrap_or(own_scheme);
    match &listener.advertise {
        Some(address) => format!("{scheme}://{address}"),
        None => format!("{scheme}://{host}"),
    }
}

fn partition_index(text: &str) -> Result<i32, ApiError> {
    let index = text.parse().ok().filter(|it| *it >= 0);
    index.ok_or_else(|| {
        ApiError::new(
            ApiError::NO_PARTITION,
            "a partition is a number, 0 or greater",
        )
    })
}

impl Router {
    /// It must be created on the thread that serves it. `seed` must be random.
    pub fn new(listeners: Vec<Listener>, handle: Arc<Handle>, seed: [u8; 40]) -> Router {
        let first_token = seed[..8]
            .iter()
            .fold(0, |all, byte| all << 8 | u64::from(*byte));
        let brokers = Rc::new(Brokers::new(handle, first_token));
        Router {
            listeners,
            limits: Rc::default(),
            logins: Rc::new(Logins::new(brokers.clone(), &seed[8..])),
            producer: Producer::start(brokers.clone()),
            consumers: Consumers::default(),
            console: Console::default(),
            brokers,
        }
    }

    /// Decides on a new connection. With SASL, its first login does that.
    pub async fn admit(&self, origin: &Origin) -> Result<(), ApiError> {
        match self.listeners[origin.listener].mechanisms[..] {
            [] => self.logins.ask_core(origin.clone(), None).await.map(drop),
            _ => Ok(()),
        }
    }

    pub async fn respond(&self, peer: &Peer, request: Request<Incoming>) -> Reply {
        let (listener, none) = (
            &self.listeners[peer.origin.listener],
            HttpOptions::default(),
        );
        let ((head, body), options) = (
            request.into_parts(),
            listener.http.as_ref().unwrap_or(&none),
        );
        let (origin, is_preflight) = (
            guard::listed_origin(options, &head),
            head.method == Method::OPTIONS,
        );
        let accept = header(&head.headers, ACCEPT).unwrap_or_default();
        let media_type = [JSON_V2, BINARY_V2, TEXT_V2, V2]
            .into_iter()
            .find(|it| accept.contains(it));
        // A browser would ask for a password, and then send it with the requests of any page.
        let is_from_browser =
            head.headers.contains_key("sec-fetch-mode") || head.uri.path().starts_with("/ui/");
        let refusal = if is_tail(&head) {
            tail::refusal
        } else {
            reply::error
        };
        let served = self.serve(peer, options, head, body).await;
        let mut reply = served.unwrap_or_else(|error| refusal(&error));
        let (status, headers) = (reply.status(), reply.headers_mut());
        if let Some(kind) =
            media_type.filter(|_| header(headers, CONTENT_TYPE) == Some(reply::JSON))
        {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        }
        if status == StatusCode::UNAUTHORIZED && !is_from_browser {
            let challenges = login::schemes(&listener.mechanisms).into_iter();
            for challenge in
                challenges.filter_map(|it| format!("{it} realm=\"seedlog\"").parse().ok())
            {
                headers.append(WWW_AUTHENTICATE, challenge);
            }
        }
        if self.brokers.handle().status.stops.load(Relaxed) {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        guard::add_headers(headers, origin, is_preflight);
        reply
    }

    async fn serve(
        &self,
        peer: &Peer,
        options: &HttpOptions,
        head: Parts,
        body: Incoming,
    ) -> Result<Reply, ApiError> {
        let listener = &self.listeners[peer.origin.listener];
        let host = guard::check_host(listener, options, &head)?;
        match guard::listed_origin(options, &head) {
            Some(_) if head.method == Method::OPTIONS => return Ok(reply::no_content()),
            Some(_) => {}
            None => guard::check_origin(listener, host, &head)?,
        }
        let segments = segments(&head)?;
        let path = Vec::from_iter(segments.iter().map(String::as_str));
        let allowed = match path[..] {
            ["ui", ..] if options.has_console => &["GET", "HEAD"],
            _ => methods(&path),
        };
        if !allowed.contains(&head.method.as_str()) {
            return Ok(no_route(allowed));
        }
        if path.is_empty() && !(options.has_console && opens_console(&head)) {
            self.brokers.check_running()?;
            return Ok(reply::whole(StatusCode::OK, reply::JSON, "{}\n".into()));
        }
        if let Some(reply) = console::asset(head.uri.path()) {
            return Ok(reply);
        }
        if path == ["openapi.json"] {
            return Ok(reply::whole(StatusCode::OK, reply::JSON, OPENAPI.into()));
        }
        let authorization = header(&head.headers, AUTHORIZATION);
        let session = Session::new(
            self.logins.clone(),
            peer.origin.clone(),
            &listener.mechanisms,
            authorization,
        )?;
        let identity = session.identity().await?;
        if !peer.has_logged_in.replace(true) {
            peer.permit.admitted.set_authenticated();
        }
        self.check_health()?;
        let call = Call {
            client: Client {
                brokers: self.brokers.clone(),
                identity,
            },
            limits: self.limits.clone(),
            session,
            base_url: base_url(listener, options, host),
            has_verbatim_keys: options.has_verbatim_keys,
            head,
            body,
            charge: Charge::default(),
        };
        self.route(call, &path).await
    }

    fn check_health(&self) -> Result<(), ApiError> {
        self.brokers.check_running()?;
        if self.brokers.handle().status.cannot_proxy.load(Relaxed) {
            Err(ApiError::unavailable(
                "the HTTP API needs feature level 5; run `seedlog cluster upgrade`",
            ))
        } else {
            Ok(())
        }
    }

    /// Each handler is boxed, so that a request's future is no larger than its own handler needs.
    async fn route(&self, call: Call, path: &[&str]) -> Result<Reply, ApiError> {
        let (producer, is_post) = (&self.producer, call.head.method == Method::POST);
        match *path {
            ["topics", topic] if is_post => {
                Box::pin(produce::v2::produce(producer, call, topic, None)).await
            }
            ["topics", topic, "partitions", index] if is_post => {
                Box::pin(produce::v2::produce(
                    producer,
                    call,
                    topic,
                    Some(partition_index(index)?),
                ))
                .await
            }
            ["v3", "clusters", cluster, "topics", topic, last] => {
                topics::check_cluster(&call, cluster)?;
                match last {
                    "records" => Box::pin(produce::v3::produce(producer, call, topic)).await,
                    _ => Box::pin(produce::v3::produce_batch(producer, call, topic)).await,
                }
            }
            ["consumers", group, ref rest @ ..] => {
                Box::pin(self.consumers.route(call, group, rest)).await
            }
            ["ui", "api", ref rest @ ..] => Box::pin(self.console.route(&call, rest)).await,
            _ => Box::pin(route_others(call, path)).await,
        }
    }
}

async fn route_others(call: Call, path: &[&str]) -> Result<Reply, ApiError> {
    match *path {
        ["brokers"] => topics::brokers(&call).await,
        ["producers"] => produce::new_producer(&call).await,
        ["v3", "clusters"] => topics::clusters(&call, None),
        ["v3", "clusters", cluster] => topics::clusters(&call, Some(cluster)),
        ["topics"] => topics::names(&call).await,
        ["topics", topic] => topics::topic(&call, topic).await,
        ["topics", topic, "events"] => tail::open(call, topic).await,
        ["topics", topic, "partitions"] => topics::partitions(&call, topic).await,
        ["topics", topic, "partitions", index] => {
            topics::partition(&call, topic, partition_index(index)?).await
        }
        ["topics", topic, "partitions", index, "offsets"] => {
            topics::offsets(&call, topic, partition_index(index)?).await
        }
        ["topics", topic, "partitions", index, "records"] => {
            records::read(&call, topic, partition_index(index)?).await
        }
        _ => Ok(no_route(&[])),
    }
}
