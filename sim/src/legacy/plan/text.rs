//! Plans as text (`.sim`): one fact to a line, so that a line can be deleted and a difference shows one
//! fault. Read strictly: whatever is unknown, missing, doubled, left over or out of its range is an error
//! with its line and column.

use std::collections::BTreeSet;

use seedlog_core::metadata::TopicConfig;

use super::{Clock, Ending, Expectation, Fault, FaultKind, Feature, Plan, Topic, Verdict};
use crate::cluster::scenario::line::{Line, TextError};

/// The version of the format, in a file's first line.
pub const VERSION: u64 = 2;

const WORDS: [&str; 15] = [
    "seed",
    "node",
    "uptime-s",
    "skew-ms",
    "drift-ppm",
    "idle-hours",
    "with",
    "shards",
    "topic",
    "clients",
    "operations",
    "tasks",
    "at",
    "ending",
    "expect",
];
/// Values of faults and endings are drawn below this.
const VALUE_MAX: u64 = 1 << 32;

/// A plan that is being read: what must be there once.
#[derive(Default)]
struct Read {
    seed: Option<u64>,
    shards: Option<u64>,
    clients: Option<u64>,
    operations: Option<u64>,
    tasks: Option<u64>,
    node: Option<u64>,
    uptime_s: Option<u64>,
    skew_ms: Option<i64>,
    drift_ppm: Option<i64>,
    idle_hours: Option<u64>,
    features: BTreeSet<Feature>,
    topics: Vec<Topic>,
    faults: Vec<Fault>,
    ending: Option<(Ending, u64)>,
    expect: Vec<Expectation>,
}

impl Read {
    fn line(&mut self, line: &mut Line<'_>) -> Result<(), TextError> {
        let word = line.one_of("word of a plan", &WORDS)?;
        let (slot, low, high) = match word {
            "seed" => (&mut self.seed, 0, u64::MAX),
            "shards" => (&mut self.shards, 1, 16),
            "clients" => (&mut self.clients, 2, 64),
            "operations" => (&mut self.operations, 1, 1_000_000),
            "node" => (&mut self.node, 0, i32::MAX as u64),
            "uptime-s" => (&mut self.uptime_s, 0, 1_000_000_000),
            "idle-hours" => (&mut self.idle_hours, 0, 100),
            "skew-ms" => return line.signed(word, &mut self.skew_ms, 10_000),
            "drift-ppm" => return line.signed(word, &mut self.drift_ppm, 500),
            "with" => return self.feature(line),
            "tasks" => {
                let doubled = self.tasks.replace(1).is_some();
                return match doubled {
                    true => Err(line.error("tasks is there twice")),
                    false => line.end(),
                };
            }
            "topic" => return self.topic(line),
            "at" => return self.fault(line),
            "ending" => return self.ending(line),
            _ => return self.expectation(line),
        };
        if slot.is_some() {
            return Err(line.error(format!("{word} is there twice")));
        }
        *slot = Some(line.number(word, low, high)?);
        line.end()
    }

    fn topic(&mut self, line: &mut Line<'_>) -> Result<(), TextError> {
        let (mut partitions, mut configs) = (None, Vec::new());
        while let Some(word) = line.next() {
            let Some((name, value)) = word.split_once('=') else {
                return Err(line.error(format!("'{word}' is no name=value")));
            };
            let doubled = configs.iter().any(|(known, _)| known == name);
            if doubled || (name == "partitions" && partitions.is_some()) {
                return Err(line.error(format!("{name} is there twice")));
            }
            match name {
                "partitions" => partitions = Some(line.parse(value, name, 1, 64)? as u32),
                _ => {
                    let checked = TopicConfig::default().set_new(name, value);
                    checked.map_err(|why| line.error(why))?;
                    configs.push((name.to_string(), value.to_string()));
                }
            }
        }
        let partitions = partitions.ok_or_else(|| line.error("partitions=N is missing"))?;
        self.topics.push(Topic {
            partitions,
            configs,
        });
        Ok(())
    }

