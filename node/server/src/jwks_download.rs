//! Downloads the keys of a token issuer over HTTPS, and keeps them current.
//!
//! A thread of its own does this, so that neither the start nor a login waits for the issuer.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::{ACCEPT, CONNECTION};
use hyper::{Method, StatusCode};
use rustls::ClientConfig;
use seedlog_base::config::jwks::BYTES_MAX;
use seedlog_base::config::store::{Store, StoreError};
use seedlog_base::http_client::{Failure, Url, read_body};
use seedlog_base::logging::line::Line;
use seedlog_base::security::jwk::{ALGORITHMS, Jwk, usable_keys};
use seedlog_base::tls::verifier::Verifier;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::Level;

/// The time limit for one download, from the DNS lookup to the last byte.
const TIMEOUT: Duration = Duration::from_secs(10);
const REFRESH_INTERVAL: Duration = Duration::from_secs(3_600);
/// The minimum time between two downloads for unknown keys. Any client can ask for one.
const ON_DEMAND_INTERVAL: Duration = Duration::from_secs(60);
/// The pause after a failure doubles from the minimum to the maximum.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The flags cannot be used. No message quotes the URL, which may have a password.
#[derive(Debug, thiserror::Error)]
pub enum EndpointError {
    #[error("--oauth-jwks-url: expected https://HOST[:PORT]/PATH, without a user or a password")]
    Url,
    #[error(transparent)]
    Roots(#[from] StoreError),
}

/// Where an issuer publishes its keys.
#[derive(Debug)]
pub struct Endpoint {
    url: Url,
    /// The authorities to trust in place of the system's.
    ca_file: Option<PathBuf>,
}

impl Endpoint {
    /// Checks the URL and the trusted certificates, without connecting.
    pub fn new(url: &str, ca_file: Option<PathBuf>) -> Result<Endpoint, EndpointError> {
        let endpoint = Endpoint::parse(url, ca_file).ok_or(EndpointError::Url)?;
        endpoint.tls_config()?;
        Ok(endpoint)
    }

    fn parse(url: &str, ca_file: Option<PathBuf>) -> Option<Endpoint> {
        let url = Url::parse(url).filter(Url::has_tls)?;
        Some(Endpoint { url, ca_file })
    }

    /// Reads the trusted certificates. Each download does so, because they may have changed.
    fn tls_config(&self) -> Result<Arc<ClientConfig>, StoreError> {
        let trusted = match &self.ca_file {
            Some(path) => Store::read("--oauth-jwks-ca", path)?,
            None => Store::system_roots("--oauth-jwks-ca")?,
        };
        let config = Verifier::new(&trusted)?.into_client().with_no_client_auth();
        Ok(Arc::new(config))
    }

    async fn get(&self) -> Result<Vec<u8>, Failure> {
        let request = (self.url.request(
            Method::GET,
            self.url.uri.path_and_query().map_or("/", |it| it.as_str()),
        ))
        .header(ACCEPT, "application/jwk-set+json, application/json")
        .header(CONNECTION, "close")
        .body(String::new())?;
        let mut connection = self.url.connect(Some(self.tls_config()?)).await?;
        let response = connection.send(request).await?;
        match response.status() {
            StatusCode::OK => read_body(response, BYTES_MAX).await,
            it if it.is_redirection() => {
                Err(format!("the status is {it}, and the broker follows no redirect").into())
            }
            it => Err(format!("the status is {it}").into()),
        }
    }

    async fn download(&self) -> Result<Vec<Jwk>, Failure> {
        let body = timeout(TIMEOUT, self.get()).await;
        let body =
            body.map_err(|_| format!("the download took longer than {} s", TIMEOUT.as_secs()))??;
        let keys = Some(usable_keys(&body)).filter(|it| !it.is_empty());
        Ok(keys.ok_or(format!(
            "expected a JSON Web Key Set with a key for {ALGORITHMS}"
        ))?)
    }

