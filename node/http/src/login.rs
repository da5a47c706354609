//! Finds out who a client is. The core checks `Basic` as SASL PLAIN, and `Bearer` as OAUTHBEARER. The scheme
//! `Console` stands for one of the two (`login_tokens.rs`).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use hmac::{Hmac, KeyInit, Mac};
use seedlog_core::contract::Origin;
use seedlog_core::principal::{Identity, Principal};
use seedlog_core::sasl::{ClientLogin, Mechanism, SaslClient};
use seedlog_core::secret::Secret;
use seedlog_handle::event::{Event, HttpLogin};
use sha2::Sha256;
use tokio::sync::{OnceCell, oneshot};
use tokio::time::{Instant, sleep_until};

use super::error::ApiError;
use super::login_tokens::{TokenId, Tokens};
use seedlog_handle::brokers::Brokers;

/// A check of a password takes milliseconds, so a success is remembered for this long.
const REMEMBERED_FOR: Duration = Duration::from_secs(10);
const REMEMBERED_MAX: usize = 10_000;

/// A principal, and until when it may be believed.
type Verdict = Result<(Principal, Instant), ApiError>;

/// The recent logins. It keeps keyed hashes, and no secret.
pub struct Logins {
    brokers: Rc<Brokers>,
    hash: Hmac<Sha256>,
    recent: RefCell<BTreeMap<[u8; 32], Rc<OnceCell<Verdict>>>>,
    tokens: RefCell<Tokens>,
}

/// What a client has shown, so that a long response can check it again.
#[derive(Clone)]
pub struct LoginSession {
    logins: Rc<Logins>,
    origin: Origin,
    sasl: Option<(Mechanism, Bytes)>,
    /// The console's token that has stood for `sasl`.
    token: Option<TokenId>,
}

fn unauthenticated(why: &str) -> ApiError {
    ApiError::new(ApiError::UNAUTHENTICATED, why)
}

fn login_ended() -> ApiError {
    unauthenticated("the login has ended")
}

/// Turns the header `Authorization` into the message of a mechanism that the listener offers.
fn sasl_message(
    offered: &[Mechanism],
    authorization: Option<&str>,
) -> Result<(Mechanism, Bytes), ApiError> {
    let (scheme, rest) = authorization
        .and_then(|it| it.split_once(' '))
        .unwrap_or_default();
    let (mechanism, user, secret) = match &scheme.to_ascii_lowercase()[..] {
        "basic" if offered.contains(&Mechanism::Plain) => {
            let text = BASE64_STANDARD
                .decode(rest.trim())
                .ok()
                .and_then(|it| String::from_utf8(it).ok());
            let (user, password) = text
                .as_ref()
                .and_then(|it| it.split_once(':'))
                .ok_or_else(|| unauthenticated("Basic needs USER:PASSWORD in base64"))?;
            (
                Mechanism::Plain,
                user.into(),
                Secret::new(password.as_bytes()),
            )
        }
        "bearer" if offered.contains(&Mechanism::OAuthBearer) => (
            Mechanism::OAuthBearer,
            String::new(),
            Secret::new(rest.trim().as_bytes()),
        ),
        _ => {
            return Err(unauthenticated(&format!(
                "this listener needs Authorization: {}",
                schemes(offered).join(" or ")
            )));
        }
    };
    let login = ClientLogin {
        mechanism,
        user,
        secret,
        authorization_id: None,
    };
    // Only SCRAM uses the nonce.
    Ok((mechanism, SaslClient::start(login, [0; 24]).1))
}

/// The schemes of `Authorization` that stand for these mechanisms.
pub fn schemes(offered: &[Mechanism]) -> Vec<&'static str> {
    offered
        .iter()
        .map(|it| {
            if *it == Mechanism::Plain {
                "Basic"
            } else {
                "Bearer"
            }
        })
        .collect()
}

impl Logins {
    pub fn new(brokers: Rc<Brokers>, key: &[u8]) -> Logins {
        Logins {
            brokers,
            hash: Hmac::new_from_slice(key).expect("a key may have any length"),
            recent: RefCell::default(),
            tokens: RefCell::default(),
        }
    }

