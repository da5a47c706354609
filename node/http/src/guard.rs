//! Keeps foreign web pages out: checks `Host` and `Origin`, and answers for CORS.

use std::net::IpAddr;

use hyper::Method;
use hyper::header::*;
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use seedlog_base::config::http::{HttpOptions, is_origin};
use seedlog_base::config::listeners::Listener;

use super::error::ApiError;
use super::http_request::{header, is_browser};

const ALLOWED_HEADERS: &str = "Accept, Authorization, Content-Encoding, Content-Type, Idempotency-Key, Last-Event-ID, Seedlog-Producer, Seedlog-Sequence";
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

fn host_name(authority: &Authority) -> String {
    authority
        .host()
        .trim_matches(['[', ']'])
        .to_ascii_lowercase()
}

/// Returns the host and port that the client has named.
///
/// A page can make its own name resolve to this broker, and then counts as the same origin. So a listener without a
/// password or token takes only the names that its operator has given.
pub fn check_host<'a>(
    listener: &Listener,
    options: &HttpOptions,
    head: &'a Parts,
) -> Result<&'a str, ApiError> {
    let text = header(&head.headers, HOST).unwrap_or_default();
    let authority = text
        .parse::<Authority>()
        .ok()
        .filter(|_| !text.contains('@'));
    let authority =
        authority.ok_or_else(|| ApiError::new(400, "the header Host is missing or malformed"))?;
    let host = host_name(&authority);
    let own = [
        &listener.listen.host[..],
        &listener.advertised().host,
        "localhost",
    ];
    let is_known = host.parse::<IpAddr>().is_ok()
        || own.iter().any(|it| it.eq_ignore_ascii_case(&host))
        || options.hosts.contains(&host)
        || (options.hosts.is_empty() && !listener.mechanisms.is_empty());
    if is_known {
        Ok(text)
    } else {
        Err(ApiError::new(
            421,
            format!("the listener's option hosts does not list {host}"),
        ))
    }
}

/// Whether a browser has sent the request to a name that a foreign page could have pointed at this broker.
///
/// This guards the metrics port, which has no option `hosts`. Scrapers reach it under any name, and are no browsers.
pub fn may_be_rebound(own_host: &str, head: &Parts) -> bool {
    let authority = header(&head.headers, HOST).and_then(|it| it.parse::<Authority>().ok());
    let host = authority.as_ref().map(host_name).unwrap_or_default();
    // Public DNS has no name of one label, and none in these domains.
    let is_private = host
        .rsplit_once('.')
        .is_none_or(|(_, domain)| ["localhost", "local", "internal", "svc"].contains(&domain));
    let is_known =
        is_private || host.parse::<IpAddr>().is_ok() || host.eq_ignore_ascii_case(own_host);
    // Some browsers let a page replace `User-Agent`. Node's fetch() sends a language too, but always with a mode.
    let has_language =
        head.headers.contains_key(ACCEPT_LANGUAGE) && !head.headers.contains_key("sec-fetch-mode");
    !is_known && (is_browser(head) || has_language)
}

/// The request's `Origin`, if the listener lists it.
pub fn listed_origin(options: &HttpOptions, head: &Parts) -> Option<HeaderValue> {
    let origin = head.headers.get(ORIGIN)?;
    let is_listed = options.origins.iter().any(|it| it == "*" || origin == it);
    is_listed.then(|| origin.clone())
}

/// Whether `origin` has the address that the option `advertise` gives. A browser leaves out a default port.
fn is_advertised(listener: &Listener, origin: &str) -> bool {
    let (scheme, authority) = origin.split_once("://").unwrap_or_default();
    let default_port = if scheme == "https" { 443 } else { 80 };
    listener.advertise.as_ref().is_some_and(|it| {
        let with_port = format!("{authority}:{default_port}");
        [authority, &with_port].contains(&&it.to_string().to_ascii_lowercase()[..])
    })
}

