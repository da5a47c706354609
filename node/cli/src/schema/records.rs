//! Decodes the records of `consume`, and encodes those of `produce`. A child process parses them, as in the broker.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use seedlog_base::logging::writer::report_error;
use seedlog_net::records::Record;
use seedlog_schema::decoder::{Decoder, Lookup};
use seedlog_schema::error::Error;
use seedlog_schema::job::{Runner, Style};
use seedlog_schema::process::Process;
use seedlog_schema::schema::Schema;
use seedlog_schema::wire::{HEADERS, SchemaId, frame, unframe};
use serde_json::Value;

use super::client::{Registry, SchemaBody, Version, found};
use crate::error::CommandError;
use crate::record_json::{Parsed, SchemaOfLine, Schemas, borrowed, check_saved};

const PARTS: [&str; 2] = ["key", "value"];
/// The most versions that are fetched for one schema. Another registry may have references that go in a circle.
const FETCHED_MAX: usize = 200;
/// Bytes that only look like a prefix may name any number of ids.
const CACHED_MAX: usize = 10_000;
const DECODED_AT_ONCE: usize = 500;

/// Fetches all that a schema refers to.
fn resolved(
    registry: &mut Registry,
    body: SchemaBody,
    fetched: &mut BTreeMap<(String, i32), Option<Arc<Schema>>>,
) -> Result<Arc<Schema>, CommandError> {
    let mut uses = Vec::new();
    for it in body.references {
        let key = (it.subject.clone(), it.version);
        if !fetched.contains_key(&key) && fetched.len() < FETCHED_MAX {
            fetched.insert(key.clone(), None);
            let body = registry.version(&it.subject, it.version, true)?.schema;
            let schema = resolved(registry, body, fetched)?;
            fetched.insert(key.clone(), Some(schema));
        }
        let schema = fetched.get(&key).cloned().flatten();
        uses.push((
            it,
            schema.ok_or_else(|| {
                Error::too_large("its references are too many, or go in a circle")
            })?,
        ));
    }
    Ok(Arc::new(Schema::new(body.schema_type, body.schema, uses)))
}

pub struct RecordDecoder {
    registry: Registry,
    process: Process,
    schemas: BTreeMap<SchemaId, Lookup>,
    /// Each cause of a failure gets one warning.
    reported: BTreeSet<String>,
}

impl RecordDecoder {
    pub fn new(registry: Registry) -> RecordDecoder {
        RecordDecoder {
            registry,
            process: Process::default(),
            schemas: BTreeMap::new(),
            reported: BTreeSet::new(),
        }
    }

    /// Fails if the registry cannot tell whether the schema exists. A filter would otherwise miss records in silence.
    fn look_up(&mut self, id: SchemaId) -> Result<Lookup, CommandError> {
        let (path, number) = match id {
            SchemaId::Id(number) => (format!("/schemas/ids/{number}"), Some(number)),
            SchemaId::Guid(guid) => (format!("/schemas/guids/{guid}"), None),
        };
        let Some(it) = found(self.registry.get::<Version>(&path))? else {
            return Ok(Err(Error::no_schema(id).message));
        };
        match resolved(&mut self.registry, it.schema, &mut BTreeMap::new()) {
            Err(CommandError::Registry(error)) if !error.code.to_string().starts_with('5') => {
                Ok(Err(format!("a reference of schema {id}: {error}")))
            }
            other => Ok(Ok((number.unwrap_or(it.id), other?))),
        }
    }

    fn decoder_for(&mut self, ids: BTreeSet<SchemaId>) -> Result<Decoder, CommandError> {
        if self.schemas.len() > CACHED_MAX {
            self.schemas.clear();
        }
        let mut needed = BTreeMap::new();
        for id in ids {
            let known = self
                .schemas
                .get(&id)
                .cloned()
                .map_or_else(|| self.look_up(id), Ok)?;
            self.schemas.insert(id, known.clone());
            needed.insert(id, known);
        }
        Ok(Decoder::new(Style::Plain, needed))
    }

