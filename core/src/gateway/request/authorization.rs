//! Checks every request, and then its response, against the login, the ACLs and the quotas.

use super::in_flight::{Awaited, InFlight, ReplyTo};
use crate::access::{Checked, Filter, Rights, check};
use crate::api::{FetchResponse, Request, Response};
use crate::contract::CloseReason;
use crate::gateway::Gateway;
use crate::gateway::connection::state::is_produce;
use crate::gateway::fetch::session_cache::InSession;
use crate::gateway::handlers::metadata::Cluster;
use crate::ids::{ConnId, RequestId};
use crate::principal::Identity;
use crate::turn::Turn;

impl Gateway {
    /// Starts a request.
    pub fn begin(
        &mut self,
        turn: &mut Turn,
        conn: ConnId,
        id: RequestId,
        mut request: Request,
        held: u64,
    ) {
        let mut in_flight = InFlight {
            conn,
            id,
            held,
            produce: is_produce(&request),
            begun: turn.now.mono,
            pending: 0,
            deadline: None,
            response_reserved: 0,
            awaits: Awaited::Admin { on_timeout: None },
            filter: Filter::default(),
            session: InSession::No,
        };
        let connection = self.conns.get(&conn);
        if let Some(why) = connection.and_then(|it| it.login.objection(turn, &request)) {
            self.close(turn, conn, why);
            self.request_pool(in_flight.produce).give(held);
            return self.request_ended(conn);
        }
        self.charge_request(turn, conn, &mut request);
        let mut is_idle_session = false;
        if let Request::Fetch(fetch) = &mut request {
            is_idle_session = fetch.topics.is_empty();
            if let Err(error) = self.enter_session(turn, &mut in_flight, fetch) {
                let response = FetchResponse {
                    error,
                    ..FetchResponse::default()
                };
                return self.finish(turn, in_flight, Response::Fetch(response));
            }
        }
        if let Request::ShareFetch(fetch) = &mut request
            && let Err((error, why)) = self.enter_share_session(turn, &mut in_flight, fetch)
        {
            return self.finish(turn, in_flight, request.refusal(error, why));
        }
        if planted!(turn, FetchCheckedWithoutSession) && is_idle_session {
            let (request, _) = check(request, &mut Rights::new(turn, &Identity::BROKER));
            return self.proceed(turn, in_flight, request);
        }
        let Some(connection) = self.conns.get_mut(&conn) else {
            return;
        };
        let api = request.api().name;
        let mut rights =
            Rights::new(turn, connection.login.identity()).remembering(&mut connection.granted);
        let (checked, filter) = check(request, &mut rights);
        if let Some(event) = rights.into_audit(api) {
            self.audit(turn, conn, event);
        }
        // A client that may not read its group keeps no session.
        if matches!(checked, Checked::Answered(Response::ShareFetch(_))) {
            self.close_share_session(turn, conn);
        }
        in_flight.filter = filter;
        self.proceed(turn, in_flight, checked);
    }

    fn proceed(&mut self, turn: &mut Turn, in_flight: InFlight, checked: Checked) {
        match checked {
            Checked::Permitted(request) => self.route(turn, in_flight, request),
            Checked::Answered(response) => self.finish(turn, in_flight, response),
        }
    }

    /// Sends the response of a request, with the rights that its client has now, and lets the connection's next request
    /// start. Every response leaves through here.
    pub fn respond(&mut self, turn: &mut Turn, to: ReplyTo, mut response: Response) {
        let ReplyTo {
            conn,
            id,
            filter,
            session,
        } = to;
        let Some(connection) = self.conns.get(&conn) else {
            return;
        };
        if matches!(response, Response::Nothing) && filter.has_refused_batches() {
            self.close(turn, conn, CloseReason::UnansweredFailure);
            return self.request_ended(conn);
        }
        let rights = Rights::new(turn, connection.login.identity());
        filter.apply(&mut response, &rights);
        match &mut response {
            Response::Fetch(it) => self.sessions.finish(turn, conn, session, it),
            Response::DescribeLogDirs(it) => {
                let dirs = it.dirs.iter_mut();
                dirs.for_each(|it| it.log_dir.clone_from(&turn.config.data_dir));
            }
            _ => {}
        }
        Cluster::of(turn).name_leaders(&mut response);
        self.charge_response(turn, conn, &mut response);
        self.send_response(turn, conn, id, response);
        self.request_ended(conn);
    }
}
