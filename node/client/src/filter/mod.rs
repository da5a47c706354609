//! The expressions that select records, in `consume --filter`, the HTTP API and the console.
//!
//! A filter has terms, which `and`, `or`, `not` and parentheses combine (`grammar.rs`). A term is a text to find
//! (`text.rs`), or a comparison of one field (`field.rs`). A user can paste any part of a record, so a term is a text
//! unless it has the shape of a comparison (`term.rs`). A comparison in a foreign syntax is refused (`mistakes.rs`).
//! So is a record whose field cannot be compared (`operand.rs`), because a search would otherwise miss it in silence.

mod expression;
mod field;
mod grammar;
mod mistakes;
mod operand;
mod quotes;
mod shape;
mod term;
#[cfg(test)]
mod tests;
mod text;
mod verdict;

use std::str::FromStr;

use seedlog_net::records::Borrowed;

use crate::time::Zone;
use expression::Expression;
pub use verdict::Untestable;

const BYTES_MAX: usize = 1_024;
/// A filter with this prefix takes a record that it cannot test for one that does not match.
const SKIP_ERRORS: &str = "skip-errors:";
/// The way out for a topic with a few odd records.
pub const SKIP_ADVICE: &str = "`skip-errors:` before the filter passes over such records";

#[derive(Clone, Debug)]
pub struct Filter {
    expression: Expression,
    zone: Zone,
    skips_errors: bool,
}

impl FromStr for Filter {
    type Err = String;

    fn from_str(text: &str) -> Result<Filter, String> {
        if text.len() > BYTES_MAX {
            return Err(format!("the filter has more than {BYTES_MAX} bytes"));
        }
        let rest = text.trim_start().strip_prefix(SKIP_ERRORS);
        Ok(Filter {
            expression: grammar::parse(rest.map_or(text, str::trim_start))?,
            skips_errors: rest.is_some(),
            zone: Zone::UTC,
        })
    }
}

impl Filter {
    /// Sets the zone of the user's clock. Outside UTC, only a time with a zone is compared with a timestamp.
    pub fn in_zone(self, zone: Zone) -> Filter {
        Filter { zone, ..self }
    }

    /// Whether the filter looks for a text in a value that only its schema can read. It then finds only the strings.
    pub fn may_miss(&self, record: &Borrowed) -> bool {
        self.expression.has_text() && field::is_value_undecoded(record)
    }

    pub fn matches(&self, record: &Borrowed) -> Result<bool, Untestable> {
        match self.expression.matches(record, &self.zone) {
            Err(_) if self.skips_errors => Ok(false),
            verdict => verdict,
        }
    }
}
