//! Every rule that a run can break, stated in one sentence.

#[rustfmt::skip]
pub const RULES: &[(&str, &str)] = &[
    ("G1", "A partition has one owner among a group's members in good standing."),
    ("G5", "A group's offsets are neither deleted nor expired while it reads their topic."),
    ("G6", "After the last fault or change, a group becomes stable."),
    ("H5", "A response has a log start and a log end that its broker had during the request."),
    ("P7", "A start rebuilds the leader epochs, producers and open transactions that the running broker has."),
    ("aborted-read", "A read_committed consumer gets no record of a transaction that is open or aborted."),
    ("abuse-taken", "A broker refuses a request that asks for something impossible."),
    ("acl-change", "An acknowledged change of ACLs is committed, and DescribeAcls lists the committed ACLs."),
    ("alarm", "A broker reports damage only where a fault has caused some."),
    ("answer-shape", "A response has the partitions and fields that its request asks for."),
    ("atomicity", "All records and offsets of a transaction have the outcome that its producer asked for and was told."),
    ("audit", "At the end, each replica's files hold exactly the committed records."),
    ("audit-log", "The audit log has each login and each denial of a broker, and no secret."),
    ("busy-loop", "A broker does not repeat work that makes no progress."),
    ("change-lost", "An acknowledged change of the voters stays in effect."),
    ("changed", "An offset that was acknowledged or read always holds the same record."),
    ("chatter", "An idle cluster sends little more than heartbeats."),
    ("clean-stop", "A broker with a working disk answers its open requests and stops within 10 s."),
    ("closed", "A broker does not close the connection of a well-behaved client."),
    ("commit-lost", "A group's committed offset is the last one acknowledged, or a later one that was sent."),
    ("compacted-early", "Compaction keeps a record for min.compaction.lag.ms."),
    ("compacted-lost", "Compaction keeps the last value of each key."),
    ("compacted-wrong", "Compaction changes neither a record nor its offset."),
    ("datagram", "A broker sends only well-formed messages, and only to nodes that exist."),
    ("deleted-by-absence", "A broker deletes no records only because older metadata lacks their topic."),
    ("deposed-answers", "A controller answers no request that was sent after its successor's first commit."),
    ("diverged", "All replicas hold the same batch at each committed offset."),
    ("diverging", "A consumer that has read only committed records is told to truncate exactly if an unclean election has lost them."),
    ("duplicated", "A record is stored at one offset only, however often its producer retries."),
    ("earlier-epoch", "A controller commits a batch of an earlier epoch only with one of its own."),
    ("early-ack", "A record is committed before it is acknowledged."),
    ("early-change", "The voters change only after the previous change is committed."),
    ("early-timeout", "A coordinator gives a transaction its whole timeout."),
    ("elr-lacks", "A replica stays eligible to lead while its partition is below min ISR."),
    ("empty-epoch", "A log lists no leader epoch that starts beyond its records."),
    ("empty-fetch", "A fetch below the high watermark returns records or an error."),
    ("end-back", "A log end offset that clients were told never goes back."),
    ("epoch-end", "OffsetForLeaderEpoch returns the offset at which the epoch ends."),
    ("evicted", "A coordinator removes a member only after its session or rebalance timeout, or for a request that may take its instance id."),
    ("exactly-once", "Each input of a copier has one committed copy."),
    ("factor-changed", "The controller keeps the replication factor of a partition that it moves, unless its topic grows to three replicas."),
    ("fates-differ", "All replicas agree on which records are committed, also after compaction."),
    ("feature-level", "An acknowledged feature level holds, loses nothing, and limits what the metadata log holds."),
    ("fencing", "An epoch goes to one producer, can be raised once more, and ends the writes of older epochs."),
    ("foreign-destroyed", "A broker neither removes nor overwrites a segment that its journal does not list."),
    ("garbled", "A fetch returns whole, valid batches in offset order."),
    ("ghost-member", "The log of a group records that its members have left or expired."),
    ("halt", "A broker stops by itself only after a fault that justifies it."),
    ("hanging-transaction", "Each open transaction has a coordinator that ends it."),
    ("hidden-commit", "A read_committed consumer drops no committed record."),
    ("hidden-name", "A client learns nothing of a topic or group that it may not describe."),
    ("hung-call", "A sound cluster answers every request in time."),
    ("image", "All brokers derive the same metadata from the same committed offset."),
    ("implausible", "A response fits its request, and has only an error that its API may return."),
    ("isr-lacks", "Each replica in the ISR or the ELR holds every committed record."),
    ("isr-not-full", "After the faults end, every replica returns to the ISR."),
    ("large-fetch", "A fetch response exceeds its limits only by the first batch."),
    ("late-fetch", "A healthy broker answers a waiting fetch as soon as it has enough records."),
    ("late-timeout", "A broker answers a Produce when its timeout is over, whatever its disk does."),
    ("leader-epoch", "A response has the right leader epoch, and a request with a wrong one fails."),
    ("leader-lacks", "A new leader holds every committed record."),
    ("leak", "At the end, a broker keeps no stray file, connection or expired segment."),
    ("login", "A login succeeds exactly with the user's own password or a valid token."),
    ("long-lease", "A broker's lease ends 1.5 s after its last answered heartbeat."),
    ("lost", "A record that was acknowledged or read stays readable until it is deleted."),
    ("low-watermark", "DeleteRecords moves the log start to the offset that it was given."),
    ("madsim", "madsim resets each node that is killed."),
    ("malformed", "A history from real clients is well formed."),
    ("member-lost", "A coordinator remembers each member until its session expires."),
    ("min-isr-default", "A sound cluster of three brokers or more has a min ISR of 2."),
    ("mirror-differs", "Each record of a mirror topic is the source's committed one, and all are of one history."),
    ("mirror-foreign", "Only the mirror writes before a promotion, and never to a broker that knows of it."),
    ("mirror-hole", "Below its end, a mirror topic lacks only what the source has removed."),
    ("mirror-stuck", "After the faults, a mirror topic ends where its source does, unless that has diverged."),
    ("moved-too-soon", "A reassignment removes a copy only while enough others are in sync."),
    ("needless-fence", "The controller of a sound cluster fences no broker."),
    ("needless-shrink", "No ISR shrinks in a sound cluster."),
    ("never-sent", "Clients read only what some client has sent, and a group stores only such assignments."),
    ("no-controller", "A majority of voters that can talk elects a controller within 5 s."),
    ("no-goodput", "After the faults end, nine writes of ten succeed under the same load."),
    ("no-lease", "A broker that enforces ACLs serves no fetch after its lease has ended."),
    ("no-reads", "After the faults end, every partition can be read to its end."),
    ("no-rest", "After the clients stop, the cluster becomes idle."),
    ("no-session", "A broker serves a SASL connection only until its session ends or its user is deleted."),
    ("no-writes", "Each partition with enough working replicas accepts writes."),
    ("not-balanced", "A healthy cluster finishes each decommissioning, and evens out its brokers if it is to."),
    ("not-compacted", "Compaction leaves one record per key in the range that it has cleaned."),
    ("not-expired", "Producers expire after a day, and offsets and transactional ids after a week."),
    ("not-grown", "The internal topics get three replicas once the cluster has three brokers."),
    ("not-level", "After the faults end, every replica catches up with its leader."),
    ("not-ready", "After the faults end, every broker serves clients."),
    ("not-reassigned", "An acknowledged reassignment takes effect."),
    ("not-repaired", "A damaged replica is repaired from a good copy."),
    ("not-served", "After the faults end, every client gets its work done."),
    ("overtaken", "A leader accepts the oldest unacknowledged batch of an idempotent producer."),
    ("overtaken-request", "A broker runs the requests of a connection in their order."),
    ("panic", "A broker's own assertions hold."),
    ("placed-on-leaving", "A broker that is being decommissioned gets no new replica."),
    ("power-cut", "After a power cut, a broker starts with every committed record that it had synced."),
    ("producer-head", "Compaction keeps the header of each producer's last batch."),
    ("producer-id", "No producer id is given out twice."),
    ("producers", "A replica's producer state matches the batches in its log."),
    ("queue-again", "An offset that a share group is done with is never delivered or confirmed again."),
    ("queue-backoff", "A leader delivers a record again only after the backoff of its failed attempt."),
    ("queue-content", "A share group gets only the records that its isolation level and its limits allow."),
    ("queue-count", "A delivery count is delivered once, and rises only with a response that has left, or with a change of the leader."),
    ("queue-durable", "Each delivery and each confirmed accept or reject is in a committed value of its queue."),
    ("queue-lock", "A lock ends only by its holder's acknowledgement, with its session, or after the whole lock time."),
    ("queue-lost", "An offset is done only if its holder has finished it, its last delivered attempt has ended, or it has no record. One that is given up has its dead letter, or is reported."),
    ("queue-repeat", "A leader confirms the repeat of an acknowledgement that it has confirmed within the last minute."),
    ("queue-stuck", "After the faults every queue drains, and no fetch stays parked beside a record that it could take."),
    ("quota", "A client's bytes stay within the rate and the burst of its quota."),
    ("recovery", "A recovered cluster has all that its survivors had committed, and admits no lost directory."),
    ("refusal", "A broker that refuses a damaged journal names the file, and leaves it as it is."),
    ("refused-is-there", "A record that a broker has refused is not in the log."),
    ("removed-early", "A node leaves the cluster only once it has no replica."),
    ("removed-returns", "The directory of a decommissioned node never registers again."),
    ("reordered", "A record is stored after those that were acknowledged before it was sent."),
    ("replay", "A coordinator's state equals the replay of its committed records."),
    ("retained-too-long", "Retention by time deletes what has expired."),
    ("retained-too-short", "Retention removes no record before its time, or below its size."),
    ("rows", "An index entry describes the batch that it points to."),
    ("scrub-rate", "The scrubber reads no faster than its setting allows."),
    ("session", "A fetch session's response has every partition that has changed, in a fair order."),
    ("silent-damage", "A broker reports damage that it cannot repair."),
    ("stable-offset", "The last stable offset is where the first open transaction begins, and never goes back."),
    ("storage-error", "Damage fails only the reads of its offsets, and an unwritable partition only its own writes."),
    ("tier-backlog", "Once the store works, every committed record of a tiered topic is uploaded."),
    ("tier-deleted", "No broker deletes what a pointer or a fork's highest index leads to."),
    ("tier-differs", "An archive holds the committed batches, never changes them, and no leader contradicts it."),
    ("tier-fence", "No key is put twice, and each pointer builds on the one before."),
    ("tier-lost", "The cluster's store holds, intact, everything that a pointer leads to."),
    ("tombstone-early", "Compaction keeps a tombstone for delete.retention.ms."),
    ("too-few-copies", "A record is committed only once enough replicas have synced it."),
    ("too-few-votes", "A controller is elected by a majority of the voters."),
    ("topic-change", "An acknowledged change of a topic takes effect exactly once."),
    ("two-leaders", "A leader epoch has one leader, and that leader never resumes it after a restart."),
    ("two-owners", "A partition has one owner in a group at a time."),
    ("unanswered", "The HTTP API answers each request once, at its timeout at the latest."),
    ("unauthorized", "A request runs only if the ACLs of its broker, and of the controller, allow it."),
    ("unavailable", "A sound cluster returns no retriable error for a partition that is available."),
    ("uncommitted-state", "A coordinator's response fits a state that its log has committed during the request."),
    ("undeleted", "Records whose deletion was acknowledged do not come back."),
    ("unfit-leads", "A leader that cannot read or write its log resigns if another replica can lead."),
    ("unseated", "A controller stays while the cluster is sound, idle, or only has slow disks."),
    ("vote-changed", "A voter votes once per epoch, and its epoch never goes back."),
    ("waits-in-vain", "Nothing waits for memory or journal space that is free."),
    ("watermark-back", "A replica's high watermark never goes back while its broker runs."),
    ("wiped-votes", "A node that has lost its directory does not vote until it is admitted again."),
    ("wire", "Each side can decode the other's bytes, and the API versions are right."),
    ("wrong-identity", "The HTTP API sends each record under the identity of the client that has posted it."),
    ("wrong-time", "A record keeps its timestamp, and a lookup by time finds the first that fits."),
    ("wrongly-denied", "A broker refuses a request only for a right that its client lacks."),
];

