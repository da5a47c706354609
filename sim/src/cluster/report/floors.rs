//! The minimum counts (floors) of a campaign. Seeds in which little has happened prove nothing.

use std::collections::BTreeMap;

use seedlog_core::api::table::ApiRequest;
use seedlog_core::api::*;

use crate::cluster::check::security::COUNTERS;
use crate::cluster::scenario::plan::{Cue, FEATURE_COUNTERS, Kind};

/// The minimum counts for forty seeds. Each is at most four fifths of the usual count.
const FLOORS: &[(&str, u64)] = &[
    ("abuse-refused", 50),
    ("acknowledged", 6_000),
    ("acks-0", 100),
    ("bad-batch", 25),
    ("below-log-start", 20),
    ("bytes-split", 10_000),
    ("checkpoint-rot-refused", 2),
    ("closed-unanswered", 30),
    ("cold-read", 9_000),
    ("compacted", 1_000),
    ("compacted-read", 1_000),
    ("controller-elected", 60),
    ("cooperative-kept", 20),
    ("coordinator-away", 150),
    ("coordinator-judged", 6_000),
    ("derived-state-compared", 6_000),
    ("drill", 5),
    ("duplicate-sequence", 250),
    ("journal-wiped", 50),
    ("elected-from-elr", 60),
    ("epoch-end", 30),
    ("goodput-back", 1),
    ("halted", 3),
    ("isr-grown", 500),
    ("level-changed", 20),
    ("librdkafka-acknowledged", 500),
    ("looked-up", 200),
    ("member-died", 40),
    ("member-revokes", 40),
    ("member-synced", 40),
    ("metadata-truncated", 8),
    ("minority-dead", 3),
    ("misdirected-write", 2),
    ("nap", 50),
    ("not-enough-replicas", 300),
    ("offset-deleted", 200),
    ("offset-expired", 10),
    ("offset-fetched", 500),
    ("old-metadata-served", 2),
    ("only-copy-damaged", 3),
    ("only-journal-damaged", 2),
    ("paused-by-appetite", 100),
    ("pipelined", 800),
    ("preferred-elected", 10),
    ("producer-id", 200),
    ("read", 3_500),
    ("reassigned", 100),
    ("reassignment-cancelled", 5),
    ("records-deleted", 300),
    ("repaired", 10),
    ("repaired-metadata", 1),
    ("repaired-offsets", 2),
    ("replica-removed", 40),
    ("response-when-sound", 8_000),
    ("retained", 10),
    ("ring-full", 20),
    ("sent-to-follower", 80),
    ("session-incremental", 1_000),
    ("snapshot-sent", 25),
    ("stale-datagram", 600),
    ("steady-look", 40),
    ("stopped-cleanly", 24),
    ("timed-out", 400),
    ("timeouts-changed", 10),
    ("topic-altered", 450),
    ("topic-deleted", 100),
    ("topic-grown", 18),
    ("truncated", 50),
    ("voter-added", 50),
    ("voter-removed", 50),
    ("woken-in-session", 2),
    ("written-through", 1_000),
];

/// The rare events. Each must happen once in 200 seeds.
const RARE: [&str; 7] = [
    "aborted-by-hand",
    "consumer-truncated",
    "days-passed",
    "elected-uncleanly",
    "quorum-recovered",
    "recovered-from-stale-survivor",
    "sound-majority",
];
/// During faults, at most one response in this many may have a retriable error.
const RETRIABLE_ONE_IN: u64 = 5;