    fn feature(&mut self, line: &mut Line<'_>) -> Result<(), TextError> {
        let known: Vec<&str> = Feature::ALL.iter().map(|kind| kind.name()).collect();
        let name = line.one_of("feature", &known)?;
        match Feature::from_name(name).is_some_and(|kind| self.features.insert(kind)) {
            true => line.end(),
            false => Err(line.error(format!("{name} is there twice"))),
        }
    }

    fn fault(&mut self, line: &mut Line<'_>) -> Result<(), TextError> {
        let word = line.word("a time")?;
        let Some(number) = word.strip_suffix("us") else {
            return Err(line.error(format!(
                "'{word}' is no time: microseconds, such as 400000us"
            )));
        };
        let at_us = line.parse(number, "a time", 0, u64::from(u32::MAX) * 1_000)?;
        let known: Vec<&str> = FaultKind::ALL.iter().map(|kind| kind.name()).collect();
        let name = line.one_of("fault", &known)?;
        let kind = FaultKind::from_name(name).ok_or_else(|| line.error("an unknown fault"))?;
        let value = line.number("a value", 0, VALUE_MAX - 1)?;
        self.faults.push(Fault { at_us, kind, value });
        line.end()
    }

    fn ending(&mut self, line: &mut Line<'_>) -> Result<(), TextError> {
        if self.ending.is_some() {
            return Err(line.error("ending is there twice"));
        }
        let known: Vec<&str> = Ending::ALL.iter().map(|kind| kind.name()).collect();
        let name = line.one_of("ending", &known)?;
        let kind = Ending::from_name(name).ok_or_else(|| line.error("an unknown ending"))?;
        self.ending = Some((kind, line.number("a value", 0, VALUE_MAX - 1)?));
        line.end()
    }

    fn expectation(&mut self, line: &mut Line<'_>) -> Result<(), TextError> {
        let expected = match line.one_of("expectation", &["verdict", "mark"])? {
            "mark" => {
                let name = line.word("a mark")?.to_string();
                line.one_of("comparison", &[">="])?;
                let at_least = line.number("a count", 1, u64::MAX)?;
                Expectation::Mark { name, at_least }
            }
            _ => Expectation::Verdict(
                match line.one_of("verdict", &["holds", "undecided", "fails"])? {
                    "holds" => Verdict::Holds,
                    "undecided" => Verdict::Undecided,
                    _ => Verdict::Fails(line.word("a rule")?.to_string()),
                },
            ),
        };
        self.expect.push(expected);
        line.end()
    }

    fn plan(self, last: &Line<'_>) -> Result<Plan, TextError> {
        let there = |slot: Option<u64>, name: &str| {
            slot.ok_or_else(|| last.error(format!("{name} is missing")))
        };
        let plan = Plan {
            seed: there(self.seed, "seed")?,
            shards: there(self.shards, "shards")? as u16,
            clients: there(self.clients, "clients")? as usize,
            operations: there(self.operations, "operations")?,
            tasks: self.tasks.is_some(),
            node: self.node.unwrap_or(0) as i32,
            clock: Clock {
                uptime_s: self.uptime_s.unwrap_or(0),
                skew_ms: self.skew_ms.unwrap_or(0),
                drift_ppm: self.drift_ppm.unwrap_or(0),
            },
            idle_hours: self.idle_hours.unwrap_or(0),
            features: self.features,
            topics: self.topics,
            faults: self.faults,
            ending: self.ending,
            expect: self.expect,
        };
        if plan.topics.is_empty() {
            return Err(last.error("topic is missing"));
        }
        Ok(plan)
    }
}

