//! Changes JSON as text, which keeps the order of keys and the digits of numbers.

use serde_json::Value;

pub fn without_bom(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}

/// The length of the string that `text` begins with, or of all of `text` if the string has no end.
fn string_len(text: &str) -> usize {
    let mut is_escaped = true;
    let end = text.bytes().position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    });
    end.map_or(text.len(), |it| it + 1)
}

/// Replaces each comment by spaces, so that errors keep their line and column.
pub fn without_comments(text: &str) -> String {
    let (mut out, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(at) = rest.find(['"', '/']) {
        out += &rest[..at];
        rest = &rest[at..];
        let comment = match rest.as_bytes() {
            [b'/', b'/', ..] => Some(rest.find(['\r', '\n']).unwrap_or(rest.len())),
            [b'/', b'*', ..] => rest[2..].find("*/").map(|it| it + 4),
            _ => None,
        };
        let len = comment.unwrap_or_else(|| {
            if rest.starts_with('"') {
                string_len(rest)
            } else {
                1
            }
        });
        match comment {
            Some(_) => out.extend(
                rest[..len]
                    .bytes()
                    .map(|it| if it == b'\n' { '\n' } else { ' ' }),
            ),
            None => out += &rest[..len],
        }
        rest = &rest[len..];
    }
    out + rest
}

/// Removes the whitespace from valid JSON.
pub fn compact(text: &str) -> String {
    let (mut out, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(at) = rest.find(['"', ' ', '\t', '\r', '\n']) {
        let is_string = rest[at..].starts_with('"');
        let end = at
            + if is_string {
                string_len(&rest[at..])
            } else {
                1
            };
        out += &rest[..if is_string { end } else { at }];
        rest = &rest[end..];
    }
    out + rest
}

pub fn parse(text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|it| format!("this is not JSON: {it}"))
}

/// The beginning of a value, for a message.
pub fn excerpt(json: impl ToString) -> String {
    let mut text = json.to_string();
    if let Some((at, _)) = text.char_indices().nth(60) {
        text.replace_range(at.., "...");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_whitespace_go_and_strings_stay() {
        let text = "/* é\n\"*/{\"b\" : \"// \\\" /* \\\\\", // \"\r\n\t\"a\": [1.50, \"\"]}//";
        assert_eq!(without_comments(text).lines().count(), 3);
        assert_eq!(
            compact(&without_comments(text)),
            r#"{"b":"// \" /* \\","a":[1.50,""]}"#
        );
        for broken in ["\"é", "/", "/*/", "\"\\"] {
            assert_eq!(without_comments(broken), broken);
        }
    }
}
