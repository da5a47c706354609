//! Reads the file of `--command-config`: Kafka's client.properties, with the key names of Java or of librdkafka.
//!
//! Errors name keys and paths, and never quote another value, because it may be a secret.

pub mod registry;
mod sasl;
mod tls;

use std::collections::BTreeMap;

use seedlog_client::security::Security;
use seedlog_core::config::boolean;

use crate::arguments::{file, properties};
pub use sasl::{login, mechanism};

/// With the value `true`, passwords and tokens may go beyond loopback without TLS. Kafka's tools ignore the key.
pub const INSECURE: &str = "insecure";

pub type Properties = BTreeMap<String, String>;

/// What a command takes from the file.
#[derive(Clone, Debug, Default)]
pub struct CommandConfig {
    pub security: Security,
    /// `bootstrap.servers`. As in Kafka's tools, it does not choose the broker.
    pub servers: Option<String>,
    pub registry: registry::RegistryKeys,
}

/// Reads the file, and the certificates and the key that it names.
pub fn read(path: &str) -> Result<CommandConfig, String> {
    of_keys(&read_keys(path)?)
}

/// Reads the file's keys that have a value.
pub fn read_keys(path: &str) -> Result<Properties, String> {
    let bytes = file::read_bytes(path).map_err(|it| it.to_string())?;
    parse_keys(&file::utf8_or_latin1(&bytes))
}

fn parse_keys(text: &str) -> Result<Properties, String> {
    let all = properties::parse(text).map_err(|it| it.to_string())?;
    let set = all.into_iter().filter(|it| !it.value.is_empty());
    Ok(set.map(|it| (it.key, it.value)).collect())
}

/// Checks the keys, and reads the files that they name.
pub fn of_keys(all: &Properties) -> Result<CommandConfig, String> {
    let protocol = all.get("security.protocol").map(|it| it.to_uppercase());
    let (has_tls, has_login) = match protocol.as_deref() {
        None if all
            .keys()
            .any(|it| it.starts_with("sasl.") || it.starts_with("ssl.")) =>
        {
            return Err("the file has sasl.* or ssl.* keys, but no security.protocol".into());
        }
        None | Some("PLAINTEXT") => (false, false),
        Some("SSL") => (true, false),
        Some("SASL_PLAINTEXT") => (false, true),
        Some("SASL_SSL") => (true, true),
        Some(_) => {
            return Err(
                "security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL".into(),
            );
        }
    };
    let login = has_login.then(|| login(all)).transpose()?;
    let mut security = Security::new(has_tls.then(|| tls::config(all)).transpose()?, login);
    security.is_insecure = all.get(INSECURE).map_or(Ok(false), |it| {
        boolean(INSECURE, it).or(Err("insecure must be true or false"))
    })?;
    Ok(CommandConfig {
        security,
        servers: all
            .get("bootstrap.servers")
            .or(all.get("metadata.broker.list"))
            .cloned(),
        registry: registry::RegistryKeys::of(all),
    })
}

#[cfg(test)]
mod tests {
    use seedlog_core::sasl::Mechanism;

    use super::*;
    use crate::arguments::jaas;

    fn parse(text: &str) -> Result<CommandConfig, String> {
        of_keys(&parse_keys(text)?)
    }

    #[test]
    fn a_written_login_is_read_back() {
        let password = " p\\n\"'; =ä😀\t ";
        let line = properties::line(
            "sasl.jaas.config",
            &jaas::config(Mechanism::Plain, "a l", password),
        );
        let login = parse(&format!("{SASL}{line}"))
            .expect("parsed")
            .security
            .login
            .expect("a login");
        assert!(line.is_ascii(), "{line}");
        assert_eq!(
            (&login.user[..], login.secret.expose()),
            ("a l", password.as_bytes())
        );
    }

    const SASL: &str = "security.protocol=sasl_plaintext\nsasl.mechanism=PLAIN\n";

    #[test]
    fn java_and_librdkafka_give_the_same_login() {
        for keys in [
            "sasl.jaas.config=a.PlainLoginModule required \\\n  username=al password = \"p; =\\\\\"'\";",
            "sasl.jaas.config=M required password='p; =\"\\\\'' username='al' ;",
            "sasl.username=al\nsasl.password=p; =\"'",
        ] {
            let login = parse(&format!("{SASL}{keys}"))
                .expect(keys)
                .security
                .login
                .expect(keys);
            assert_eq!(
                (&login.user[..], login.secret.expose()),
                ("al", &b"p; =\"'"[..])
            );
        }
    }

    #[test]
    fn errors_name_the_cause_and_no_secret() {
        for (keys, cause) in [
            (
                "sasl.jaas.config=M required password=\"hunter2;",
                "closing quote",
            ),
            (
                "sasl.jaas.config=M required username=a hunter2;",
                "must have the form",
            ),
            (
                "sasl.jaas.config=M required username=a password=hunter2",
                "must have the form",
            ),
            (
                "sasl.jaas.config=M required password=hunter2;",
                "needs username",
            ),
            ("sasl.mechanism=hunter2", "sasl.mechanism must"),
            ("security.protocol=hunter2", "security.protocol must"),
            (
                "security.protocol=\nsasl.password=hunter2",
                "no security.protocol",
            ),
            (
                "security.protocol=SSL\nssl.keystore.key=hunter2",
                "ssl.keystore.key is not",
            ),
        ] {
            let error = parse(&format!("{SASL}{keys}")).expect_err(keys);
            assert!(
                error.contains(cause) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