impl Plan {
    /// The plan as lines, in their canonical order and form.
    pub fn to_text(&self) -> String {
        let mut lines = vec![
            format!("sim {VERSION}"),
            format!("seed {}", self.seed),
            format!("shards {}", self.shards),
        ];
        for topic in &self.topics {
            let configs = topic.configs.iter();
            let configs: String = configs.map(|(k, v)| format!(" {k}={v}")).collect();
            lines.push(format!("topic partitions={}{configs}", topic.partitions));
        }
        lines.push(format!("clients {}", self.clients));
        lines.push(format!("operations {}", self.operations));
        let numbers = [
            ("idle-hours", self.idle_hours as i64),
            ("node", i64::from(self.node)),
            ("uptime-s", self.clock.uptime_s as i64),
            ("skew-ms", self.clock.skew_ms),
            ("drift-ppm", self.clock.drift_ppm),
        ];
        let said = numbers.iter().filter(|(_, number)| *number != 0);
        lines.extend(said.map(|(word, number)| format!("{word} {number}")));
        lines.extend(self.features.iter().map(|it| format!("with {}", it.name())));
        lines.extend(self.tasks.then(|| "tasks".to_string()));
        let mut faults: Vec<&Fault> = self.faults.iter().collect();
        faults.sort_by_key(|fault| (fault.at_us, fault.kind));
        for fault in faults {
            let (at_us, name, value) = (fault.at_us, fault.kind.name(), fault.value);
            lines.push(format!("at {at_us}us {name} {value}"));
        }
        if let Some((kind, value)) = self.ending {
            lines.push(format!("ending {} {value}", kind.name()));
        }
        lines.extend(self.expect.iter().map(Expectation::to_string));
        lines.push(String::new());
        lines.join("\n")
    }

    /// Read a plan. Lines that begin with `#` may stand before the first line, and say why it is kept.
    pub fn from_text(text: &str) -> Result<Plan, TextError> {
        let mut lines = text
            .lines()
            .enumerate()
            .map(|(n, text)| Line::new(n + 1, text))
            .filter(|line| !line.is_over());
        let mut first = lines.by_ref().skip_while(Line::is_comment);
        let Some(mut line) = first.next() else {
            return Err(Line::new(1, "").error("'sim' is missing"));
        };
        line.one_of("first word", &["sim"]).map_err(|mut error| {
            error.what += " (`seedlog-sim cluster` runs the plan of a cluster)";
            error
        })?;
        let version = line.number("the version", 0, u64::MAX)?;
        if version != VERSION {
            return Err(line.error(format!("this build knows version {VERSION}")));
        }
        line.end()?;
        let mut read = Read::default();
        for mut next in lines {
            if next.is_comment() {
                return Err(next.error("comments stand before the first line"));
            }
            read.line(&mut next)?;
            line = next;
        }
        line.next();
        read.plan(&line)
    }

