//! Parses and validates network addresses and client listeners.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::path::PathBuf;

use seedlog_core::config::DEFAULT_LISTENER;
use seedlog_core::sasl::Mechanism;

use super::http::HttpOptions;

/// The maximum number of listeners of one broker. Every heartbeat carries them all.
const LISTENERS_MAX: usize = 8;
const NAME_BYTES_MAX: usize = 64;
/// The longest name in DNS.
const HOST_BYTES_MAX: usize = 253;
const OPTIONS: &str = "advertise=HOST:PORT, max=N, sasl=MECHANISM+MECHANISM, tls, mtls, cert=FILE, key=FILE, client-ca=FILE, insecure, http, console, admin, registry, verbatim-keys, origins=ORIGIN+ORIGIN and hosts=NAME+NAME";

/// An address cannot be resolved, or a broker's listeners do not fit together.
#[derive(Debug, thiserror::Error)]
pub enum ListenerError {
    #[error("{address}: {source}")]
    Resolve {
        address: HostPort,
        source: io::Error,
    },
    #[error("{0}: the host name has no address")]
    NoAddress(HostPort),
    #[error("a broker can have at most {LISTENERS_MAX} listeners")]
    TooMany,
    #[error("two listeners are named {0}")]
    DuplicateName(String),
    #[error("the listeners {first} and {second} are both at {address}")]
    DuplicateAddress {
        first: String,
        second: String,
        address: HostPort,
    },
    #[error("cannot advertise {host} to clients; give a reachable address with {option}")]
    Unroutable { host: String, option: String },
}

/// A host name or an IP address, and a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPort {
    /// Without the brackets of an IPv6 address.
    pub host: String,
    /// 0 lets the system choose a free port.
    pub port: u16,
}

impl std::fmt::Display for HostPort {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.host.contains(':') {
            write!(out, "[{}]:{}", self.host, self.port)
        } else {
            write!(out, "{}:{}", self.host, self.port)
        }
    }
}

impl HostPort {
    /// This port of 127.0.0.1.
    pub fn loopback(port: u16) -> HostPort {
        let host = Ipv4Addr::LOCALHOST.to_string();
        HostPort { host, port }
    }

    /// Parses `HOST:PORT`.
    pub fn parse(text: &str) -> Result<HostPort, &'static str> {
        let halves = text.rsplit_once(':').filter(|(host, _)| !host.is_empty());
        let (host, port) = halves.ok_or("expected HOST:PORT")?;
        if host.len() > HOST_BYTES_MAX
            || host.contains(|it: char| it.is_whitespace() || it.is_control() || it == '/')
        {
            return Err("expected HOST:PORT, with a host name or an IP address");
        }
        Ok(HostPort {
            host: host.trim_matches(['[', ']']).into(),
            port: port
                .parse()
                .or(Err("the port must be a number from 0 to 65535"))?,
        })
    }

    /// Resolves the host to one or more addresses. IPv4 comes first, because Java clients try only that if a name has
    /// both.
    pub fn resolve(&self) -> Result<Vec<SocketAddr>, ListenerError> {
        let found = (&self.host[..], self.port).to_socket_addrs();
        let mut found = Vec::from_iter(found.map_err(|source| ListenerError::Resolve {
            address: self.clone(),
            source,
        })?);
        found.sort();
        found.dedup();
        if found.is_empty() {
            Err(ListenerError::NoAddress(self.clone()))
        } else {
            Ok(found)
        }
    }

    /// Whether the host is 0.0.0.0 or `::`.
    pub fn is_unspecified(&self) -> bool {
        self.host
            .parse()
            .is_ok_and(|ip: IpAddr| ip.is_unspecified())
    }

    /// Whether the host is a loopback address or `localhost`. Other names do not count, because DNS may change.
    pub fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }
}

/// One listener for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// In lower case, as Kafka's names ignore case.
    pub name: String,
    /// The address to bind.
    pub listen: HostPort,
    /// The advertised address, if it differs from `listen`.
    pub advertise: Option<HostPort>,
    /// This listener's connection limit. `max.connections` applies as well.
    pub connections_max: usize,
    /// The SASL mechanisms. If there are any, a client must log in.
    pub mechanisms: Vec<Mechanism>,
    /// Whether clients connect with TLS.
    pub has_tls: bool,
    /// Whether clients must also show a certificate.
    pub has_mtls: bool,
    /// The file to use in place of `--tls-cert`.
    pub cert: Option<PathBuf>,
    /// The file to use in place of `--tls-key`.
    pub key: Option<PathBuf>,
    /// The file to use in place of `--tls-client-ca`.
    pub client_ca: Option<PathBuf>,
    /// Set if it serves the HTTP API in place of Kafka's protocol.
    pub http: Option<HttpOptions>,
}

