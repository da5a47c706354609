//! Answers SaslHandshake and SaslAuthenticate, and reports logins to the audit log.
//!
//! A failure is answered late, and then closes the connection. A listener without mechanisms answers both requests with
//! ILLEGAL_SASL_STATE, as Kafka does, so that a client that is configured for SASL can tell its user why it fails.

use super::state::{Failure, Step, UNEXPECTED, UNKNOWN_USER, WRONG_PASSWORD};
use crate::api::*;
use crate::contract::{Audit, AuditEvent, CloseReason, LoginJob, LoginResult, ShardEvent};
use crate::error_code::ErrorCode;
use crate::gateway::Gateway;
use crate::gateway::request::in_flight::{Awaited, InFlight};
use crate::ids::ConnId;
use crate::image::Record;
use crate::principal::Identity;
use crate::sasl::Mechanism;
use crate::turn::Turn;

fn refusal(error: ErrorCode, why: &str) -> Response {
    Response::SaslAuthenticate(SaslAuthenticateResponse {
        error,
        error_message: Some(why.into()),
        ..SaslAuthenticateResponse::default()
    })
}

impl Gateway {
    /// See [`crate::shard::Shard::identity`].
    pub fn identity(&self, conn: ConnId) -> Option<&Identity> {
        let login = &self.conns.get(&conn)?.login;
        (login.is_exempt() || login.has_session()).then(|| login.identity())
    }

    pub fn audit(&self, turn: &mut Turn, conn: ConnId, event: AuditEvent) {
        if let Some(connection) = self.conns.get(&conn) {
            turn.note(ShardEvent::Audit(Box::new(Audit {
                conn,
                listener: connection.listener,
                identity: connection.login.identity().clone(),
                event,
            })));
        }
    }

    pub fn sasl_handshake(
        &mut self,
        turn: &mut Turn,
        in_flight: InFlight,
        request: SaslHandshakeRequest,
    ) {
        let Some(connection) = self.conns.get_mut(&in_flight.conn) else {
            return;
        };
        let listener = self.listeners.get(connection.listener);
        let offered = listener.map_or(&[][..], |it| &it.mechanisms);
        let mechanisms = Vec::from_iter(offered.iter().map(|it| it.name().to_string()));
        let response = |error| Response::SaslHandshake(SaslHandshakeResponse { error, mechanisms });
        if connection.login.is_exempt() {
            return self.finish(turn, in_flight, response(ErrorCode::IllegalSaslState));
        }
        let Some(mechanism) =
            Mechanism::named(&request.mechanism).filter(|it| offered.contains(it))
        else {
            let failure = "the listener does not offer the client's mechanism".into();
            let response = response(ErrorCode::UnsupportedSaslMechanism);
            return self.fail_login(turn, in_flight, failure, response);
        };
        match connection.login.handshake(turn.now.mono, mechanism) {
            Ok(()) => self.finish(turn, in_flight, response(ErrorCode::None)),
            Err(failure) => {
                let response = response(ErrorCode::IllegalSaslState);
                self.fail_login(turn, in_flight, failure, response)
            }
        }
    }

    pub fn sasl_authenticate(
        &mut self,
        turn: &mut Turn,
        in_flight: InFlight,
        request: SaslAuthenticateRequest,
    ) {
        let Some(login) = self.conns.get_mut(&in_flight.conn).map(|it| &mut it.login) else {
            return;
        };
        if login.is_at_rest() {
            let why = if login.is_exempt() {
                "this listener does not use SASL"
            } else {
                "the connection has logged in already"
            };
            return self.finish(turn, in_flight, refusal(ErrorCode::IllegalSaslState, why));
        }
        let is_renewal = login.has_session();
        let step = login.message(turn, &request.auth_bytes);
        self.take_step(turn, in_flight, step, is_renewal);
    }

