//! Builds the client's TLS config from the `ssl.*` keys. All files are PEM.

use std::collections::BTreeMap;
use std::sync::Arc;

use rustls::ClientConfig;
use seedlog_base::config::pem::PemFile;
use seedlog_base::tls::identity;
use seedlog_base::tls::verifier::Verifier;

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
    let file = |keys: [&str; 2]| {
        let found = keys.iter().find_map(|it| all.get_key_value(*it));
        found
            .map(|(key, path)| PemFile::read(key, path.as_ref()))
            .transpose()
    };
    let trusted = file(["ssl.truststore.location", "ssl.ca.location"])?
        .map_or_else(|| PemFile::system_roots("ssl.truststore.location"), Ok)?;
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
