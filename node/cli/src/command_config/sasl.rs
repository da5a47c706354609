//! Reads the login from the `sasl.*` keys.

use std::collections::BTreeMap;

use seedlog_core::sasl::{ClientLogin, Mechanism};
use seedlog_core::secret::Secret;

use crate::arguments::jaas;

/// Parses the name of a mechanism that takes a password.
pub fn mechanism(name: &str) -> Result<Mechanism, &'static str> {
    let named = Mechanism::named(&name.to_uppercase()).filter(|it| *it != Mechanism::OAuthBearer);
    named.ok_or("sasl.mechanism must be SCRAM-SHA-256, SCRAM-SHA-512 or PLAIN")
}

pub fn login(all: &BTreeMap<String, String>) -> Result<ClientLogin, &'static str> {
    let name = all.get("sasl.mechanism").or(all.get("sasl.mechanisms"));
    let mechanism = mechanism(name.map_or("", String::as_str))?;
    let options = all
        .get("sasl.jaas.config")
        .map(|it| jaas::options(it))
        .transpose()?;
    let value = |name: &str| match &options {
        Some(options) => options.get(name),
        None => all.get(&format!("sasl.{name}")),
    };
    let (user, password) = value("username").zip(value("password")).ok_or(
        "a login needs username and password in sasl.jaas.config, or sasl.username and sasl.password",
    )?;
    Ok(ClientLogin {
        mechanism,
        user: user.clone(),
        secret: Secret::new(password.as_bytes()),
        authorization_id: None,
    })
}
