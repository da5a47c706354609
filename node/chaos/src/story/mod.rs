//! Stories: the topics, faults and expectations of a run, in the words of the simulator's scenarios.
//!
//! Files, flags, seeds and the control API all produce lines of this one language. `docs/testing.md` describes it.

mod cue;
mod line;
mod parse;
mod seed;
#[cfg(test)]
mod tests;

use std::path::Path;

use seedlog_base::config::{encoding, file};

use crate::error::ChaosError;
use crate::options::Options;
pub(crate) use cue::{Cue, Requests};
pub(crate) use line::*;
use parse::HEADER;
pub use parse::time;
pub(crate) use parse::{parse_fault, parse_lines};
pub(crate) use seed::{Draws, Seeded};

const FILE_BYTES_MAX: usize = 1 << 20;

/// What a run does, apart from the faults of its seed.
#[derive(Clone, Debug, Default)]
pub struct Story {
    /// Each line with its text.
    lines: Vec<(String, Line)>,
    duration: Option<Length>,
    instances: Option<usize>,
}

impl Story {
    pub fn read(path: &Path) -> Result<Story, ChaosError> {
        let wrong = |why: String| ChaosError::Usage(format!("{}: {why}", path.display()));
        let bytes = file::read(path, FILE_BYTES_MAX).map_err(|it| wrong(it.to_string()))?;
        let bytes = encoding::decode(&bytes).map_err(|it| wrong(it.to_string()))?;
        let text = String::from_utf8(bytes).map_err(|_| wrong("the file is not UTF-8".into()))?;
        Story::parse(&text).map_err(wrong)
    }

    fn parse(text: &str) -> Result<Story, String> {
        let mut lines = parse::numbered(text);
        match lines.next() {
            Some((_, first)) if parse::is_header(first) => {}
            other => {
                let number = other.map_or(1, |it| it.0);
                return Err(format!("line {number}: a story begins with `{HEADER}`"));
            }
        }
        let mut story = Story::default();
        for numbered in lines {
            let (text, line) = parse::parse_numbered(numbered)?;
            story.push(text, line);
        }
        Ok(story)
    }

    fn push(&mut self, text: String, line: Line) {
        match line {
            Line::Duration(it) => self.duration = Some(it),
            Line::Instances(it) => self.instances = Some(it),
            _ => {}
        }
        self.lines.push((text, line));
    }

    /// Adds the line that a flag stands for.
    pub fn add(&mut self, flag: &str, text: &str) -> Result<(), ChaosError> {
        let line =
            parse::parse_line(text).map_err(|why| ChaosError::Usage(format!("{flag}: {why}")))?;
        self.push(text.into(), line);
        Ok(())
    }

    pub(crate) fn lines(&self) -> impl DoubleEndedIterator<Item = &Line> {
        self.lines.iter().map(|it| &it.1)
    }

    /// When the faults end. A later line overrides an earlier one, as a flag does the file.
    pub(crate) fn duration(&self) -> Option<Length> {
        self.duration
    }

    pub(crate) fn instances(&self) -> usize {
        self.instances.unwrap_or(1)
    }

    pub(crate) fn feeds(&self) -> impl Iterator<Item = &Feed> {
        self.lines().filter_map(|line| match line {
            Line::Feed(it) => Some(it),
            _ => None,
        })
    }

    /// Adds the lines that the others imply, so that the saved story has them.
    pub(crate) fn complete(&mut self, options: &Options) -> Result<(), ChaosError> {
        let mut implied = Vec::from_iter(options.queries.keys().map(|it| format!("query {it}")));
        let is_declared = |name: &String| {
            self.lines()
                .any(|it| matches!(it, Line::Topic(it) if it.name == *name))
        };
        if self.duration.is_some_and(|it| it.is_bound) {
            // Only then does every assignor give a partition to one more member.
            let partitions = self.instances() + 1;
            let undeclared = self.feeds().filter(|it| !is_declared(&it.topic));
            implied
                .extend(undeclared.map(|it| format!("topic {} partitions={partitions}", it.topic)));
        }
        implied.retain(|text| self.lines.iter().all(|it| it.0 != *text));
        implied.iter().try_for_each(|it| self.add("--query", it))
    }