    /// Replaces the keys, or keeps them if the download fails. Returns whether it has succeeded.
    async fn refresh(&self, keys: &watch::Sender<Vec<Jwk>>) -> bool {
        let (url, downloaded) = (self.url.without_query(), self.download().await);
        match &downloaded {
            Ok(new) if *new == *keys.borrow() => {}
            Ok(new) => {
                keys.send_replace(new.clone());
                let line = Line::event(
                    Level::INFO,
                    "jwks_loaded",
                    format!("downloaded keys for tokens from {url}"),
                );
                line.with("count", new.len()).log();
            }
            Err(error) => {
                let effect = if keys.borrow().is_empty() {
                    "refuses all tokens until it has keys"
                } else {
                    "keeps the previous keys"
                };
                let cause = error.source().map_or(String::new(), |it| format!(": {it}"));
                let text = format!("{url}: {error}{cause}; the broker {effect}");
                Line::event(Level::WARN, "jwks_reload_failed", text).log();
            }
        }
        downloaded.is_ok()
    }
}

/// Calls `refresh` forever: after each `interval`, sooner after a failure, and on demand.
async fn schedule(mut refresh: impl AsyncFnMut() -> bool, interval: Duration, demand: &Notify) {
    let (mut backoff, mut demand_from) = (BACKOFF_MIN, Instant::now());
    loop {
        let pause;
        (pause, backoff) = if refresh().await {
            (interval, BACKOFF_MIN)
        } else {
            (backoff, BACKOFF_MAX.min(2 * backoff))
        };
        let demanded = async {
            sleep_until(demand_from).await;
            demand.notified().await;
        };
        tokio::select! {
            () = sleep(pause) => {}
            () = demanded => demand_from = Instant::now() + ON_DEMAND_INTERVAL,
        }
    }
}

/// The keys of the last successful download.
#[derive(Clone, Debug)]
pub struct DownloadedKeys {
    keys: watch::Receiver<Vec<Jwk>>,
    demand: Arc<Notify>,
}

impl DownloadedKeys {
    /// Starts the thread, which runs until the process ends.
    pub fn start(endpoint: Endpoint) -> io::Result<DownloadedKeys> {
        let ((sender, keys), demand) = (watch::channel(Vec::new()), Arc::new(Notify::new()));
        // A DNS lookup cannot be cancelled, so a silent resolver must not collect threads.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .max_blocking_threads(1)
            .build()?;
        let demanded = demand.clone();
        let run = move || {
            runtime.block_on(schedule(
                async || endpoint.refresh(&sender).await,
                REFRESH_INTERVAL,
                &demanded,
            ))
        };
        std::thread::Builder::new().name("jwks".into()).spawn(run)?;
        Ok(DownloadedKeys { keys, demand })
    }

    /// The keys. There are none before the first successful download.
    pub fn current(&self) -> watch::Ref<'_, Vec<Jwk>> {
        self.keys.borrow()
    }

    /// Asks for an early download, and does not wait for it.
    pub fn request_refresh(&self) {
        self.demand.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_https_url_without_a_password_is_accepted() {
        let address = |url| Endpoint::parse(url, None).map(|it| it.url.address.to_string());
        assert_eq!(
            address("https://a.example/keys?p=1").as_deref(),
            Some("a.example:443")
        );
        assert_eq!(address("https://[::1]:8443").as_deref(), Some("[::1]:8443"));
        for url in [
            "http://a/k",
            "a/k",
            "https://u:p@a/k",
            "https://a:65536/k",
            "https:///k",
        ] {
            assert_eq!(address(url), None, "{url}");
        }
    }

    #[tokio::test]
    async fn keys_are_refreshed_without_any_demand() {
        let (refreshes, mut counted) = watch::channel(0);
        let refresh = async || {
            refreshes.send_modify(|it| *it += 1);
            true
        };
        let demand = Notify::new();
        tokio::select! {
            () = schedule(refresh, Duration::from_millis(1), &demand) => unreachable!("it never ends"),
            waited = timeout(Duration::from_secs(60), counted.wait_for(|it| *it >= 3)) => assert!(waited.is_ok()),
        }
    }
}
