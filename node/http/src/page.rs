//! Encodes fetched records as JSON, up to the limits of one response.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use seedlog_client::filter::Filter;
use serde_json::value::RawValue;

use super::error::ApiError;
use super::format::Format;
use super::json;
use super::shown::Shown;

/// The default of `max_bytes`.
pub const BYTES: usize = 1 << 20;
/// A page ends once its filter has skipped this many bytes. A small Fetch may expand to gigabytes.
const SKIPPED_BYTES_MAX: usize = 8 << 20;

/// The kind of response that contains a page of records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Framing {
    Array,
    /// Server-sent events. A record is always one line, so no record can forge an event.
    Events,
}

impl Framing {
    /// A page takes no further record once it has this many bytes of JSON. A tail resumes only after a whole page, so
    /// a slow client needs small ones.
    fn encoded_bytes_max(self) -> usize {
        match self {
            Framing::Array => 2 << 20,
            Framing::Events => 256 << 10,
        }
    }
}

/// Some records. The first one is taken whatever its size, so that no record blocks a reader.
#[derive(Clone)]
pub struct Page {
    out: Vec<u8>,
    format: Format,
    framing: Framing,
    is_for_import: bool,
    /// The bytes of keys and values, and the records, that may still be added.
    bytes_left: usize,
    records_left: usize,
    /// The page skips the records that do not match it.
    pub filter: Option<Arc<Filter>>,
    skipped_bytes: usize,
    /// The time that decoding and testing the records has taken.
    pub work: Duration,
}

/// One record as a JSON object on one line.
pub fn encode(format: Format, topic: &str, index: i32, record: &Shown) -> Vec<u8> {
    let mut page = Page::new(format, Framing::Array, 0, 0);
    page.put_record(topic, index, record);
    page.out
}

/// [`encode`] with the further fields that let `seedlog produce` restore the bytes of the key and the value.
pub fn encode_for_import(format: Format, topic: &str, index: i32, record: &Shown) -> Vec<u8> {
    let mut page = Page::new(format, Framing::Array, 0, 0);
    page.is_for_import = true;
    page.put_record(topic, index, record);
    page.out
}

/// Whether `seedlog produce` would take this JSON for something else: a string's content, no value, or base64.
fn is_notation(json: &[u8]) -> bool {
    let first_name = json
        .strip_prefix(b"{\"")
        .and_then(|it| it.split(|it| *it == b'"').next());
    // An escape may spell that name too.
    let is_base64 = first_name.is_some_and(|it| it == b"base64" || it.contains(&b'\\'));
    json == b"null" || json.starts_with(b"\"") || is_base64
}

impl Page {
    pub fn new(format: Format, framing: Framing, max_bytes: usize, max_records: usize) -> Page {
        Page {
            out: Vec::new(),
            format,
            framing,
            is_for_import: false,
            bytes_left: max_bytes,
            records_left: max_records.max(1),
            filter: None,
            skipped_bytes: 0,
            work: Duration::ZERO,
        }
    }

    /// Moves the page out, and leaves one without records.
    pub fn take(&mut self) -> Page {
        Page {
            out: std::mem::take(&mut self.out),
            filter: self.filter.clone(),
            ..*self
        }
    }

    pub fn is_empty(&self) -> bool {
        self.out.is_empty()
    }

    pub fn is_full(&self) -> bool {
        let has_no_room = self.bytes_left == 0
            || self.records_left == 0
            || self.out.len() >= self.framing.encoded_bytes_max();
        (has_no_room && !self.is_empty()) || self.skipped_bytes >= SKIPPED_BYTES_MAX
    }

    /// The number of bytes that the page can still take.
    pub fn room(&self) -> i32 {
        self.bytes_left
            .clamp(1, self.framing.encoded_bytes_max() / 2) as i32
    }

    fn put(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }

    fn put_string(&mut self, text: &str) {
        // Writing to memory cannot fail.
        let _ = serde_json::to_writer(&mut self.out, text);
    }

    fn put_base64(&mut self, bytes: Option<&[u8]>) {
        match bytes {
            Some(bytes) => ["\"", &BASE64_STANDARD.encode(bytes), "\""]
                .iter()
                .for_each(|it| self.put(it)),
            None => self.put("null"),
        }
    }

    /// Except in the format binary, bytes that do not appear as JSON come with a field that names their encoding.
    fn put_field(&mut self, name: &str, bytes: Option<&[u8]>) {
        [",\"", name, "\":"].iter().for_each(|it| self.put(it));
        let Some(bytes) =
            bytes.filter(|_| !matches!(self.format, Format::Binary | Format::BinaryDecoded))
        else {
            self.put_base64(bytes);
            if self.is_for_import && bytes.is_some() {
                self.put_encoding(name, "base64");
            }
            return;
        };
        let text = std::str::from_utf8(bytes).ok();
        let raw = text
            .filter(|_| self.format != Format::Text)
            .and_then(|it| serde_json::from_str::<&RawValue>(it).ok());
        let encoding = match (raw.and_then(|it| json::compact(it.get())), text) {
            (Some(json), text) => {
                self.out.extend_from_slice(&json);
                if self.is_for_import && (*json != *bytes || is_notation(&json)) {
                    [",\"", name, "_text\":"].iter().for_each(|it| self.put(it));
                    self.put_string(text.unwrap_or_default());
                }
                return;
            }
            // An escaped control character takes six bytes.
            (None, Some(text))
                if !text.contains(|it: char| it.is_control() && !it.is_ascii_whitespace()) =>
            {
                self.put_string(text);
                "text"
            }
            (None, _) => {
                self.put_base64(Some(bytes));
                "base64"
            }
        };
        self.put_encoding(name, encoding);
    }

