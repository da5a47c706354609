//! Reads a cluster's plan from text. A line that would not do what it says is an error with its place and cause.

use std::collections::BTreeSet;
use std::str::FromStr;

use super::plan::{Cue, Fault, Kind, Plan, Target};
use crate::plan::line::{Line, TextError};

const TARGETS: [(&str, Target); 4] = [
    ("controller", Target::Controller),
    ("leader", Target::Leader),
    ("follower", Target::Follower),
    ("same", Target::Same),
];
const FORM: &str = "a fault is `at MS KIND TARGET for MS value NUMBER`";

impl FromStr for Plan {
    type Err = String;

    fn from_str(text: &str) -> Result<Plan, String> {
        read(text).map_err(|error| error.to_string())
    }
}

fn read(text: &str) -> Result<Plan, TextError> {
    let lines = text.lines().zip(1..).map(|(text, number)| {
        let before_comment = text.split('#').next().unwrap_or_default();
        Line::new(number, before_comment)
    });
    let words = [Plan::KEYS, &["at"]].concat();
    let (mut plan, mut keys, mut faults) = (Plan::default(), BTreeSet::new(), Vec::new());
    let mut roles = None;
    for mut line in lines.filter(|it| !it.is_over()) {
        let key = line.word("a key")?;
        match plan.setting(key) {
            Some(_) if !keys.insert(key) => return Err(line.error(format!("{key} is there twice"))),
            Some((field, range)) => {
                *field = line.number(key, *range.start(), *range.end())?;
                line.end()?;
                if ["observers", "controllers"].contains(&key) && *field > 0 {
                    roles = roles
                        .filter(|(most, _, _)| *most > *field)
                        .or(Some((*field, key, line)));
                }
            }
            // A fault is judged by the whole header, which may follow it.
            None if key == "at" => faults.push(line),
            None if key == "sim" => {
                return Err(
                    line.error("this is a scenario of one broker: `seedlog-sim replay` runs it")
                )
            }
            None => return Err(line.unknown(key, "key", &words)),
        }
    }
    if let Some((_, key, line)) = roles.filter(|(most, _, _)| *most >= plan.brokers) {
        let brokers = plan.brokers;
        return Err(line.error(format!("{key} must be fewer than the {brokers} brokers")));
    }
    for mut line in faults {
        let fault = fault(&mut line, &plan)?;
        plan.faults.push(fault);
    }
    Ok(plan)
}

/// The rest of a line that begins with `at`.
fn fault(line: &mut Line, plan: &Plan) -> Result<Fault, TextError> {
    let (at_ms, end_ms) = (
        line.number("a time in ms", 0, u32::MAX.into())?,
        plan.chaos_ms,
    );
    if at_ms >= end_ms {
        return Err(line.error(format!(
            "this fault would never strike: faults end at {end_ms} ms; raise chaos_ms"
        )));
    }
    let word = line.word("a fault")?;
    let kinds = Vec::from_iter(Kind::ALL.iter().map(|it| it.name()));
    let fault = Fault {
        at_ms,
        kind: Kind::named(word).ok_or_else(|| line.unknown(word, "fault", &kinds))?,
        target: target(line, plan.brokers)?,
        for_ms: number_after(line, "for", u32::MAX.into())?,
        value: number_after(line, "value", u64::MAX)?,
    };
    line.end().map(|()| fault)
}

fn target(line: &mut Line, brokers: u64) -> Result<Target, TextError> {
    let word = line.word("a target")?;
    if let Some(node) = word.strip_prefix('n').and_then(|it| it.parse::<u64>().ok()) {
        let last = brokers - 1;
        return match node <= last {
            true => Ok(Target::Node(node as usize)),
            false => Err(line.error(format!("there is no {word}: the nodes are n0 to n{last}"))),
        };
    }
    let role = TARGETS.iter().find(|it| it.0 == word).map(|it| it.1);
    role.or(Cue::named(word).map(Target::Next)).ok_or_else(|| {
        let roles = ["n0"].into_iter().chain(TARGETS.map(|it| it.0));
        let names = Vec::from_iter(roles.chain(Cue::ALL.iter().map(|it| it.name())));
        line.unknown(word, "target", &names)
    })
}

fn number_after(line: &mut Line, keyword: &str, most: u64) -> Result<u64, TextError> {
    match line.next() {
        Some(word) if word == keyword => line.number(keyword, 0, most),
        _ => Err(line.error(format!("'{keyword}' is missing here: {FORM}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_would_not_do_what_it_says_is_refused_with_its_place() {
        for (text, place, cause) in [
            ("at 1 cut n3 for 1 value 0", (1, 10), "nodes are n0 to n2"),
            ("at 1 cut n1 for 1 value 0\nbrokers 1", (1, 10), "no n1"),
            ("\nat 5000 crash n0 for 1 value 0", (2, 4), "raise chaos_ms"),
            (
                "pace_ms 40\n# why\npace_ms 60",
                (3, 1),
                "pace_ms is there twice",
            ),
            ("broker 3", (1, 1), "did you mean 'brokers'?"),
            ("expect verdict holds", (1, 1), "one of seed, brokers"),
            ("brokers 9", (1, 9), "from 1 to 7"),
            ("brokers 3 5", (1, 11), "'5' is left over"),
            ("observers 3\ncontrollers 1", (1, 12), "fewer than the 3"),
            ("at 2s crash n0 for 1 value 0", (1, 4), "'2s' is no number"),
            ("at 1 kill leader for 1 value 0", (1, 6), "one of crash"),
            ("at 1 crash leeder for 1 value 0", (1, 12), "'leader'?"),
            ("at 1 crash leader", (1, 18), "'for' is missing"),
            ("at 1 cut n1 n2 for 1 value 0", (1, 13), "'for' is missing"),
            ("at 1 crash n1 for 1", (1, 20), "'value' is missing"),
            ("sim 2", (1, 1), "seedlog-sim replay"),
        ] {
            let error = read(text).expect_err(text);
            assert_eq!((error.line, error.column), place, "{text}: {error}");
            assert!(error.what.contains(cause), "{text}: {error}");
        }
        let header_last = "at 6000 crash n4 for 1 value 0 # why\nbrokers 5\nchaos_ms 6001";
        assert_eq!(read(header_last).map(|it| it.faults.len()), Ok(1));
    }

    #[test]
    fn the_manual_lists_every_word_of_both_languages() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/scenarios.md");
        let manual = std::fs::read_to_string(path).expect("it is text");
        let words = (Plan::KEYS.iter().copied())
            .chain(Kind::ALL.iter().map(|it| it.name()))
            .chain(Cue::ALL.iter().map(|it| it.name()))
            .chain(TARGETS.map(|it| it.0))
            .chain(crate::plan::FaultKind::ALL.iter().map(|it| it.name()));
        let missing = Vec::from_iter(words.filter(|it| !manual.contains(&format!("`{it}`"))));
        assert_eq!(missing, [""; 0]);
    }
}
