//! Builds the client's TLS config from the `ssl.*` keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use rustls::ClientConfig;
use seedlog_base::config::store::{Passwords, Store};
use seedlog_base::tls::identity;
use seedlog_base::tls::verifier::Verifier;
use seedlog_core::secret::Secret;

use crate::arguments::TLS_PASSWORDS;

/// Keys that hold PEM text. To ignore one would silently trust other roots, or send no certificate.
const INLINE: [&str; 6] = [
    "ssl.truststore.certificates",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.ca.pem",
    "ssl.certificate.pem",
    "ssl.key.pem",
];

/// The client always verifies the broker's certificate and host name.
pub fn config(all: &BTreeMap<String, String>) -> Result<Arc<ClientConfig>, String> {
    if let Some(key) = INLINE.iter().find(|it| all.contains_key(**it)) {
        return Err(format!(
            "{key} is not supported; save the PEM text as a file, and name it in ssl.truststore.location or ssl.keystore.location"
        ));
    }
    let given = TLS_PASSWORDS.iter().filter_map(|it| all.get(*it));
    let passwords = Passwords {
        values: given.map(|it| Secret::new(it.as_bytes())).collect(),
        given_by: "ssl.keystore.password, ssl.key.password or ssl.truststore.password",
    };
    let file = |keys: [&str; 2]| {
        let found = keys.iter().find_map(|it| all.get_key_value(*it));
        found
            .map(|(key, path)| Store::read_with(key, path.as_ref(), &passwords))
            .transpose()
    };
    let trusted = file(["ssl.truststore.location", "ssl.ca.location"])?
        .map_or_else(|| Store::system_roots("ssl.truststore.location"), Ok)?;
    let builder = Verifier::new(&trusted)?.into_client();
    let chain = file(["ssl.certificate.location", "ssl.keystore.location"])?;
    let config = match (chain, file(["ssl.key.location", "ssl.keystore.location"])?) {
        (None, None) => builder.with_no_client_auth(),
        (Some(chain), Some(key)) => {
            builder.with_client_cert_resolver(identity::load(&chain, &key)?)
        }
        _ => return Err("ssl.certificate.location and ssl.key.location need each other".into()),
    };
    Ok(Arc::new(config))
}
