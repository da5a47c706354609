//! The text formats of records, and the printer of `seedlog consume`. `seedlog produce` accepts the same formats.

use std::io::{self, Write};

use clap::ValueEnum;
use seedlog_base::logging::escape;
use seedlog_net::records::Record;

use crate::record_json::{self, Schemas};

/// The form of records in text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// One value per line.
    #[default]
    Lines,
    /// One object per line, with key, value, headers, timestamp and partition. Bytes that are not UTF-8 are written as
    /// {"base64": "..."}. `produce` also accepts the output of `kcat -J`.
    Json,
}

/// Parses `--key-separator`. A tab is hard to type in a shell, so `\t` stands for one, as in kcat.
pub fn separator(text: &str) -> Result<String, &'static str> {
    match text {
        "" => Err("the separator must not be empty"),
        _ => Ok(text.replace("\\t", "\t")),
    }
}

/// Prints records.
#[derive(Clone, Copy, Debug)]
pub struct Printer<'a> {
    /// Lines or JSON.
    pub format: Format,
    /// The topic, if the records are of several. JSON and the columns of `meta` then name it.
    pub topic: Option<&'a str>,
    /// Lines begin with partition, offset, timestamp and key.
    pub meta: bool,
    /// The separator between key and value. Without one, the key is omitted.
    pub separator: Option<&'a str>,
    /// A terminal gets keys and values escaped. A pipe gets their bytes.
    pub is_terminal: bool,
}

impl Printer<'_> {
    /// Prints one record.
    pub fn print(&self, out: &mut impl Write, partition: i32, record: &Record) -> io::Result<()> {
        self.print_decoded(out, partition, record, &Schemas::default())
    }

    /// Prints a record whose key or value may be decoded JSON.
    pub fn print_decoded(
        &self,
        out: &mut impl Write,
        partition: i32,
        record: &Record,
        schemas: &Schemas,
    ) -> io::Result<()> {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        if self.format == Format::Json {
            let line = record_json::decoded_line(
                self.topic,
                partition,
                &record_json::borrowed(record),
                schemas,
            );
            return writeln!(
                out,
                "{}",
                if self.is_terminal {
                    escape::json(&line)
                } else {
                    line
                }
            );
        }
        if self.meta {
            if let Some(topic) = self.topic {
                write!(out, "{topic}\t")?;
            }
            write!(
                out,
                "{partition}\t{}\t{}\t",
                record.offset, record.timestamp
            )?;
            self.write(out, key.unwrap_or_default())?;
            out.write_all(b"\t")?;
        }
        if let (Some(separator), Some(key)) = (self.separator, key) {
            self.write(out, key)?;
            out.write_all(separator.as_bytes())?;
        }
        self.write(out, value.unwrap_or_default())?;
        out.write_all(b"\n")
    }

    fn write(&self, out: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
        if self.is_terminal {
            out.write_all(escape::bytes(bytes).as_bytes())
        } else {
            out.write_all(bytes)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(format: Format, record: &Record) -> Vec<u8> {
        let printer = Printer {
            format,
            topic: None,
            meta: false,
            separator: Some("::"),
            is_terminal: false,
        };
        let mut out = Vec::new();
        printer.print(&mut out, 3, record).expect("written");
        out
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
}