/// Parses the value of the option `sasl`.
fn mechanisms(names: &str) -> Result<Vec<Mechanism>, &'static str> {
    let mut all = Vec::new();
    for name in names.split('+') {
        match Mechanism::named(&name.to_ascii_uppercase()) {
            Some(it) if all.contains(&it) => return Err("sasl names a mechanism twice"),
            Some(it) => all.push(it),
            None => {
                return Err(
                    "sasl takes SCRAM-SHA-256, SCRAM-SHA-512, PLAIN and OAUTHBEARER, joined by +",
                );
            }
        }
    }
    Ok(all)
}

/// Sets an option that names a file.
fn set_file(file: &mut Option<PathBuf>, option: &str, path: &str) -> Result<(), String> {
    match file.replace(path.into()) {
        Some(_) => Err(format!("{option} is given twice")),
        None if path.is_empty() => Err(format!("expected {option}=FILE")),
        None => Ok(()),
    }
}

impl Listener {
    /// The listener of `--listen` and `--advertise`.
    pub fn unnamed(listen: HostPort, advertise: Option<HostPort>) -> Listener {
        Listener {
            name: DEFAULT_LISTENER.into(),
            listen,
            advertise,
            connections_max: usize::MAX,
            mechanisms: Vec::new(),
            has_tls: false,
            has_mtls: false,
            cert: None,
            key: None,
            client_ca: None,
            http: None,
        }
    }

    /// Parses `NAME://HOST:PORT?advertise=HOST:PORT&max=N`. As in Kafka, an empty host means all interfaces.
    pub fn parse(text: &str) -> Result<Listener, String> {
        let (name, rest) = text
            .split_once("://")
            .ok_or("expected NAME://HOST:PORT, optionally with ?advertise=HOST:PORT")?;
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_".contains(it);
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.chars().all(is_plain) {
            return Err(format!(
                "a listener name must have 1 to {NAME_BYTES_MAX} ASCII letters, digits, '-' or '_'"
            ));
        }
        let name = name.to_ascii_lowercase();
        let (address, options) = rest.split_once('?').unwrap_or((rest, ""));
        let listen = match address.strip_prefix(':') {
            Some(port) => HostPort::parse(&format!("0.0.0.0:{port}")),
            None => HostPort::parse(address),
        };
        let mut listener = Listener {
            name,
            ..Listener::unnamed(listen?, None)
        };
        if matches!(&listener.name[..], "http" | "https") {
            listener.http = Some(HttpOptions::default());
        }
        let is_http = listener.http.is_some() || options.split('&').any(|it| it == "http");
        for option in options
            .split('&')
            .filter(|it| !["", "insecure"].contains(it))
        {
            listener.set(option)?;
        }
        if let Some(http) = listener.http.as_mut().filter(|_| !is_http) {
            if !http.has_registry || http.has_console || http.has_admin || http.has_verbatim_keys {
                return Err("console, admin, origins, hosts, verbatim-keys and a scheme in advertise need the option http".into());
            }
            http.is_registry_only = true;
        }
        let is_insecure = options.split('&').any(|it| it == "insecure");
        listener.check_http()?;
        listener.check_security(is_insecure)?;
        Ok(listener)
    }

