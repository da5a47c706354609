//! Splits a term into the field, the sign and the value of a comparison.

use std::cmp::Ordering::{Equal, Greater, Less};

use super::operand::Accepted;
use super::quotes;

const EQUAL: Accepted = &[Some(Equal)];
const UNEQUAL: Accepted = &[Some(Less), Some(Greater), None];
/// A sign comes before the shorter ones that it begins with. `~` compares nothing.
const SIGNS: [(&str, Accepted); 11] = [
    ("===", EQUAL),
    ("!==", UNEQUAL),
    ("==", EQUAL),
    ("!=", UNEQUAL),
    ("<>", UNEQUAL),
    ("<=", &[Some(Less), Some(Equal)]),
    (">=", &[Some(Greater), Some(Equal)]),
    ("=", EQUAL),
    ("<", &[Some(Less)]),
    (">", &[Some(Greater)]),
    ("~", &[]),
];

/// A term that begins with a field and a sign.
#[derive(Clone, Copy)]
pub struct Shape<'a> {
    pub field: &'a str,
    pub sign: &'static str,
    pub accepted: Accepted,
    pub value: &'a str,
    /// Whether a space stands beside the sign. `page=2` is a usual text in logs and URLs, and `page = 2` is not.
    pub is_spaced: bool,
}

fn is_of_field(char: char) -> bool {
    char.is_alphanumeric() || "._-@$[]".contains(char)
}

/// Splits off the field at the start of a term: names, dots and brackets, as in `$.items[*]['unit price']`.
pub fn split_field(term: &str) -> (&str, &str) {
    let mut at = 0;
    while let Some(char) = term[at..].chars().next() {
        let (before, rest) = term.split_at(at);
        let begins_name = before.is_empty() || before.ends_with(['.', '[']);
        at += match quotes::length(rest).filter(|_| begins_name) {
            Some(length) => length,
            None if is_of_field(char) || (char == '*' && before.ends_with('[')) => char.len_utf8(),
            None => break,
        };
    }
    term.split_at(at)
}

/// The names and indexes in a field. `[*]` stands for any item, as no index does.
pub fn steps(mut field: &str) -> Vec<String> {
    let mut steps = Vec::new();
    while !field.is_empty() {
        let unquoted = || {
            field
                .find(['.', '[', ']'])
                .map_or(field.len(), |it| it.max(1))
        };
        let (step, rest) = field.split_at(quotes::length(field).unwrap_or_else(unquoted));
        if ![".", "[", "]", "*"].contains(&step) {
            steps.push(quotes::unquoted(step).unwrap_or_else(|| step.into()));
        }
        field = rest;
    }
    steps
}

impl<'a> Shape<'a> {
    pub fn of(term: &'a str) -> Option<Shape<'a>> {
        let (field, rest) = split_field(term);
        Shape::with_field(field, rest)
    }

    /// Takes several words as the name of a field, as in `first name = Ann`.
    pub fn of_words(term: &'a str) -> Option<Shape<'a>> {
        let (words, _) = term.split_once(|it| it != ' ' && !is_of_field(it))?;
        let (field, rest) = term.split_at(words.trim_end().len());
        Shape::with_field(field, rest)
    }

    fn with_field(field: &'a str, rest: &'a str) -> Option<Shape<'a>> {
        let split =
            |(sign, accepted)| Some((sign, accepted, rest.trim_start().strip_prefix(sign)?));
        let (sign, accepted, value) = SIGNS.into_iter().find_map(split)?;
        (!steps(field).is_empty()).then_some(Shape {
            field,
            sign,
            accepted,
            value: value.trim(),
            is_spaced: [rest, value]
                .iter()
                .any(|it| it.starts_with(char::is_whitespace)),
        })
    }

    pub fn is_equality(&self) -> bool {
        self.accepted == EQUAL
    }

    pub fn is_ordering(&self) -> bool {
        ["<", "<=", ">", ">="].contains(&self.sign)
    }
}
