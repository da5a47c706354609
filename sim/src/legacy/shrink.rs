//! Shrinks a failing plan of one broker.

use std::time::{Duration, Instant};

use super::plan::Plan;
use super::report::Report;
use super::run::Run;
use crate::cluster::scenario::shrinker::lines::Lines;
use crate::cluster::scenario::shrinker::{Shrinkable, smallest};

pub use crate::cluster::scenario::shrinker::FAULTS_MAX;

impl Shrinkable for Plan {
    const TICK_US: u64 = 1;
    const HAS_OPAQUE_NUMBERS: bool = false;

    fn write(&self) -> String {
        self.to_text()
    }

    fn read(text: &str) -> Option<Plan> {
        Plan::from_text(text).ok()
    }
}

/// How a run failed: what a smaller run must fail with as well.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signature {
    /// The first rule that broke, or `undecided`.
    pub rule: String,
    /// The words of what it said, without what is of that run alone: numbers and names that hold some.
    pub kind: String,
}

impl Signature {
    /// How this run failed, if it did.
    pub fn of(report: &Report) -> Option<Signature> {
        if let Some((rule, text)) = report.violations.first() {
            return Some(Signature {
                rule: rule.to_string(),
                kind: words_of(text),
            });
        }
        report.undecided.then(|| Signature {
            rule: "undecided".into(),
            kind: String::new(),
        })
    }
}

impl std::fmt::Display for Signature {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{}: {}", self.rule, self.kind)
    }
}

/// The first words of a text that are only letters.
fn words_of(text: &str) -> String {
    const WORDS: usize = 5;
    // An id has 22 signs, which may all be letters, and no other seed has it.
    let plain = |word: &&str| {
        (3..18).contains(&word.len()) && word.chars().all(|c| c.is_ascii_alphabetic())
    };
    let words = text.split_whitespace();
    let words = words.map(|word| word.trim_matches(|c: char| c.is_ascii_punctuation()));
    let words: Vec<&str> = words.filter(plain).take(WORDS).collect();
    words.join(" ")
}

/// What shrinking came to.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The small plan.
    pub plan: Plan,
    /// How it fails.
    pub signature: Signature,
    /// Runs made.
    pub runs: u64,
    /// Time taken.
    pub time: Duration,
    /// The time was over before nothing could be left out any more.
    pub cut_short: bool,
}

impl Shrunk {
    /// Lines of the small plan that are faults.
    pub fn faults(&self) -> usize {
        Lines::of(&self.plan.write()).faults().len()
    }

    /// It holds without the planted bug.
    pub fn holds_without(&self, mode: crate::legacy::run::Mode) -> bool {
        let report = Run {
            mode,
            ..Run::of(self.plan.clone())
        }
        .report();
        Signature::of(&report).is_none()
    }
}

/// Make the plan of a run small. `None` if the run holds.
pub fn shrink(run: &Run, budget: Duration) -> Option<Shrunk> {
    let asked = run.clone();
    let fails = move |plan: &Plan| {
        let run = Run {
            plan: plan.clone(),
            first_only: true,
            keep: false,
            ..asked.clone()
        };
        Signature::of(&run.report())
    };
    shrink_by(&run.plan, Box::new(fails), budget)
}

/// Tells how a plan fails, if it does.
type Fails = Box<dyn FnMut(&Plan) -> Option<Signature>>;

