//! Checks the tokens of OAUTHBEARER against the current keys of their issuer.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use seedlog_base::config::jwks::{JwksError, read_jwks};
use seedlog_base::logging::line::Line;
use seedlog_base::security::jwk::Jwk;
use seedlog_base::security::jwt::{self, TokenRules};
use seedlog_core::contract::TokenClaims;
use tracing::Level;

use crate::jwks_download::DownloadedKeys;

/// A check reads the keys again if they are older than this.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// The keys in a file.
#[derive(Clone, Debug)]
pub struct KeyFile {
    path: PathBuf,
    keys: Vec<Jwk>,
    read_at: Instant,
}

impl KeyFile {
    /// Reads the keys.
    pub fn load(path: PathBuf) -> Result<KeyFile, JwksError> {
        Ok(KeyFile {
            keys: read_jwks(&path)?,
            path,
            read_at: Instant::now(),
        })
    }

    fn reload_if_due(&mut self) {
        if self.read_at.elapsed() < RELOAD_INTERVAL {
            return;
        }
        self.read_at = Instant::now();
        match read_jwks(&self.path) {
            Ok(keys) => self.keys = keys,
            Err(error) => {
                let text = format!("{error}; the broker keeps the previous keys");
                Line::event(Level::WARN, "jwks_reload_failed", text).log();
            }
        }
    }
}

/// The issuer's keys.
#[derive(Clone, Debug)]
pub enum Keys {
    File(KeyFile),
    Downloaded(DownloadedKeys),
}

/// The rules, and the issuer's keys.
#[derive(Clone, Debug)]
pub struct Tokens {
    pub rules: TokenRules,
    pub keys: Keys,
}

impl Tokens {
    /// Returns what a genuine token says, or the reason that its client is told.
    pub fn check(&mut self, token: &[u8]) -> Result<TokenClaims, &'static str> {
        let claims = match &mut self.keys {
            Keys::File(file) => {
                file.reload_if_due();
                jwt::verified(&file.keys, token)
            }
            Keys::Downloaded(keys) if keys.current().is_empty() => {
                Err("the broker has not yet downloaded the issuer's keys")
            }
            Keys::Downloaded(keys) => {
                let claims = jwt::verified(&keys.current(), token);
                if claims == Err(jwt::UNKNOWN_KEY) {
                    keys.request_refresh();
                }
                claims
            }
        };
        jwt::accepted(&claims?, &self.rules)
    }
}
