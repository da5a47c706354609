//! Finds a text in a record's key, value and headers. Case does not count, and neither do JSON's escapes and spacing.

use std::borrow::Cow;

use seedlog_net::records::Borrowed;

const PUNCTUATION: [char; 6] = ['{', '}', '[', ']', ':', ','];

#[derive(Clone, Debug)]
pub struct Text {
    lower: String,
    /// The text without spaces around punctuation, if it has punctuation.
    compact: Option<String>,
}

/// Like `String::from_utf8_lossy`, with `from_utf8`'s fast path for ASCII.
pub fn lossy(bytes: &[u8]) -> Cow<'_, str> {
    std::str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed)
}

/// `str::to_lowercase` would spell a final sigma differently in the text and in the record.
fn lowercase(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let lower = text.chars().flat_map(char::to_lowercase);
    lower.map(|it| if it == 'ς' { 'σ' } else { it }).collect()
}

fn compact(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for piece in text.split_inclusive(PUNCTUATION) {
        let word = piece.strip_suffix(PUNCTUATION).unwrap_or(piece);
        out += word.trim_ascii();
        out += &piece[word.len()..];
    }
    out
}

/// Decodes the escape at the start of `text`. Returns it with its length.
fn escape(text: &str) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix("\\u")?;
        u16::from_str_radix(digits, 16).ok()
    };
    let char = match text.as_bytes().get(1)? {
        b'u' => {
            let units = [unit(0), unit(6)].into_iter().map_while(|it| it);
            let char = char::decode_utf16(units).next()?.ok()?;
            return Some((char, 6 * char.len_utf16()));
        }
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        plain @ (b'"' | b'/' | b'\\') => char::from(*plain),
        _ => return None,
    };
    Some((char, 2))
}

fn unescaped(mut rest: &str) -> String {
    let mut out = String::with_capacity(rest.len());
    while let Some(at) = rest.find('\\') {
        let (char, length) = escape(&rest[at..]).unwrap_or(('\\', 1));
        out += &rest[..at];
        out.push(char);
        rest = &rest[at + length..];
    }
    out + rest
}

impl Text {
    pub fn new(text: &str) -> Text {
        let lower = lowercase(text);
        let compact = lower.contains(PUNCTUATION).then(|| compact(&lower));
        Text { lower, compact }
    }

    fn is_in_plain(&self, text: &str) -> bool {
        let text = lowercase(text);
        let has_compact = |wanted: &String| compact(&text).contains(wanted);
        text.contains(&self.lower) || self.compact.as_ref().is_some_and(has_compact)
    }

    /// Also finds the strings within binary formats, such as Avro.
    pub fn is_in(&self, bytes: &[u8]) -> bool {
        let text = lossy(bytes);
        self.is_in_plain(&text) || (bytes.contains(&b'\\') && self.is_in_plain(&unescaped(&text)))
    }

    pub fn is_in_record(&self, record: &Borrowed) -> bool {
        let headers = record.headers.iter();
        let headers = headers.flat_map(|(name, value)| [Some(*name), *value]);
        let fields = [record.value, record.key].into_iter().chain(headers);
        fields.flatten().any(|it| self.is_in(it))
    }
}