    /// Replaces each key and value that names a schema by its JSON. One that cannot be decoded keeps its bytes. It takes
    /// the first of these records, and at least one.
    pub fn decode(
        &mut self,
        partition: &str,
        records: &mut [Record],
    ) -> Result<Vec<Schemas>, CommandError> {
        let views = Vec::from_iter(records.iter().take(DECODED_AT_ONCE).map(borrowed));
        let framed = Vec::from_iter(
            views
                .iter()
                .map(|it| unframe([it.key, it.value], &it.headers)),
        );
        let mut decoder =
            self.decoder_for(framed.iter().flatten().flatten().map(|it| it.0).collect())?;
        let results = decoder.decode(&mut self.process, &framed)?;
        let mut all = Vec::with_capacity(results.len());
        for (record, decoded) in records.iter_mut().zip(results) {
            let (mut ids, mut errors) = ([None; 2], Vec::new());
            for (nth, (part, result)) in [&mut record.key, &mut record.value]
                .into_iter()
                .zip(decoded)
                .enumerate()
            {
                match result {
                    Some(Ok((id, json))) => (ids[nth], *part) = (Some(id), Some(json.into())),
                    Some(Err(why)) => errors.push(format!("{}: {why}", PARTS[nth])),
                    None => {}
                }
            }
            for why in errors
                .iter()
                .filter(|it| self.reported.len() < 20 && self.reported.insert(it.to_string()))
            {
                report_error(&format!(
                    "warning: {partition} at offset {}: cannot decode the {why}",
                    record.offset
                ));
            }
            let schema_error = (!errors.is_empty()).then(|| errors.join("; "));
            all.push(Schemas {
                key_schema_id: ids[0],
                value_schema_id: ids[1],
                schema_error,
            });
        }
        Ok(all)
    }
}

#[derive(Debug)]
pub struct RecordEncoder {
    subject: String,
    latest: (i32, Arc<Schema>),
    message: Option<String>,
    process: RefCell<Process>,
    registry: RefCell<Registry>,
    /// The schemas that lines have named. One that the subject lacks stands for the latest.
    named: RefCell<BTreeMap<i32, (i32, Arc<Schema>)>>,
}

/// Returns a version's id and its schema.
fn writable(registry: &mut Registry, version: Version) -> Result<(i32, Arc<Schema>), CommandError> {
    if version.schema.rule_set.is_some() {
        return Err(CommandError::failed(format!(
            "{} has rules, such as for encryption, which Seedlog cannot apply",
            version.subject
        )));
    }
    Ok((
        version.id,
        resolved(registry, version.schema, &mut BTreeMap::new())?,
    ))
}

impl RecordEncoder {
    pub fn open(
        mut registry: Registry,
        subject: &str,
        message: Option<String>,
    ) -> Result<RecordEncoder, CommandError> {
        let latest = registry.version(subject, "latest", false)?;
        Ok(RecordEncoder {
            subject: subject.into(),
            latest: writable(&mut registry, latest)?,
            message,
            process: RefCell::default(),
            registry: RefCell::new(registry),
            named: RefCell::default(),
        })
    }

    /// A record that was decoded keeps its version, if the subject has that.
    fn schema_for(&self, id: i32) -> Result<(i32, Arc<Schema>), CommandError> {
        let (mut named, registry) = (self.named.borrow_mut(), &mut *self.registry.borrow_mut());
        if let Some(known) = named.get(&id) {
            return Ok(known.clone());
        }
        let users =
            found(registry.get::<Vec<Value>>(&format!("/schemas/ids/{id}/versions?deleted=true")))?;
        let schema = match users
            .iter()
            .flatten()
            .find(|it| it["subject"] == self.subject)
        {
            Some(it) => {
                let version = registry.version(&self.subject, &it["version"], true)?;
                writable(registry, version)?
            }
            None => self.latest.clone(),
        };
        if named.len() < CACHED_MAX {
            named.insert(id, schema.clone());
        }
        Ok(schema)
    }

    /// Replaces the JSON of a key (0) or a value (1) by its encoding. A header that names another schema goes.
    pub fn encode(&self, line: &mut Parsed, nth: usize) -> Result<(), String> {
        let (id, schema) = match line.schemas[nth] {
            SchemaOfLine::Undecoded => return Ok(()),
            SchemaOfLine::Unnamed => self.latest.clone(),
            SchemaOfLine::Id(id) => self.schema_for(id).map_err(|it| it.to_string())?,
        };
        let record = &mut line.record;
        let Some(json) = [&mut record.key, &mut record.value]
            .into_iter()
            .nth(nth)
            .and_then(Option::as_mut)
        else {
            return Ok(());
        };
        let runner: &mut dyn Runner = &mut *self.process.borrow_mut();
        let results = runner.encode(&schema, Style::Plain, self.message.as_deref(), &[json]);
        let encoded = results
            .map_err(|it| it.message)
            .and_then(|mut it| it.remove(0));
        let advice = if json.first().is_some_and(u8::is_ascii_alphabetic) {
            "; a string needs its quotes"
        } else {
            ""
        };
        let encoded = encoded.map_err(|why| match check_saved(json) {
            Err(cause) => format!("in the {}, {cause}", PARTS[nth]),
            Ok(()) => format!(
                "the {} does not fit the schema of {}: {why}{advice}",
                PARTS[nth], self.subject
            ),
        })?;
        *json = frame(id, &encoded).into();
        record.headers.retain(|it| it.0 != HEADERS[nth]);
        Ok(())
    }
}
