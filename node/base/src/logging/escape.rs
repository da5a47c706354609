//! Escapes user-supplied text for logs, error messages and terminals.
//!
//! A character that moves the cursor or reorders text is written as `\n`, `\t`, `\r` or `\u{1b}`, and a byte that is
//! not UTF-8 as `\xff`. A name also doubles its backslashes, so that commands can accept the printed name as an
//! argument.

use std::fmt::Write;

fn is_control(it: char) -> bool {
    // Line and paragraph separators, the bidirectional overrides and isolates, and the byte order mark.
    it.is_control() || matches!(it, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

fn escaped(text: &str, needs_escape: impl Fn(char) -> bool) -> String {
    let mut out = String::with_capacity(text.len());
    for it in text.chars() {
        if needs_escape(it) {
            out.extend(it.escape_debug())
        } else {
            out.push(it)
        }
    }
    out
}

/// Escapes text for a single line. Escaping it again changes nothing.
pub fn line(text: &str) -> String {
    escaped(text, is_control)
}

/// Escapes text, but keeps line ends and tabs.
pub fn lines(text: &str) -> String {
    escaped(text, |it| is_control(it) && it != '\n' && it != '\t')
}

/// Escapes a record's key or value for a single line.
pub fn bytes(bytes: &[u8]) -> String {
    let mut out = String::new();
    for chunk in bytes.utf8_chunks() {
        out += &line(chunk.valid());
        out.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    out
}

/// Escapes a name in the form that [`unescaped_name`] reverses.
pub fn name(text: &str) -> String {
    escaped(text, |it| is_control(it) || it == '\\')
}

/// The name that was printed as `text`, if `text` is such a form.
pub fn unescaped_name(text: &str) -> Option<String> {
    let (mut name, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once('\\') {
        name += before;
        let mut after = after.chars();
        let first = after.next()?;
        rest = after.as_str();
        name.push(match first {
            'n' => '\n',
            't' => '\t',
            'r' => '\r',
            '0' => '\0',
            '\\' | '"' | '\'' => first,
            'u' => {
                let (digits, after) = rest.strip_prefix('{')?.split_once('}')?;
                rest = after;
                char::from_u32(u32::from_str_radix(digits, 16).ok()?)?
            }
            _ => return None,
        });
    }
    Some(name + rest)
}

/// Escapes control characters in compact JSON without changing its meaning. JSON itself allows most of them.
pub fn json(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for it in text.chars() {
        if is_control(it) {
            write!(out, "\\u{:04x}", u32::from(it)).expect("a string takes all")
        } else {
            out.push(it)
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_what_a_terminal_would_obey_is_escaped() {
        let text = "é\"q\\ \n\t\u{1b}[2J\u{9b}\u{202e}";
        assert_eq!(line(text), r#"é"q\ \n\t\u{1b}[2J\u{9b}\u{202e}"#);
        assert_eq!(name(text), r#"é"q\\ \n\t\u{1b}[2J\u{9b}\u{202e}"#);
        assert_eq!(lines("a\tb\n\r"), "a\tb\n\\r");
        assert_eq!(bytes(b"a\xff\n\xc3\xa9"), r"a\xff\né");
        assert_eq!(json("\"\u{9b}\""), r#""\u009b""#);
        assert_eq!(unescaped_name(r"DOMAIN\user"), None);
    }

    proptest! {
        #[test]
        fn a_printed_name_can_be_taken_back(chars in any::<Vec<char>>()) {
            let text = String::from_iter(chars);
            let printed = name(&text);
            prop_assert!(!printed.contains(is_control));
            prop_assert_eq!(line(&printed), printed.clone());
            prop_assert_eq!(unescaped_name(&printed), Some(text));
        }
    }
}