/// Whether no page on another origin has caused the request. `host` is from [`check_host`].
///
/// A proxy may rewrite `Host`. No page can set `Sec-Fetch-Site`, but a browser sends it only to HTTPS and to loopback.
fn is_same_origin(listener: &Listener, host: &str, head: &Parts) -> bool {
    let is_own = header(&head.headers, ORIGIN).is_none_or(|origin| {
        // A load balancer may end TLS, so the scheme does not count.
        let authority = origin.split_once("://").map(|it| it.1);
        authority.is_some_and(|it| it.eq_ignore_ascii_case(host)) || is_advertised(listener, origin)
    });
    let is_link = head.method == Method::GET && ["/", "/ui", "/ui/"].contains(&head.uri.path());
    match header(&head.headers, "sec-fetch-site") {
        Some("same-origin") => true,
        None | Some("none") => is_own,
        Some(_) => is_own && is_link,
    }
}

/// Refuses an admin request on a listener without the option `admin`, and from any other site, even a listed one.
pub fn check_admin(
    listener: &Listener,
    options: &HttpOptions,
    host: &str,
    head: &Parts,
) -> Result<(), ApiError> {
    let why = if !options.has_admin {
        "this route changes the cluster, so its listener needs the option admin"
    } else if !is_same_origin(listener, host, head) {
        "no page of another origin may change the cluster; behind a proxy, give its address in the listener's option advertise"
    } else {
        return Ok(());
    };
    Err(ApiError::new(ApiError::FORBIDDEN, why))
}

/// Refuses a request that a page on another origin has caused.
pub fn check_origin(listener: &Listener, host: &str, head: &Parts) -> Result<(), ApiError> {
    if is_same_origin(listener, host, head) {
        Ok(())
    } else {
        Err(ApiError::new(
            ApiError::FORBIDDEN,
            format!(
                "the listener's option origins does not list this page's origin{}",
                origin_advice(listener, head)
            ),
        ))
    }
}

/// Says how to admit the request's origin. A whole flag would drop the other options of a secured listener.
fn origin_advice(listener: &Listener, head: &Parts) -> String {
    match header(&head.headers, ORIGIN).filter(|it| is_origin(it)) {
        None => String::new(),
        Some(origin)
            if listener.has_tls || listener.has_login() || !listener.listen.is_loopback() =>
        {
            format!("; add &origins={origin} to its --listener")
        }
        Some(origin) => format!(
            "; start the broker with --listener 'http://{}?console&origins={origin}'",
            listener.listen
        ),
    }
}

/// Refuses a GET with an effect if an image or a link on any page could have caused it. A browser tells the origin of
/// those only to HTTPS and loopback addresses. They cannot have a JSON `Content-Type`.
pub fn check_deliberate(head: &Parts) -> Result<(), ApiError> {
    let is_json = header(&head.headers, CONTENT_TYPE)
        .is_some_and(|it| it.ends_with("json") && !it.contains(';'));
    let tells = ["origin", "sec-fetch-site", "authorization"]
        .iter()
        .any(|it| head.headers.contains_key(*it));
    if is_browser(head) && !is_json && !tells {
        Err(ApiError::new(
            ApiError::FORBIDDEN,
            "a browser must send this poll with Content-Type: application/json",
        ))
    } else {
        Ok(())
    }
}

/// Adds the headers that every response has, and those of CORS for a listed origin.
pub fn add_headers(headers: &mut HeaderMap, origin: Option<HeaderValue>, is_preflight: bool) {
    let is_page = header(headers, CONTENT_TYPE)
        .is_some_and(|it| it.starts_with("text/html") || it.starts_with("image/"));
    let mut set =
        |name: HeaderName, value| drop(headers.insert(name, HeaderValue::from_static(value)));
    set(X_CONTENT_TYPE_OPTIONS, "nosniff");
    set(CACHE_CONTROL, "no-store");
    if is_page {
        set(CONTENT_SECURITY_POLICY, POLICY);
    }
    let Some(origin) = origin else {
        return;
    };
    set(VARY, "Origin");
    set(ACCESS_CONTROL_EXPOSE_HEADERS, "Retry-After");
    if is_preflight {
        set(ACCESS_CONTROL_ALLOW_METHODS, "GET, POST, DELETE");
        set(ACCESS_CONTROL_ALLOW_HEADERS, ALLOWED_HEADERS);
        set(ACCESS_CONTROL_MAX_AGE, "600");
    }
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
}