/// The floors of forty seeds with `security`.
const SECURITY_FLOORS: &[(&str, u64)] = &[
    ("assigned-by-regex", 150),
    ("closed-before-login", 15),
    ("closed-login-failed", 120),
    ("closed-login-timeout", 3),
    ("closed-session-expired", 40),
    ("closed-user-deleted", 25),
    ("denial-logged", 150),
    ("hidden-like-absent", 200),
    ("logged-in", 250),
    ("login-renewed", 100),
    ("quota-shared", 2),
    ("revoked-during-fetch", 2),
    ("revoked-in-session", 200),
    ("security-changed", 400),
    ("throttled", 150),
    ("throttled-fetch-judged", 20),
    ("topic-left-out", 80),
];
/// The floors of forty seeds with transactions.
const TRANSACTION_FLOORS: &[(&str, u64)] = &[
    ("aborted-dropped", 200),
    ("copied", 60),
    ("end-repeated", 25),
    ("late-marker", 3),
    ("ledger-replayed", 2_000),
    ("new-producer-id", 20),
    ("next-add", 3),
    ("next-marker", 3),
    ("next-prepare", 3),
    ("offset-unstable", 3),
    ("producer-vanished", 10),
    ("read-committed", 400),
    ("read-committed-from-follower", 80),
    ("request-held", 50),
    ("stable-offset-listed", 30),
    ("transaction-aborted", 100),
    ("transaction-committed", 300),
    ("transaction-fenced", 25),
    ("transaction-timed-out", 20),
];
/// The floors of 120 seeds with transactions, for their rare events.
const RARE_IN_TRANSACTIONS: &[(&str, u64)] = &[("late-end-refused", 1), ("void-grant", 1)];
/// The floors of eight seeds with the HTTP API's producer.
const HTTP_FLOORS: &[(&str, u64)] = &[
    ("http-acknowledged", 1_500),
    ("http-concurrent", 300),
    ("http-failed", 150),
    ("http-in-doubt", 300),
    ("http-invalid-batch", 60),
    ("http-late", 30),
    ("http-merged", 250),
    ("http-repeated", 40),
    ("http-resent", 400),
    ("http-restarted", 2),
    ("produce-command-acknowledged", 250),
    ("produce-command-refused", 5),
];
/// The floors of forty seeds with queues.
const QUEUE_FLOORS: &[(&str, u64)] = &[
    ("delay-saves", 8),
    ("lock-closed", 80),
    ("lock-released", 200),
    ("lock-timed-out", 10),
    ("next-queue-commit", 8),
    ("next-save", 8),
    ("queue-accepted", 12_000),
    ("queue-at-lock-limit", 300),
    ("queue-backed-off", 50),
    ("queue-began-at-end", 40),
    ("queue-began-by-duration", 10),
    ("queue-dead-lettered", 100),
    ("queue-default-letter", 30),
    ("queue-deleted", 10),
    ("queue-delivered", 15_000),
    ("queue-exhausted", 150),
    ("queue-fetch-parked", 400),
    ("queue-gap", 400),
    ("queue-given-back", 3),
    ("queue-not-holder", 230),
    ("queue-of-added-partition", 5),
    ("queue-passed-aborted", 150),
    ("queue-passed-compacted", 2_500),
    ("queue-passed-deleted", 2_500),
    ("queue-passed-marker", 400),
    ("queue-reconfigured", 10),
    ("queue-redelivered", 600),
    ("queue-rejected", 200),
    ("queue-renewed", 100),
    ("queue-repeat-confirmed", 80),
    ("queue-reset", 3),
    ("queue-taken-over", 60),
    ("reset-queue", 1),
    ("share-coordinator-judged", 3_000),
];
/// The floors of 160 seeds with queues, for their rare events.
const RARE_IN_QUEUES: &[(&str, u64)] = &[
    ("lock-extended", 2),
    ("lock-renewed-after-a-minute", 1),
    ("queue-after-unclean-election", 1),
];
/// The floors of forty seeds with tiering.
const TIERING_FLOORS: &[(&str, u64)] = &[
    ("aborted-archived", 100),
    ("archive-emptied", 80),
    ("archive-read-when-sound", 1_500),
    ("archived-producer-judged", 1_500),
    ("flaky-store", 2),
    ("lying-store", 2),
    ("next-index", 5),
    ("object-judged", 1_500),
    ("pointer-with-page", 1_000),
    ("private-store", 2),
    ("retained-locally", 100),
    ("slow-store", 2),
    ("store-delete", 2_000),
    ("store-outage", 2),
    ("tiered-log-restarted", 15),
    ("topic-restored", 10),
];
/// The floors of 160 seeds with tiering, for their rare events.
const RARE_IN_TIERING: &[(&str, u64)] = &[
    ("cluster-restored", 5),
    ("tier-forked", 5),
    ("unclean-leader-compared", 1),
];
/// The floors of forty seeds with a mirror.
const MIRROR_FLOORS: &[(&str, u64)] = &[
    ("mirror-crashed", 30),
    ("mirror-gap-closed", 10),
    ("mirror-overtaken", 15),
    ("mirror-refusal", 300),
    ("mirrored-batch", 1_500),
    ("promoted-written", 20),
];
/// The floors of 160 seeds with a mirror, for their rare events.
const RARE_IN_MIRRORS: &[(&str, u64)] = &[("mirror-diverged", 5), ("mirror-skipped", 2)];
/// The APIs that need no right.
const OPEN_APIS: [i16; 5] = [
    ListTransactionsRequest::API.key,
    DescribeClusterRequest::API.key,
    ListGroupsRequest::API.key,
    SaslAuthenticateRequest::API.key,
    SaslHandshakeRequest::API.key,
];

