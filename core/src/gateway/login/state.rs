//! The state machine of one connection's SASL login and of its renewals (KIP-368).

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;

use crate::api::Request;
use crate::contract::{CloseReason, LoginCheck, LoginResult, Origin, TokenClaims};
use crate::image::Security;
use crate::principal::{Identity, Principal};
use crate::sasl::messages::{Bearer, ClientFirst, Plain};
use crate::sasl::{Mechanism, ScramCredential, ScramHash, ScramServer};
use crate::secret::Secret;
use crate::time::Instant;
use crate::turn::Turn;

/// A connection may log in again after so long, as in Kafka.
const RENEWAL_PAUSE_MS: u64 = 1_000;

/// The most bytes of a client's SASL message.
const MESSAGE_BYTES_MAX: usize = 64 << 10;

pub const UNKNOWN_USER: &str = "there is no such user";
pub const WRONG_PASSWORD: &str = "the password is wrong";
pub const UNEXPECTED: &str = "a SASL message is out of order";

/// Who a client says that it is.
#[derive(Clone, Debug)]
pub struct Claim {
    user: String,
    authorization_id: Option<String>,
    hash: ScramHash,
    /// The user's credential when the login began, or a fake one.
    credential: ScramCredential,
}

#[derive(Clone, Debug)]
enum Stage {
    /// The listener asks for no login, or the connection is the broker's own.
    Exempt,
    AwaitsHandshake,
    AwaitsFirst,
    AwaitsProof(Box<(Claim, ScramServer)>),
    ChecksPassword(Box<Claim>),
    /// The token is being checked. The value is the client's authorization id.
    ChecksToken(Option<String>),
    LoggedIn,
    Failed,
}

/// The last login that has succeeded.
#[derive(Clone, Copy, Debug)]
struct LoginSession {
    began_at: Instant,
    ends_at: Instant,
    /// See [`crate::image::CredentialRecord::created_at`]; `None` for a token.
    user_created_at: Option<i64>,
}

/// What the gateway does after a client's message.
#[derive(Debug)]
pub enum Step {
    /// It sends this message, and the login goes on.
    Challenge(Bytes),
    /// It has the driver run this job.
    Check(LoginCheck),
    /// It sends this last message. The session lasts for so many ms, or for ever if that is 0.
    LoggedIn(Bytes, u64),
}

/// Why a login fails, and the existing user whom it names.
#[derive(Debug)]
pub struct Failure {
    pub why: &'static str,
    pub user: Option<String>,
}

impl From<&'static str> for Failure {
    fn from(why: &'static str) -> Failure {
        Failure { why, user: None }
    }
}

/// The login of one connection.
#[derive(Clone, Debug)]
pub struct Login {
    identity: Identity,
    stage: Stage,
    mechanism: Option<Mechanism>,
    session: Option<LoginSession>,
    /// The time by which the first login must have succeeded.
    due_at: Instant,
    /// The secret from which the next nonce derives.
    entropy: Secret,
}

impl Claim {
    /// The claim of a user, with a fake credential if there is no real one.
    fn new(
        security: &Security,
        user: String,
        authorization_id: Option<String>,
        hash: ScramHash,
    ) -> Claim {
        // Both are computed, so that the time does not tell them apart.
        let fake = security.fake_credential(&user, hash);
        let real = security
            .credential(&user, hash)
            .map(|it| it.credential.clone());
        Claim {
            credential: real.unwrap_or(fake),
            user,
            authorization_id,
            hash,
        }
    }

    /// The credential that PLAIN checks: that of SHA-512 if the user has it. An unknown user costs what the first
    /// user does.
    fn of_plain(security: &Security, user: String, authorization_id: Option<String>) -> Claim {
        let known = security
            .users()
            .get(&user)
            .or(security.users().values().next());
        let hash = known.and_then(|it| ScramHash::from_code(*it.keys().next_back()?));
        let hash = hash.unwrap_or(ScramHash::Sha512);
        Claim::new(security, user, authorization_id, hash)
    }
}

impl Login {
    pub fn new(turn: &Turn, origin: Origin, needs_login: bool) -> Login {
        let is_exempt = !needs_login || origin.identity.principal == Principal::BROKER;
        let timeout_ms = turn.config.settings.login_timeout_ms;
        let left_ms = timeout_ms.saturating_sub(origin.handshake_ms);
        Login {
            identity: Identity {
                address: origin.identity.address.map(|it| it.to_canonical()),
                ..origin.identity
            },
            stage: if is_exempt {
                Stage::Exempt
            } else {
                Stage::AwaitsHandshake
            },
            mechanism: None,
            session: None,
            due_at: turn.after_ms(left_ms),
            entropy: origin.entropy,
        }
    }

