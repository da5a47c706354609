//! Reads the keys that say where the schema registry is, and how to log in there. They are those of Confluent's clients.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::ClientConfig;

use super::sasl::login;
use super::tls;

pub const URL: &str = "schema.registry.url";
pub const SOURCE: &str = "basic.auth.credentials.source";
const PREFIX: &str = "schema.registry.";

/// They are checked only when a command needs the registry.
#[derive(Clone, Default)]
pub struct RegistryKeys(BTreeMap<String, String>);

impl fmt::Debug for RegistryKeys {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_list().entries(self.0.keys()).finish()
    }
}

pub fn basic(user_info: &[u8]) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(user_info))
}

impl RegistryKeys {
    pub fn of(all: &BTreeMap<String, String>) -> RegistryKeys {
        RegistryKeys(all.clone())
    }

    pub fn url(&self) -> Option<&str> {
        self.0.get(URL).map(String::as_str)
    }

    fn get(&self, key: &str) -> Option<&String> {
        self.0.get(&format!("{PREFIX}{key}")).or(self.0.get(key))
    }

    /// The value of `Authorization`. The broker's login goes to a registry only if the file says so.
    pub fn authorization(&self) -> Result<Option<String>, &'static str> {
        if self.get(SOURCE).is_some_and(|it| it == "SASL_INHERIT") {
            let it = login(&self.0)?;
            return Ok(Some(basic(
                &[it.user.as_bytes(), b":", it.secret.expose()].concat(),
            )));
        }
        let bearer = self
            .get("bearer.auth.token")
            .map(|it| format!("Bearer {it}"));
        Ok(self
            .get("basic.auth.user.info")
            .map(|it| basic(it.as_bytes()))
            .or(bearer))
    }

    /// The keys `schema.registry.ssl.*` count if there are any, and else those for the brokers.
    pub fn tls(&self) -> Result<Arc<ClientConfig>, String> {
        let own = self.0.iter().filter_map(|(key, value)| {
            Some((key.strip_prefix(PREFIX)?.to_string(), value.clone()))
        });
        let own = BTreeMap::from_iter(own.filter(|it| it.0.starts_with("ssl.")));
        tls::config(if own.is_empty() { &self.0 } else { &own })
    }
}