    fn put_encoding(&mut self, name: &str, encoding: &str) {
        [",\"", name, "_encoding\":\"", encoding, "\""]
            .iter()
            .for_each(|it| self.put(it));
    }

    /// Adds a record. Returns false if it does not fit.
    pub fn add(&mut self, topic: &str, index: i32, shown: &Shown) -> Result<bool, ApiError> {
        let record = &shown.record;
        if !self.is_full() && !shown.passes(self.filter.as_deref(), topic, index)? {
            self.skipped_bytes += shown.stored_bytes;
            return Ok(true);
        }
        let size = record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
        if self.is_full() || (!self.is_empty() && size > self.bytes_left) {
            self.bytes_left = 0;
            return Ok(false);
        }
        (self.bytes_left, self.records_left) =
            (self.bytes_left.saturating_sub(size), self.records_left - 1);
        self.put(match (self.framing, self.is_empty()) {
            (Framing::Array, true) => "[",
            (Framing::Array, false) => ",",
            (Framing::Events, true) => "data: ",
            (Framing::Events, false) => "\n\ndata: ",
        });
        self.put_record(topic, index, shown);
        Ok(true)
    }

    /// Writes the key and the value. What was decoded is compact JSON already.
    fn put_parts(&mut self, shown: &Shown) {
        let mut errors = Vec::new();
        for (nth, (name, bytes)) in [("key", shown.record.key), ("value", shown.record.value)]
            .into_iter()
            .enumerate()
        {
            let Some(Ok(id)) = shown.schemas[nth] else {
                self.put_field(name, bytes);
                errors.extend(
                    shown.schemas[nth]
                        .and_then(Result::err)
                        .map(|why| format!("{name}: {why}")),
                );
                continue;
            };
            let json = bytes.unwrap_or_default();
            if self.format == Format::BinaryDecoded {
                self.put_field(name, shown.stored[nth]);
                [",\"", name, "_decoded\":"]
                    .iter()
                    .for_each(|it| self.put(it));
                self.put_string(&String::from_utf8_lossy(json));
            } else {
                [",\"", name, "\":"].iter().for_each(|it| self.put(it));
                self.out.extend_from_slice(json);
            }
            [",\"", name, "_schema_id\":", itoa::Buffer::new().format(id)]
                .iter()
                .for_each(|it| self.put(it));
        }
        if !errors.is_empty() {
            self.put(",\"schema_error\":");
            self.put_string(&errors.join("; "));
        }
    }

    fn put_record(&mut self, topic: &str, index: i32, shown: &Shown) {
        let record = &shown.record;
        self.put("{\"topic\":");
        self.put_string(topic);
        let numbers = [
            (",\"partition\":", index.into()),
            (",\"offset\":", record.offset),
            (",\"timestamp\":", record.timestamp),
        ];
        for (name, number) in numbers {
            self.put(name);
            self.put(itoa::Buffer::new().format(number));
        }
        self.put_parts(shown);
        for (nth, (name, value)) in record.headers.iter().enumerate() {
            self.put(if nth == 0 {
                ",\"headers\":[{\"name\":"
            } else {
                "},{\"name\":"
            });
            self.put_string(&String::from_utf8_lossy(name));
            match self.format {
                Format::Text => self.put_field("value", *value),
                _ => {
                    self.put(",\"value\":");
                    self.put_base64(*value);
                }
            }
        }
        self.put(if record.headers.is_empty() {
            "}"
        } else {
            "}]}"
        });
    }

    /// The whole array, or the events. The last event is left open, for its id.
    pub fn finish(mut self) -> Vec<u8> {
        self.put(match (self.framing, self.is_empty()) {
            (Framing::Array, true) => "[]",
            (Framing::Array, false) => "]",
            (Framing::Events, true) => "",
            (Framing::Events, false) => "\n",
        });
        self.out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_ends_when_its_filter_has_skipped_too_much() {
        let value = vec![b'x'; SKIPPED_BYTES_MAX / 2];
        let record = Shown::from(seedlog_net::records::Borrowed {
            offset: 0,
            timestamp: 0,
            key: None,
            value: Some(&value),
            headers: Vec::new(),
        });
        let mut page = Page::new(Format::Text, Framing::Events, BYTES, usize::MAX);
        page.filter = Some(Arc::new("key = a".parse().unwrap()));
        assert_eq!(
            [(); 3].map(|()| page.add("t", 0, &record).ok()),
            [true, true, false].map(Some)
        );
        assert!(page.is_empty() && page.is_full());
    }
}
