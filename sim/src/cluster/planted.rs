//! The bugs that are planted in the cluster's core, and where each is found.

use super::plan::Plan;
use super::world::{run, Options};

/// A bug's number, the first seed that showed it, and the rule that it breaks there.
type Row = (u16, u64, &'static str);

const PLANTED: &[Row] = &[
    (94, 0, ""),                // a fetch gives batches above the high watermark
    (127, 0, ""),               // a leader goes on in the epoch of its last life
    (404, 0, ""),               // a truncation leaves the epochs as they were
    (415, 0, ""),               // a ledger is not unloaded when its epoch ends
    (416, 0, ""),               // a ledger is loaded only up to the high watermark
    (630, 0, ""),               // observers' votes count
    (633, 0, ""),               // a new leader does not make the voters its own (Ongaro, 2015)
    (634, 0, ""),               // a restored folder keeps its vote
    (635, 0, ""),               // the old voters commit
    (636, 0, ""),               // a removed leader counts itself (KAFKA-16530)
    (637, 0, ""),               // no read lease
    (638, 0, ""),               // a lease does not wait for its metadata
    (639, 0, ""),               // a stalled broker is not fenced
    (640, 0, ""),               // a change of voters does not wait for the one before
    (641, 0, ""),               // nor for a commit by the present voters
    (700, 0, ""),               // a sequence is taken on trust at once
    (701, 0, ""),               // timers go by the wall clock
    (702, 0, ""),               // a leader that steps down forgets its vote
    (703, 0, ""),               // a repeated answer truncates
    (704, 0, ""),               // a produce whose epoch has ended is acknowledged
    (705, 0, ""),               // a follower begins each epoch at its high watermark (KIP-101)
    (706, 0, ""), // a follower is told the high watermark before it has truncated (KAFKA-14704)
    (707, 0, ""), // no pre-vote
    (708, 0, ""), // no check-quorum
    (709, 0, ""), // granting a pre-vote puts off its own
    (710, 0, ""), // a leader that no eligible replica reaches stays
    (711, 0, ""), // a new leader tells its end at once (KIP-207)
    (712, 0, ""), // progress outlives its process (KIP-903)
    (713, 0, ""), // a follower skips a record of the metadata
    (714, 0, ""), // of brokers that are fenced together only the last leaves its ISRs
    (419, 9, "earlier-epoch"), // the quorum commits an earlier epoch's batch by counting
    (600, 0, "leader-lacks"), // a minority elects
    (601, 18, "leader-lacks"), // votes compare only log ends
    (602, 0, "leader-lacks"), // votes ignore logs
    (603, 1, "wiped-votes"), // a wiped folder votes at once
    (604, 0, "vote-changed"), // a start forgets the vote
    (605, 20, "vote-changed"), // a vote is told before it is durable
    (606, 1, "too-few-copies"), // an unadmitted folder's copy counts
    (607, 24, "image"), // part of a snapshot is published
    (608, 1, "isr-lacks"), // a wiped broker stays in ISR and ELR
    (609, 91, "isr-lacks"), // stale ISR proposals are granted
    (610, 14, "no-writes"), // the ELR is never emptied
    (611, 1, "isr-lacks"), // unclean election
    (612, 2, "isr-lacks"), // no check for divergence
    (613, 6, "diverged"), // divergence ignores the epoch (KIP-279)
    (614, 42, "isr-lacks"), // a follower truncates to its high watermark
    (615, 2, "isr-not-full"), // a follower overlooks a gap in its session
    (616, 0, "too-few-copies"), // progress is told before the sync
    (617, 4, "isr-lacks"), // positions of other epochs are served
    (618, 8, "isr-lacks"), // a match outlives its epoch
    (619, 0, "alarm"), // unverified progress counts
    (620, 2, "undeleted"), // DeleteRecords does not wait for the ISR
    (621, 2, "isr-lacks"), // a proposed replica does not count
    (622, 1, "isr-lacks"), // the high watermark is enough to join (KAFKA-7128)
    (623, 0, "too-few-copies"), // commits under min ISR
    (660, 0, "moved-too-soon"), // a reassignment ends below min ISR
    (661, 0, "moved-too-soon"), // a cancel takes copies that are needed
    (662, 0, "leader-lacks"), // a preferred replica is elected from outside the ISR
    (663, 0, "panic"), // a removed replica stays
    (665, 0, "leak"), // it comes back while its folder is there
    (666, 0, "no-writes"), // a throttle never lets go
    (45, 5, "lost"), // a peer that cannot read a batch sends what follows it (CTRL)
    (680, 0, "silent-damage"), // the scrubber ignores seals
    (681, 54, "panic"), // a segment grows while it is repaired
    (683, 48, "alarm"), // a repair ignores failed writes
    (684, 8, "alarm"), // a repaired segment is swapped in unsynced
    (685, 0, "scrub-rate"), // the scrubber has no bound
    (686, 54, "unfit-leads"), // a faulty replica leads on (NATS #7549)
    (687, 6, "unfit-leads"), // so does one whose disk is full
    (688, 0, "silent-damage"), // nobody is told of what cannot be repaired
    (689, 0, "member-lost"), // what cannot be repaired is deleted
    (690, 2, "not-repaired"), // only one peer is asked
    (691, 10, "not-repaired"), // a faulty replica lends nothing
    (692, 0, "not-compacted"), // tombstones do not wait for other replicas
    (693, 6, "unfit-leads"), // an unfit controller leads on
    (694, 5, "no-writes"), // a ledger is not loaded after its repair
    (695, 386, "unfit-leads"), // a broker that cannot store the metadata is not fenced
];

/// Without the white box, which else speaks first.
const SEEN_BY_CLIENTS: &[Row] = &[
    (602, 1, "busy-loop"),
    (602, 10, "topic-change"),
    (611, 1, "implausible"),
    (611, 7, "lost"),
    (623, 22, "commit-lost"),
];

/// A bug that so many seeds do not show is missed.
const SEEDS_MAX: u64 = 2_000;

/// The options that plant each bug.
pub fn all() -> Vec<Options> {
    let of = |rows: &'static [Row], clients_only| {
        rows.iter().map(move |it| Options {
            bug: it.0,
            clients_only,
            trace: false,
        })
    };
    of(PLANTED, false)
        .chain(of(SEEN_BY_CLIENTS, true))
        .collect()
}

/// The plan of the first seed that breaks a rule with this bug and none without it, and that rule.
pub fn search(options: Options) -> Option<(Plan, &'static str)> {
    (0..SEEDS_MAX).map(Plan::of_seed).find_map(|plan| {
        let rule = run(&plan, options).rule()?;
        run(&plan, Options::default())
            .rule()
            .is_none()
            .then_some((plan, rule))
    })
}