/// The released names of rules that other rules have replaced. A scenario may still use them.
pub const REPLACED: &[&str] = &[
    "G2",
    "H1",
    "H2",
    "H4",
    "H6",
    "duplicate",
    "generation",
    "inconsistent-offsets",
    "lost-write",
    "member-epoch",
    "nonmonotonic-poll",
    "nonmonotonic-send",
    "poll-skip",
    "topic-id",
    "uncommitted-offset",
    "unexpected-answer",
    "unexpected-error",
    "unseen",
];

/// Returns a rule's descriptive name, for reports. JSON and scenario files keep the released names.
pub fn telling_name(rule: &str) -> &str {
    match rule {
        "G1" => "two-owners",
        "G5" => "offsets-removed",
        "G6" => "group-unstable",
        "H5" => "wrong-bounds",
        "P7" => "restart-differs",
        other => other,
    }
}

/// Returns the sentence that states a rule.
pub fn statement(rule: &str) -> Option<&'static str> {
    RULES.iter().find(|it| it.0 == rule).map(|it| it.1)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn sources(folder: &Path) -> String {
        let entries = std::fs::read_dir(folder).expect("a folder").flatten();
        let texts = entries.map(|it| match it.path() {
            path if path.is_dir() => sources(&path),
            path if path.ends_with("rules.rs") => String::new(),
            path => std::fs::read_to_string(path).expect("text"),
        });
        texts.collect()
    }

    fn sources_of(folders: &[&str]) -> String {
        folders
            .iter()
            .map(|it| sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(it)))
            .collect()
    }

    #[test]
    fn the_black_box_imports_nothing_from_the_white_box() {
        let all = sources_of(&["cluster/clients", "cluster/history"]);
        for path in ["::check::", "::world::", "seedlog_core::shard"] {
            assert!(!all.contains(path), "{path}");
        }
    }

    #[test]
    fn nothing_imports_the_legacy_world() {
        let all = sources_of(&["cluster", "disk", "kernel", "replicas", "wire"]);
        for module in
            "legacy campaign check load plan planted report run shrink tasks trace world".split(' ')
        {
            assert!(!all.contains(&format!("crate::{module}")), "{module}");
        }
    }

    #[test]
    fn the_list_has_the_rules_that_checkers_require_and_no_other() {
        let all = sources_of(&["cluster", "kernel"]);
        for call in all.split("require!(").skip(1) {
            let mut strings = call.split('"').skip(1).step_by(2);
            let is_listed = strings.by_ref().take(2).any(|it| statement(it).is_some());
            assert!(is_listed, "{call:.200}");
        }
        for (rule, _) in RULES {
            assert!(all.contains(&format!("\"{rule}\"")), "{rule}");
        }
    }
}
