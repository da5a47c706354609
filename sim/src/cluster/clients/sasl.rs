//! A tenant's logins on one connection. During the faults, some are wrong, late or left out on purpose.

use bytes::Bytes;
use seedlog_core::api::{Request, Response, SaslAuthenticateRequest, SaslHandshakeRequest};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::ConnId;
use seedlog_core::sasl::{ClientLogin, Mechanism, SaslClient};
use seedlog_core::secret::Secret;

use super::context::Context;
use crate::cluster::history::Phase;
use crate::cluster::history::tenancy::{USERS, password_of};
use crate::cluster::report::findings::Verdict;
use crate::wire::token;

/// The shortest pause between two logins. A broker allows one login a second, by its own clock.
const RENEWAL_PAUSE_US: u64 = 1_100_000;
const MONTH_MS: i64 = 30 * 86_400_000;

#[derive(Clone)]
pub struct Sasl {
    pub conn: ConnId,
    user: &'static str,
    mechanism: Mechanism,
    /// The login in progress, with its next message.
    pending: Option<(SaslClient, Bytes)>,
    has_handshake: bool,
    /// The time at which the client logs in again.
    renews_us: u64,
}

impl Sasl {
    pub fn new(conn: ConnId, user: &'static str, cx: &mut Context) -> Sasl {
        let skips_login = makes_mistake(cx, 25);
        Sasl {
            conn,
            user,
            mechanism: cx.draw.pick(&Mechanism::ALL),
            pending: None,
            has_handshake: false,
            renews_us: if skips_login { u64::MAX } else { 0 },
        }
    }

    /// Returns the next request of a login that is due. It must precede any other request.
    pub fn next_request(&mut self, cx: &mut Context) -> Option<Request> {
        if self.pending.is_none() && cx.findings.now_us >= self.renews_us {
            let login = self.draw_login(cx);
            let random = *cx.draw.seed().first_chunk()?;
            self.pending = Some(SaslClient::start(login.clone(), random));
            self.has_handshake = false;
            cx.history.tenancy.logins.insert(self.conn, login);
        }
        let auth_bytes = self.pending.as_ref()?.1.clone();
        Some(if self.has_handshake {
            Request::SaslAuthenticate(SaslAuthenticateRequest { auth_bytes })
        } else {
            Request::SaslHandshake(SaslHandshakeRequest {
                mechanism: self.mechanism.name().into(),
            })
        })
    }

    fn draw_login(&self, cx: &mut Context) -> ClientLogin {
        let other = USERS[usize::from(self.user == USERS[0])];
        let is_renewal = self.renews_us > 0;
        let user = if makes_mistake(cx, 8) && is_renewal {
            other
        } else {
            self.user
        };
        let now_ms = cx.wall_ms();
        let salt = cx.history.tenancy.salts.get(user).cloned();
        let secret = match (self.mechanism, makes_mistake(cx, 8)) {
            (Mechanism::OAuthBearer, false) => token::issue(user, now_ms + MONTH_MS),
            // The broker allows 30 s of skew, so the second of these tokens expires about now.
            (Mechanism::OAuthBearer, true) => match cx.draw.below(3) {
                0 => token::issue(user, now_ms - MONTH_MS),
                1 => token::issue(user, now_ms - cx.draw.between(27_000, 31_000) as i64),
                _ => Secret::new(b"unsigned"),
            },
            (_, false) => password_of(salt.unwrap_or_default().as_bytes()),
            (_, true) => password_of(b"wrong"),
        };
        let authorization_id = makes_mistake(cx, 8).then(|| cx.draw.pick(&[user, other]).into());
        ClientLogin {
            mechanism: self.mechanism,
            user: user.into(),
            secret,
            authorization_id,
        }
    }

    /// Handles the response to [`Sasl::next_request`]. After an error, the broker closes the connection.
    pub fn on_response(&mut self, response: &Response, cx: &mut Context) -> Verdict {
        self.has_handshake = true;
        let (Response::SaslAuthenticate(response), Some((client, message))) =
            (response, &mut self.pending)
        else {
            return Ok(());
        };
        if response.error != ErrorCode::None {
            (self.pending, self.renews_us) = (None, u64::MAX);
            return Ok(());
        }
        let tenancy = &mut cx.history.tenancy;
        let next = client.step_with(&response.auth_bytes, |hash, password, salt, _| {
            // A wrong password fails anyway, so it is not hashed.
            if password == password_of(salt).expose() {
                tenancy.salted_password(hash, salt)
            } else {
                Secret::new(password)
            }
        });
        match next.map_err(|why| ("login", why.to_string()))? {
            Some(next) => *message = next,
            None => {
                let lifetime_us = response.session_lifetime_ms as u64 * 1_000;
                let after_us = if makes_mistake(cx, 4) {
                    u64::MAX
                } else {
                    RENEWAL_PAUSE_US.max(lifetime_us / 2)
                };
                self.renews_us = cx.findings.now_us.saturating_add(after_us);
                self.pending = None;
            }
        }
        Ok(())
    }
}

/// Whether the client makes a deliberate mistake now. The chance is one in `times`, and only during the faults.
pub fn makes_mistake(cx: &mut Context, times: u64) -> bool {
    cx.history.phase == Phase::Chaos && cx.draw.chance(1, times)
}
