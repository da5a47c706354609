//! Translates the TLS, SASL and token keys of `server.properties` into listener options and flags.
//!
//! It takes only the keys that a listener uses. `kafka_unsafe.rs` judges the others.

use std::collections::BTreeSet;

use seedlog_core::sasl::Mechanism;
use seedlog_core::secret::Secret;

use super::error::ArgumentError;
use super::kafka_keys::File;
use super::kafka_listeners::{Endpoint, Listeners, items};
use super::kafka_unsafe::NO_KERBEROS;
use super::properties::Property;
use super::source::ListenerRule;

/// One of Kafka's four security protocols.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Protocol {
    has_tls: bool,
    has_sasl: bool,
}

impl Protocol {
    /// Parses a name in capitals.
    pub fn named(name: &str) -> Option<Protocol> {
        let is_known = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"].contains(&name);
        is_known.then(|| Protocol {
            has_tls: name.ends_with("SSL"),
            has_sasl: name.starts_with("SASL"),
        })
    }
}

/// The keys for the passwords of TLS files, of a broker or a client.
pub const TLS_PASSWORDS: [&str; 3] = [
    "ssl.keystore.password",
    "ssl.key.password",
    "ssl.truststore.password",
];

const INTER_BROKER_LISTENER: &str = "inter.broker.listener.name";

/// The keys for tokens, and their flags.
const TOKEN_KEYS: [(&str, &str); 4] = [
    ("sasl.oauthbearer.jwks.endpoint.url", "oauth-jwks-url"),
    ("sasl.oauthbearer.expected.issuer", "oauth-issuer"),
    ("sasl.oauthbearer.expected.audience", "oauth-audience"),
    ("sasl.oauthbearer.sub.claim.name", "oauth-user-claim"),
];

struct Translation<'a, 'b> {
    file: &'a mut File<'b>,
    /// The property that defines the listeners, for error messages.
    stated: &'a Property,
    /// Listeners share keys, so these are taken only at the end.
    used: BTreeSet<String>,
    /// The values of `TOKEN_KEYS` for the first listener with OAUTHBEARER.
    tokens: Option<[Option<String>; 4]>,
}

/// Gives each client listener its options, and secures the peer port if Kafka's listener between brokers is secured.
pub fn take(
    file: &mut File,
    listeners: &mut Listeners,
    protocols: &[Protocol],
    stated: &Property,
) -> Result<(), ArgumentError> {
    let between = (file.rest.iter().find(|it| it.key == INTER_BROKER_LISTENER))
        .map(|it| it.value.to_uppercase());
    let mut translation = Translation {
        file,
        stated,
        used: BTreeSet::new(),
        tokens: None,
    };
    for (listener, &protocol) in listeners.bound.iter_mut().zip(protocols) {
        if between.as_ref() == Some(&listener.name) {
            secure_peers(translation.file, protocol, stated);
            translation.used.insert(INTER_BROKER_LISTENER.into());
        }
        if listeners.controller_names.contains(&listener.name) {
            translation.skip_controller(listener, protocol);
            continue;
        }
        if protocol.has_tls {
            translation.tls(listener, protocol)?;
        }
        if protocol.has_sasl {
            translation.sasl(listener, protocol)?;
        }
    }
    let used = translation.used;
    file.rest.retain(|it| !used.contains(&it.key));
    file.source.listener_rule = listener_rule(file, listeners, protocols, stated);
    Ok(())
}

fn listener_rule(
    file: &File,
    listeners: &Listeners,
    protocols: &[Protocol],
    stated: &Property,
) -> Option<ListenerRule> {
    let is_secured = |it: &Protocol| *it != Protocol::default();
    let for_clients = (listeners.bound.iter().zip(protocols))
        .filter(|it| !listeners.controller_names.contains(&it.0.name))
        .map(|it| *it.1);
    let for_clients = Vec::from_iter(for_clients);
    if for_clients.is_empty() {
        let why = "the controller listener is secured, but every Seedlog node also listens for clients, and the \
                   default for that has no login; add a secured --listener, without --advertise, or add --listen \
                   HOST:PORT for a listener without security";
        return (protocols.iter().any(is_secured))
            .then(|| ListenerRule::NoDefault(file.fault(stated, why)));
    }
    let why = "all client listeners are secured, but --listen or --advertise would add one without security; remove \
               these flags and SEEDLOG_LISTEN and SEEDLOG_ADVERTISE, or add a PLAINTEXT listener to the file. The \
               container image's default command has both flags, so replace it with `start --config FILE`";
    (for_clients.iter().all(is_secured)).then(|| ListenerRule::NoUnnamed(file.fault(stated, why)))
}

