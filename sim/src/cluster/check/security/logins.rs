//! Judges the SASL logins of one connection, and checks that the broker serves it only during a session.

use seedlog_core::api::{Response, SaslAuthenticateResponse};
use seedlog_core::contract::{AuditEvent, CloseReason};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::sasl::{ClientLogin, Mechanism};
use seedlog_core::time::Instant;

use super::exchange::Exchange;
use super::model::{Model, Offsets, Policy};
use crate::cluster::history::tenancy::{LOGIN_TIMEOUT_MS, REAUTH_MS, password_of};
use crate::cluster::report::findings::{Findings, Verdict, require};
use crate::wire::token;

/// The default of `sasl.oauthbearer.clock.skew.seconds`.
const SKEW_MS: i64 = 30_000;
/// No fault moves a clock this far, so the broker must accept a token with this much lifetime left.
const CLOCK_JUMP_MAX_MS: i64 = 10 * 86_400_000;

#[derive(Clone, Debug)]
struct LoginSession {
    user: String,
    ends_at: Instant,
    /// The metadata offsets during the login, if the login used a password.
    password_offsets: Option<Offsets>,
}

#[derive(Clone, Debug, Default)]
pub struct Logins {
    opened_at: Instant,
    /// The shard's metadata offset when the last login began.
    began_offset: i64,
    session: Option<LoginSession>,
    has_failed: bool,
}

impl Logins {
    pub fn new(opened_at: Instant) -> Logins {
        Logins {
            opened_at,
            ..Logins::default()
        }
    }

    pub fn has_session(&self) -> bool {
        self.session.is_some()
    }

    /// Judges one response. `login` is the last login that the client has begun on the connection.
    pub fn check(
        &mut self,
        exchange: &Exchange,
        login: Option<&ClientLogin>,
        findings: &mut Findings,
    ) -> Verdict {
        match (exchange.response, login) {
            (Response::SaslHandshake(response), _) => {
                self.began_offset = exchange.sent.offset;
                require!(response.error == ErrorCode::None, "login", "{exchange}");
                Ok(())
            }
            (Response::SaslAuthenticate(response), Some(login)) if response.is_logged_in => {
                self.check_success(exchange, login, response, findings)
            }
            (Response::SaslAuthenticate(response), Some(login))
                if response.error != ErrorCode::None =>
            {
                self.check_failure(exchange, login, response.error)
            }
            (Response::SaslAuthenticate(_), Some(_)) => Ok(()),
            _ => self.check_served(exchange),
        }
    }

    /// Whether the login's user equals its authorization id and the current session's user, where those exist.
    fn is_own(&self, login: &ClientLogin) -> bool {
        let id = login.authorization_id.iter();
        let session = self.session.iter();
        id.chain(session.map(|it| &it.user))
            .all(|it| *it == login.user)
    }

    fn check_success(
        &mut self,
        exchange: &Exchange,
        login: &ClientLogin,
        response: &SaslAuthenticateResponse,
        findings: &mut Findings,
    ) -> Verdict {
        let offsets = self.began_offset..=*exchange.turn.offsets.end();
        let now = exchange.turn.now;
        let is_token = login.mechanism == Mechanism::OAuthBearer;
        let mut policies = exchange.model.during(&offsets);
        let lifetime_ms = match token::read(&login.secret).filter(|_| is_token) {
            Some((_, expires_ms)) => (expires_ms + SKEW_MS - now.wall_ms).min(REAUTH_MS as i64),
            None if !is_token && policies.any(|it| has_password(it, login)) => REAUTH_MS as i64,
            None => 0,
        };
        require!(
            self.is_own(login) && lifetime_ms > 0 && response.session_lifetime_ms == lifetime_ms,
            "login",
            "the login of {} has a wrong user or lifetime: {exchange}",
            login.user
        );
        let event = AuditEvent::Login {
            mechanism: Some(login.mechanism),
            is_renewal: self.has_session(),
        };
        require!(exchange.audits.contains(&event), "audit-log", "{exchange}");
        findings.count(["logged-in", "login-renewed"][usize::from(self.has_session())]);
        self.session = Some(LoginSession {
            user: login.user.clone(),
            ends_at: now.mono.plus_millis(lifetime_ms as u64),
            password_offsets: (!is_token).then_some(offsets),
        });
        Ok(())
    }

    fn check_failure(
        &mut self,
        exchange: &Exchange,
        login: &ClientLogin,
        error: ErrorCode,
    ) -> Verdict {
        self.has_failed = true;
        let offsets = self.began_offset..=*exchange.turn.offsets.end();
        let mut policies = exchange.model.during(&offsets);
        let is_valid = match login.mechanism {
            Mechanism::OAuthBearer => token::read(&login.secret)
                .is_some_and(|it| it.1 > exchange.turn.now.wall_ms + CLOCK_JUMP_MAX_MS),
            _ => policies.all(|it| has_password(it, login)),
        };
        require!(
            error == ErrorCode::SaslAuthenticationFailed && !(is_valid && self.is_own(login)),
            "login",
            "the login of {} fails wrongly: {exchange}",
            login.user
        );
        let is_failure = |it: &AuditEvent| matches!(it, AuditEvent::LoginFailed { .. });
        require!(
            exchange.audits.iter().any(is_failure),
            "audit-log",
            "{exchange}"
        );
        Ok(())
    }

    /// Checks that a served request was sent before the session ended, and before its user was deleted.
    fn check_served(&self, exchange: &Exchange) -> Verdict {
        let is_valid = self.session.as_ref().is_some_and(|session| {
            let since = session.password_offsets.as_ref();
            let since = since.map(|it| *it.end()..=exchange.sent.offset);
            // A deletion in the turn of the login has closed the connection anyway.
            exchange.sent.now.mono < session.ends_at
                && !since.is_some_and(|it| session.lacks_user(exchange.model, &it))
        });
        require!(is_valid, "no-session", "{exchange}");
        Ok(())
    }

    /// Whether the logins justify that a shard with this clock and this metadata offset closes the connection.
    pub fn explains(&self, why: CloseReason, model: &Model, now: Instant, offset: i64) -> bool {
        match (why, &self.session) {
            (CloseReason::LoginFailed, _) => self.has_failed,
            (CloseReason::LoginTimeout, None) => {
                now >= self.opened_at.plus_millis(LOGIN_TIMEOUT_MS)
            }
            (CloseReason::SessionExpired, Some(session)) => now >= session.ends_at,
            (CloseReason::UserDeleted, Some(session)) => {
                let since = session.password_offsets.as_ref();
                since.is_some_and(|it| session.lacks_user(model, &(*it.start()..=offset)))
            }
            _ => false,
        }
    }
}

impl LoginSession {
    fn lacks_user(&self, model: &Model, offsets: &Offsets) -> bool {
        let mut policies = model.during(offsets);
        policies.any(|it| !it.users.contains_key(&self.user))
    }
}

fn has_password(policy: &Policy, login: &ClientLogin) -> bool {
    let salt = policy.users.get(&login.user);
    salt.is_some_and(|it| password_of(it) == login.secret)
}