    /// Refuses a story that cannot come true.
    pub(crate) fn check(&self, options: &Options) -> Result<(), ChaosError> {
        for (text, line) in &self.lines {
            self.check_line(text, line, options)?;
        }
        let is_used = |name: &String| {
            let mut lines = self.lines();
            lines
                .any(|it| matches!(it, Line::Expect(it) if [&it.input, &it.output].contains(&name)))
        };
        // A test can add its expectation through the control API.
        match options.queries.keys().find(|it| !is_used(it)) {
            Some(name) if self.duration.is_some() => Err(ChaosError::Usage(format!(
                "--query: no expectation names {name}, as `--expect 'copy orders {name} by key'` would"
            ))),
            _ => Ok(()),
        }
    }

    /// Refuses a line that cannot come true in a run of this story.
    pub(crate) fn check_line(
        &self,
        text: &str,
        line: &Line,
        options: &Options,
    ) -> Result<(), ChaosError> {
        let has_command = !options.command.is_empty();
        let is_query = |name: &String| options.queries.contains_key(name);
        let why = match line {
            Line::Fault(it) => self.obstacle(it, has_command),
            Line::Duration(Length { is_bound: true, .. }) | Line::Instances(_) if !has_command => {
                Some("there is no command")
            }
            Line::Instances(2..) if self.duration.is_none() => {
                Some("only a service has instances; add --up-to or --for")
            }
            Line::Feed(Feed { topic: name, .. }) | Line::Topic(Topic { name, .. })
                if is_query(name) =>
            {
                Some("a query has that name")
            }
            Line::Query(name) if !is_query(name) => Some("give its command with --query"),
            Line::Expect(it)
                if it.by == Field::Key
                    && self
                        .feeds()
                        .any(|feed| feed.topic == it.input && feed.keys.is_some()) =>
            {
                Some(
                    "the feed's records share their keys, so a repeat could hide a loss; compare them by value",
                )
            }
            Line::Expect(_)
                if has_command && self.duration.is_none() && self.feeds().next().is_some() =>
            {
                Some(
                    "a feed goes on until the command ends, so its last records would be missing; add --up-to or --for",
                )
            }
            Line::Expect(it)
                if it.relation == Relation::Order
                    && is_query(&it.input)
                    && is_query(&it.output) =>
            {
                Some("the keys come from a topic, and both sides are queries")
            }
            _ => None,
        };
        why.map_or(Ok(()), |why| {
            Err(ChaosError::Usage(format!("`{text}`: {why}")))
        })
    }

    /// Why a fault cannot strike in a run of this story.
    fn obstacle(&self, planned: &Planned, has_command: bool) -> Option<&'static str> {
        if self
            .duration
            .is_some_and(|end| planned.at >= Some(end.time))
        {
            return Some("the faults have ended by then");
        }
        let (Fault::Process(_, Target::App(instance)) | Fault::Evict(Members::OfApp(instance))) =
            planned.fault
        else {
            return None;
        };
        if !has_command {
            Some("there is no command")
        } else if instance >= Some(self.instances()) {
            Some("there is no such instance; they count from 0")
        } else {
            let is_endless = planned.fault.can_last() && planned.lasts.is_none();
            (is_endless && self.duration.is_none())
                .then_some("the command would never go on; add `for TIME`")
        }
    }

    /// The story as a file.
    pub(crate) fn text(&self) -> String {
        let lines = self.lines.iter().map(|it| &it.0[..]);
        String::from_iter([HEADER].into_iter().chain(lines).flat_map(|it| [it, "\n"]))
    }
}
