//! A client's call while it is worked on.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::api::{FindCoordinatorRequest, MetadataRequest, Request, Response};
use crate::gateway::fanout::partial::PartialResponse;
use crate::gateway::fetch::state::FetchState;
use crate::ids::{CallId, ConnId};
use crate::time::Instant;

/// What a call waits for.
#[derive(Clone, Debug)]
pub enum Awaited {
    /// Answers from partitions.
    Partitions {
        partial: PartialResponse,
        /// Nobody waits for the answer: a failure closes the connection.
        silent: bool,
    },
    /// A fetch, which may park.
    Fetch(Box<FetchState>),
    /// The ledger's answer, passed on; or this one, if it does not come in time.
    Admin { late: Option<Box<Response>> },
    /// The ledger's answer, then Metadata again.
    AutoCreate(MetadataRequest),
    /// The ledger's answer, then FindCoordinator again.
    Coordinators(FindCoordinatorRequest),
    /// Answers from the coordinators of groups.
    Groups(Box<GroupRequest>),
    /// A block of producer ids.
    ProducerIds,
    /// The client has its answer already: what it sent is still being worked on.
    TimedOut,
}

/// A call about groups.
#[derive(Clone, Debug)]
pub struct GroupRequest {
    /// What the partitions of `__consumer_offsets` that have not answered were asked, by index.
    pub(in crate::gateway) open: BTreeMap<u32, Arc<Request>>,
    /// What the others have answered.
    pub(in crate::gateway) joined: Response,
    /// It waits for other members.
    pub(in crate::gateway) is_parked: bool,
}

/// A request being worked on.
#[derive(Clone, Debug)]
pub struct InFlight {
    pub conn: ConnId,
    pub id: CallId,
    /// What its request holds, and in which pool.
    pub held: u64,
    pub produce: bool,
    pub begun: Instant,
    /// Shards that have not answered.
    pub pending: usize,
    pub deadline: Option<Instant>,
    /// What its answer may hold, if the ledger makes it.
    pub response_reserved: u64,
    pub awaits: Awaited,
}

impl InFlight {
    /// This call, now that it is known what it waits for, and until when.
    pub fn of(self, awaits: Awaited, deadline: Option<Instant>) -> InFlight {
        InFlight {
            awaits,
            deadline,
            ..self
        }
    }

    /// Bytes held for records that are being read.
    pub fn reserved(&self) -> u64 {
        match &self.awaits {
            Awaited::Fetch(fetch) => fetch.reserved,
            _ => 0,
        }
    }
}
