//! Turns the events of a coordinator's ledger into messages for the shard that sent the request.

use crate::api::Response;
use crate::contract::{ShardEvent, ShardMessage, ShardResponse};
use crate::error_code::ErrorCode;
use crate::group::GroupCoordinator;
use crate::ids::{Caller, PartitionId};
use crate::ledger::Event;
use crate::turn::Turn;

/// Passes on an event of this partition of `__consumer_offsets`.
pub fn send_group_event(turn: &mut Turn, id: PartitionId, event: Event<GroupCoordinator, Caller>) {
    let (caller, outcome) = match event {
        Event::Loaded | Event::Committed(..) | Event::Snapshot(_) => return,
        Event::Failed(why) => return turn.note(ShardEvent::CannotLoad { why }),
        Event::Parked(Caller { shard: to, token }) => {
            return turn.send_to_shard(to, ShardMessage::Parked { token })
        }
        Event::Reply(caller, response) => (caller, Ok(response)),
        Event::Refused(caller, code) => (caller, Err(code)),
        Event::Maybe(caller) => (caller, Err(ErrorCode::NotCoordinator)),
    };
    send_coordinator_response(turn, caller, id, outcome);
}

/// Sends the response of this partition's coordinator, or its error for the whole request.
pub fn send_coordinator_response(
    turn: &mut Turn,
    caller: Caller,
    id: PartitionId,
    outcome: Result<Response, ErrorCode>,
) {
    turn.respond(caller, ShardResponse::Groups(id.index, outcome));
}