    /// Who the client is so far. Before a login, that is its certificate's principal or anonymous.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The mechanism of its first handshake.
    pub fn mechanism(&self) -> Option<Mechanism> {
        self.mechanism
    }

    pub fn is_exempt(&self) -> bool {
        matches!(self.stage, Stage::Exempt)
    }

    pub fn has_session(&self) -> bool {
        self.session.is_some()
    }

    /// Whether no login is needed or under way.
    pub fn is_at_rest(&self) -> bool {
        matches!(self.stage, Stage::Exempt | Stage::LoggedIn)
    }

    /// When the connection closes unless it has logged in.
    pub fn deadline(&self) -> Option<Instant> {
        (!self.is_exempt() && !self.has_session()).then_some(self.due_at)
    }

    /// When the session ends, if there is one.
    pub fn ends_at(&self) -> Option<Instant> {
        self.session.map(|it| it.ends_at)
    }

    /// Why the connection closes instead of serving this request.
    pub fn objection(&self, turn: &Turn, request: &Request) -> Option<CloseReason> {
        let has_ended = self.session.is_some_and(|it| it.ends_at <= turn.now.mono);
        match (request, &self.stage) {
            (_, Stage::Failed) => Some(CloseReason::LoginFailed),
            (Request::SaslHandshake(_) | Request::SaslAuthenticate(_), _) => None,
            _ if !self.is_at_rest() => Some(CloseReason::NotLoggedIn),
            _ if has_ended && !planted!(turn, EndedSessionGoesOn) => {
                Some(CloseReason::SessionExpired)
            }
            _ => None,
        }
    }

    /// Whether the user whose password opened the session is gone, even if another has the name now.
    pub fn is_deleted(&self, security: &Security) -> bool {
        let created_at = self.session.and_then(|it| it.user_created_at);
        created_at.is_some_and(|it| security.created_at(self.identity.principal.name()) != Some(it))
    }

    /// No further request of the connection runs.
    pub fn fail(&mut self) {
        self.stage = Stage::Failed;
    }

    /// Starts a login with a mechanism that the listener offers.
    pub fn handshake(&mut self, now: Instant, mechanism: Mechanism) -> Result<(), Failure> {
        let is_soon =
            |it: LoginSession| now < it.began_at.plus_millis(RENEWAL_PAUSE_MS).min(it.ends_at);
        if !matches!(self.stage, Stage::AwaitsHandshake | Stage::LoggedIn) {
            return Err(UNEXPECTED.into());
        }
        if *self.mechanism.get_or_insert(mechanism) != mechanism {
            return Err("a connection cannot change its mechanism".into());
        }
        if self.session.is_some_and(is_soon) {
            return Err("a connection may log in once a second".into());
        }
        self.stage = Stage::AwaitsFirst;
        Ok(())
    }

    /// Takes the message of a SaslAuthenticate request.
    pub fn message(&mut self, turn: &Turn, message: &[u8]) -> Result<Step, Failure> {
        let security = turn.image.security();
        // `net` bounds the frames of a connection's first login, but not those of a renewal.
        if message.len() > MESSAGE_BYTES_MAX {
            return Err("the SASL message is too long".into());
        }
        let stage = std::mem::replace(&mut self.stage, Stage::Failed);
        match (stage, self.mechanism) {
            (Stage::AwaitsFirst, Some(Mechanism::Scram(hash))) => {
                let first = ClientFirst::parse(message)?;
                let user = first.user.clone();
                let claim = Claim::new(security, user, first.authorization_id.clone(), hash);
                let server = ScramServer::new(hash, first, &claim.credential, &self.next_nonce()?);
                let challenge = server.challenge();
                self.stage = Stage::AwaitsProof(Box::new((claim, server)));
                Ok(Step::Challenge(challenge))
            }
            (Stage::AwaitsFirst, Some(Mechanism::Plain)) => {
                let plain = Plain::parse(message)?;
                let claim = Claim::of_plain(security, plain.user, plain.authorization_id);
                let check = LoginCheck::Password {
                    hash: claim.hash,
                    credential: claim.credential.clone(),
                    password: plain.password,
                };
                self.stage = Stage::ChecksPassword(Box::new(claim));
                Ok(Step::Check(check))
            }
            (Stage::AwaitsFirst, Some(Mechanism::OAuthBearer)) => {
                let bearer = Bearer::parse(message)?;
                self.stage = Stage::ChecksToken(bearer.authorization_id);
                Ok(Step::Check(LoginCheck::Token(bearer.token)))
            }
            (Stage::AwaitsProof(exchange), _) => {
                let (claim, server) = *exchange;
                let last = server.verify(&claim.credential, message)?;
                self.password_checked(turn, claim, last)
            }
            _ => Err(UNEXPECTED.into()),
        }
    }