    fn set(&mut self, option: &str) -> Result<(), String> {
        match option.split_once('=').unwrap_or((option, "")) {
            ("advertise", _) if self.advertise.is_some() => {
                return Err("advertise is given twice".into());
            }
            ("advertise", address) => self
                .set_advertise(address)
                .map_err(|why| format!("advertise: {why}"))?,
            ("max", count) => {
                self.connections_max = count
                    .parse()
                    .ok()
                    .filter(|it| *it > 0)
                    .ok_or("max must be a number of connections, 1 or greater")?
            }
            ("sasl", _) if !self.mechanisms.is_empty() => {
                return Err("sasl is given twice; join mechanisms with +".into());
            }
            ("sasl", names) => self.mechanisms = mechanisms(names)?,
            ("cert", path) => set_file(&mut self.cert, "cert", path)?,
            ("key", path) => set_file(&mut self.key, "key", path)?,
            ("client-ca", path) => set_file(&mut self.client_ca, "client-ca", path)?,
            ("tls", "") => self.has_tls = true,
            ("mtls", "") => (self.has_tls, self.has_mtls) = (true, true),
            (name, value) if self.http.get_or_insert_default().set(name, value)? => {}
            _ => {
                return Err(format!(
                    "the listener options are {OPTIONS}, separated by &"
                ));
            }
        }
        Ok(())
    }

    /// Takes `HOST:PORT`, or a URL whose port may be its scheme's.
    fn set_advertise(&mut self, text: &str) -> Result<(), &'static str> {
        let (scheme, port, address) = match text.trim_end_matches('/').split_once("://") {
            Some(("http", address)) => ("http", 80, address),
            Some(("https", address)) => ("https", 443, address),
            _ => {
                self.advertise = Some(HostPort::parse(text)?);
                return Ok(());
            }
        };
        let has_port = address.contains(':') && !address.ends_with(']');
        let address = if has_port {
            address.into()
        } else {
            format!("{address}:{port}")
        };
        self.advertise = Some(HostPort::parse(&address)?);
        self.http.get_or_insert_default().advertised_scheme = Some(scheme);
        Ok(())
    }

    fn check_http(&self) -> Result<(), &'static str> {
        let Some(http) = &self.http else {
            return Ok(());
        };
        if self
            .mechanisms
            .iter()
            .any(|it| matches!(it, Mechanism::Scram(_)))
        {
            return Err("HTTP has no SCRAM; sasl=PLAIN checks the same users' passwords");
        }
        if http.origins.iter().any(|it| it == "*") && self.mechanisms.is_empty() {
            Err(
                "origins=* needs the option sasl, because any web page could otherwise read and write",
            )
        } else {
            Ok(())
        }
    }

    /// Refuses a name or a file that promises more than the options give, and passwords in clear text on a network.
    fn check_security(&self, is_insecure: bool) -> Result<(), &'static str> {
        let is_private = self.has_tls || self.listen.is_loopback();
        let sends_secret = [Mechanism::Plain, Mechanism::OAuthBearer]
            .iter()
            .any(|it| self.mechanisms.contains(it));
        match &self.name[..] {
            "ssl" | "sasl_ssl" | "https" if !self.has_tls => {
                Err("this name implies TLS; add the option tls")
            }
            "sasl_ssl" | "sasl_plaintext" if self.mechanisms.is_empty() => {
                Err("this name implies SASL; add an option such as sasl=SCRAM-SHA-512")
            }
            _ if self.cert.is_some() != self.key.is_some() => Err("cert and key need each other"),
            _ if self.cert.is_some() && !self.has_tls => Err("cert needs the option tls or mtls"),
            _ if self.client_ca.is_some() && !self.has_mtls => {
                Err("client-ca needs the option mtls")
            }
            _ if sends_secret && !is_private && !is_insecure => Err(
                "PLAIN and OAUTHBEARER send secrets in clear text; add the option tls, or insecure on a private network",
            ),
            _ => Ok(()),
        }
    }

    /// Whether a client must prove who it is.
    pub fn has_login(&self) -> bool {
        self.has_mtls || !self.mechanisms.is_empty()
    }

    /// The advertised address. Port 0 stands for the bound port.
    pub fn advertised(&self) -> &HostPort {
        self.advertise.as_ref().unwrap_or(&self.listen)
    }
}

