//! Reads JSON from clients within bounds, and copies JSON values without changing their numbers.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::error::ApiError;

const DEPTH_MAX: usize = 64;
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The advice for a body with several objects.
pub const SEVERAL_OBJECTS: &str =
    "only /v3/clusters/CLUSTER/topics/TOPIC/records takes several objects in a row";

/// Parses a body, which must be an object.
pub fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, ApiError> {
    let text = std::str::from_utf8(body)
        .map_err(|it| ApiError::new(400, format!("the body is not UTF-8: {it}")))?;
    let mut parser = serde_json::Deserializer::from_str(text);
    let Object(value) = Object::deserialize(&mut parser).map_err(|error| {
        if error.is_data() {
            ApiError::invalid(in_json_terms(&error.to_string()))
        } else {
            ApiError::new(400, format!("the body is not JSON: {error}"))
        }
    })?;
    parser.end().map_err(|it| {
        ApiError::new(
            400,
            format!(
                "the body goes on after its object, at line {} column {}; {SEVERAL_OBJECTS}",
                it.line(),
                it.column()
            ),
        )
    })?;
    Ok(value)
}

/// Replaces the words of serde's data model at the start of its message.
fn in_json_terms(message: &str) -> String {
    let terms = [
        ("invalid type: sequence", "found an array"),
        ("invalid type: map", "found an object"),
        ("invalid type:", "found"),
        ("unknown variant", "unknown value"),
    ];
    let replaced = terms
        .iter()
        .find_map(|(theirs, ours)| Some(format!("{ours}{}", message.strip_prefix(theirs)?)));
    replaced.unwrap_or_else(|| message.into())
}

/// A struct in the form of an object. serde would also take an array of its fields.
pub struct Object<T>(pub T);

struct ObjectVisitor<T>(PhantomData<T>);

impl<'a, T: Deserialize<'a>> Visitor<'a> for ObjectVisitor<T> {
    type Value = Object<T>;

    fn expecting(&self, out: &mut fmt::Formatter) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, map: A) -> Result<Object<T>, A::Error> {
        T::deserialize(MapAccessDeserializer::new(map)).map(Object)
    }
}

impl<'a, T: Deserialize<'a>> Deserialize<'a> for Object<T> {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(ObjectVisitor(PhantomData))
    }
}

/// An array of at most `MAX` items. An item takes far more memory than its text, so the parser stops at the limit.
pub struct List<T, const MAX: usize>(pub Vec<T>);

impl<T, const MAX: usize> Default for List<T, MAX> {
    fn default() -> Self {
        List(Vec::new())
    }
}

impl<'a, T: Deserialize<'a>, const MAX: usize> Visitor<'a> for List<T, MAX> {
    type Value = Self;

    fn expecting(&self, out: &mut fmt::Formatter) -> fmt::Result {
        out.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut items: A) -> Result<Self, A::Error> {
        while let Some(item) = items.next_element()? {
            if self.0.len() == MAX {
                return Err(A::Error::custom(format!(
                    "an array has more than {MAX} items"
                )));
            }
            self.0.push(item);
        }
        Ok(self)
    }
}

impl<'a, T: Deserialize<'a>, const MAX: usize> Deserialize<'a> for List<T, MAX> {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_seq(List::default())
    }
}

/// An object with keys that the client chooses. serde would take the last value of a repeated key.
pub struct Map<K, V>(pub BTreeMap<K, V>);

impl<'a, K: Deserialize<'a> + Ord, V: Deserialize<'a>> Visitor<'a> for Map<K, V> {
    type Value = Self;

    fn expecting(&self, out: &mut fmt::Formatter) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut entries: A) -> Result<Self, A::Error> {
        while let Some((key, value)) = entries.next_entry()? {
            if self.0.insert(key, value).is_some() {
                return Err(A::Error::custom("a key is given twice"));
            }
        }
        Ok(self)
    }
}

impl<'a, K: Deserialize<'a> + Ord, V: Deserialize<'a>> Deserialize<'a> for Map<K, V> {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Map(BTreeMap::new()))
    }
}

/// The text of a value that must be a string. `what` names it in an error.
pub fn string<'a>(raw: &'a RawValue, what: &str) -> Result<Cow<'a, str>, ApiError> {
    let unescaped = || serde_json::from_str::<String>(raw.get()).map(Cow::Owned);
    let text = serde_json::from_str::<&str>(raw.get())
        .map(Cow::Borrowed)
        .or_else(|_| unescaped());
    text.map_err(|_| ApiError::invalid(format!("{what} must be a string")))
}

/// Decodes standard base64, with or without padding. `what` names the field in an error.
pub fn base64(text: &str, what: &str) -> Result<Bytes, ApiError> {
    let decoded = BASE64.decode(text).map(Bytes::from);
    decoded.map_err(|it| ApiError::invalid(format!("{what} is not base64: {it}")))
}

/// Follows the strings and brackets of a JSON text.
#[derive(Default)]
pub struct Scanner {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Scanner {
    /// Takes the next byte, and returns whether it is white space between tokens.
    #[inline(always)]
    fn take(&mut self, byte: u8) -> bool {
        match (self.is_in_string, byte) {
            (true, _) if self.is_escaped => self.is_escaped = false,
            (true, b'\\') => self.is_escaped = true,
            (_, b'"') => self.is_in_string = !self.is_in_string,
            (false, b'{' | b'[') => self.depth += 1,
            (false, b'}' | b']') => self.depth = self.depth.saturating_sub(1),
            (false, b' ' | b'\t' | b'\n' | b'\r') => return true,
            _ => {}
        }
        false
    }

