//! The expressions that select records, in `consume --filter`, the HTTP API and the console.
//!
//! A filter is a list of terms, joined by `and` and `or`. A term is a text to find (`text.rs`), or a comparison of one
//! field (`field.rs`). Every input that is no comparison is a text, so a user can paste any part of a record.

mod field;
#[cfg(test)]
mod tests;
mod text;

use std::str::FromStr;

use seedlog_net::records::Borrowed;

use field::Comparison;
use text::{unquoted, Text};

const BYTES_MAX: usize = 1_024;
/// Each term may read the whole record.
const TERMS_MAX: usize = 16;

#[derive(Clone, Debug)]
pub struct Filter {
    /// A record matches if it matches all terms of one list.
    alternatives: Vec<Vec<Term>>,
}

/// A record matches if it matches either part. `page=2` has both, because it is a usual text in logs and URLs.
#[derive(Clone, Debug)]
struct Term {
    comparison: Option<Comparison>,
    text: Option<Text>,
}

/// Splits at each `separator` that is outside double quotes.
fn split<'a>(text: &'a str, separator: &str) -> Vec<&'a str> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut is_quoted = false;
    let mut is_escaped = false;
    for (at, char) in text.char_indices() {
        is_quoted ^= char == '"' && !is_escaped;
        is_escaped = char == '\\' && !is_escaped;
        if !is_quoted && at >= start && text[at..].starts_with(separator) {
            parts.push(&text[start..at]);
            start = at + separator.len();
        }
    }
    parts.push(&text[start..]);
    parts
}

impl Term {
    fn parse(term: &str) -> Result<Term, &'static str> {
        let term = term.trim();
        let comparison = Comparison::parse(term)?;
        if comparison.is_some() && term.contains(' ') {
            return Ok(Term {
                comparison,
                text: None,
            });
        }
        let text = unquoted(term).unwrap_or_else(|| term.into());
        if text.is_empty() {
            return Err("the filter has an empty term");
        }
        let text = Some(Text::new(&text));
        Ok(Term { comparison, text })
    }

    fn matches(&self, record: &Borrowed) -> bool {
        let comparison = self.comparison.as_ref();
        comparison.is_some_and(|it| it.matches(record))
            || self.text.as_ref().is_some_and(|it| it.is_in_record(record))
    }
}

impl FromStr for Filter {
    type Err = String;

    fn from_str(text: &str) -> Result<Filter, String> {
        if text.len() > BYTES_MAX {
            return Err(format!("the filter has more than {BYTES_MAX} bytes"));
        }
        let terms = |all| split(all, " and ").into_iter().map(Term::parse).collect();
        let alternatives = split(text, " or ").into_iter().map(terms);
        let alternatives: Vec<Vec<Term>> = alternatives.collect::<Result<_, _>>()?;
        if alternatives.iter().flatten().count() > TERMS_MAX {
            return Err(format!("the filter has more than {TERMS_MAX} terms"));
        }
        Ok(Filter { alternatives })
    }
}

impl Filter {
    pub fn matches(&self, record: &Borrowed) -> bool {
        let mut alternatives = self.alternatives.iter();
        alternatives.any(|terms| terms.iter().all(|it| it.matches(record)))
    }
}
