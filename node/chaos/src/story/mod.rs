//! Stories: the topics, faults and expectations of a run, in the words of the simulator's scenarios.
//!
//! Files, flags, seeds and the control API all produce lines of this one language. `docs/testing.md` describes it.

mod line;
mod parse;
mod seed;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use seedlog_base::config::encoding;

use crate::error::ChaosError;
pub(crate) use line::*;
pub(crate) use parse::parse_lines;
pub use parse::time;
use parse::HEADER;
pub(crate) use seed::Seeded;

const FILE_BYTES_MAX: u64 = 1 << 20;

/// What a run does, apart from the faults of its seed.
#[derive(Clone, Debug, Default)]
pub struct Story {
    /// Each line with its text.
    lines: Vec<(String, Line)>,
}

impl Story {
    pub fn read(path: &Path) -> Result<Story, ChaosError> {
        let wrong = |why: String| ChaosError::Usage(format!("{}: {why}", path.display()));
        let mut bytes = Vec::new();
        let read =
            File::open(path).and_then(|it| it.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        if read.map_err(|it| wrong(it.to_string()))? as u64 > FILE_BYTES_MAX {
            return Err(wrong("a story has at most 1 MiB".into()));
        }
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
        let lines = lines.map(parse::parse_numbered).collect::<Result<_, _>>()?;
        Ok(Story { lines })
    }

    /// Adds the line that a flag stands for.
    pub fn add(&mut self, flag: &str, text: &str) -> Result<(), ChaosError> {
        let line =
            parse::parse_line(text).map_err(|why| ChaosError::Usage(format!("{flag}: {why}")))?;
        self.lines.push((text.into(), line));
        Ok(())
    }

    pub(crate) fn lines(&self) -> impl DoubleEndedIterator<Item = &Line> {
        self.lines.iter().map(|it| &it.1)
    }

    /// When the faults end. A later line overrides an earlier one, as a flag does the file.
    pub(crate) fn duration(&self) -> Option<Duration> {
        self.lines().rev().find_map(|line| match line {
            Line::Duration(it) => Some(*it),
            _ => None,
        })
    }

    /// Refuses a story that cannot come true.
    pub(crate) fn check(&self, has_command: bool) -> Result<(), ChaosError> {
        let duration = self.duration();
        let has_feed = self.lines().any(|it| matches!(it, Line::Feed(_)));
        for (text, line) in &self.lines {
            let why = match line {
                Line::Fault(it) => it.obstacle(has_command, duration),
                Line::Expect(_) if has_feed && has_command && duration.is_none() => {
                    Some("a feed goes on until the command ends, so its last records would be missing; add --for")
                }
                _ => None,
            };
            why.map_or(Ok(()), |why| {
                Err(ChaosError::Usage(format!("`{text}`: {why}")))
            })?;
        }
        Ok(())
    }

    /// The story as a file.
    pub(crate) fn text(&self) -> String {
        let lines = self.lines.iter().map(|it| &it.0[..]);
        String::from_iter([HEADER].into_iter().chain(lines).flat_map(|it| [it, "\n"]))
    }
}
