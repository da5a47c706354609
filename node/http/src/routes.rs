//! Admits a request, and passes it to the handler of its route.

use std::borrow::Cow;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use hyper::body::Incoming;
use hyper::header::{
    ACCEPT, ALLOW, AUTHORIZATION, CONNECTION, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE,
};
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode};
use percent_encoding::percent_decode_str;
use seedlog_base::config::http::HttpOptions;
use seedlog_base::config::listeners::Listener;
use seedlog_core::contract::Origin;
use seedlog_core::principal::Identity;
use seedlog_handle::Handle;
use seedlog_handle::permit::ConnectionPermit;

use super::client::Client;
use super::console::{self, Console};
use super::consumers::Consumers;
use super::error::ApiError;
use super::format::MEDIA_TYPES;
use super::http_request::{HttpRequest, Limits, V2, header};
use super::login::{self, LoginSession, Logins};
use super::memory::Charge;
use super::path::{PartitionPath, Route};
use super::produce::{self, Producer};
use super::queues::{self, Memberships};
use super::registry::{self, Registry};
use super::reply::{self, Reply};
use super::{admin, guard, records, search, tail, topics};
use seedlog_handle::brokers::Brokers;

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
    memberships: Memberships,
    console: Console,
    registry: Rc<Registry>,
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

fn no_route(options: &HttpOptions) -> ApiError {
    let advice = if options.is_registry_only {
        "this listener serves only the schema registry"
    } else {
        "/openapi.json lists them"
    };
    ApiError::new(404, format!("there is no such route; {advice}"))
}