    /// Has the core admit a connection, which charges the address's `connection_creation_rate`.
    pub async fn ask_core(&self, origin: Origin, sasl: Option<(Mechanism, Bytes)>) -> Verdict {
        let ((verdict, received), began) = (oneshot::channel(), Instant::now());
        self.brokers.send(Event::HttpLogin(Box::new(HttpLogin {
            origin,
            sasl,
            verdict,
        })));
        let busy = |_| {
            ApiError::unavailable(
                "the broker gets too many connections or logins from this address",
            )
        };
        let (principal, lifetime_ms) = received
            .await
            .map_err(busy)?
            .map_err(|why| unauthenticated(&why))?;
        let lifetime = (lifetime_ms > 0).then(|| Duration::from_millis(lifetime_ms.unsigned_abs()));
        Ok((
            principal,
            began + lifetime.map_or(REMEMBERED_FOR, |it| it.min(REMEMBERED_FOR)),
        ))
    }

    async fn check(&self, origin: &Origin, sasl: &(Mechanism, Bytes)) -> Verdict {
        let place = format!(
            "{} {:?} {}\n",
            origin.listener,
            origin.identity.address,
            sasl.0.name()
        );
        let key = self
            .hash
            .clone()
            .chain_update(place)
            .chain_update(&sasl.1)
            .finalize()
            .into_bytes()
            .into();
        let login = {
            let (mut recent, now) = (self.recent.borrow_mut(), Instant::now());
            if recent.len() >= REMEMBERED_MAX {
                recent.pop_first();
            }
            let login = recent.entry(key).or_default();
            if login
                .get()
                .is_some_and(|it| !it.as_ref().is_ok_and(|it| now < it.1))
            {
                *login = Rc::default();
            }
            login.clone()
        };
        // Requests with the same credentials share one check.
        let verdict = login
            .get_or_init(|| self.ask_core(origin.clone(), Some(sasl.clone())))
            .await;
        if verdict.is_err() {
            self.recent.borrow_mut().remove(&key);
        }
        verdict.clone()
    }
}

impl LoginSession {
    /// A listener without mechanisms ignores `Authorization`, which may be meant for a proxy in front of it.
    pub fn new(
        logins: Rc<Logins>,
        origin: Origin,
        offered: &[Mechanism],
        authorization: Option<&str>,
    ) -> Result<LoginSession, ApiError> {
        let (token, sasl) = match authorization.and_then(|it| it.strip_prefix("Console ")) {
            _ if offered.is_empty() => (None, None),
            Some(token) => {
                let opened = logins.tokens.borrow().open(origin.listener, token);
                Some(opened.ok_or_else(login_ended)?).unzip()
            }
            None => (None, Some(sasl_message(offered, authorization)?)),
        };
        Ok(LoginSession {
            logins,
            origin,
            sasl,
            token,
        })
    }

    /// The mechanism of the login. A certificate has none.
    pub fn mechanism(&self) -> Option<Mechanism> {
        self.sasl.as_ref().map(|(mechanism, _)| *mechanism)
    }

    /// Who the client is. It fails once the password has changed or the token has expired.
    pub async fn identity(&self) -> Result<Identity, ApiError> {
        let is_valid = |id| self.logins.tokens.borrow().is_valid(Instant::now(), id);
        if !self.token.as_ref().is_none_or(is_valid) {
            return Err(login_ended());
        }
        let mut identity = self.origin.identity.clone();
        if let Some(sasl) = &self.sasl {
            let verdict = self.logins.check(&self.origin, sasl).await;
            // The holder of a token has typed no wrong password. It was right when the token was issued.
            if self.token.is_some()
                && verdict
                    .as_ref()
                    .is_err_and(|it| it.code == ApiError::UNAUTHENTICATED)
            {
                self.revoke_token();
                return Err(login_ended());
            }
            (identity.principal, _) = verdict?;
        }
        Ok(identity)
    }

    /// Returns a token that stands for this login. A token gets no further one, or it would never expire.
    pub fn issue_token(&self, principal: Principal) -> Result<String, ApiError> {
        let (Some(sasl), None) = (&self.sasl, self.token) else {
            return Err(ApiError::invalid(
                "only a login with Basic or Bearer gets a token",
            ));
        };
        let mut tokens = self.logins.tokens.borrow_mut();
        let token = tokens.issue(Instant::now(), self.origin.listener, principal, sasl);
        token.map_err(|it| ApiError::unavailable(it.to_string()))
    }

    pub fn revoke_token(&self) {
        if let Some(id) = &self.token {
            self.logins.tokens.borrow_mut().revoke(id);
        }
    }

    /// Waits until [`LoginSession::identity`] must be checked again.
    pub async fn expired(&self) {
        let Some(sasl) = &self.sasl else {
            return std::future::pending().await;
        };
        if let Ok((_, until)) = self.logins.check(&self.origin, sasl).await {
            sleep_until(until).await;
        }
    }
}