/// Returns `SECURITY_FLOORS`, and floors that require each API to be allowed and, if it needs a right, denied.
fn security_floors() -> Vec<(&'static str, u64)> {
    let apis = COUNTERS.iter().flat_map(|(key, [allowed, denied])| {
        [Some(allowed), (!OPEN_APIS.contains(key)).then_some(denied)]
    });
    let apis = apis.flatten().map(|name| (*name, 5));
    apis.chain(SECURITY_FLOORS.iter().copied()).collect()
}

/// Returns a line for each counter that is below its floor for this number of seeds.
pub fn too_few(counters: &BTreeMap<&str, u64>, seeds: u64) -> Vec<String> {
    let count = |name: &str| counters.get(name).copied().unwrap_or(0);
    let rare = RARE.into_iter().map(|name| (name, seeds / 200));
    // Each pair of features is in a ninth of the seeds.
    let rare = rare.chain(FEATURE_COUNTERS.map(|name| (name, seeds / 200 * 10)));
    let names = Kind::GENERAL
        .iter()
        .map(|it| it.name())
        .chain(Cue::GENERAL.iter().map(|it| it.name()));
    let floors = names.map(|name| (name, 1)).chain(FLOORS.iter().copied());
    let floors = floors.map(|(name, floor)| (name, floor * seeds / 40));
    let with = |feature, seeds, floors: &[(&'static str, u64)]| {
        let times = count(feature) / seeds;
        Vec::from_iter(floors.iter().map(|(name, floor)| (*name, floor * times)))
    };
    let of_features = [
        with("with-security", 40, &security_floors()),
        with("with-transactions", 40, TRANSACTION_FLOORS),
        with("with-transactions", 120, RARE_IN_TRANSACTIONS),
        with("with-http", 8, HTTP_FLOORS),
        with("with-queues", 40, QUEUE_FLOORS),
        with("with-queues", 160, RARE_IN_QUEUES),
        with("with-tiering", 40, TIERING_FLOORS),
        with("with-tiering", 160, RARE_IN_TIERING),
        with("with-mirror", 40, MIRROR_FLOORS),
        with("with-mirror", 160, RARE_IN_MIRRORS),
    ];
    let all = floors.chain(rare).chain(of_features.concat());
    let short = all.filter(|(name, floor)| count(name) < *floor);
    let mut short =
        Vec::from_iter(short.map(|(name, floor)| format!("{name}: {} of {floor}", count(name))));
    let retriable = count("retriable-error");
    let responses = count("response-under-faults");
    if retriable * RETRIABLE_ONE_IN > responses {
        short.push(format!(
            "responses without a retriable error: {} of {responses}",
            responses - retriable
        ));
    }
    short
}
