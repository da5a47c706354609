//! Rewrites a regular expression from RE2's syntax, which Kafka uses, into that of `regex_lite`.
//!
//! Topic names are ASCII, so a Unicode class becomes the characters of topic names that it contains.

use std::fmt::Write;

/// A character that no topic name contains. It stands in for a class that matches nothing.
const NEVER: &str = r"\x{10FFFF}";

/// The characters of topic names, in groups, and the Unicode classes that contain each group.
const GROUPS: [(&str, &[&str]); 6] = [
    ("A-Z", &["Any", "L", "Lu", "Latin"]),
    ("a-z", &["Any", "L", "Ll", "Latin"]),
    ("0-9", &["Any", "N", "Nd", "Common"]),
    (r"\-", &["Any", "P", "Pd", "Common"]),
    ("_", &["Any", "P", "Pc", "Common"]),
    (r"\.", &["Any", "P", "Po", "Common"]),
];

/// The other general categories and the commonest scripts. Any other name is refused, as it may be a typo.
const OTHER_CLASSES: &str = "C Cc Cf Co Cs Lm Lo Lt M Mc Me Mn Nl No Pe Pf Pi Ps S Sc Sk Sm So Z Zl Zp Zs \
    Arabic Cyrillic Devanagari Greek Han Hangul Hebrew Hiragana Inherited Katakana Thai";

/// The meaning of one character or escape.
enum Atom<'a> {
    Literal(char),
    /// The inside of a character class.
    Class(String),
    /// An escape that both syntaxes write alike, such as `\b`. `regex_lite` refuses an invalid one.
    Same(&'a str),
}

/// Rewrites an expression into the syntax of `regex_lite`. Returns `None` if the rewrite finds it invalid.
pub fn rewrite(pattern: &str) -> Option<String> {
    let mut rest = pattern;
    let mut out = String::new();
    while let Some(next) = rest.chars().next() {
        if let Some(quoted) = rest.strip_prefix(r"\Q") {
            let (text, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            text.chars().for_each(|it| push_literal(&mut out, it));
            rest = after;
        } else if let Some(length) = repetition(rest) {
            out.push_str(take(&mut rest, length)?);
        } else if next == '[' {
            class(&mut rest, &mut out)?;
        } else if matches!(next, '\\' | '{' | '}' | ']') {
            match atom(&mut rest)? {
                Atom::Literal(it) => push_literal(&mut out, it),
                Atom::Class(items) => write!(out, "[{items}]").ok()?,
                Atom::Same(escape) => out.push_str(escape),
            }
        } else {
            out.push(take_char(&mut rest)?);
        }
    }
    Some(out)
}

fn take<'a>(rest: &mut &'a str, length: usize) -> Option<&'a str> {
    let (front, after) = rest.split_at_checked(length)?;
    *rest = after;
    Some(front)
}

fn take_char(rest: &mut &str) -> Option<char> {
    let next = rest.chars().next()?;
    take(rest, next.len_utf8()).map(|_| next)
}

/// Takes the text in braces, or else the next `length` bytes.
fn take_argument<'a>(rest: &mut &'a str, length: usize) -> Option<&'a str> {
    let Some(inside) = rest.strip_prefix('{') else {
        return take(rest, length);
    };
    let (argument, after) = inside.split_once('}')?;
    *rest = after;
    Some(argument)
}

fn push_literal(out: &mut String, literal: char) {
    if literal.is_ascii_alphanumeric() {
        out.push(literal)
    } else {
        out.push_str(&format!(r"\x{{{:X}}}", u32::from(literal)))
    }
}

/// Returns the length of a leading `{n}`, `{n,}` or `{n,m}`. In RE2 any other brace is a literal.
fn repetition(rest: &str) -> Option<usize> {
    let inside = rest.strip_prefix('{')?;
    let counts = &inside[..inside.find(|it: char| !it.is_ascii_digit() && it != ',')?];
    let is_closed = inside[counts.len()..].starts_with('}');
    let has_counts =
        counts.starts_with(|it: char| it.is_ascii_digit()) && counts.matches(',').count() < 2;
    (is_closed && has_counts).then_some(counts.len() + 2)
}

