//! Checks that a broker holds no resources and has no work left once its clients are silent.

use seedlog_core::partition::Replica;

use super::machine::Machine;

/// Returns the partition's directory if `retention.bytes` should have removed its first segment.
fn too_much(replica: &Replica) -> Option<&str> {
    let (_, limit) = replica.log().config().retention();
    let (first, others) = replica.log().segments().split_first()?;
    let left = others.iter().map(|it| it.size).sum::<u64>() + replica.log().tail_bytes();
    // A follower takes its log start from the leader, whose segments end at other offsets.
    let due = !replica.is_follower()
        && limit >= 0
        && left >= limit as u64
        && first.end <= replica.high_watermark();
    (due && !others.is_empty() && !replica.is_quarantined()).then_some(replica.log().dir())
}

/// Returns the first reason why this machine's broker is not idle.
pub fn unrest(machine: &Machine) -> Option<String> {
    if !machine.is_up() {
        return Some("the broker is down".into());
    }
    for (index, shard) in machine.shards.iter().enumerate() {
        if let Some(reason) = shard.unrest() {
            return Some(format!("shard {index}: {reason}"));
        }
        let known = shard.connections();
        let links = machine.links.values();
        let open = links.filter(|link| link.shard == index).count();
        if known != open {
            return Some(format!(
                "shard {index} has {known} connections, and {open} are open"
            ));
        }
    }
    for log in machine.topic_replicas().map(Replica::log) {
        let first = log.tail().front();
        if first.is_some_and(|it| it.row.next <= log.start()) {
            let id = log.id();
            return Some(format!(
                "{id:?} keeps a batch that its log start has passed"
            ));
        }
    }
    let dir = machine.topic_replicas().find_map(too_much)?;
    Some(format!(
        "{dir} has more segments than retention.bytes leaves"
    ))
}
