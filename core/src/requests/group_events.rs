//! Turns the events of a coordinator's ledger into messages for the shard that sent the request.

use super::transactions::Requester;
use crate::api::Response;
use crate::contract::peer::{PeerMessage, QueueMessage};
use crate::contract::{ShardEvent, ShardMessage, ShardResponse};
use crate::datagrams;
use crate::error_code::ErrorCode;
use crate::group::{GroupCoordinator, Reply};
use crate::ids::{Caller, PartitionId};
use crate::ledger::Event;
use crate::turn::Turn;

/// Passes on an event of this partition of `__consumer_offsets`.
pub fn send_group_event(
    turn: &mut Turn,
    id: PartitionId,
    event: Event<GroupCoordinator, Requester>,
) {
    use Requester::{Client, Leader};
    let (caller, outcome) = match event {
        Event::Loaded | Event::Committed(..) | Event::Snapshot(_) => return,
        Event::Failed(why) => return turn.note(ShardEvent::CannotLoad { why }),
        Event::Parked(Client(Caller { shard: to, token })) => {
            return turn.send_to_shard(to, ShardMessage::Parked { token });
        }
        Event::Reply(Leader(leader), Reply::Saved(saved)) => {
            return datagrams::send(turn, leader, PeerMessage::Queues(QueueMessage(*saved)));
        }
        Event::Reply(Client(caller), Reply::Client(response)) => (caller, Ok(response)),
        Event::Refused(Client(caller), code) => (caller, Err(code)),
        Event::Maybe(Client(caller)) => (caller, Err(ErrorCode::NotCoordinator)),
        // A leader repeats its saves.
        Event::Parked(_) | Event::Reply(..) | Event::Refused(..) | Event::Maybe(_) => return,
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
