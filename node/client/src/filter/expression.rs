//! The tree of a parsed filter.

use seedlog_net::records::Borrowed;

use super::field::Comparison;
use super::text::Text;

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

    pub fn matches(&self, record: &Borrowed) -> bool {
        match self {
            Expression::Text(text) => text.is_in_record(record),
            Expression::Comparison(comparison) => comparison.matches(record),
            Expression::Not(inner) => !inner.matches(record),
            Expression::All(parts) => parts.iter().all(|it| it.matches(record)),
            Expression::Any(parts) => parts.iter().any(|it| it.matches(record)),
        }
    }
}
