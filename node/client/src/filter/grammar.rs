//! Parses the operators and parentheses between a filter's terms. `not` binds first, then `and`, and then `or`.
//!
//! The same words and signs occur in plain text. So `not` and a parenthesis count only before something that is more
//! than plain text: `NOT FOUND` and `(null)` are texts.

use std::ops::Range;

use super::expression::Expression;
use super::quotes;
use super::term::{self, Term};

/// Each term may read the whole record.
const TERMS_MAX: usize = 16;
/// The levels of parentheses and `not`.
const DEPTH_MAX: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operator {
    And,
    Or,
}

/// What lies between two operators.
struct Operand {
    /// The operator before it. The first operand has `Or`.
    operator: Operator,
    /// Whether the operator is `and` or `or` in lower case. No unquoted value can hold those.
    follows_lower_case: bool,
    range: Range<usize>,
}

/// The length of the quoted text or of the character at `at`.
fn step(text: &str, at: usize) -> usize {
    let (before, rest) = text.split_at(at);
    let is_quote = if rest.starts_with('\'') {
        // After a letter it is an apostrophe.
        !before.ends_with(char::is_alphanumeric)
    } else {
        !before.ends_with('\\')
    };
    let quoted = is_quote.then(|| quotes::length(rest)).flatten();
    quoted.unwrap_or_else(|| rest.chars().next().map_or(1, char::len_utf8))
}

/// The length of the parentheses at the start of `text`, with their content.
fn group_length(text: &str) -> Option<usize> {
    let (mut at, mut depth) = (text.starts_with('(').then_some(1)?, 1);
    while depth > 0 {
        match text.as_bytes().get(at)? {
            b'(' => depth += 1,
            b')' => depth -= 1,
            _ => {}
        }
        at += step(text, at);
    }
    Some(at)
}

/// The text after a word in any case, if a space or a parenthesis follows the word.
fn after_word<'a>(text: &'a str, word: &str) -> Option<&'a str> {
    let (head, rest) = text.split_at_checked(word.len())?;
    let ends = rest.starts_with(|it: char| it.is_whitespace() || it == '(');
    (ends && head.eq_ignore_ascii_case(word)).then_some(rest)
}

fn after_not(text: &str) -> Option<&str> {
    // `!!!` is plain text.
    let after_sign = text.strip_prefix('!').filter(|it| !it.starts_with('!'));
    let rest = after_word(text, "not").or(after_sign)?;
    Some(rest.trim_start()).filter(|it| !it.is_empty())
}

fn after_all_nots(text: &str) -> &str {
    let each = std::iter::successors(Some(text.trim_start()), |it| after_not(it));
    each.last().unwrap_or_default()
}

/// The operator at the start of `rest`, with its length. `before` is the operand so far.
fn operator_at(before: &str, rest: &str) -> Option<(Operator, usize)> {
    let is_spaced = before.ends_with(char::is_whitespace);
    for (operator, word, sign) in [(Operator::And, "and", "&&"), (Operator::Or, "or", "||")] {
        // The value of `state = OR` is no operator.
        if after_word(rest, word).is_some() && !term::lacks_value(after_all_nots(before)) {
            return (is_spaced || before.ends_with(')')).then_some((operator, word.len()));
        }
        if let Some(next) = rest.strip_prefix(sign).map(after_all_nots) {
            // `a||b` is a line with an empty column.
            let is_operator = is_spaced || next.starts_with('(') || term::starts_comparison(next);
            return (is_operator && !before.is_empty()).then_some((operator, sign.len()));
        }
    }
    None
}

/// Splits at each operator that is outside quotes and outside the parentheses that begin an operand.
fn split(text: &str) -> Vec<Operand> {
    let mut operands = Vec::new();
    let (mut operator, mut follows_lower_case, mut start) = (Operator::Or, true, 0);
    loop {
        let head = after_all_nots(&text[start..]);
        let mut at = group_length(head).map_or(start, |it| text.len() - head.len() + it);
        let mut next = None;
        while at < text.len() {
            next = operator_at(&text[start..at], &text[at..]);
            if next.is_some() {
                break;
            }
            at += step(text, at);
        }
        operands.push(Operand {
            operator,
            follows_lower_case,
            range: start..at,
        });
        let Some((found, length)) = next else {
            return operands;
        };
        (operator, start) = (found, at + length);
        follows_lower_case = ["and", "or"].contains(&&text[at..start]);
    }
}