/// Nodes prove themselves with the cluster key, which also gives them TLS.
pub fn secure_peers(file: &mut File, protocol: Protocol, property: &Property) {
    if protocol != Protocol::default() {
        let why = "Seedlog secures the traffic between nodes with a shared key; add --cluster-key-file FILE";
        file.source
            .needs
            .push(("cluster-key-file", file.fault(property, why)));
    }
    if protocol.has_tls {
        file.flag("peer-tls", "required", property);
    }
}

impl Translation<'_, '_> {
    /// The listener's own value for a key, or else the broker's. An empty value counts as unset.
    fn get(&mut self, listener: &Endpoint, key: &str) -> Option<Property> {
        let prefix = format!("listener.name.{}.", listener.name.to_lowercase());
        let mechanism = key
            .starts_with("sasl.oauthbearer.")
            .then(|| format!("{prefix}oauthbearer.{key}"));
        let keys = Vec::from_iter(mechanism.into_iter().chain([prefix + key, key.into()]));
        let found = keys.iter().find_map(|key| {
            self.file
                .rest
                .iter()
                .find(|it| it.key == *key && !it.value.is_empty())
        });
        self.used.extend(keys.iter().cloned());
        found.cloned()
    }

    /// The cluster key replaces the certificates and logins of the controller listener.
    fn skip_controller(&mut self, listener: &Endpoint, protocol: Protocol) {
        let tls = [
            "ssl.keystore.location",
            "ssl.keystore.type",
            "ssl.truststore.location",
            "ssl.truststore.type",
            "ssl.client.auth",
        ];
        let tls = tls
            .into_iter()
            .chain(TLS_PASSWORDS)
            .filter(|_| protocol.has_tls);
        for key in tls.chain(protocol.has_sasl.then_some("sasl.enabled.mechanisms")) {
            self.get(listener, key);
        }
    }