    /// Takes the result of the job that [`Step::Check`] has asked for.
    pub fn checked(&mut self, turn: &Turn, result: LoginResult) -> Result<Step, Failure> {
        match (std::mem::replace(&mut self.stage, Stage::Failed), result) {
            (Stage::ChecksPassword(claim), LoginResult::Password(is_right)) => {
                self.password_checked(turn, *claim, is_right.then(Bytes::new))
            }
            (Stage::ChecksToken(authorization_id), LoginResult::Token(claims)) => {
                self.token_checked(turn, claims?, authorization_id)
            }
            _ => Err(UNEXPECTED.into()),
        }
    }

    /// Each nonce is a hash of the connection's secret, which then moves on.
    fn next_nonce(&mut self) -> Result<String, Failure> {
        if self.entropy.expose().is_empty() {
            return Err("the broker has no random bytes for this connection".into());
        }
        let derive = |purpose: &[u8]| ScramHash::Sha256.hmac(self.entropy.expose(), purpose);
        let nonce = BASE64_STANDARD.encode(&derive(b"nonce").expose()[..24]);
        self.entropy = derive(b"next");
        Ok(nonce)
    }

    /// `last` is the broker's last message, if the client has proved the password of `claim`.
    fn password_checked(
        &mut self,
        turn: &Turn,
        claim: Claim,
        last: Option<Bytes>,
    ) -> Result<Step, Failure> {
        let security = turn.image.security();
        let stored = security.credential(&claim.user, claim.hash);
        let failure = |why| Failure {
            why,
            user: security
                .users()
                .contains_key(&claim.user)
                .then(|| claim.user.clone()),
        };
        // The password may have changed since the login began.
        let (last, created_at) = match (stored, last) {
            (Some(it), Some(last)) if it.credential == claim.credential => (last, it.created_at),
            (None, _) => return Err(failure(UNKNOWN_USER)),
            _ => return Err(failure(WRONG_PASSWORD)),
        };
        let id = claim.authorization_id.as_deref();
        let user = acting_user(turn, &claim.user, &claim.user, id);
        let lifetime_ms =
            user.and_then(|it| self.begin_session(turn, it, Some(created_at), u64::MAX));
        Ok(Step::LoggedIn(last, lifetime_ms.map_err(failure)?))
    }

    fn token_checked(
        &mut self,
        turn: &Turn,
        claims: TokenClaims,
        id: Option<String>,
    ) -> Result<Step, Failure> {
        let skew_ms = turn.config.settings.token_skew_seconds as i64 * 1_000;
        let expires_ms = claims.expires_ms.saturating_add(skew_ms);
        let left_ms = expires_ms.saturating_sub(turn.now.wall_ms);
        let failure = |why| Failure {
            why,
            user: Principal::user(&claims.user).map(|_| claims.user.clone()),
        };
        if left_ms <= 0 {
            return Err(failure("the token has expired"));
        }
        let valid_from_ms = claims.not_before_ms.map(|it| it.saturating_sub(skew_ms));
        if valid_from_ms.is_some_and(|it| it > turn.now.wall_ms) {
            return Err(failure("the token is not valid yet"));
        }
        let user = acting_user(turn, &claims.user, &claims.subject, id.as_deref());
        let lifetime_ms = user.and_then(|it| self.begin_session(turn, it, None, left_ms as u64));
        Ok(Step::LoggedIn(Bytes::new(), lifetime_ms.map_err(failure)?))
    }

    /// Returns the lifetime of the session in ms, or 0 if it has no end.
    fn begin_session(
        &mut self,
        turn: &Turn,
        principal: Principal,
        user_created_at: Option<i64>,
        most_ms: u64,
    ) -> Result<u64, &'static str> {
        if self.has_session()
            && principal != self.identity.principal
            && !planted!(turn, RenewalChangesPrincipal)
        {
            return Err("a connection cannot change its user");
        }
        let lifetime_ms = match turn.config.settings.reauth_ms {
            0 => most_ms,
            limit => most_ms.min(limit),
        };
        self.session = Some(LoginSession {
            began_at: turn.now.mono,
            ends_at: turn.after_ms(lifetime_ms),
            user_created_at,
        });
        (self.identity.principal, self.stage) = (principal, Stage::LoggedIn);
        Ok(if lifetime_ms == u64::MAX {
            0
        } else {
            lifetime_ms
        })
    }
}

/// The principal of a client that has proved to be `user`. An authorization id may only repeat `subject`.
fn acting_user(
    turn: &Turn,
    user: &str,
    subject: &str,
    id: Option<&str>,
) -> Result<Principal, &'static str> {
    let name = match id.filter(|it| *it != subject) {
        Some(other) if planted!(turn, AuthorizationIdBelieved) => other,
        Some(_) => return Err("the authorization id differs from the user's name"),
        None => user,
    };
    Principal::user(name).ok_or("the user's name is empty, too long, ANONYMOUS or *")
}
