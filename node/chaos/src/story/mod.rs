//! Stories: the topics, faults and expectations of a run, in the words of the simulator's scenarios.
//!
//! Files, flags, seeds and the control API all produce lines of this one language. `docs/testing.md` describes it.

mod line;
mod parse;
mod seed;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::time::Duration;

use seedlog_base::config::{encoding, file};

use crate::error::ChaosError;
pub(crate) use line::*;
pub(crate) use parse::parse_lines;
pub use parse::time;
use parse::HEADER;
pub(crate) use seed::Seeded;

const FILE_BYTES_MAX: usize = 1 << 20;

/// What a run does, apart from the faults of its seed.
#[derive(Clone, Debug, Default)]
pub struct Story {
    /// Each line with its text.
    lines: Vec<(String, Line)>,
    duration: Option<Duration>,
    has_feed: bool,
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
            Line::Feed(_) => self.has_feed = true,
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
    pub(crate) fn duration(&self) -> Option<Duration> {
        self.duration
    }

    /// Refuses a story that cannot come true.
    pub(crate) fn check(&self, has_command: bool) -> Result<(), ChaosError> {
        let mut lines = self.lines.iter();
        lines.try_for_each(|(text, line)| self.check_line(text, line, has_command))
    }

    /// Refuses a line that cannot come true in a run of this story.
    pub(crate) fn check_line(
        &self,
        text: &str,
        line: &Line,
        has_command: bool,
    ) -> Result<(), ChaosError> {
        let duration = self.duration();
        let strikes_app = |it: &Planned| matches!(it.fault, Fault::Process(_, Target::App));
        let why = match line {
            Line::Fault(it) if duration.is_some_and(|end| it.at >= Some(end)) => {
                "the faults have ended by then"
            }
            Line::Fault(it) if strikes_app(it) && !has_command => "there is no command",
            Line::Fault(it) if strikes_app(it) && (it.lasts, duration) == (None, None) => {
                "the command would never go on; add `for TIME`"
            }
            Line::Expect(_) if has_command && duration.is_none() && self.has_feed => {
                "a feed goes on until the command ends, so its last records would be missing; add --for"
            }
            _ => return Ok(()),
        };
        Err(ChaosError::Usage(format!("`{text}`: {why}")))
    }

    /// The story as a file.
    pub(crate) fn text(&self) -> String {
        let lines = self.lines.iter().map(|it| &it.0[..]);
        String::from_iter([HEADER].into_iter().chain(lines).flat_map(|it| [it, "\n"]))
    }
}