/// The response to a path without this method.
fn no_method(allowed: &[&str]) -> Reply {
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

/// See [`HttpRequest::base_url`]. `host` is the request's.
fn base_url(listener: &Listener, options: &HttpOptions, host: &str) -> String {
    let own_scheme = if listener.has_tls { "https" } else { "http" };
    let scheme = options.advertised_scheme.unwrap_or(own_scheme);
    match &listener.advertise {
        Some(address) => format!("{scheme}://{address}"),
        None => format!("{scheme}://{host}"),
    }
}

fn partition_index(path: PartitionPath) -> Result<i32, ApiError> {
    let index = path.index.parse().ok().filter(|it| *it >= 0);
    index.ok_or_else(|| {
        ApiError::new(
            ApiError::NO_PARTITION,
            "a partition is a number, 0 or greater",
        )
    })
}

impl Router {
    /// It must be created on the thread that serves it. `seed` must be random.
    pub fn new(
        listeners: Vec<Listener>,
        handle: Arc<Handle>,
        memory_limit: u64,
        seed: [u8; 40],
    ) -> Router {
        let first_token = seed[..8]
            .iter()
            .fold(0, |all, byte| all << 8 | u64::from(*byte));
        let brokers = Rc::new(Brokers::new(handle, first_token));
        let has_registry = listeners
            .iter()
            .flat_map(|it| &it.http)
            .any(|it| it.has_registry);
        brokers
            .handle()
            .status
            .registry
            .is_served
            .store(has_registry, Relaxed);
        Router {
            registry: Rc::new(Registry::new(brokers.clone())),
            listeners,
            limits: Rc::new(Limits::within(memory_limit)),
            logins: Rc::new(Logins::new(brokers.clone(), &seed[8..])),
            producer: Producer::start(brokers.clone()),
            consumers: Consumers::default(),
            memberships: Memberships::default(),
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
        let media_type = (MEDIA_TYPES
            .map(|it| it.0)
            .into_iter()
            .chain([V2, registry::MEDIA_TYPE]))
        .find(|it| accept.contains(it));
        // A browser would ask for a password, and then send it with the requests of any page.
        let is_from_browser =
            head.headers.contains_key("sec-fetch-mode") || head.uri.path().starts_with("/ui/");
        let served = self.serve(peer, options, head, body).await;
        let mut reply = served.unwrap_or_else(|error| reply::error(&error));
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
        let route = Route::parse(&path, options).ok_or_else(|| no_route(options))?;
        if !route.methods().contains(&head.method.as_str()) {
            return Ok(no_method(route.methods()));
        }
        if matches!(route, Route::Admin { .. }) && !head.method.is_safe() {
            guard::check_admin(listener, options, host, &head)?;
        }
        if let Some(reply) = self.serve_without_login(route, options, &head)? {
            return Ok(reply);
        }
        let base_url = base_url(listener, options, host);
        let served = match self.log_in(peer, &head).await {
            Ok((session, identity)) => {
                let http = HttpRequest {
                    client: Client::new(self.brokers.clone(), identity),
                    limits: self.limits.clone(),
                    session,
                    base_url,
                    has_verbatim_keys: options.has_verbatim_keys,
                    has_admin: options.has_admin,
                    registry: options.has_registry.then(|| self.registry.clone()),
                    head,
                    body,
                    charge: Charge::default(),
                };
                self.route(http, route).await
            }
            Err(error) => Err(error),
        };
        match route {
            Route::Events(_) => served.or_else(|error| Ok(tail::refusal(&error))),
            _ => served,
        }
    }

    fn serve_without_login(
        &self,
        route: Route,
        options: &HttpOptions,
        head: &Parts,
    ) -> Result<Option<Reply>, ApiError> {
        let json =
            |text: &'static str| Some(reply::whole(StatusCode::OK, reply::JSON, text.into()));
        Ok(match route {
            Route::Root if !(options.has_console && opens_console(head)) => {
                self.brokers.check_running()?;
                json("{}\n")
            }
            Route::Health => {
                self.brokers.check_running()?;
                // A load balancer must keep a degraded broker, or an outage of all would also hide the console.
                let status = &self.brokers.handle().status;
                let is_degraded = status.outage.borrow().is_some() || status.is_disk_full();
                json(if is_degraded {
                    "{\"status\":\"degraded\"}\n"
                } else {
                    "{\"status\":\"ready\"}\n"
                })
            }
            Route::Root | Route::ConsoleFile => console::asset(head.uri.path()),
            Route::OpenApi => json(OPENAPI),
            _ => None,
        })
    }

    /// Authenticates a request, and checks that this broker can serve it.
    async fn log_in(
        &self,
        peer: &Peer,
        head: &Parts,
    ) -> Result<(LoginSession, Identity), ApiError> {
        let listener = &self.listeners[peer.origin.listener];
        let authorization = header(&head.headers, AUTHORIZATION);
        let session = LoginSession::new(
            self.logins.clone(),
            peer.origin.clone(),
            &listener.mechanisms,
            authorization,
        )?;
        let identity = session.identity().await?;
        if !peer.has_logged_in.replace(true) {
            peer.permit.admitted.set_authenticated();
        }
        self.brokers.check_running()?;
        if self.brokers.handle().status.cannot_proxy.load(Relaxed) {
            let why = "the HTTP API needs feature level 5; run `seedlog cluster upgrade`";
            return Err(ApiError::unavailable(why));
        }
        Ok((session, identity))
    }

    /// Each handler is boxed, so that a request's future is no larger than its own handler needs.
    async fn route(&self, http: HttpRequest, route: Route<'_>) -> Result<Reply, ApiError> {
        let producer = &self.producer;
        let is_post = http.head.method == Method::POST;
        match route {
            Route::Topic(topic) if is_post => {
                Box::pin(produce::v2::produce(producer, http, topic, None)).await
            }
            Route::Partition(it) if is_post => {
                let index = Some(partition_index(it)?);
                Box::pin(produce::v2::produce(producer, http, it.topic, index)).await
            }
            Route::RecordsV3 {
                cluster,
                topic,
                is_batch,
            } => {
                topics::check_cluster(&http, cluster)?;
                if is_batch {
                    Box::pin(produce::v3::produce_batch(producer, http, topic)).await
                } else {
                    Box::pin(produce::v3::produce(producer, http, topic)).await
                }
            }
            Route::Admin { cluster, resource } => {
                topics::check_cluster(&http, cluster)?;
                Box::pin(admin::route(http, resource)).await
            }
            Route::TopicRecords(topic) => Box::pin(search::stream(http, topic)).await,
            Route::Search(topic) => Box::pin(search::page(http, topic)).await,
            Route::ConsoleToken if is_post => {
                let token = http
                    .session
                    .issue_token(http.client.identity.principal.clone())?;
                http.json(&serde_json::json!({"token": token}))
            }
            Route::ConsoleToken => {
                http.session.revoke_token();
                Ok(reply::no_content())
            }
            Route::Group(group) => Box::pin(self.consumers.create(http, group)).await,
            Route::Instance(it) => Box::pin(self.consumers.route(http, it)).await,
            Route::Receive { group, topic } => {
                Box::pin(queues::receive(&self.memberships, &http, group, topic)).await
            }
            Route::Acknowledge(group) => Box::pin(queues::acknowledge(http, group)).await,
            Route::ConsoleApi(rest) => Box::pin(self.console.route(&http, rest)).await,
            Route::Registry(path) => Box::pin(registry::routes::route(http, path)).await,
            Route::Brokers => Box::pin(topics::brokers(&http)).await,
            Route::Producers => Box::pin(produce::new_producer(&http)).await,
            Route::Clusters(id) => topics::clusters(&http, id),
            Route::Topics => Box::pin(topics::names(&http)).await,
            Route::Topic(topic) => Box::pin(topics::topic(&http, topic)).await,
            Route::Events(topic) => Box::pin(tail::open(http, topic)).await,
            Route::Partitions(topic) => Box::pin(topics::partitions(&http, topic)).await,
            Route::Partition(it) => {
                Box::pin(topics::partition(&http, it.topic, partition_index(it)?)).await
            }
            Route::PartitionOffsets(it) => {
                Box::pin(topics::offsets(&http, it.topic, partition_index(it)?)).await
            }
            Route::PartitionRecords(it) => {
                Box::pin(records::read(http, it.topic, partition_index(it)?)).await
            }
            Route::Root | Route::OpenApi | Route::Health | Route::ConsoleFile => {
                Err(no_route(&HttpOptions::default()))
            }
        }
    }
}
