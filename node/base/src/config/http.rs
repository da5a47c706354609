//! The options of a listener that serves the HTTP API.

use std::net::Ipv6Addr;

/// What an HTTP listener serves, and to which web pages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpOptions {
    /// Whether it serves the console.
    pub has_console: bool,
    /// Whether it serves the routes that change topics, groups, transactions, users, ACLs and quotas.
    pub has_admin: bool,
    /// Whether it serves the schema registry, and decodes and encodes records with its schemas.
    pub has_registry: bool,
    /// Whether it serves nothing else, because it lacks the option `http`.
    pub is_registry_only: bool,
    /// The origins whose pages may call it, in lower case, or `*`.
    pub origins: Vec<String>,
    /// Further names under which clients may reach it, in lower case.
    pub hosts: Vec<String>,
    /// The scheme that `advertise` names. It differs from the listener's behind a load balancer that ends TLS.
    pub advertised_scheme: Option<&'static str>,
    /// Whether JSON keys keep the escapes that their client has chosen.
    pub has_verbatim_keys: bool,
}

fn is_host(text: &str) -> bool {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-._".contains(it);
    !text.is_empty() && text.chars().all(is_plain)
}

/// Whether a browser could send this text as `Origin`. It leaves out a default port.
pub fn is_origin(text: &str) -> bool {
    let Some((scheme, authority)) = text.split_once("://") else {
        return false;
    };
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        _ => (authority, None),
    };
    let is_ipv6 = host
        .strip_prefix('[')
        .and_then(|it| it.strip_suffix(']'))
        .is_some_and(|it| it.parse::<Ipv6Addr>().is_ok());
    is_host(scheme)
        && (is_host(host) || is_ipv6)
        && port.is_none_or(|it| it.parse::<u16>().is_ok())
        && !matches!(
            (scheme, port),
            ("http", Some("80")) | ("https", Some("443"))
        )
}

impl HttpOptions {
    /// Takes one option of a listener. Returns false if it is not about HTTP.
    pub fn set(&mut self, name: &str, value: &str) -> Result<bool, &'static str> {
        let list = Vec::from_iter(value.split('+').map(str::to_ascii_lowercase));
        match (name, value) {
            ("http", "") => {}
            ("verbatim-keys", "") => self.has_verbatim_keys = true,
            ("console", "") => self.has_console = true,
            ("registry", "") => self.has_registry = true,
            ("admin", "") => self.has_admin = true,
            ("origins", _) if list.iter().all(|it| it == "*" || is_origin(it)) => {
                self.origins.extend(list)
            }
            ("origins", _) => {
                return Err(
                    "origins takes origins such as https://app.example.com, joined by +; leave out any \
                            path, final slash and default port",
                );
            }
            ("hosts", _) if list.iter().all(|it| is_host(it)) => self.hosts.extend(list),
            ("hosts", _) => return Err("hosts takes host names without a port, joined by +"),
            _ => return Ok(false),
        }
        Ok(true)
    }
}