    /// Translates `keystore` or `truststore` into these options of the listener, or into their flags if all share it.
    fn store(
        &mut self,
        listener: &mut Endpoint,
        store: &str,
        options: &[&'static str],
    ) -> Result<(), ArgumentError> {
        let kind = self.get(listener, &format!("ssl.{store}.type"));
        // The content decides, because Java also reads PKCS12 under its default type, JKS.
        if let Some(it) =
            kind.filter(|it| !["PEM", "PKCS12", "JKS"].contains(&&it.value.to_uppercase()[..]))
        {
            return Err(self.file.fault(&it, "Seedlog reads PEM and PKCS12 files"));
        }
        let key = format!("ssl.{store}.location");
        // If the file names no store, the broker asks for the flag.
        let Some(location) = self.get(listener, &key) else {
            return Ok(());
        };
        for option in options {
            if location.key == key {
                self.file
                    .flag(&format!("tls-{option}"), &location.value, &location);
            } else if location.value.contains([',', '&']) {
                return Err(self.file.fault(
                    &location,
                    "the path of one listener's file cannot have ',' or '&'",
                ));
            } else {
                listener
                    .options
                    .push(format!("{option}={}", location.value));
            }
        }
        Ok(())
    }

    fn tls(&mut self, listener: &mut Endpoint, protocol: Protocol) -> Result<(), ArgumentError> {
        const CLIENT_AUTH: &str = "ssl.client.auth";
        let has_mtls = match self.get(listener, CLIENT_AUTH) {
            None => false,
            Some(it) if it.value.eq_ignore_ascii_case("none") => false,
            Some(it) if protocol.has_sasl && it.key == CLIENT_AUTH => {
                let (origin, name) = (self.file.origin(&it), listener.name.to_lowercase());
                self.file.source.warnings.push(format!(
                    "{origin}: as in Kafka, a SASL_SSL listener follows only listener.name.{name}.{CLIENT_AUTH}"
                ));
                false
            }
            Some(it) if it.value.eq_ignore_ascii_case("required") => true,
            Some(it) => {
                let why = "expected required or none; for optional certificates, use two listeners";
                return Err(self.file.fault(&it, why));
            }
        };
        listener
            .options
            .push(if has_mtls { "mtls" } else { "tls" }.into());
        for key in TLS_PASSWORDS {
            let password = self
                .get(listener, key)
                .map(|it| Secret::new(it.value.as_bytes()));
            let known = &mut self.file.source.tls_passwords;
            known.extend(password.filter(|it| !known.contains(it)));
        }
        self.store(listener, "keystore", &["cert", "key"])?;
        if has_mtls {
            return self.store(listener, "truststore", &["client-ca"]);
        }
        // Without client certificates, Kafka needs the trust store only to verify other brokers.
        self.get(listener, "ssl.truststore.type");
        self.get(listener, "ssl.truststore.location");
        Ok(())
    }

    fn sasl(&mut self, listener: &mut Endpoint, protocol: Protocol) -> Result<(), ArgumentError> {
        let enabled = self.get(listener, "sasl.enabled.mechanisms");
        let Some(enabled) = enabled.filter(|it| items(&it.value).next().is_some()) else {
            let why = format!(
                "the listener {} needs sasl.enabled.mechanisms, such as SCRAM-SHA-512",
                listener.name
            );
            return Err(self.file.fault(self.stated, &why));
        };
        let mut mechanisms = Vec::new();
        for name in items(&enabled.value).map(str::to_uppercase) {
            let why = match &name[..] {
                "GSSAPI" => NO_KERBEROS,
                _ => "the mechanisms are SCRAM-SHA-256, SCRAM-SHA-512, PLAIN and OAUTHBEARER",
            };
            mechanisms.push(Mechanism::named(&name).ok_or_else(|| self.file.fault(&enabled, why))?);
        }
        let names = Vec::from_iter(mechanisms.iter().map(|it| it.name()));
        listener.options.push(format!("sasl={}", names.join("+")));
        // SASL_PLAINTEXT already says that secrets may cross the network in clear text.
        if !protocol.has_tls
            && mechanisms
                .iter()
                .any(|it| !matches!(it, Mechanism::Scram(_)))
        {
            listener.options.push("insecure".into());
        }
        if mechanisms.contains(&Mechanism::OAuthBearer) {
            self.tokens(listener)
        } else {
            Ok(())
        }
    }

    fn tokens(&mut self, listener: &Endpoint) -> Result<(), ArgumentError> {
        let found = TOKEN_KEYS.map(|(key, _)| self.get(listener, key));
        let values = found.clone().map(|it| it.map(|it| it.value));
        if *self.tokens.get_or_insert(values.clone()) != values {
            let why =
                "all listeners with OAUTHBEARER must have the same sasl.oauthbearer.* settings";
            return Err(self.file.fault(self.stated, why));
        }
        for (property, (_, flag)) in found.iter().zip(TOKEN_KEYS) {
            let Some(it) = property else { continue };
            match (flag, it.value.strip_prefix("file:")) {
                ("oauth-jwks-url", Some(path)) => self.file.flag(
                    "oauth-jwks-file",
                    path.strip_prefix("//").unwrap_or(path),
                    it,
                ),
                ("oauth-jwks-url", None)
                    if !it.value.starts_with("https://") || it.value.contains('@') =>
                {
                    return Err(self
                        .file
                        .fault(it, "expected https://HOST/PATH or file:PATH"));
                }
                ("oauth-audience", _) if it.value.contains(',') => {
                    return Err(self.file.fault(it, "Seedlog takes one audience"));
                }
                _ => self.file.flag(flag, &it.value, it),
            }
        }
        Ok(())
    }
}