#[derive(Default)]
struct Parser {
    terms: usize,
}

impl Parser {
    fn expression(&mut self, text: &str, depth: usize) -> Result<Term, String> {
        let operands = split(text);
        if operands.len() == 1 {
            return self.operand(text, depth, false);
        }
        let is_formal = operands.iter().any(|it| {
            !it.follows_lower_case || term::is_spaced_comparison(&text[it.range.clone()])
        });
        let mut alternatives = Vec::new();
        for conjunction in operands.chunk_by(|_, next| next.operator == Operator::And) {
            let runs = conjunction.chunk_by(|_, next| !next.follows_lower_case);
            let runs = runs.map(|it| self.run(text, it, depth, is_formal));
            alternatives.push(Expression::All(runs.collect::<Result<_, _>>()?));
        }
        Ok(Term::Explicit(Expression::Any(alternatives)))
    }

    /// Parses operands that `AND` or `&&` joins. They may also be one comparison, as in `title = WAR AND PEACE`.
    fn run(
        &mut self,
        text: &str,
        operands: &[Operand],
        depth: usize,
        is_formal: bool,
    ) -> Result<Expression, String> {
        let mut parts = Vec::new();
        for it in operands {
            let operand = self.operand(&text[it.range.clone()], depth, is_formal)?;
            parts.push(operand.into_expression());
        }
        let all = Expression::All(parts);
        let whole = match operands {
            [first, .., last] => term::equality(text[first.range.start..last.range.end].trim()),
            _ => None,
        };
        Ok(whole.into_iter().fold(all, Expression::or))
    }

    /// `is_formal` says that the operand stands beside a comparison, `AND`, `OR`, `&&` or `||`. Whoever writes those may well mean
    /// `NOT` and parentheses as operators before a plain word too.
    fn operand(&mut self, text: &str, depth: usize, is_formal: bool) -> Result<Term, String> {
        let text = text.trim();
        if depth > DEPTH_MAX {
            return Err(format!(
                "the filter has more than {DEPTH_MAX} levels of parentheses and `not`"
            ));
        }
        let plain = || Term::Plain(Expression::text(text));
        if let Some(rest) = after_not(text) {
            let is_group = rest.starts_with('(');
            return match self.operand(rest, depth + 1, is_formal || is_group)? {
                Term::Explicit(inner) => Ok(Term::Explicit(Expression::Not(inner.into()))),
                Term::Plain(_) if is_formal => Err(format!(
                    "write \"{text}\" to find this text, or NOT \"{rest}\" to leave that one out"
                )),
                Term::Plain(_) => Ok(plain()),
            };
        }
        let inner = group_length(text).filter(|it| *it == text.len());
        let inner = inner.map(|length| text[1..length - 1].trim());
        if let Some(inner) = inner.filter(|it| !it.is_empty()) {
            return Ok(match self.expression(inner, depth + 1)? {
                Term::Plain(inner) if is_formal => Term::Explicit(inner),
                Term::Plain(_) => plain(),
                // `(errno = 5)` may be a part of a message.
                Term::Explicit(inner @ Expression::Comparison(_)) => {
                    Term::Explicit(inner.or(Expression::text(text)))
                }
                explicit => explicit,
            });
        }
        self.terms += 1;
        if self.terms > TERMS_MAX {
            return Err(format!("the filter has more than {TERMS_MAX} terms"));
        }
        term::parse(text)
    }
}

pub fn parse(text: &str) -> Result<Expression, String> {
    let parsed = Parser::default().expression(text, 0);
    parsed.map(Term::into_expression)
}
