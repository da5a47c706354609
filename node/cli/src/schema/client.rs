//! Calls a registry that has Confluent's API.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use hyper::Method;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use rustls::ClientConfig;
use seedlog_base::http_client::{Connection, Failure, Url, read_body};
use seedlog_client::error::IN_CLEAR_TEXT;
use seedlog_schema::error::Error;
use seedlog_schema::schema::{Reference, SchemaType};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::runtime::Runtime;
use tokio::time::timeout;

use crate::command_config::registry::{RegistryKeys, basic};
use crate::error::CommandError;
use crate::target::{DEFAULT_ADDRESS, Target};

/// Where `seedlog dev` serves the registry beside the default address.
const DEFAULT_URL: &str = "http://127.0.0.1:8082";
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const TIMEOUT: Duration = Duration::from_secs(30);
/// A request is repeated for this long while the registry has no leader.
const RETRY_WINDOW: Duration = Duration::from_secs(15);
const BACKOFF: Duration = Duration::from_millis(250);
const RESPONSE_BYTES_MAX: usize = 128 << 20;
/// A list of this length may be cut off by a registry's own limit.
const PAGE_MIN: usize = 100;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

// A doc comment here would become the help text of each command.
#[derive(Args, Debug)]
pub struct RegistryFlags {
    /// URL of the schema registry, or a comma-separated list of them. The default is schema.registry.url of the profile
    /// or of --command-config, or else that of `seedlog dev`. SEEDLOG_REGISTRY also sets it.
    #[arg(long, global = true, value_name = "URL")]
    registry: Option<String>,
}

/// Splits a URL into itself and the `Authorization` for its user and password.
fn parse_url(text: &str) -> Result<(Url, Option<String>), &'static str> {
    let (scheme, rest) = text.trim().split_once("://").unwrap_or_default();
    let (login, rest) = rest
        .rsplit_once('@')
        .map_or((None, rest), |it| (Some(it.0), it.1));
    let url = Url::parse(&format!("{scheme}://{rest}"))
        .ok_or("a registry's URL is http://HOST:PORT or https://HOST:PORT")?;
    Ok((
        url,
        login.map(|it| basic(&Vec::from_iter(percent_decode_str(it)))),
    ))
}

/// Splits a URL into itself and the `Authorization` that goes there.
pub fn with_login(
    text: &str,
    keys: &RegistryKeys,
    is_insecure: bool,
) -> Result<(Url, Option<String>), CommandError> {
    let (url, own) = parse_url(text).map_err(CommandError::Flags)?;
    let authorization = own.or(keys.authorization().map_err(CommandError::failed)?);
    if authorization.is_some() && !(url.has_tls() || url.address.is_loopback() || is_insecure) {
        return Err(CommandError::failed(format!(
            "{}: the login for the schema registry {IN_CLEAR_TEXT}",
            url.without_query()
        )));
    }
    Ok((url, authorization))
}

/// Checks a list of URLs.
pub fn urls(text: &str) -> Result<String, &'static str> {
    text.split(',')
        .try_for_each(|it| parse_url(it).map(drop))
        .map(|()| text.into())
}

pub fn escaped(segment: &str) -> String {
    utf8_percent_encode(segment, ESCAPED).to_string()
}

/// A version as a registry returns it. A schema by its id has only the last fields.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Version {
    #[serde(default)]
    pub subject: String,
    #[serde(default)]
    pub version: i32,
    #[serde(default)]
    pub id: i32,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deleted: bool,
    #[serde(flatten)]
    pub schema: SchemaBody,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SchemaBody {
    #[serde(default)]
    pub schema_type: SchemaType,
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "null_as_empty"
    )]
    pub references: Vec<Reference>,
    pub schema: String,
    /// Only other registries have these two.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Value>,
}

fn null_as_empty<'a, D: serde::Deserializer<'a>>(from: D) -> Result<Vec<Reference>, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

struct Server {
    url: Url,
    authorization: Option<String>,
    tls: Option<Arc<ClientConfig>>,
}

pub struct Registry {
    /// The first is in use.
    servers: Vec<Server>,
    connection: Option<Connection>,
    runtime: Runtime,
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_list()
            .entries(self.servers.iter().map(|it| it.url.without_query()))
            .finish()
    }
}

