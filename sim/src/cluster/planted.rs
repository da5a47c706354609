//! The bugs that are planted in the cluster's core, and the search for each. `CLUSTERS.md` has the table.

use super::plan::Plan;
use super::world::{run, Options};

const PLANTED: &[u16] = &[
    45,  // a peer that cannot read a batch sends what follows it (CTRL)
    94,  // a fetch gives batches above the high watermark
    127, // a leader goes on in the epoch of its last life
    404, // a truncation leaves the epochs as they were
    415, // a ledger is not unloaded when its epoch ends
    416, // a ledger is loaded only up to the high watermark
    419, // the quorum commits an earlier epoch's batch by counting
    600, // a minority elects
    601, // votes compare only log ends
    602, // votes ignore logs
    603, // a wiped folder votes at once
    604, // a start forgets the vote
    605, // a vote is told before it is durable
    606, // an unadmitted folder's copy counts
    607, // part of a snapshot is published
    608, // a wiped broker stays in ISR and ELR
    609, // stale ISR proposals are granted
    610, // the ELR is never emptied
    611, // unclean election
    612, // no check for divergence
    613, // divergence ignores the epoch (KIP-279)
    614, // a follower truncates to its high watermark
    615, // a follower overlooks a gap in its session
    616, // progress is told before the sync
    617, // positions of other epochs are served
    618, // a match outlives its epoch
    619, // unverified progress counts
    620, // DeleteRecords does not wait for the ISR
    621, // a proposed replica does not count
    622, // the high watermark is enough to join (KAFKA-7128)
    623, // commits under min ISR
    630, // observers' votes count
    633, // a new leader does not make the voters its own (Ongaro, 2015)
    634, // a restored folder keeps its vote
    635, // the old voters commit
    636, // a removed leader counts itself (KAFKA-16530)
    637, // no read lease
    638, // a lease does not wait for its metadata
    639, // a stalled broker is not fenced
    640, // a change of voters does not wait for the one before
    641, // nor for a commit by the present voters
    660, // a reassignment ends below min ISR
    661, // a cancel takes copies that are needed
    662, // a preferred replica is elected from outside the ISR
    663, // a removed replica stays
    665, // it comes back while its folder is there
    666, // a throttle never lets go
    680, // the scrubber ignores seals
    681, // a segment grows while it is repaired
    683, // a repair ignores failed writes
    684, // a repaired segment is swapped in unsynced
    685, // the scrubber has no bound
    686, // a faulty replica leads on (NATS #7549)
    687, // so does one whose disk is full
    688, // nobody is told of what cannot be repaired
    689, // what cannot be repaired is deleted
    690, // only one peer is asked
    691, // a faulty replica lends nothing
    692, // tombstones do not wait for other replicas
    693, // an unfit controller leads on
    694, // a ledger is not loaded after its repair
    695, // a broker that cannot store the metadata is not fenced
    700, // a sequence is taken on trust at once
    701, // timers go by the wall clock
    702, // a leader that steps down forgets its vote
    703, // a repeated answer truncates
    704, // a produce whose epoch has ended is acknowledged
    705, // a follower begins each epoch at its high watermark (KIP-101)
    706, // a follower is told the high watermark before it has truncated (KAFKA-14704)
    707, // no pre-vote
    708, // no check-quorum
    709, // granting a pre-vote puts off its own
    710, // a leader that no eligible replica reaches stays
    711, // a new leader tells its end at once (KIP-207)
    712, // progress outlives its process (KIP-903)
    713, // a follower skips a record of the metadata
    714, // of brokers that are fenced together only the last leaves its ISRs
    715, // uncommitted tails are carried without a pause
    717, // a snapshot that comes again is taken, though the log has gone on
    718, // a start takes the metadata that is checkpointed for applied (etcd #13766)
    719, // heartbeats are not heard while the controller has other work (KAFKA-15019)
    720, // a lease counts from now, not from the heartbeat that was answered
    721, // what a leader cannot read is asked for again at once
    725, // a leader whose folder cannot be written leads on
    729, // a deposed controller refuses requests by its old metadata
    743, // a segment is repaired while batches of the tail stand in its file
];

/// The first and last number of each run of bugs that can be planted, whether or not a cluster's seeds show them.
#[rustfmt::skip]
const KNOWN: &[(u16, u16)] = &[
    (45, 45), (51, 52), (68, 69), (71, 74), (81, 108), (110, 128), (140, 150), (152, 153),
    (155, 163), (201, 244), (301, 310), (400, 432), (500, 526), (530, 545), (550, 554), (560, 567),
    (600, 623), (630, 641), (660, 663), (665, 666), (680, 681), (683, 696), (700, 745),
];

/// Without the white box, which else speaks first.
const SEEN_BY_CLIENTS: &[u16] = &[602, 611, 623, 637, 704, 711];

/// A bug that so many seeds do not show is missed.
const SEEDS_MAX: u64 = 2_000;

/// The options that plant each bug.
pub fn all() -> Vec<Options> {
    let of = |rows: &'static [u16], clients_only| {
        rows.iter().map(move |it| Options {
            bug: *it,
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

/// A bug has this number.
pub fn is_known(bug: u16) -> bool {
    KNOWN
        .iter()
        .any(|(first, last)| (first..=last).contains(&&bug))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    /// The numbers in `has(N)` and `has_bug(N)` in the sources below this path.
    fn numbers_in(path: &Path) -> Vec<u16> {
        if let Ok(entries) = path.read_dir() {
            return entries
                .flatten()
                .flat_map(|it| numbers_in(&it.path()))
                .collect();
        }
        let text = std::fs::read_to_string(path).expect("it is text");
        let calls = text
            .split(".has(")
            .skip(1)
            .chain(text.split(".has_bug(").skip(1));
        calls
            .filter_map(|it| it.split_once(')')?.0.parse().ok())
            .collect()
    }

    #[test]
    fn the_known_bugs_are_those_in_the_sources() {
        let core = concat!(env!("CARGO_MANIFEST_DIR"), "/../core/src");
        let mut numbers = BTreeSet::from_iter(numbers_in(core.as_ref()));
        // The simulator's clock has this one.
        numbers.insert(701);
        let wrong = (1..=u16::MAX).filter(|it| is_known(*it) != numbers.contains(it));
        assert_eq!(Vec::from_iter(wrong), [0; 0], "KNOWN is out of date");
    }
}
