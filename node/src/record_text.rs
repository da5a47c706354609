//! Records as text, written and read in the same form, so that what `consume` prints `produce` takes.

use std::io::{self, Write};

use base64::engine::general_purpose::STANDARD;
use base64::Engine;
use bytes::Bytes;
use clap::ValueEnum;
use seedlog_net::records::Record;
use serde::{Deserialize, Serialize};

/// How records stand in text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// A value in each line, whatever its encoding.
    #[default]
    Lines,
    /// An object in each line, with key, value, headers, timestamp and partition; bytes that are no UTF-8 stand
    /// as {"base64": "..."}.
    Json,
}

/// Bytes in JSON.
#[derive(Debug, Deserialize, PartialEq, Serialize)]
#[serde(
    untagged,
    expecting = "a key or a value is a string, null, or an object with base64 alone"
)]
enum Text {
    Plain(String),
    Binary { base64: String },
}

impl Text {
    fn of(bytes: &[u8]) -> Text {
        match std::str::from_utf8(bytes) {
            Ok(text) => Text::Plain(text.into()),
            Err(_) => Text::Binary {
                base64: STANDARD.encode(bytes),
            },
        }
    }

    fn bytes(self) -> Result<Bytes, String> {
        match self {
            Text::Plain(text) => Ok(text.into()),
            Text::Binary { base64 } => match STANDARD.decode(base64) {
                Ok(bytes) => Ok(bytes.into()),
                Err(error) => Err(format!("base64: {error}")),
            },
        }
    }
}

/// A record in JSON. What is left out when it is read has no key, no value, no headers, the time of now and a
/// partition that its key says.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
struct Object {
    partition: Option<i32>,
    /// Where it stood; it gets another place when it is produced.
    offset: Option<i64>,
    timestamp: Option<i64>,
    key: Option<Text>,
    value: Option<Text>,
    headers: Vec<(String, Option<Text>)>,
}

/// What follows `--key-separator`. A tab is hard to type in a shell, so `\t` stands for one, as with kcat.
pub fn separator(text: &str) -> Result<String, &'static str> {
    match text {
        "" => Err("it is one character or more"),
        _ => Ok(text.replace("\\t", "\t")),
    }
}

/// Prints records.
#[derive(Clone, Copy, Debug)]
pub struct Printer<'a> {
    /// How.
    pub format: Format,
    /// Lines begin with partition, offset, timestamp and key.
    pub meta: bool,
    /// What stands between key and value in a line; without it the key is left out.
    pub separator: Option<&'a str>,
}

impl Printer<'_> {
    /// Print one.
    ///
    /// # Errors
    /// Those of `out`.
    pub fn print(&self, out: &mut impl Write, partition: i32, record: &Record) -> io::Result<()> {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        if self.format == Format::Json {
            let headers = record.headers.iter();
            let object = Object {
                partition: Some(partition),
                offset: Some(record.offset),
                timestamp: Some(record.timestamp),
                key: key.map(Text::of),
                value: value.map(Text::of),
                headers: headers
                    .map(|(name, value)| (name.clone(), value.as_deref().map(Text::of)))
                    .collect(),
            };
            serde_json::to_writer(&mut *out, &object)?;
            return out.write_all(b"\n");
        }
        if self.meta {
            write!(
                out,
                "{partition}\t{}\t{}\t",
                record.offset, record.timestamp
            )?;
            out.write_all(key.unwrap_or_default())?;
            out.write_all(b"\t")?;
        }
        if let (Some(separator), Some(key)) = (self.separator, key) {
            out.write_all(key)?;
            out.write_all(separator.as_bytes())?;
        }
        out.write_all(value.unwrap_or_default())?;
        out.write_all(b"\n")
    }
}

/// Read an object: the record, which has a timestamp if it says one, and the partition if it says one.
///
/// # Errors
/// Says what is wrong with it.
pub fn parse(line: &[u8]) -> Result<(Record, Option<i64>, Option<i32>), String> {
    // An array would do as well for serde: its elements would be taken for the fields in their order.
    if !line.trim_ascii_start().starts_with(b"{") {
        return Err("it is no JSON object".to_string());
    }
    let object: Object = serde_json::from_slice(line).map_err(|error| error.to_string())?;
    let bytes = |text: Option<Text>| text.map(Text::bytes).transpose();
    let headers = object.headers.into_iter();
    let record = Record {
        offset: 0,
        timestamp: 0,
        key: bytes(object.key)?,
        value: bytes(object.value)?,
        headers: headers
            .map(|(name, value)| Ok((name, bytes(value)?)))
            .collect::<Result<_, String>>()?,
    };
    Ok((record, object.timestamp, object.partition))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn printed(format: Format, record: &Record) -> Vec<u8> {
        let printer = Printer {
            format,
            meta: false,
            separator: Some("::"),
        };
        let mut out = Vec::new();
        printer.print(&mut out, 3, record).expect("written");
        out
    }

    fn part() -> impl Strategy<Value = Option<Bytes>> {
        let text = any::<String>().prop_map(Bytes::from);
        let bytes = prop::collection::vec(any::<u8>(), 0..9).prop_map(Bytes::from);
        prop::option::of(prop_oneof![text, bytes])
    }

    proptest! {
        #[test]
        fn json_that_was_printed_reads_as_the_same_record(
            (key, value) in (part(), part()),
            timestamp in any::<i64>(),
            headers in prop::collection::vec((any::<String>(), part()), 0..3),
        ) {
            let record = Record { offset: 7, timestamp, key, value, headers };
            let (mut read, time, partition) = parse(&printed(Format::Json, &record)).expect("read");
            prop_assert_eq!((time, partition), (Some(timestamp), Some(3)));
            (read.offset, read.timestamp) = (7, timestamp);
            prop_assert_eq!(read, record);
        }
    }

    #[test]
    fn a_line_has_its_key_before_the_separator() {
        let mut record = Record {
            key: Some("k".into()),
            value: Some("v".into()),
            ..Record::default()
        };
        assert_eq!(printed(Format::Lines, &record), b"k::v\n");
        record.key = None;
        assert_eq!(printed(Format::Lines, &record), b"v\n");
    }

    #[test]
    fn a_tab_may_be_written_with_a_backslash() {
        assert_eq!(separator(r"\t"), Ok("\t".into()));
    }

    #[test]
    fn a_name_that_means_nothing_is_refused() {
        let refused = parse(br#"{"vlaue": "x"}"#).expect_err("unknown");
        assert!(refused.contains("vlaue"), "{refused}");
        assert!(parse(br#"{"value": {"base64": "*"}}"#).is_err());
        for line in ["[]", "[null]", " [0,7]", "7"] {
            assert!(parse(line.as_bytes()).is_err(), "{line}");
        }
    }
}
