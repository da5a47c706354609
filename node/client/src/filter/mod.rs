//! The expressions that select records, in `consume --filter`, the HTTP API and the console.
//!
//! A filter has terms, which `and`, `or`, `not` and parentheses combine (`grammar.rs`). A term is a text to find
//! (`text.rs`), or a comparison of one field (`field.rs`). A user can paste any part of a record, so a term is a text
//! unless it has the shape of a comparison (`term.rs`). A comparison in a foreign syntax is refused (`mistakes.rs`).

mod expression;
mod field;
mod grammar;
mod mistakes;
mod quotes;
mod shape;
mod term;
#[cfg(test)]
mod tests;
mod text;

use std::str::FromStr;

use seedlog_net::records::Borrowed;

use expression::Expression;

const BYTES_MAX: usize = 1_024;

#[derive(Clone, Debug)]
pub struct Filter(Expression);

impl FromStr for Filter {
    type Err = String;

    fn from_str(text: &str) -> Result<Filter, String> {
        if text.len() > BYTES_MAX {
            return Err(format!("the filter has more than {BYTES_MAX} bytes"));
        }
        grammar::parse(text).map(Filter)
    }
}

impl Filter {
    pub fn matches(&self, record: &Borrowed) -> bool {
        self.0.matches(record)
    }
}
