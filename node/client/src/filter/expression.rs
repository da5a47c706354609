//! The tree of a parsed filter.

use seedlog_net::records::Borrowed;

use super::field::Comparison;
use super::text::Text;
use super::verdict::{Verdict, any, not};
use crate::time::Zone;

#[derive(Clone, Debug)]
pub enum Expression {
    Text(Text),
    Comparison(Comparison),
    Not(Box<Expression>),
    All(Vec<Expression>),
    Any(Vec<Expression>),
}

impl Expression {
    pub fn text(text: &str) -> Expression {
        Expression::Text(Text::new(text))
    }

    /// Adds a second reading of an input that has two.
    pub fn or(self, other: Expression) -> Expression {
        Expression::Any(vec![self, other])
    }

    pub fn has_text(&self) -> bool {
        match self {
            Expression::Text(_) => true,
            Expression::Comparison(_) => false,
            Expression::Not(inner) => inner.has_text(),
            Expression::All(parts) | Expression::Any(parts) => parts.iter().any(Self::has_text),
        }
    }

    pub fn matches(&self, record: &Borrowed, zone: &Zone) -> Verdict {
        let test = |part: &Expression| part.matches(record, zone);
        match self {
            Expression::Text(text) => Ok(text.is_in_record(record)),
            Expression::Comparison(comparison) => comparison.matches(record, zone),
            Expression::Not(inner) => not(test(inner)),
            Expression::All(parts) => not(any(parts, |it| not(test(it)))),
            Expression::Any(parts) => any(parts, test),
        }
    }
}