    /// The text in canonical form, with the comments before it.
    pub fn format(text: &str) -> Result<String, TextError> {
        let plan = Plan::from_text(text)?;
        let lines = text.lines().filter(|line| !line.trim().is_empty());
        let comments = lines.take_while(|line| line.starts_with('#'));
        let comments: String = comments
            .map(|line| format!("{}\n", line.trim_end()))
            .collect();
        Ok(comments + &plan.to_text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_comes_back_from_its_lines() {
        for seed in 0..200 {
            let mut plan = Plan::of(seed);
            plan.expect = vec![
                Expectation::Verdict(Verdict::Holds),
                Expectation::Verdict(Verdict::Fails("H1".into())),
                Expectation::Mark {
                    name: "crash".into(),
                    at_least: seed + 1,
                },
            ];
            assert_eq!(Plan::from_text(&plan.to_text()), Ok(plan));
        }
    }

    #[test]
    fn comments_stay_and_the_rest_is_put_in_order() {
        let text = "# why \nsim  2\noperations 9\nseed 7\nclients 4\nat 9us crash 1\nat 5us pause 2\n\
                    topic   partitions=3 segment.ms=9\nshards 2\n";
        let canonical = "# why\nsim 2\nseed 7\nshards 2\ntopic partitions=3 segment.ms=9\nclients 4\noperations 9\n\
                         at 5us pause 2\nat 9us crash 1\n";
        assert_eq!(Plan::format(text), Ok(canonical.to_string()));
        assert_eq!(Plan::format(canonical), Ok(canonical.to_string()));
    }

    #[test]
    fn clocks_configs_and_features_are_read_strictly() {
        for (lines, place, what) in [
            ("skew-ms -10001", (2, 9), "from -10000 to 10000"),
            ("skew-ms +1", (2, 9), "is a number"),
            ("drift-ppm -1\ndrift-ppm 1", (3, 1), "twice"),
            ("topic retension.ms=1", (2, 7), "is not a topic config"),
            ("topic retention.ms=soon", (2, 7), "is a number"),
            ("with burst", (2, 6), "did you mean 'bursts'?"),
            ("with bursts\nwith bursts", (3, 6), "twice"),
        ] {
            let error = Plan::from_text(&format!("sim 2\n{lines}\n")).expect_err(what);
            assert_eq!((error.line, error.column), place, "{error}");
            assert!(error.what.contains(what), "{error}");
        }
    }

    #[test]
    fn every_fault_of_a_text_is_named_with_its_place() {
        let good = "sim 2\nseed 7\nshards 2\ntopic partitions=3\nclients 4\noperations 9\n";
        assert!(Plan::from_text(good).is_ok());
        let more = |line: &str| format!("{good}{line}\n");
        let cases = [
            (String::new(), (1, 1), "'sim' is missing"),
            ("sim 1\n".into(), (1, 5), "this build knows version 2"),
            ("sam 2\n".into(), (1, 1), "did you mean 'sim'?"),
            ("sim 2 x\n".into(), (1, 7), "'x' is left over"),
            (more("at 5us crahs 3"), (7, 8), "did you mean 'crash'?"),
            (more("at 5us flood 3"), (7, 8), "one of crash, power-loss"),
            (more("at 5 crash 3"), (7, 4), "'5' is no time"),
            (more("at 5us crash"), (7, 13), "a value is missing"),
            (more("at 5us crash 3 4"), (7, 16), "'4' is left over"),
            (more("at 5us crash +3"), (7, 14), "'+3' is no number"),
            (
                more("at 5us crash 4294967296"),
                (7, 14),
                "from 0 to 4294967295",
            ),
            (more("seed 8"), (7, 1), "seed is there twice"),
            (more("tasks tasks"), (7, 7), "'tasks' is left over"),
            (more("task"), (7, 1), "did you mean 'tasks'?"),
            (more("topic partitions=0"), (7, 7), "from 1 to 64"),
            (more("topic x"), (7, 7), "'x' is no name=value"),
            (
                more("topic flush.ms=1 flush.ms=2 partitions=1"),
                (7, 18),
                "flush.ms is there twice",
            ),
            (more("topic flush.ms=1"), (7, 17), "partitions=N is missing"),
            (
                more("ending journal-rott 3"),
                (7, 8),
                "did you mean 'journal-rot'?",
            ),
            (more("expect mark crash > 3"), (7, 19), "did you mean '>='?"),
            (
                more("expect verdict fine"),
                (7, 16),
                "one of holds, undecided, fails",
            ),
            (more("# late"), (7, 1), "comments stand before"),
            (more("\n\nseed 8"), (9, 1), "seed is there twice"),
            (
                good.replace("clients 4\n", ""),
                (5, 13),
                "clients is missing",
            ),
            (
                good.replace("clients 4", "clients 1"),
                (5, 9),
                "from 2 to 64",
            ),
            (
                good.replace("topic partitions=3\n", ""),
                (5, 13),
                "topic is missing",
            ),
        ];
        for (text, place, what) in cases {
            let error = Plan::from_text(&text).expect_err(what);
            assert_eq!((error.line, error.column), place, "{text:?}: {error}");
            assert!(error.what.contains(what), "{error}");
        }
    }
}
