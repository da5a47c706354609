//! Translates `listeners` and `advertised.listeners` of a Kafka config file into flags.
//!
//! The controller listener becomes the peer address, `PLAINTEXT` becomes `--listen`, and every other one becomes a
//! `--listener`.

use seedlog_base::config::listeners::HostPort;

/// The name that Kafka gives its one listener by default.
const DEFAULT: &str = "PLAINTEXT";

/// One `NAME://HOST:PORT`.
#[derive(Debug)]
pub struct Endpoint {
    /// In capitals: Kafka ignores their case.
    pub name: String,
    /// Empty for all interfaces.
    host: String,
    port: u16,
    /// The options of `--listener` for TLS and SASL.
    pub options: Vec<String>,
}

/// A list of listeners is invalid.
#[derive(Debug, thiserror::Error)]
pub enum EndpointError {
    #[error("'{0}' is not NAME://HOST:PORT")]
    Malformed(String),
    #[error("the listener {0} is named twice")]
    DuplicateName(String),
}

/// Splits a comma-separated list.
pub fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty())
}

/// Parses a list of listeners.
pub fn endpoints(list: &str) -> Result<Vec<Endpoint>, EndpointError> {
    let endpoint = |text: &str| {
        let (name, address) = text.split_once("://")?;
        let (host, port) = address.rsplit_once(':')?;
        let (name, host, port) = (name.to_uppercase(), host.into(), port.parse().ok()?);
        Some(Endpoint {
            name,
            host,
            port,
            options: Vec::new(),
        })
    };
    let mut found = Vec::<Endpoint>::new();
    for text in items(list) {
        let it = endpoint(text).ok_or_else(|| EndpointError::Malformed(text.into()))?;
        if found.iter().any(|other| other.name == it.name) {
            return Err(EndpointError::DuplicateName(it.name));
        }
        found.push(it);
    }
    Ok(found)
}

/// Whether `HOST:PORT` or `ID@HOST:PORT` can only be reached from this machine.
pub fn is_loopback(address: &str) -> bool {
    let address = address.split_once('@').map_or(address, |it| it.1);
    HostPort::parse(address).is_ok_and(|it| it.is_loopback())
}

impl Endpoint {
    fn is_wildcard(&self) -> bool {
        HostPort::parse(&self.bound()).is_ok_and(|it| it.is_unspecified())
    }

    /// The address to bind.
    fn bound(&self) -> String {
        match &self.host[..] {
            "" => format!("0.0.0.0:{}", self.port),
            host => format!("{host}:{}", self.port),
        }
    }

    /// The address to advertise. As in Kafka, an empty host stands for the machine's name.
    fn advertised_address(&self) -> String {
        let system = rustix::system::uname();
        match &self.host[..] {
            "" => format!("{}:{}", system.nodename().to_string_lossy(), self.port),
            host => format!("{host}:{}", self.port),
        }
    }
}

/// The listeners of one file.
#[derive(Debug)]
pub struct Listeners {
    pub bound: Vec<Endpoint>,
    pub advertised: Vec<Endpoint>,
    /// `controller.listener.names`, in capitals.
    pub controller_names: Vec<String>,
}

impl Listeners {
    fn advertised_as(&self, name: &str) -> Option<&Endpoint> {
        self.advertised.iter().find(|it| it.name == name)
    }

    /// The listener for other nodes.
    pub fn controller(&self) -> Option<&Endpoint> {
        let named = |name: &String| self.bound.iter().find(|it| it.name == *name);
        self.controller_names.iter().find_map(named)
    }

    /// Whether this `HOST:PORT` is the controller listener of this node.
    pub fn is_own_controller(&self, address: &str) -> bool {
        self.controller().is_some_and(|own| {
            let public = self
                .advertised_as(&own.name)
                .unwrap_or(own)
                .advertised_address();
            public == address
                || (is_loopback(address) && address.ends_with(&format!(":{}", own.port)))
        })
    }

    /// Flags and their values. `own_voter` is where the quorum finds this node, and `is_local` says that the whole
    /// quorum is on this machine.
    pub fn flags(&self, own_voter: Option<&str>, is_local: bool) -> Vec<(&'static str, String)> {
        let (mut flags, mut named) = (Vec::new(), Vec::new());
        for it in (self.bound.iter()).filter(|it| !self.controller_names.contains(&it.name)) {
            let (bound, public) = (
                it.bound(),
                self.advertised_as(&it.name)
                    .unwrap_or(it)
                    .advertised_address(),
            );
            let advertise = (public != bound).then_some(public);
            if it.name == DEFAULT && it.options.is_empty() {
                flags.push(("listen", bound));
                flags.extend(advertise.map(|it| ("advertise", it)));
                continue;
            }
            let advertise = advertise.map(|it| format!("advertise={it}"));
            let options = Vec::from_iter(advertise.into_iter().chain(it.options.clone())).join("&");
            let separator = if options.is_empty() { "" } else { "?" };
            named.push(format!(
                "{}://{bound}{separator}{options}",
                it.name.to_lowercase()
            ));
        }
        flags.extend((!named.is_empty()).then(|| ("listener", named.join(","))));
        let Some(own) = self.controller() else {
            return flags;
        };
        let advertised = self
            .advertised_as(&own.name)
            .map(Endpoint::advertised_address);
        let public = (advertised.or(own_voter.map(String::from)))
            .unwrap_or_else(|| own.advertised_address());
        // Kafka's stock file binds all interfaces for a quorum on localhost. Off loopback, peers would need a key.
        let bound = match public.rsplit_once(':') {
            Some((host, _)) if own.is_wildcard() && is_local && is_loopback(&public) => {
                format!("{host}:{}", own.port)
            }
            _ => own.bound(),
        };
        flags.extend((public != bound).then_some(("peer-advertise", public)));
        flags.push(("peer-listen", bound));
        flags
    }
}
