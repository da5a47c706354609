//! The state of a client request between its start and its response.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::access::Filter;
use crate::api::{FindCoordinatorRequest, MetadataRequest, Request, Response};
use crate::gateway::fanout::partial::PartialResponse;
use crate::gateway::fetch::session_cache::InSession;
use crate::gateway::fetch::state::FetchState;
use crate::gateway::share::state::{Lags, ShareState};
use crate::ids::{ConnId, RequestId};
use crate::time::Instant;

/// What an in-flight request waits for.
#[derive(Clone, Debug)]
pub enum Awaited {
    /// The results of its partitions.
    Partitions {
        partial: PartialResponse,
        /// A Produce with acks=0. It gets no response, and a failure closes the connection.
        silent: bool,
    },
    /// A fetch, which may park.
    Fetch(Box<FetchState>),
    /// A ShareFetch, which may park, or a ShareAcknowledge.
    Share(Box<ShareState>),
    /// The high watermarks for the lag of queues.
    Lags(Box<Lags>),
    /// The controller's response. `on_timeout` is sent instead if that times out.
    Admin { on_timeout: Option<Box<Response>> },
    /// The creation of topics, after which Metadata is answered.
    AutoCreate(MetadataRequest),
    /// The creation of `__consumer_offsets`, after which FindCoordinator is answered.
    Coordinators(FindCoordinatorRequest),
    /// The responses of group coordinators or transaction coordinators.
    Groups(Box<GroupRequest>),
    /// A block of producer ids.
    ProducerIds,
    /// A block of producer ids, the creation of `__consumer_offsets` or the record for share groups, after which this
    /// goes to its coordinator.
    Prerequisite(Box<Request>),
    /// The driver's check of a password or a token.
    LoginJob,
    /// The end of the delay after which this response reports a failed login.
    FailedLogin(Box<Response>),
    /// The client has received a timeout, but the work is still running.
    TimedOut,
}

/// An in-flight request for coordinators.
#[derive(Clone, Debug)]
pub struct GroupRequest {
    /// The unanswered parts, by partition of the coordinators' topic.
    pub(in crate::gateway) open: BTreeMap<u32, Arc<Request>>,
    /// The merged responses so far.
    pub(in crate::gateway) joined: Response,
    /// The request waits for other members, or for markers.
    pub(in crate::gateway) is_parked: bool,
}

/// A request that has started and not ended.
#[derive(Clone, Debug)]
pub struct InFlight {
    pub(in crate::gateway) conn: ConnId,
    pub(in crate::gateway) id: RequestId,
    /// The bytes that the request holds. `produce` says in which pool.
    pub(in crate::gateway) held: u64,
    pub(in crate::gateway) produce: bool,
    pub(in crate::gateway) begun: Instant,
    /// The number of shards that have not responded.
    pub(in crate::gateway) pending: usize,
    pub(in crate::gateway) deadline: Option<Instant>,
    /// The bytes reserved for a response that another shard builds.
    pub(in crate::gateway) response_reserved: u64,
    pub(in crate::gateway) awaits: Awaited,
    /// The filter that hides from the response what the client may not see.
    pub(in crate::gateway) filter: Filter,
    /// How a fetch uses its connection's session.
    pub(in crate::gateway) session: InSession,
}

/// The receiver of a response, and the filter that applies to it.
#[derive(Debug)]
pub struct ReplyTo {
    pub conn: ConnId,
    pub id: RequestId,
    pub filter: Filter,
    pub session: InSession,
}

impl InFlight {
    /// Takes the receiver and the filters of the request's only response.
    pub fn take_reply_to(&mut self) -> ReplyTo {
        ReplyTo {
            conn: self.conn,
            id: self.id,
            filter: std::mem::take(&mut self.filter),
            session: self.session,
        }
    }

    /// Sets what the request waits for, and until when.
    pub fn of(self, awaits: Awaited, deadline: Option<Instant>) -> InFlight {
        InFlight {
            awaits,
            deadline,
            ..self
        }
    }

    /// The bytes reserved for records that are being read.
    pub fn reserved(&self) -> u64 {
        match &self.awaits {
            Awaited::Fetch(fetch) => fetch.reserved,
            Awaited::Share(share) => share.reserved,
            _ => 0,
        }
    }
}