    /// Takes the result of a connection's job. The connection may have closed meanwhile.
    pub fn login_checked(&mut self, turn: &mut Turn, conn: ConnId, result: LoginResult) {
        let mut open = self.conns.get(&conn).into_iter().flat_map(|it| &it.open);
        let awaits = |it: &InFlight| matches!(it.awaits, Awaited::LoginJob);
        let Some(&token) = open.find(|token| self.in_flight.get(token).is_some_and(awaits)) else {
            return;
        };
        if result == LoginResult::Busy {
            return self.close(turn, conn, CloseReason::LoginsBusy);
        }
        if let (Some(in_flight), Some(connection)) =
            (self.end_request(turn, token), self.conns.get_mut(&conn))
        {
            let is_renewal = connection.login.has_session();
            let step = connection.login.checked(turn, result);
            self.take_step(turn, in_flight, step, is_renewal);
        }
    }

    fn take_step(
        &mut self,
        turn: &mut Turn,
        in_flight: InFlight,
        step: Result<Step, Failure>,
        is_renewal: bool,
    ) {
        let conn = in_flight.conn;
        let Some(login) = self.conns.get(&conn).map(|it| &it.login) else {
            return;
        };
        let mechanism = login.mechanism();
        let address = login.identity().address;
        let response = match step {
            Ok(Step::Challenge(auth_bytes)) => SaslAuthenticateResponse {
                auth_bytes,
                ..SaslAuthenticateResponse::default()
            },
            Ok(Step::Check(check)) => {
                turn.out.logins.push(LoginJob {
                    conn,
                    address,
                    check,
                });
                self.wait(in_flight.of(Awaited::LoginJob, None));
                return;
            }
            Ok(Step::LoggedIn(auth_bytes, lifetime_ms)) => {
                let event = AuditEvent::Login {
                    mechanism,
                    is_renewal,
                };
                self.audit(turn, conn, event);
                SaslAuthenticateResponse {
                    auth_bytes,
                    // Java multiplies it by a million.
                    session_lifetime_ms: lifetime_ms.min(1 << 42) as i64,
                    is_logged_in: true,
                    ..SaslAuthenticateResponse::default()
                }
            }
            Err(failure) => {
                let (error, why) = match failure.why {
                    UNEXPECTED => (ErrorCode::IllegalSaslState, UNEXPECTED),
                    UNKNOWN_USER | WRONG_PASSWORD => (
                        ErrorCode::SaslAuthenticationFailed,
                        "the user or the password is wrong",
                    ),
                    why => (ErrorCode::SaslAuthenticationFailed, why),
                };
                let response = refusal(error, &format!("Authentication failed: {why}"));
                return self.fail_login(turn, in_flight, failure, response);
            }
        };
        self.finish(turn, in_flight, Response::SaslAuthenticate(response));
    }

    fn fail_login(
        &mut self,
        turn: &mut Turn,
        in_flight: InFlight,
        failure: Failure,
        response: Response,
    ) {
        let Some(login) = self.conns.get_mut(&in_flight.conn).map(|it| &mut it.login) else {
            return;
        };
        login.fail();
        let event = AuditEvent::LoginFailed {
            mechanism: login.mechanism(),
            user: failure.user,
            why: failure.why,
        };
        self.audit(turn, in_flight.conn, event);
        let due = turn.after_ms(turn.config.settings.failed_login_delay_ms);
        self.wait(in_flight.of(Awaited::FailedLogin(Box::new(response)), Some(due)));
    }

    /// Lets a request of a login wait. It releases its bytes first, so that unauthenticated clients cannot fill the
    /// pool that others need. The driver bounds its own queue of jobs.
    fn wait(&mut self, in_flight: InFlight) {
        self.pools.requests.give(in_flight.held);
        self.open_request(InFlight {
            held: 0,
            ..in_flight
        });
    }

    /// Closes the connections of deleted users. With `first`, `records` are a whole image, which may lack any user.
    pub fn close_deleted_users(&mut self, turn: &mut Turn, first: bool, records: &[Record]) {
        let deletes = |it: &Record| matches!(it, Record::RemoveCredential(_));
        if !first && !records.iter().any(deletes) {
            return;
        }
        let all = self.conns.iter();
        let deleted = all.filter(|(_, it)| it.login.is_deleted(turn.image.security()));
        for conn in Vec::from_iter(deleted.map(|(conn, _)| *conn)) {
            if let Some(connection) = self.conns.get_mut(&conn) {
                connection.login.fail();
            }
            self.close(turn, conn, CloseReason::UserDeleted);
        }
    }
}
