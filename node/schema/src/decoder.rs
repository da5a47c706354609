//! Decodes the keys and values of one fetch, which may have many schemas.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::job::{Runner, Style};
use crate::schema::Schema;
use crate::wire::{Framed, SchemaId};

/// The most JSON from one call. A few bytes may stand for megabytes.
const OUTPUT_BYTES_MAX: usize = 32 << 20;
/// Beyond so much JSON the records fail, because a search from the newest one cannot stop within a batch.
const TOTAL_BYTES_MAX: usize = 256 << 20;

/// A schema with its id, or why the reader cannot have it.
pub type Lookup = std::result::Result<(i32, Arc<Schema>), String>;

/// The id of a key's or value's schema and its JSON, or why there is none.
pub type Decoded = std::result::Result<(i32, Vec<u8>), String>;

/// A record's key and value. One that names no schema is `None`.
pub type Parts<T> = [Option<T>; 2];

pub struct Decoder {
    style: Style,
    schemas: BTreeMap<SchemaId, Lookup>,
    /// It falls when the records' JSON is too large.
    records_max: usize,
    total_bytes: usize,
    /// A schema has failed, and may have used up the runner's time.
    has_failure: bool,
    /// The highest id that the registry has given, if that is known.
    pub max_id: Option<i32>,
}

impl Decoder {
    pub fn new(style: Style, schemas: BTreeMap<SchemaId, Lookup>) -> Decoder {
        Decoder {
            style,
            schemas,
            records_max: usize::MAX,
            total_bytes: 0,
            has_failure: false,
            max_id: None,
        }
    }

    pub fn knows(&self, id: SchemaId) -> bool {
        self.schemas.contains_key(&id)
    }

    /// Whether the registry has given this id, and the reader cannot have its schema.
    fn is_lost(&self, id: SchemaId) -> bool {
        matches!(id, SchemaId::Id(number @ 1..) if Some(number) <= self.max_id)
            && self.schemas.get(&id).is_none_or(Lookup::is_err)
    }

    /// Returns the results for the first of these parts. If the child dies, the schema fails for the whole fetch.
    fn decode_some(
        &mut self,
        runner: &mut dyn Runner,
        id: SchemaId,
        parts: &[&[u8]],
    ) -> Result<Vec<Decoded>> {
        let known = self.schemas.get(&id).cloned();
        let (number, schema) = match known.unwrap_or_else(|| Err(Error::no_schema(id).message)) {
            Ok(_) if self.total_bytes >= TOTAL_BYTES_MAX => {
                let why = format!(
                    "as JSON, the records of this fetch have more than {TOTAL_BYTES_MAX} bytes"
                );
                return Ok(vec![Err(why); parts.len()]);
            }
            Ok(found) => found,
            Err(why) => return Ok(vec![Err(why); parts.len()]),
        };
        match runner.decode(&schema, self.style, parts) {
            Ok(results) => {
                self.total_bytes += results.iter().flatten().map(Vec::len).sum::<usize>();
                let named = results.into_iter().map(|it| match it {
                    Ok(json) => Ok((number, json)),
                    Err(why) => Err(format!("schema {id}: {why}")),
                });
                Ok(named.collect())
            }
            // After a failure, the same request would run out of time again.
            Err(error) if error.code == Error::TIMEOUT && !self.has_failure => Err(error),
            Err(error) => {
                self.schemas
                    .insert(id, Err(format!("schema {id}: {error}")));
                self.has_failure = true;
                Ok(Vec::new())
            }
        }
    }

    /// Returns `None` if the JSON of several records is too large.
    fn decode_all(
        &mut self,
        runner: &mut dyn Runner,
        records: &[Parts<Framed>],
    ) -> Result<Option<Vec<Parts<Decoded>>>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (id, bytes) in records.iter().flatten().flatten() {
            groups.entry(*id).or_default().push(&bytes[..]);
        }
        let (mut results, mut bytes) = (BTreeMap::new(), 0);
        for (id, group) in groups {
            let mut done = Vec::with_capacity(group.len());
            while done.len() < group.len() {
                if bytes >= OUTPUT_BYTES_MAX && records.len() > 1 {
                    return Ok(None);
                }
                let more = self.decode_some(runner, id, &group[done.len()..])?;
                bytes += more.iter().flatten().map(|it| it.1.len()).sum::<usize>();
                done.extend(more);
            }
            results.insert(id, done.into_iter());
        }
        let mut next = |part: &Option<Framed>| {
            let (id, bytes) = part.as_ref()?;
            // A number of eight bytes, which is a usual key or value, often begins like a prefix.
            results
                .get_mut(id)?
                .next()
                .filter(|it| it.is_ok() || bytes.len() != 3 || self.is_lost(*id))
        };
        Ok(Some(
            records
                .iter()
                .map(|it| it.each_ref().map(&mut next))
                .collect(),
        ))
    }

    /// Decodes the first of these records, and at least one. It fails only if a later attempt may succeed, because a
    /// filter would otherwise miss records in silence.
    pub fn decode(
        &mut self,
        runner: &mut dyn Runner,
        records: &[Parts<Framed>],
    ) -> Result<Vec<Parts<Decoded>>> {
        loop {
            let first = &records[..records.len().min(self.records_max)];
            match self.decode_all(runner, first)? {
                Some(results) => return Ok(results),
                None => self.records_max = first.len().div_ceil(8),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job::{Converted, Job};
    use crate::schema::SchemaType;
    use crate::testing::{runner, schema};

    const ID: SchemaId = SchemaId::Id(1);

    fn decoder(text: &str) -> Decoder {
        let schema = Arc::new(schema(SchemaType::Avro, text, &[]));
        Decoder::new(Style::Plain, [(ID, Ok((1, schema)))].into())
    }

    #[test]
    fn records_with_much_json_come_in_several_calls_and_none_fails() {
        let name = "x".repeat(900_000);
        let mut decoder = decoder(&format!(
            r#"{{"type": "enum", "name": "E", "symbols": ["{name}"]}}"#
        ));
        let records = vec![[None, Some((ID, vec![0].into()))]; 64];
        let results = decoder.decode(&mut *runner(), &records).expect("decoded");
        assert_eq!(results.len(), 8);
        assert!(results.iter().all(|it| matches!(it, [None, Some(Ok(_))])));
    }

    #[test]
    fn a_runner_that_is_busy_fails_the_call_and_an_invalid_schema_its_records() {
        struct Busy;
        impl Runner for Busy {
            fn run(&mut self, _: &Job, _: &[&[u8]]) -> Result<Vec<Converted>> {
                Err(Error::timeout("busy"))
            }
        }
        let records = [[Some((ID, vec![0].into())), None]];
        assert_eq!(
            decoder("\"int\"").decode(&mut Busy, &records),
            Err(Error::timeout("busy"))
        );
        let results = decoder("\"typo\"")
            .decode(&mut *runner(), &records)
            .expect("decoded");
        assert!(matches!(&results[..], [[Some(Err(why)), None]] if why.contains("typo")));
    }
}