fn shrink_by(plan: &Plan, mut fails: Fails, budget: Duration) -> Option<Shrunk> {
    let started = Instant::now();
    let (signature, mut runs) = (fails(plan)?, 1);
    let mut fails_alike = |plan: &Plan| {
        runs += 1;
        fails(plan).as_ref() == Some(&signature)
    };
    let plan = smallest(plan, &mut fails_alike, &|| started.elapsed() < budget);
    let time = started.elapsed();
    Some(Shrunk {
        plan,
        signature,
        runs,
        time,
        cut_short: time >= budget,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::faults::FaultKind;

    fn signature() -> Signature {
        Signature {
            rule: "H1".into(),
            kind: String::new(),
        }
    }

    fn by(test: impl Fn(&Plan) -> bool + 'static) -> Fails {
        Box::new(move |plan| test(plan).then(signature))
    }

    const LONG: Duration = Duration::from_secs(60);

    #[test]
    fn only_what_is_needed_stays() {
        let plan = Plan::of(4);
        let count = |plan: &Plan, kind| plan.faults.iter().filter(|f| f.kind == kind).count();
        let needs = move |plan: &Plan| {
            count(plan, FaultKind::PowerLoss) > 0
                && count(plan, FaultKind::Disconnect) > 2
                && plan.clients > 2
                && plan.operations > 17
                && plan.topics.iter().all(|topic| topic.partitions > 0)
        };
        assert!(needs(&plan));
        let small = shrink_by(&plan, by(needs), LONG).expect("it fails");
        assert_eq!(small.faults(), 4);
        assert_eq!(small.plan.clients, 3);
        // 18 is the least, and 20 is rounder: which of them is met first depends on where it began.
        assert!([18, 20].contains(&small.plan.operations));
        let partitions = small.plan.topics.iter().map(|topic| topic.partitions);
        let partitions: Vec<u32> = partitions.collect();
        assert_eq!(partitions, [1], "one topic of one partition");
        assert!(small.plan.faults.iter().all(|f| f.at_us % 1_000_000 == 0));
        assert!(small.plan.faults.iter().all(|f| f.value == 0));
        assert!(small.plan.ending.is_none() && small.runs > 10 && !small.cut_short);
    }

    #[test]
    fn another_failure_is_not_taken_for_this_one() {
        let fails: Fails = Box::new(|plan| {
            let crashes = |f: &&crate::legacy::plan::Fault| f.kind == FaultKind::Crash;
            Some(match plan.faults.iter().filter(crashes).count() {
                0 => Signature {
                    rule: "H5".into(),
                    ..signature()
                },
                _ => signature(),
            })
        });
        let small = shrink_by(&Plan::of(4), fails, LONG).expect("it fails");
        assert_eq!(small.faults(), 1);
        assert_eq!(small.plan.faults[0].kind, FaultKind::Crash);
    }

    #[test]
    fn a_run_that_holds_is_not_shrunk_and_time_ends_it() {
        assert!(shrink_by(&Plan::of(4), by(|_| false), LONG).is_none());
        let late = shrink_by(&Plan::of(4), by(|_| true), Duration::ZERO).expect("it fails");
        assert!(late.cut_short && late.plan == Plan::of(4));
    }

    #[test]
    fn another_seed_is_tried_where_too_many_faults_stay() {
        let needs =
            |plan: &Plan| plan.faults.len() > 12 || (plan.seed > 9 && plan.faults.len() > 3);
        let small = shrink_by(&Plan::of(4), by(needs), LONG).expect("it fails");
        assert_eq!((small.faults(), small.plan.seed), (4, 10));
        let enough = |plan: &Plan| plan.faults.len() > 8 || plan.seed > 9;
        let small = shrink_by(&Plan::of(4), by(enough), LONG).expect("it fails");
        assert_eq!(
            (small.faults(), small.plan.seed),
            (9, 4),
            "else the seed stays"
        );
    }

    #[test]
    fn a_failure_that_any_change_hides_is_found_anew_behind_its_last_faults() {
        let plan = Plan::of(4);
        let last: Vec<_> = plan.faults.iter().rev().take(3).map(|f| f.kind).collect();
        let needs = move |other: &Plan| {
            let kinds = other.faults.iter().rev().take(3).map(|f| f.kind);
            *other == Plan::of(4) || (other.seed % 300 == 299 && kinds.eq(last.iter().copied()))
        };
        let small = shrink_by(&plan, by(needs), LONG).expect("it fails");
        assert_eq!(small.faults(), 3);
    }

    #[test]
    fn a_signature_forgets_what_is_of_one_run() {
        let words = words_of("(1, 2): end 5 after 7, in topics/topic-1-2/00.log");
        assert_eq!(words, "end after");
        assert_eq!(
            words_of("topic: XRKyvJWBduuxoFNGMogidA, tail"),
            "topic tail"
        );
        assert_eq!(
            words,
            words_of("(0, 0): end 50 after 71, in topics/topic-0-0/01.log")
        );
    }
}
