//! Decides whether a term is a text, a comparison, or either.

use super::expression::Expression;
use super::field::{Comparison, Source, Test};
use super::mistakes;
use super::operand::{Number, Operand, written_time};
use super::quotes::unquoted;
use super::shape::{self, Shape};
use super::text::Text;

/// What `consume` prints of a record beside its key, its value and its headers.
const OF_RECORDS: [&str; 3] = ["offset", "partition", "timestamp"];

/// A parsed part of a filter.
pub enum Term {
    /// Words that may have been pasted from a record.
    Plain(Expression),
    /// A comparison, a quoted text, or an expression with operators.
    Explicit(Expression),
}

impl Term {
    pub fn into_expression(self) -> Expression {
        match self {
            Term::Plain(it) | Term::Explicit(it) => it,
        }
    }
}

pub fn starts_comparison(text: &str) -> bool {
    Shape::of(text).is_some_and(|it| !it.value.is_empty())
}

pub fn is_spaced_comparison(text: &str) -> bool {
    Shape::of(text.trim()).is_some_and(|it| it.is_spaced)
}

/// Whether the text is a field, a space and a sign. Base64 ends in a sign too, but has no space before it.
pub fn lacks_value(text: &str) -> bool {
    Shape::of(text.trim_end()).is_some_and(|it| it.is_spaced && it.value.is_empty())
}

/// The number in `1,000` or `1,200.50`.
fn with_thousands(value: &str) -> Option<Number> {
    let mut groups = value.split('.').next()?.split(',').skip(1);
    let is_grouped = groups.all(|it| it.len() == 3);
    is_grouped.then(|| Number::parse(&value.replace(',', "")))?
}

fn comparison(shape: Shape) -> Expression {
    let Shape { field, value, .. } = shape;
    let mut path = shape::steps(field);
    let named = match &path[0][..] {
        // A quoted name is always that of a field.
        _ if field.starts_with(['"', '\'']) => None,
        "header" if path.len() > 1 => {
            let name = field
                .strip_prefix("header.")
                .filter(|it| !it.ends_with(['"', '\'']));
            let name = name.map_or_else(|| path[1..].join("."), String::from);
            path.truncate(1);
            Some(Source::Header(name))
        }
        "key" => Some(Source::Key),
        "value" => Some(Source::Value),
        "$" if path.len() > 1 => Some(Source::Value),
        _ => None,
    };
    path.drain(..usize::from(named.is_some()));
    let text = unquoted(value).unwrap_or_else(|| value.into());
    let test = match shape.sign {
        "~" => Test::Contains(Text::new(&text)),
        _ => Test::Compares(Operand {
            is_quoted: text != value,
            number: with_thousands(value),
            time: written_time(&text),
            accepted: shape.accepted,
            is_ordering: shape.is_ordering(),
            text,
        }),
    };
    let is_ambiguous = OF_RECORDS.contains(&field) && (shape.is_spaced || shape.is_ordering());
    let source = match named {
        None if is_ambiguous => Source::Ambiguous,
        named => named.unwrap_or(Source::Value),
    };
    Expression::Comparison(Comparison { source, path, test })
}

/// Reads all of `text` as one comparison with `=`, if no second comparison follows in it.
pub fn equality(text: &str) -> Option<Expression> {
    let is_single = |it: &Shape| !it.value.contains(['=', '<', '>', '~', '"']);
    Shape::of(text)
        .filter(|it| it.is_equality() && is_single(it))
        .map(comparison)
}

pub fn parse(term: &str) -> Result<Term, String> {
    let content = unquoted(term);
    if content.as_deref().unwrap_or(term).is_empty() {
        return Err("the filter has an empty term".into());
    }
    if let Some(content) = content {
        return Ok(Term::Explicit(Expression::text(&content)));
    }
    let refused =
        |why| format!("cannot read `{term}`: {why}; to find it as a text, put it in quotes");
    let text = Expression::text(term);
    // A record may hold SQL too.
    let after_where = term
        .split_once(' ')
        .filter(|it| it.0.eq_ignore_ascii_case("where"));
    if let Some((_, rest)) = after_where.filter(|it| starts_comparison(it.1)) {
        return Ok(Term::Explicit(parse(rest)?.into_expression().or(text)));
    }
    let Some(shape) = Shape::of(term) else {
        mistakes::check_text(term).map_err(refused)?;
        let words = Shape::of_words(term).filter(|it| mistakes::check_comparison(*it).is_ok());
        return Ok(Term::Plain(
            words.map(comparison).into_iter().fold(text, Expression::or),
        ));
    };
    match shape.value {
        "" if shape.is_spaced => {
            return Err("a comparison needs a value, as in user.id = 12".into());
        }
        // Base64 ends like this.
        "" => return Ok(Term::Plain(text)),
        // `Ann <ann@example.org>` compares nothing.
        value if shape.sign == "<" && value.ends_with('>') && !term.contains("< ") => {
            return Ok(Term::Plain(text));
        }
        _ => mistakes::check_comparison(shape).map_err(refused)?,
    }
    // Some formats quote their names, as in `"a" = "b"`.
    Ok(Term::Explicit(
        if shape.is_spaced && !term.starts_with(['"', '\'']) {
            comparison(shape)
        } else {
            comparison(shape).or(text)
        },
    ))
}
