//! A record as filters test it and as responses show it.

use seedlog_client::filter::{Filter, SKIP_ADVICE, Untestable};
use seedlog_net::records::Borrowed;
use seedlog_schema::decoder::Decoded;

use crate::error::ApiError;

pub struct Shown<'a> {
    /// A key or value that was decoded is its JSON here.
    pub record: Borrowed<'a>,
    /// For the key and the value: the id of the schema, or why it could not be decoded. `None` if it names no schema.
    pub schemas: [Option<Result<i32, &'a str>>; 2],
    /// The key and the value as the log has them.
    pub stored: [Option<&'a [u8]>; 2],
    /// See [`record_bytes`].
    pub stored_bytes: usize,
}

/// The size of a record's key, value and headers. Each field has at least one byte for its length.
pub fn record_bytes(record: &Borrowed) -> usize {
    let headers = record.headers.iter();
    let headers = headers.flat_map(|(name, value)| [Some(*name), *value]);
    let fields = [record.key, record.value].into_iter().chain(headers);
    fields.map(|it| 1 + it.map_or(0, <[u8]>::len)).sum()
}

impl<'a> From<Borrowed<'a>> for Shown<'a> {
    fn from(record: Borrowed<'a>) -> Shown<'a> {
        Shown {
            stored: [record.key, record.value],
            stored_bytes: record_bytes(&record),
            record,
            schemas: [None; 2],
        }
    }
}

impl<'a> Shown<'a> {
    /// Whether this record of a partition passes the filter, if there is one. Fails if the filter cannot tell.
    pub fn passes(
        &self,
        filter: Option<&Filter>,
        topic: &str,
        index: i32,
    ) -> Result<bool, ApiError> {
        let verdict = filter.map_or(Ok(true), |it| it.matches(&self.record));
        verdict.map_err(|why| {
            let schema_error = self.schemas.iter().flatten().find_map(|it| it.err());
            let advice = match (&why, schema_error) {
                (Untestable::Undecoded(_), None) => {
                    "format=decoded reads it if it has a schema".into()
                }
                (Untestable::Undecoded(_), Some(error)) => format!("{error}; {SKIP_ADVICE}"),
                (Untestable::Incomparable(_), _) => SKIP_ADVICE.into(),
            };
            let offset = self.record.offset;
            ApiError::invalid(format!(
                "filter: cannot test {topic}/{index} at offset {offset}: {why}; {advice}"
            ))
        })
    }

    pub fn decoded(stored: &Borrowed<'a>, parts: &'a [Option<Decoded>; 2]) -> Shown<'a> {
        let [key, value] = parts
            .each_ref()
            .map(|it| Some(&it.as_ref()?.as_ref().ok()?.1[..]));
        Shown {
            record: Borrowed {
                key: key.or(stored.key),
                value: value.or(stored.value),
                headers: stored.headers.clone(),
                ..*stored
            },
            schemas: parts
                .each_ref()
                .map(|it| Some(it.as_ref()?.as_ref().map(|it| it.0).map_err(String::as_str))),
            stored: [stored.key, stored.value],
            stored_bytes: record_bytes(stored),
        }
    }
}
