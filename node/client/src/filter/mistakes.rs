//! Recognizes terms that are meant as comparisons, but that a filter would misread.
//!
//! Such a term would match nothing, and a group would commit the records that it skips. Each error gives the right form.

use super::operand::{Number, written_time};
use super::quotes;
use super::shape::{Shape, split_field};
use crate::time::starts_with_date;

const SIGNS: &str = "the signs are =, !=, <, <=, >, >= and ~ for contains, as in total >= 5";
const CONTAINS: &str = "~ finds a part of a field, as in name ~ ann";
const FIELD: &str =
    "a comparison begins with one field, as in items[0].sku = A7 or \"dc:title\" = x";
const JOIN: &str = "join comparisons with `and` or `or`, as in state = paid and total > 5";
const END: &str = "only `and` or `or` may follow the value, as in total > 5 and state = paid";
const LIST: &str = "compare each value, as in (state = paid or state = open)";
const PARENTHESIS: &str = "a parenthesis lacks its partner, or `and` or `or` is missing beside it";

fn refuse_if(is_wrong: bool, advice: &'static str) -> Result<(), &'static str> {
    if is_wrong { Err(advice) } else { Ok(()) }
}

fn is_of_sign(char: char) -> bool {
    "=<>!~≠≤≥".contains(char)
}

/// Whether the value is a number with separators, a currency or a unit. Versions, dates and times are not.
fn is_decorated_number(value: &str) -> bool {
    let digits = value.trim_start_matches(['$', '€', '£', '+', '-']);
    let unit = digits.trim_start_matches(|it: char| it.is_ascii_digit() || ".,_' ".contains(it));
    let is_unit = |it: char| it.is_alphabetic() || "%$€£;".contains(it);
    digits.starts_with(|it: char| it.is_ascii_digit())
        && (unit.chars().count() <= 3 && unit.chars().all(is_unit))
        && !value.chars().all(|it| it.is_ascii_digit() || it == '.')
        && Number::parse(value).is_none()
}

/// Whether a second comparison follows the first word of the value, as in `state = paid, total > 5`.
fn has_second_comparison(first: Shape) -> bool {
    let end = quotes::length(first.value).or(first.value.find(' '));
    let rest = end.map_or("", |it| &first.value[it..]);
    let rest = rest.trim_start_matches([' ', ',', ';', '&', '|']);
    // The value of `message ~ failed code=3` is a text.
    let is_comparison = |text| {
        Shape::of(text).is_some_and(|it| !it.value.is_empty() && (it.is_spaced || !first.is_spaced))
    };
    // A mistyped `and` may stand between the two.
    let after_word = rest
        .split_once(' ')
        .filter(|_| first.is_spaced && first.sign != "~");
    is_comparison(rest) || after_word.is_some_and(|it| is_comparison(it.1))
}

pub fn check_comparison(shape: Shape) -> Result<(), &'static str> {
    let Shape {
        field, sign, value, ..
    } = shape;
    let after_signs = value.trim_start_matches(is_of_sign);
    let has_longer_sign = after_signs.len() < value.len();
    refuse_if(
        has_longer_sign && sign != "~" && Number::parse(after_signs).is_some(),
        SIGNS,
    )?;
    refuse_if(
        shape.is_ordering() && is_decorated_number(value),
        "write a number without separators or a unit, as in total > 1000.5, or quote a value that is a text",
    )?;
    refuse_if(has_second_comparison(shape), JOIN)?;
    // An id or a message may begin with a date.
    let is_only_date = shape.is_spaced && sign != "~" && value.len() == "2026-12-19".len();
    refuse_if(
        (shape.is_ordering() || is_only_date)
            && starts_with_date(value)
            && written_time(value).is_none(),
        "there is no such time; write one as 2026-12-19 or 2026-12-19T18:00:00Z, or quote a value that is a text",
    )?;
    // Without spaces the term is also found as a text, such as `a=>b` or `name="Ann`.
    if !shape.is_spaced {
        return Ok(());
    }
    let is_regex = sign == "=" && value.starts_with("~/") && value.ends_with('/');
    refuse_if(
        is_regex || (has_longer_sign && after_signs.starts_with([' ', '\'', '"'])),
        SIGNS,
    )?;
    let begins_with_number = value
        .split_once(' ')
        .is_some_and(|it| Number::parse(it.0).is_some());
    refuse_if(shape.is_ordering() && begins_with_number, END)?;
    refuse_if(sign != "~" && value.len() > 1 && value.ends_with(';'), END)?;
    let has_star = value.starts_with('*') || value.ends_with('*');
    refuse_if(
        has_star && value.contains(char::is_alphanumeric) && sign != "~",
        CONTAINS,
    )?;
    refuse_if(field.starts_with("$..") || field.contains("[-"), FIELD)?;
    let is_reversed = Number::parse(field).is_some() && value.starts_with(char::is_alphabetic);
    refuse_if(
        shape.is_ordering() && is_reversed,
        "the field comes first, as in total > 5 and total < 9",
    )?;
    if quotes::unquoted(value).is_some() {
        return Ok(());
    }
    // A part of JSON may follow `~`, as in `value ~ "id":12`.
    let is_open =
        value.starts_with(['"', '\'']) && (sign != "~" || quotes::length(value).is_none());
    refuse_if(
        is_open || value.starts_with(['“', '„', '‘', '`']),
        "put the whole value between two ' or two \", as in name = 'Ann Lee'",
    )?;
    let [opened, closed] = ['(', ')'].map(|it| value.matches(it).count());
    refuse_if(value.starts_with('(') && opened > closed, LIST)?;
    let ends_word = value.trim_end_matches(')').ends_with(char::is_alphanumeric);
    refuse_if(
        closed > opened && value.ends_with(')') && ends_word,
        PARENTHESIS,
    )?;
    let last = value.rsplit_once(' ').map_or("", |it| it.1);
    refuse_if(["and", "or", "AND", "&&", "||"].contains(&last), JOIN)
}