fn atom<'a>(rest: &mut &'a str) -> Option<Atom<'a>> {
    let start = *rest;
    let first = take_char(rest)?;
    if first != '\\' {
        return Some(Atom::Literal(first));
    }
    let code = |digits, radix| char::from_u32(u32::from_str_radix(digits, radix).ok()?);
    Some(match take_char(rest)? {
        digit @ '0'..='7' => {
            let more = rest
                .bytes()
                .take(2)
                .take_while(|it| (b'0'..=b'7').contains(it))
                .count();
            // A single digit other than 0 would be a backreference.
            take(rest, more).filter(|_| more > 0 || digit == '0')?;
            Atom::Literal(code(&start[1..2 + more], 8)?)
        }
        'x' => Atom::Literal(code(take_argument(rest, 2)?, 16)?),
        letter @ ('p' | 'P') => Atom::Class(unicode_class(take_argument(rest, 1)?, letter == 'P')?),
        letter if letter.is_alphanumeric() => Atom::Same(&start[..start.len() - rest.len()]),
        sign => Atom::Literal(sign),
    })
}

fn unicode_class(name: &str, is_negated: bool) -> Option<String> {
    let (name, is_negated) = name
        .strip_prefix('^')
        .map_or((name, is_negated), |it| (it, !is_negated));
    let mut known = GROUPS
        .iter()
        .flat_map(|(_, classes)| classes.iter().copied())
        .chain(OTHER_CLASSES.split_whitespace());
    let groups = GROUPS
        .iter()
        .filter(|(_, classes)| classes.contains(&name) != is_negated);
    known
        .any(|it| it == name)
        .then(|| groups.map(|(chars, _)| *chars).chain([NEVER]).collect())
}

/// Rewrites a character class. RE2 has no nested classes and no operators, and a `-` outside a range is a literal.
fn class(rest: &mut &str, out: &mut String) -> Option<()> {
    out.push_str(take(rest, 1 + usize::from(rest.starts_with("[^")))?);
    let empty = out.len();
    while out.len() == empty || !rest.starts_with(']') {
        if let Some(length) = rest.strip_prefix("[:").and_then(|it| it.find(":]")) {
            out.push_str(take(rest, length + 4)?);
            continue;
        }
        let low = atom(rest)?;
        let is_class = match &low {
            Atom::Literal(_) => false,
            Atom::Class(_) => true,
            Atom::Same(escape) => escape.ends_with(['d', 'D', 's', 'S', 'w', 'W']),
        };
        push_item(out, low);
        if !is_class && rest.starts_with('-') && !rest.starts_with("-]") {
            out.push(take_char(rest)?);
            push_item(out, atom(rest).filter(|it| !matches!(it, Atom::Class(_)))?);
        }
    }
    out.push(take_char(rest)?);
    Some(())
}

fn push_item(out: &mut String, item: Atom) {
    match item {
        Atom::Literal(it) => push_literal(out, it),
        Atom::Class(items) => out.push_str(&items),
        Atom::Same(escape) => out.push_str(escape),
    }
}

#[cfg(test)]
mod tests {
    use super::super::topics::compile;

    #[test]
    fn the_forms_of_re2_match_as_in_kafka() {
        for (pattern, matched, other) in [
            (r"\Qorders.\E.*", "orders.eu-1", "orders-eu-1"),
            (r"a\Q.b", "a.b", "a-b"),
            (r"orders[\w-.]+", "orders.eu-1", "order"),
            (r"\p{L}+\pN", "aB1", "a_1"),
            (r"\P{Ll}\p{^Lu}", "Aa", "aA"),
            (r"[^\pL\d]", "-", "7"),
            (r"a\p{Greek}?", "a", "ab"),
            (r"a\056b\x2e\x{2d}", "a.b.-", "a-b.-"),
            (r"a{2}|{|b{,2}|c}", "aa", "b"),
            (r"[[a]+", "a", "b"),
            (r"[]a-c&&~~-]+", "b-", "d"),
            (r"[+--]", "-", "."),
            (r"(?i)[[:lower:]_]{1,}", "A_", "1"),
            (r"a\<?", "a", "b"),
        ] {
            let (regex, _) = compile(pattern).expect(pattern);
            assert!(
                regex.is_match(matched) && !regex.is_match(other),
                "{pattern}"
            );
        }
    }

    #[test]
    fn what_re2_refuses_is_refused() {
        for pattern in [
            r"(a)\1",
            r"\p{Digit}",
            r"\p",
            r"[a",
            r"[]",
            r"[z-a]",
            r"[a-\d]",
            r"a\",
            r"\E",
            r"\xZZ",
            r"(?=a)",
        ] {
            assert!(compile(pattern).is_none(), "{pattern}");
        }
    }

    proptest::proptest! {
        #[test]
        fn no_expression_panics(pattern in r"[\\\[\]{}^:,QEpxé017a-]{0,12}") {
            compile(&pattern);
        }
    }
}
