//! One line of the broker's log: a level, a message and named fields, as text or as JSON.

use std::fmt::{Display, Write};

use seedlog_core::ids::NodeId;
use serde_json::Value;
use tracing::Level;

use crate::logging::escape;

/// A line names at most this many items of a list.
pub const ITEMS_MAX: usize = 10;
/// A line shows at most this many characters of one text from a client. A topic's name fits.
const CHARS_MAX: usize = 256;

/// A line that is not written yet.
#[derive(Clone, Debug)]
#[must_use]
pub struct Line {
    pub level: Level,
    pub message: String,
    fields: Vec<(&'static str, Value)>,
}

/// Cuts a client's text to a length that suits a line.
pub fn shortened(text: &str) -> String {
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into(),
    }
}

/// Names the first items of a list that has `count`, and counts the others.
pub fn listed(items: impl IntoIterator<Item = impl Display>, count: usize) -> String {
    let named = items.into_iter().take(ITEMS_MAX);
    let named = Vec::from_iter(named.map(|it| shortened(&it.to_string())));
    match count.saturating_sub(named.len()) {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

impl Line {
    /// A line without fields.
    pub fn plain(level: Level, message: impl Into<String>) -> Line {
        Line {
            level,
            message: message.into(),
            fields: Vec::new(),
        }
    }

    /// A line with the field `event`. Programs filter by that name, so it must stay when the message changes.
    pub fn event(level: Level, event: &str, message: impl Into<String>) -> Line {
        Line::plain(level, message).with("event", event)
    }

    /// Adds a field, unless its value is null.
    pub fn with(mut self, name: &'static str, value: impl Into<Value>) -> Line {
        let value = Some(value.into()).filter(|it| !it.is_null());
        self.fields.extend(value.map(|it| (name, it)));
        self
    }

    /// Names the broker that logs this line, if the process runs several.
    pub fn of(mut self, label: Option<NodeId>) -> Line {
        if let Some(NodeId(id)) = label {
            self.message = format!("broker {id}: {}", self.message);
        }
        self.with("source", label.map(|it| it.0))
    }

    /// `TIME LEVEL message  name=value ...`, with a line end. A value that is not a single word is quoted as in JSON.
    pub fn text(&self, time: impl Display) -> String {
        let mut text = format!("{time} {:>5} {}", self.level.as_str(), self.message);
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "._-/:+@".contains(it);
        let mut gap = "  ";
        for (name, value) in &self.fields {
            // Writing to a string cannot fail.
            let _ = match value.as_str() {
                Some(word) if !word.is_empty() && word.chars().all(is_plain) => {
                    write!(text, "{gap}{name}={word}")
                }
                _ => write!(text, "{gap}{name}={value}"),
            };
            gap = " ";
        }
        escape::line(&text) + "\n"
    }

    /// One JSON object, with a line end.
    pub fn json(&self, time: impl Display) -> String {
        let (level, message) = (self.level, Value::from(escape::line(&self.message)));
        let mut text = format!(r#"{{"timestamp":"{time}","level":"{level}","message":{message}"#);
        for (name, value) in &self.fields {
            let _ = write!(text, r#","{name}":{value}"#);
        }
        escape::json(&text) + "}\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hostile_value_stays_one_field_of_one_line() {
        let hostile = "a\" b=c\n\u{1b}[2J\u{202e}";
        let line = Line::event(Level::WARN, "test", format!("from {hostile}"))
            .with("client_id", hostile)
            .with("absent", None::<i32>)
            .with("isr", vec![1, 2]);
        assert_eq!(
            line.text("T"),
            concat!(
                r#"T  WARN from a" b=c\n\u{1b}[2J\u{202e}  "#,
                r#"event=test client_id="a\" b=c\n\u001b[2J\u{202e}" isr=[1,2]"#,
                "\n"
            )
        );
        let json = line.json("T");
        assert_eq!(escape::line(json.trim_end()), json.trim_end());
        let object: Value = serde_json::from_str(&json).expect("JSON");
        assert_eq!(object["client_id"], hostile);
        assert_eq!(object["level"], "WARN");
    }

    #[test]
    fn a_list_and_its_items_are_bounded() {
        assert_eq!(listed(0..12, 12), "0, 1, 2, 3, 4, 5, 6, 7, 8, 9 and 2 more");
        assert_eq!(
            listed(["é".repeat(9_000)], 1).chars().count(),
            CHARS_MAX + 3
        );
    }
}