/// Checks for the operators that SQL and OData spell as words. Sentences have them too, so the value must fit.
fn check_words(after_field: &str) -> Result<(), &'static str> {
    let rest = after_field.trim_start();
    let negated = ["not ", "NOT "].iter().find_map(|it| rest.strip_prefix(it));
    refuse_if(negated.is_some_and(|it| it.starts_with("= ")), SIGNS)?;
    let rest = negated.unwrap_or(rest);
    let (word, value) = rest.split_at(rest.find(|it: char| !it.is_alphabetic()).unwrap_or(0));
    let value = value.trim_start();
    let (is_quoted, is_number) = (
        quotes::unquoted(value).is_some(),
        Number::parse(value).is_some(),
    );
    let is_upper = !word.contains(char::is_lowercase);
    let is_list = value.starts_with(['(', '[']) && value.ends_with([')', ']']);
    match &word.to_lowercase()[..] {
        "in" => refuse_if(
            is_list && (is_upper || value.contains([',', '\'', '"'])),
            LIST,
        ),
        "like" | "ilike" => refuse_if(value.contains('%') || (is_quoted && is_upper), CONTAINS),
        "contains" | "matches" | "startswith" | "endswith" => refuse_if(is_quoted, CONTAINS),
        "between" => refuse_if(
            is_quoted || is_number,
            "give both bounds, as in total >= 1 and total <= 5",
        ),
        "eq" | "ne" | "gt" | "ge" | "lt" | "le" => refuse_if(is_quoted || is_number, SIGNS),
        "is" if is_quoted => Err(SIGNS),
        "is" => refuse_if(
            ["NULL", "NOT NULL"].contains(&value),
            "write state = null or state != null",
        ),
        _ => Ok(()),
    }
}

/// Checks a term that does not begin with a field and a sign.
pub fn check_text(term: &str) -> Result<(), &'static str> {
    let (field, rest) = split_field(term);
    if !field.is_empty() && rest.starts_with(' ') {
        check_words(rest)?;
    }
    refuse_if(term.starts_with('$') && term.contains("[?("), FIELD)?;
    let methods = [
        ".contains",
        ".includes",
        ".startsWith",
        ".endsWith",
        ".matches",
    ];
    let has_literal = rest.starts_with("('") || rest.starts_with("(\"");
    refuse_if(
        has_literal && methods.iter().any(|it| field.ends_with(it)),
        CONTAINS,
    )?;
    let words = Vec::from_iter(term.split_whitespace());
    let is_sign = |word: &str| word.chars().all(is_of_sign) && !word.chars().all(|it| it == '!');
    // Markup, arrows and rules such as `=====` stand between words too.
    let is_name =
        |word: &str| word.contains(char::is_alphabetic) && !word.ends_with([':', ',', '>']);
    match words[..] {
        [left, sign, _, ..] if is_name(left) && is_sign(sign) && sign.chars().count() <= 2 => {
            Err(match left {
                _ if left.starts_with('(') => PARENTHESIS,
                _ if left == field => SIGNS,
                _ => FIELD,
            })
        }
        [left, "+" | "-" | "*" | "/" | "%", _, sign, _] => {
            refuse_if(is_name(left) && is_sign(sign), FIELD)
        }
        _ => Ok(()),
    }
}