impl RegistryFlags {
    /// It does not connect yet.
    pub fn client(&self, target: &Target) -> Result<Registry, CommandError> {
        let keys = target.registry_keys();
        // The ids of a local registry would be wrong for the records of another cluster.
        let of_dev = [DEFAULT_ADDRESS, "localhost:9092"]
            .contains(&&target.bootstrap[..])
            .then_some(DEFAULT_URL);
        let list = self.registry.as_deref().or(keys.url()).or(of_dev);
        let list = list.ok_or(CommandError::Flags(
            "give the schema registry with --registry URL, or save it in the profile",
        ))?;
        let server = |text: &str| {
            // A file that names its registry keeps its secrets from any other.
            let is_other = keys
                .url()
                .is_some_and(|all| !all.split(',').any(|it| it.trim() == text.trim()));
            let keys = if is_other {
                &RegistryKeys::default()
            } else {
                &keys
            };
            let (url, authorization) = with_login(text, keys, target.security().is_insecure)?;
            Ok(Server {
                authorization,
                tls: url
                    .has_tls()
                    .then(|| keys.tls())
                    .transpose()
                    .map_err(CommandError::Failed)?,
                url,
            })
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        Ok(Registry {
            servers: list
                .split(',')
                .map(server)
                .collect::<Result<_, CommandError>>()?,
            connection: None,
            runtime: runtime.map_err(|it| CommandError::io("cannot start", it))?,
        })
    }
}

impl Server {
    async fn exchange(
        &self,
        kept: &mut Option<Connection>,
        method: Method,
        path: &str,
        body: &str,
    ) -> Result<(u16, Vec<u8>), Failure> {
        let target = format!("{}{path}", self.url.uri.path().trim_end_matches('/'));
        let mut request = self
            .url
            .request(method, &target)
            .header(ACCEPT, MEDIA_TYPE)
            .header(CONTENT_TYPE, MEDIA_TYPE);
        if let Some(it) = &self.authorization {
            request = request.header(AUTHORIZATION, it);
        }
        let mut connection = match kept.take() {
            Some(it) => it,
            None => self.url.connect(self.tls.clone()).await?,
        };
        let response = connection.send(request.body(body.into())?).await?;
        let answer = (
            response.status().as_u16(),
            read_body(response, RESPONSE_BYTES_MAX).await?,
        );
        *kept = Some(connection);
        Ok(answer)
    }
}

impl Registry {
    /// Tries each server once, and a connection that was kept again on a new one.
    fn exchange(
        &mut self,
        method: &Method,
        path: &str,
        body: &str,
    ) -> Result<(u16, Vec<u8>), CommandError> {
        let mut causes = Vec::new();
        while causes.len() < self.servers.len() {
            let (server, was_kept) = (&self.servers[0], self.connection.is_some());
            let exchange = server.exchange(&mut self.connection, method.clone(), path, body);
            match self
                .runtime
                .block_on(async { timeout(TIMEOUT, exchange).await? })
            {
                Ok(answer) => return Ok(answer),
                Err(_) if was_kept => continue,
                Err(why) if why.downcast_ref().is_some_and(hyper::Error::is_parse) => {
                    causes.push(format!(
                        "{}: its answer is not HTTP, so it may need https://",
                        server.url.without_query()
                    ))
                }
                Err(why) => causes.push(format!("{}: {why}", server.url.without_query())),
            }
            self.servers.rotate_left(1);
        }
        Err(CommandError::NoRegistry(format!(
            "cannot reach the schema registry at {}; --registry URL names another",
            causes.join(", or ")
        )))
    }

    fn refusal(&self, status: u16, body: &[u8]) -> CommandError {
        let url = self.servers[0].url.without_query();
        match serde_json::from_slice::<Error>(body) {
            Ok(error) if error.code == 404 => CommandError::failed(format!(
                "{url} does not serve this route of a schema registry; a listener of Seedlog needs the option registry"
            )),
            Ok(error) if status == 401 && self.servers[0].authorization.is_none() => {
                CommandError::failed(format!(
                    "{url} needs a login: {error}; add basic.auth.user.info=USER:PASSWORD or \
                 basic.auth.credentials.source=SASL_INHERIT to the profile or to --command-config"
                ))
            }
            Ok(error) => error.into(),
            Err(_) => CommandError::failed(format!(
                "{url} answers with the status {status}, and not as a schema registry"
            )),
        }
    }

    pub fn call<T: DeserializeOwned>(
        &mut self,
        method: Method,
        path: &str,
        body: Option<&impl Serialize>,
    ) -> Result<T, CommandError> {
        let body = body.map_or(String::new(), |it| {
            serde_json::to_string(it).expect("it has only text keys")
        });
        let until = Instant::now() + RETRY_WINDOW;
        loop {
            match self.exchange(&method, path, &body)? {
                (200, bytes) => {
                    return serde_json::from_slice(&bytes).map_err(|_| self.refusal(200, &[]));
                }
                // A second DELETE could take the next version.
                (500.., _) if method != Method::DELETE && Instant::now() < until => {}
                (status, bytes) => return Err(self.refusal(status, &bytes)),
            }
            self.connection = None;
            self.servers.rotate_left(1);
            std::thread::sleep(BACKOFF);
        }
    }

    pub fn get<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, CommandError> {
        self.call(Method::GET, path, None::<&()>)
    }

    pub fn delete(&mut self, path: &str) -> Result<Value, CommandError> {
        self.call(Method::DELETE, path, None::<&()>)
    }

    /// Reads a whole list. `path` must have a query.
    pub fn list<T: DeserializeOwned + Ord>(
        &mut self,
        path: &str,
    ) -> Result<BTreeSet<T>, CommandError> {
        let mut all = BTreeSet::new();
        loop {
            let before = all.len();
            all.extend(self.get::<Vec<T>>(&format!("{path}&offset={before}"))?);
            if all.len() < before + PAGE_MIN {
                return Ok(all);
            }
        }
    }

    pub fn version(
        &mut self,
        subject: &str,
        version: impl ToString,
        has_deleted: bool,
    ) -> Result<Version, CommandError> {
        self.get(&format!(
            "/subjects/{}/versions/{}?deleted={has_deleted}",
            escaped(subject),
            version.to_string()
        ))
    }
}

/// Turns "not found" into `None`.
pub fn found<T>(result: Result<T, CommandError>) -> Result<Option<T>, CommandError> {
    match result {
        Err(CommandError::Registry(error)) if error.code / 100 == 404 => Ok(None),
        other => other.map(Some),
    }
}
