//! Parses and writes Java properties files, following the documentation of `java.util.Properties::load`.

use super::error::BadEscape;

const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

/// A key and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Property {
    /// The line in which it starts.
    pub line: usize,
    pub key: String,
    /// Trimmed, as Kafka does it.
    pub value: String,
}

/// The properties in their order. Only the last one of each key is kept.
pub fn parse(text: &str) -> Result<Vec<Property>, BadEscape> {
    let text = text.replace("\r\n", "\n");
    let mut lines = (1..).zip(text.split(['\n', '\r']));
    let mut found = Vec::<Property>::new();
    while let Some((line, first)) = lines.next() {
        let mut whole = first.trim_start_matches(BLANKS).to_string();
        if whole.is_empty() || whole.starts_with(['#', '!']) {
            continue;
        }
        while (whole.len() - whole.trim_end_matches('\\').len()) % 2 == 1 {
            whole.pop();
            whole += lines
                .next()
                .map_or("", |it| it.1.trim_start_matches(BLANKS));
        }
        let (key, rest) = whole.split_at(key_length(&whole));
        let rest = rest.trim_start_matches(BLANKS);
        let value = rest.strip_prefix(['=', ':']).unwrap_or(rest);
        let (key, value) = unescaped(key)
            .zip(unescaped(value))
            .ok_or(BadEscape { line })?;
        found.retain(|it| it.key != key);
        let value = value.trim().to_string();
        found.push(Property { line, key, value });
    }
    Ok(found)
}

/// The line that sets a key. It is ASCII, because Java reads these files as Latin-1.
pub fn line(key: &str, value: &str) -> String {
    let escaped = |text: &str, special: &str| {
        String::from_iter(text.encode_utf16().map(
            |unit| match u8::try_from(unit).map(char::from) {
                Ok(plain @ ' '..='~') if special.contains(plain) => format!("\\{plain}"),
                Ok(plain @ ' '..='~') => plain.to_string(),
                _ => format!("\\u{unit:04x}"),
            },
        ))
    };
    format!("{}={}\n", escaped(key, "\\ =:#!"), escaped(value, "\\"))
}

fn key_length(line: &str) -> usize {
    let mut is_escaped = false;
    let is_end = |it: char| {
        let is_end = !is_escaped && (it == '=' || it == ':' || BLANKS.contains(&it));
        is_escaped = !is_escaped && it == '\\';
        is_end
    };
    line.find(is_end).unwrap_or(line.len())
}

fn unescaped(text: &str) -> Option<String> {
    // Two \u escapes may form one character.
    let (mut units, mut chars) = (Vec::new(), text.chars());
    while let Some(first) = chars.next() {
        let meant = match (first == '\\').then(|| chars.next()).flatten() {
            Some('u') => {
                let (digits, rest) = chars.as_str().split_at_checked(4)?;
                units.push(u16::from_str_radix(digits, 16).ok()?);
                chars = rest.chars();
                continue;
            }
            Some('t') => '\t',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('f') => '\x0c',
            other => other.unwrap_or(first),
        };
        units.extend_from_slice(meant.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn separators_comments_escapes_and_continued_lines_are_javas() {
        let text = "# no \\\n  ! no\na=0\nb : x=y \r\nc\td\re\n\nf=1,\\\n   2\\\\\ng\\ h\\:=\\u00e9\\:\\t.\na = 1 # kept\\";
        let found = parse(text).expect("read");
        let found = Vec::from_iter(found.iter().map(|it| (it.line, &it.key[..], &it.value[..])));
        let wanted = [
            (4, "b", "x=y"),
            (5, "c", "d"),
            (6, "e", ""),
            (8, "f", "1,2\\"),
            (10, "g h:", "é:\t."),
            (11, "a", "1 # kept"),
        ];
        assert_eq!(found, wanted);
        assert!(parse("\na=C:\\users").is_err_and(|it| it.line == 2));
    }
}
