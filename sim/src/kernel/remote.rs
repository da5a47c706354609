//! Connects a shard to the remote store of its world.

use seedlog_core::contract::{RemoteOpId, RemoteResult};
use seedlog_core::time::Now;

use super::host::{Host, Parts, wake};
use super::trace::{Kind, short};

/// Hands the operations and the events of a shard's turn to the world. Returns whether there was an operation.
pub fn carry_out(host: &mut impl Host, shard: usize) -> bool {
    let Parts { machine, trace, .. } = host.parts();
    let actor = machine.actor(shard);
    let requests = machine.shards[shard].take_remote();
    let events = machine.shards[shard].take_tier_events();
    let has_requests = !requests.is_empty();
    if has_requests || !events.is_empty() {
        trace.event(actor, Kind::Effects, (&requests, &events), || {
            short(&(&requests, &events))
        });
    }
    for (op, request) in requests {
        host.send_to_store(shard, op, request);
    }
    events
        .iter()
        .for_each(|it| host.noted_tier_event(shard, it));
    has_requests
}

pub fn deliver(host: &mut impl Host, shard: usize, op: RemoteOpId, result: RemoteResult) {
    wake(host, shard, |thread| {
        thread.remote_results.push((op, result))
    });
}

/// Gives a shard the results that have arrived since its last turn.
pub fn handle_results(host: &mut impl Host, shard: usize, now: Now) {
    let Parts { machine, trace, .. } = host.parts();
    for (op, result) in std::mem::take(&mut machine.threads[shard].remote_results) {
        trace.event(machine.actor(shard), Kind::Input, (op, &result), || {
            short(&result)
        });
        machine.shards[shard].handle_remote(now, op, result);
    }
}