    /// The number of these next bytes that lie within a string, and need not be taken.
    #[inline(always)]
    fn skippable(&self, bytes: &[u8]) -> usize {
        if self.is_in_string && !self.is_escaped {
            memchr::memchr2(b'"', b'\\', bytes).unwrap_or(bytes.len())
        } else {
            0
        }
    }

    /// Takes the next bytes of a stream of objects, up to the end of one. Returns their number if an object has ended.
    pub fn end_of_object(&mut self, bytes: &[u8]) -> Option<usize> {
        let last = bytes
            .iter()
            .position(|it| !self.take(*it) && self.depth == 0);
        last.map(|it| it + 1)
    }
}

/// Whether a text has no white space at all, and too few brackets to nest deeply. This is several times faster than the
/// [`Scanner`], which the text then skips.
fn is_plainly_compact(text: &[u8]) -> bool {
    let mut brackets = 0;
    text.chunks(128).all(|chunk| {
        let opening = chunk.iter().map(|it| u8::from(matches!(it, b'{' | b'[')));
        brackets += usize::from(opening.fold(0, u8::wrapping_add));
        brackets <= DEPTH_MAX && chunk.iter().copied().fold(u8::MAX, u8::min) > b' '
    })
}

/// Removes the white space between the tokens of valid JSON. Returns `None` if it is nested too deeply.
pub fn compact(text: &str) -> Option<Cow<'_, [u8]>> {
    let text = text.as_bytes();
    if !matches!(text.first(), Some(b'{' | b'[')) || is_plainly_compact(text) {
        return Some(text.into());
    }
    let (mut scanner, mut has_space, mut rest) = (Scanner::default(), false, text);
    while let [byte, next @ ..] = rest {
        has_space |= scanner.take(*byte);
        rest = &next[scanner.skippable(next)..];
        if scanner.depth > DEPTH_MAX {
            return None;
        }
    }
    Some(if has_space {
        text.iter()
            .copied()
            .filter(|it| !scanner.take(*it))
            .collect()
    } else {
        text.into()
    })
}

/// The bytes to store for a JSON value that is a part of `body`.
pub fn stored(body: &Bytes, text: &str) -> Result<Bytes, ApiError> {
    match compact(text) {
        Some(Cow::Borrowed(bytes)) => Ok(body.slice_ref(bytes)),
        Some(Cow::Owned(bytes)) => Ok(bytes.into()),
        None => Err(ApiError::invalid(format!(
            "a key or value is nested more than {DEPTH_MAX} levels deep"
        ))),
    }
}

/// The bytes to store for a JSON key. `is_verbatim` is the listener's option `verbatim-keys`.
pub fn key(json: Bytes, is_verbatim: bool) -> Bytes {
    if is_verbatim {
        json
    } else {
        with_fewest_escapes(json)
    }
}

/// Rewrites the strings of valid JSON with only the escapes that JSON requires. Encoders differ in the others, and equal
/// keys must reach one partition.
fn with_fewest_escapes(json: Bytes) -> Bytes {
    if !json.contains(&b'\\') {
        return json;
    }
    let mut out = Vec::with_capacity(json.len());
    let mut scanner = Scanner::default();
    // Each piece is a whole string, or one byte outside the strings.
    for piece in json.split_inclusive(|it| {
        scanner.take(*it);
        !scanner.is_in_string
    }) {
        // A string with half a surrogate pair has no other spelling in UTF-8, and stays as it is.
        match piece
            .contains(&b'\\')
            .then(|| serde_json::from_slice::<String>(piece))
        {
            Some(Ok(text)) => serde_json::to_writer(&mut out, &text).expect("it writes to memory"),
            _ => out.extend_from_slice(piece),
        }
    }
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_space_between_tokens_goes() {
        let text = "{ \"a b\\\" \\\\\" :\n[ 1.50, 123456789012345678901234567890 ] }";
        let wanted = "{\"a b\\\" \\\\\":[1.50,123456789012345678901234567890]}";
        assert_eq!(compact(text).as_deref(), Some(wanted.as_bytes()));
        let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
        assert!(compact(&nested(DEPTH_MAX)).is_some() && compact(&nested(DEPTH_MAX + 1)).is_none());
    }

    #[test]
    fn space_is_found_after_escapes() {
        for string in [r#""\\""#, r#""\"""#, r#""\n""#, r#""a\\\"b""#, r#""""#] {
            let (text, wanted) = (format!("[{string}, 1]"), format!("[{string},1]"));
            assert_eq!(compact(&text).as_deref(), Some(wanted.as_bytes()));
        }
    }

    #[test]
    fn only_the_escapes_of_strings_change() {
        for (sent, stored) in [
            (r#""Zo\u00EB \u0026 \/ \ud83e\udd80""#, r#""Zoë & / 🦀""#),
            (
                r#"{"\u007a":1.50,"a":["\\",1E3,"\u0022\u000a\u001F"]}"#,
                r#"{"z":1.50,"a":["\\",1E3,"\"\n\u001f"]}"#,
            ),
            (r#"["\\u00eb","\ud83e",""]"#, r#"["\\u00eb","\ud83e",""]"#),
        ] {
            assert_eq!(with_fewest_escapes(sent.into()), stored);
        }
    }

    #[test]
    fn an_object_may_end_in_a_later_piece() {
        let mut scanner = Scanner::default();
        assert_eq!(scanner.end_of_object(b"\n{\"a\":\"}\\"), None);
        assert_eq!(scanner.end_of_object(b"\"\"} {}"), Some(3));
    }
}