/// Checks a broker's listeners together, and puts the default listener first and those for HTTP last.
pub fn checked(mut listeners: Vec<Listener>) -> Result<Vec<Listener>, ListenerError> {
    if listeners.iter().filter(|it| it.http.is_none()).count() > LISTENERS_MAX {
        return Err(ListenerError::TooMany);
    }
    for (at, it) in listeners.iter().enumerate() {
        let (name, host) = (&it.name, &it.advertised().host);
        if listeners[..at].iter().any(|other| other.name == *name) {
            return Err(ListenerError::DuplicateName(name.clone()));
        }
        if let Some(other) = listeners[..at]
            .iter()
            .find(|other| other.listen == it.listen && it.listen.port != 0)
        {
            return Err(ListenerError::DuplicateAddress {
                first: other.name.clone(),
                second: name.clone(),
                address: it.listen.clone(),
            });
        }
        // An HTTP client names the address that it has reached.
        if it.advertised().is_unspecified() && (it.http.is_none() || it.advertise.is_some()) {
            let option = if name == DEFAULT_LISTENER {
                "--advertise HOST:PORT".into()
            } else {
                format!("?advertise=HOST:PORT on the listener {name}")
            };
            return Err(ListenerError::Unroutable {
                host: host.clone(),
                option,
            });
        }
    }
    listeners.sort_by_key(|it| (it.http.is_some(), it.name != DEFAULT_LISTENER));
    Ok(listeners)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_has_a_name_an_address_and_options() {
        let listener =
            Listener::parse("INSIDE://:9092?advertise=[::1]:1&max=5").expect("a listener");
        assert_eq!(
            (&listener.name[..], listener.connections_max),
            ("inside", 5)
        );
        let addresses = [&listener.listen, listener.advertised()].map(HostPort::to_string);
        assert_eq!(addresses, ["0.0.0.0:9092", "[::1]:1"]);
        for (text, cause) in [
            ("localhost:9092", "NAME://HOST:PORT"),
            ("a b://h:1", "name must have 1 to 64"),
            ("a://h", "HOST:PORT"),
            ("a://h:1,b://h:2", "host name"),
            ("a://h:1?tls=false", "options are"),
            ("a://h:1?console", "need the option http"),
            ("a://h:1?admin", "need the option http"),
            ("https://h:1", "implies TLS"),
            ("a://h:1?advertise=https://x", "need the option http"),
            ("http://h:1?advertise=https://x/path", "host name"),
            ("http://h:1?origins=*", "needs the option sasl"),
            ("http://h:1?origins=https://a.example/", "final slash"),
            ("http://h:1?origins=https://a.example:443", "default port"),
            ("http://h:1?hosts=a:1", "without a port"),
            ("http://h:1?sasl=SCRAM-SHA-256", "no SCRAM"),
            ("a://h:1?sasl", "joined by +"),
            ("a://h:1?sasl=OAUTHBEARER", "clear text"),
            ("a://h:1?sasl=SCRAM-SHA-256+PLAIN", "clear text"),
            ("SASL_PLAINTEXT://h:1", "implies SASL"),
            ("SASL_SSL://h:1", "implies TLS"),
            ("a://h:1?advertize=x:1", "options are"),
            ("a://h:1?tls&cert=c", "need each other"),
            ("a://h:1?cert=c&key=k", "needs the option tls"),
            ("a://h:1?tls&client-ca=c", "needs the option mtls"),
            ("a://h:1?tls&cert=c&cert=d", "cert is given twice"),
            ("a://h:1?mtls&client-ca", "client-ca=FILE"),
            ("a://h:1?max=0", "1 or greater"),
        ] {
            let refusal = Listener::parse(text).expect_err(text);
            assert!(refusal.contains(cause), "{text}: {refusal}");
        }
    }

    #[test]
    fn plain_needs_tls_loopback_or_consent() {
        for text in [
            "a://h:1?sasl=PLAIN&tls",
            "a://[::1]:1?sasl=plain",
            "a://h:1?insecure&sasl=PLAIN",
        ] {
            assert_eq!(
                Listener::parse(text).expect(text).mechanisms,
                [Mechanism::Plain]
            );
        }
    }

    #[test]
    fn listeners_differ_and_can_be_reached() {
        let check =
            |texts: [&str; 2]| checked(texts.map(|it| Listener::parse(it).expect(it)).into());
        assert_eq!(
            check(["a://h:1", "default://h:2"]).expect("sound")[0].name,
            "default"
        );
        for (texts, cause) in [
            (["a://h:1", "A://h:2"], "two listeners are named a"),
            (["a://h:1", "b://h:1"], "both at h:1"),
            (
                ["a://h:1", "b://:2"],
                "?advertise=HOST:PORT on the listener b",
            ),
        ] {
            let refusal = check(texts).expect_err(cause).to_string();
            assert!(refusal.contains(cause), "{refusal}");
        }
    }
}
