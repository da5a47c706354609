//! Decides which keys of `server.properties` must not be ignored, and says what to do in their place.
//!
//! No reason quotes a value, which may be a secret.

use super::jaas;
use super::properties::Property;
use super::source::settings;

/// A key with one of these words is about encryption, authentication or authorization.
const SECURITY_WORDS: [&str; 13] = [
    "ssl",
    "sasl",
    "security",
    "authorizer",
    "acl",
    "super",
    "principal",
    "delegation",
    "password",
    "reauth",
    "authentication",
    "jaas",
    "secret",
];

/// Keys that open nothing if they are ignored. Kafka uses most of them as a client of other brokers.
const HARMLESS: [&str; 11] = [
    "sasl.mechanism.inter.broker.protocol",
    "sasl.mechanism.controller.protocol",
    "sasl.oauthbearer.token.endpoint.url",
    "sasl.oauthbearer.scope.claim.name",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
    "sasl.login.callback.handler.class",
    "ssl.endpoint.identification.algorithm",
    "ssl.keymanager.algorithm",
    "ssl.trustmanager.algorithm",
    "ssl.secure.random.implementation",
];

const LOGIN_MODULES: [&str; 3] = [
    "org.apache.kafka.common.security.scram.ScramLoginModule",
    "org.apache.kafka.common.security.plain.PlainLoginModule",
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
];

/// Kafka's handler for signed tokens, under its present and its earlier name.
const TOKEN_HANDLERS: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
];

pub const NO_KERBEROS: &str =
    "Seedlog has no Kerberos; use SCRAM, OAUTHBEARER or client certificates";

/// The key without `listener.name.LISTENER.` and the mechanism that may follow it.
fn unprefixed(key: &str) -> &str {
    let rest = key
        .strip_prefix("listener.name.")
        .and_then(|it| it.split_once('.'));
    rest.map_or(key, |(_, rest)| match rest.split_once('.') {
        Some(("plain" | "gssapi" | "oauthbearer" | "scram-sha-256" | "scram-sha-512", rest)) => {
            rest
        }
        _ => rest,
    })
}

/// A login module of Kafka's own may be ignored, unless it lists users or has rules for tokens.
fn jaas_danger(value: &str) -> Option<&'static str> {
    let options = match jaas::options(value) {
        Ok(options) => options,
        Err(why) => return Some(why),
    };
    let has = |prefix| options.keys().any(|it| it.starts_with(prefix));
    match value.split_whitespace().next().unwrap_or_default() {
        module if module.ends_with("Krb5LoginModule") => Some(NO_KERBEROS),
        module if !LOGIN_MODULES.contains(&module) => Some("Seedlog runs no login modules"),
        _ if has("user_") => Some(
            "Seedlog keeps users in the cluster; create the first with --bootstrap-user, and the others with \
             `seedlog user set`",
        ),
        _ if has("unsecuredValidator") => {
            Some("Seedlog accepts only signed tokens; set sasl.oauthbearer.jwks.endpoint.url")
        }
        _ => None,
    }
}

/// The reason for a key about security that no listener has used.
fn security_danger(key: &str, value: &str) -> Option<&'static str> {
    let name = unprefixed(key);
    Some(match name {
        _ if HARMLESS.contains(&name) => return None,
        "sasl.jaas.config" => return jaas_danger(value),
        "sasl.server.callback.handler.class" if TOKEN_HANDLERS.contains(&value) => return None,
        "ssl.client.auth" if value.eq_ignore_ascii_case("none") => return None,
        "ssl.protocol" if ["TLS", "TLSv1.2", "TLSv1.3"].contains(&value) => return None,
        "ssl.enabled.protocols" if value.contains("TLSv1.2") => return None,
        "ssl.protocol" | "ssl.enabled.protocols" | "ssl.cipher.suites" => {
            "Seedlog always offers TLS 1.2 and 1.3, with a fixed list of ciphers"
        }
        "authorizer.class.name" => {
            "ACLs are turned on in the cluster; start a new one with --bootstrap-user, or run `seedlog acl enforce`"
        }
        "super.users" => {
            "superusers are set in the cluster; use --bootstrap-user, or `seedlog acl enforce --super-user NAME`"
        }
        "allow.everyone.if.no.acl.found" => {
            "a cluster that enforces ACLs denies whatever no ACL allows; `seedlog acl mode log` shows what it would deny"
        }
        "ssl.keystore.key" | "ssl.keystore.certificate.chain" | "ssl.truststore.certificates" => {
            "save the PEM text as a file, and name it in ssl.keystore.location or ssl.truststore.location"
        }
        _ if name.contains("kerberos") => NO_KERBEROS,
        _ if name.ends_with(".class") => "Seedlog runs no Java classes",
        _ if settings().contains(&name) => {
            "this setting applies to all listeners; remove its prefix"
        }
        _ => "Seedlog does not have this security setting, or no listener of this file uses it",
    })
}

/// Returns the reason why ignoring this property would expose or delete data, if it would.
pub fn danger(Property { key, value, .. }: &Property) -> Option<&'static str> {
    match &key[..] {
        // An empty value turns the feature off.
        _ if value.is_empty() => None,
        "security.protocol" if value.eq_ignore_ascii_case("PLAINTEXT") => None,
        _ if key
            .to_lowercase()
            .split(['.', '_', '-'])
            .any(|it| SECURITY_WORDS.contains(&it)) =>
        {
            security_danger(key, value)
        }
        _ if key.ends_with(".policy.class.name") => {
            Some("Seedlog runs no policy classes, and would allow every change")
        }
        "delete.topic.enable" => value
            .eq_ignore_ascii_case("false")
            .then_some("Seedlog always lets clients delete topics"),
        "log.cleaner.enable" => value
            .eq_ignore_ascii_case("false")
            .then_some("Seedlog always compacts topics whose cleanup.policy says so"),
        _ => None,
    }
}
