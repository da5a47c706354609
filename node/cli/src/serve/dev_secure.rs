//! `seedlog dev --secure`: gives the brokers a certificate and a superuser, and writes the settings for clients.

use std::net::SocketAddr;
use std::path::Path;
use std::time::UNIX_EPOCH;

use seedlog_base::config::bootstrap_user::{BootstrapUser, read_password};
use seedlog_base::config::tls::{Tls, TlsFiles};
use seedlog_base::random;
use seedlog_core::sasl::{Mechanism, ScramHash};
use seedlog_server::options::Options;

use super::dev_certificates::{self, AUTHORITY, BROKER};
use super::dev_files::DevFiles;
use super::process::{program, quoted};
use crate::error::CommandError;

const USER: &str = "admin";
const PASSWORD: &str = "admin.password";
/// The settings for Java clients and for `--command-config`.
const JAVA: &str = "client.properties";
/// The settings for librdkafka, which refuses Java's keys.
const LIBRDKAFKA: &str = "librdkafka.properties";

/// Escapes the value of a Java property. Java reads the file as Latin-1.
fn java_value(text: &str) -> String {
    let each = text.encode_utf16().map(|unit| match u8::try_from(unit) {
        Ok(b'\\') => r"\\".into(),
        Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    });
    each.collect()
}

/// `registry` is a line that names the schema registry, or empty.
fn write_settings(files: &DevFiles, password: &str, registry: &str) -> Result<(), CommandError> {
    let both = "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512";
    let authority = files.text_of(AUTHORITY);
    let text = format!(
        "{both}\nssl.ca.location={authority}\nsasl.username={USER}\nsasl.password={password}\n"
    );
    files.write(LIBRDKAFKA, &text)?;
    let password = password.replace('\\', r"\\").replace('"', "\\\"");
    let login = format!(
        "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{USER}\" password=\"{password}\";"
    );
    let [authority, login] = [&authority, &login].map(|it| java_value(it));
    let text = format!(
        "{both}\nssl.truststore.type=PEM\nssl.truststore.location={authority}\nsasl.jaas.config={login}\nbasic.auth.credentials.source=SASL_INHERIT\n{registry}"
    );
    files.write(JAVA, &text)
}

/// Makes the files that are missing under `data`, and turns on TLS, SCRAM and ACLs for all these brokers.
pub fn secure(brokers: &mut [Options], data: &Path) -> Result<DevFiles, CommandError> {
    // Only an empty directory is formatted, so that comes first. Its lock also keeps a second `dev` from the files.
    let _lock = brokers[0].open_data_dir()?;
    let files = DevFiles::open(data)?;
    dev_certificates::provide(&files, UNIX_EPOCH.elapsed().unwrap_or_default())?;
    if !files.has(PASSWORD)? {
        let password = u128::from_be_bytes(random::uuid()?.0);
        files.write(PASSWORD, &format!("{password:032x}\n"))?;
    }
    let password = read_password(&files.path(PASSWORD))?;
    let registry = brokers[0]
        .listeners
        .iter()
        .find(|it| it.http.is_some() && it.listen.port != 0);
    let registry = registry.map_or(String::new(), |it| {
        format!("schema.registry.url=https://{}\n", it.listen)
    });
    write_settings(
        &files,
        &String::from_utf8_lossy(password.expose()),
        &registry,
    )?;
    let tls = Tls::load(TlsFiles {
        cert: files.path(BROKER),
        key: files.path(BROKER),
        ..TlsFiles::default()
    })?;
    for options in brokers {
        for listener in &mut options.listeners {
            listener.has_tls = true;
            listener.mechanisms = match listener.http {
                Some(_) => vec![Mechanism::Plain],
                None => ScramHash::ALL.map(Mechanism::Scram).into(),
            };
            options.tls.insert(listener.name.clone(), tls.clone());
        }
        options.bootstrap_user = Some(BootstrapUser {
            name: USER.into(),
            password: password.clone(),
            // The files must work at every start, whatever was done to the user since the last one.
            resets: true,
            is_generated: true,
        });
    }
    Ok(files)
}

/// The lines of the banner that say how each client connects. They name files, and hold no password.
pub fn advice(files: &DevFiles, address: SocketAddr) -> String {
    let [java, librdkafka] = [JAVA, LIBRDKAFKA].map(|it| quoted(&files.text_of(it)));
    let [settings, authority, password] =
        [LIBRDKAFKA, AUTHORITY, PASSWORD].map(|it| serde_json::Value::from(files.text_of(it)));
    let me = program();
    format!(
        "Clients need TLS and a login. ACLs are enforced, unless `acl mode` has changed that.\n\
         These settings log in as the superuser {USER}. For the console, its password is in {password}.\n\
         seedlog:\n  \
         echo hello | {me} produce clicks -b {address} --command-config {java}\n\
         kcat:\n  \
         kcat -b {address} -F {librdkafka} -C -t clicks -e\n\
         Java (a client loads the same file into its Properties):\n  \
         kafka-topics.sh --bootstrap-server {address} --command-config {java} --list\n\
         Python, confluent-kafka:\n  \
         settings = dict(line.strip().split(\"=\", 1) for line in open({settings}))\n  \
         producer = confluent_kafka.Producer({{\"bootstrap.servers\": \"{address}\", **settings}})\n\
         Python, kafka-python:\n  \
         producer = kafka.KafkaProducer(bootstrap_servers=\"{address}\", security_protocol=\"SASL_SSL\",\n      \
         ssl_cafile={authority}, sasl_mechanism=\"SCRAM-SHA-512\",\n      \
         sasl_plain_username=\"{USER}\", sasl_plain_password=open({password}).read().strip())"
    )
}
