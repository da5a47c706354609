//! Reads the input or the output of an expectation: the records of a topic, or the lines that a query has printed.

use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, BufRead, BufReader, Read, Seek};
use std::sync::Arc;

use seedlog_client::routing::Client;
use seedlog_client::topics::Isolation;

use crate::error::ChaosError;
use crate::logs::Log;
use crate::scripts::Printed;
use crate::story::Field;

const LINE_BYTES_MAX: u64 = 16 << 20;
/// The most characters of a key, a value or a line that a finding quotes.
const QUOTED_CHARS: usize = 60;

/// A partition and an offset. A line is in partition 0, at its number from 0 on.
pub type Place = (i32, i64);

/// A committed record, or a line.
pub struct Entry<'a> {
    pub place: Place,
    /// A line has none.
    pub key: Option<&'a [u8]>,
    /// The part that the expectation names. A line is that part.
    pub field: Option<&'a [u8]>,
}

pub fn hash(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}

pub fn quote(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    match text.char_indices().nth(QUOTED_CHARS) {
        Some((end, _)) => format!("`{}...`", &text[..end]),
        None => format!("`{text}`"),
    }
}

#[derive(Debug)]
pub enum Side {
    Topic(Log),
    Query(String, Arc<File>),
}

fn read_lines(mut file: &File, mut visit: impl FnMut(Entry)) -> io::Result<()> {
    file.rewind()?;
    let (mut reader, mut line) = (BufReader::new(file), Vec::new());
    for number in 0.. {
        line.clear();
        match (&mut reader)
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut line)? as u64
        {
            0 => break,
            LINE_BYTES_MAX => return Err(io::Error::other("a line has 16 MiB or more")),
            _ => {}
        }
        let text = line.strip_suffix(b"\n").unwrap_or(&line);
        let text = text.strip_suffix(b"\r").unwrap_or(text);
        if !text.is_empty() {
            visit(Entry {
                place: (0, number),
                key: None,
                field: Some(text),
            });
        }
    }
    Ok(())
}

impl Side {
    pub fn open(client: &mut Client, name: &str, printed: &Printed) -> Result<Side, ChaosError> {
        Ok(match printed.get(name) {
            Some(file) => Side::Query(name.into(), file.clone()),
            None => Side::Topic(Log::open(client, name, Isolation::ReadCommitted)?),
        })
    }

    pub fn is_query(&self) -> bool {
        matches!(self, Side::Query(..))
    }

    /// The topic's name, if records of it were deleted.
    pub fn with_gaps(&self) -> Option<&str> {
        match self {
            Side::Topic(log) if log.has_gaps => Some(&log.topic),
            _ => None,
        }
    }

    /// The most entries that a read can visit.
    pub fn size(&mut self, client: &mut Client) -> Result<u64, ChaosError> {
        if let Side::Topic(log) = self {
            return Ok(log
                .bounds
                .values()
                .map(|it| it.end.abs_diff(it.start))
                .sum());
        }
        let mut count = 0;
        self.read(client, &Field::Value, |_| count += 1)
            .map(|()| count)
    }

    /// Visits the entries of one partition after another, each in its order.
    pub fn read(
        &mut self,
        client: &mut Client,
        by: &Field,
        mut visit: impl FnMut(Entry),
    ) -> Result<(), ChaosError> {
        let log = match self {
            Side::Topic(log) => log,
            Side::Query(name, file) => {
                let failed = ChaosError::io(format!("the output of the query {name}"));
                return read_lines(file, visit).map_err(failed);
            }
        };
        Ok(log.read_all(client, |index, record| {
            let field = match by {
                Field::Key => record.key,
                Field::Value => record.value,
                Field::Header(name) => {
                    let header = record.headers.iter().rfind(|it| it.0 == name.as_bytes());
                    header.and_then(|it| it.1)
                }
            };
            visit(Entry {
                place: (index, record.offset),
                key: record.key,
                field,
            })
        })?)
    }
}
