//! Runs jobs in this process. Only the child process, tests and fuzzers may do that.

use std::collections::VecDeque;
use std::rc::Rc;

use serde::Serialize;

use crate::error::{Error, Result, shortened};
use crate::job::{Converted, JSON_BYTES_MAX, Job, Parsed, Runner, Source, Style};
use crate::schema::{Digest, SchemaType, digest};
use crate::{avro, json_schema, protobuf};

/// The cache holds so many schemas, and so many bytes of their texts. A parsed one takes many times its text.
const CACHED_MAX: usize = 32;
const CACHED_BYTES_MAX: usize = 1 << 20;
/// The most incompatibilities that one comparison reports.
const PROBLEMS_MAX: usize = 20;

enum Compiled {
    Avro(avro::Schema),
    Json(json_schema::Schema),
    Protobuf(protobuf::Schema),
}

struct Cached {
    digest: Digest,
    bytes: usize,
    schema: Rc<Compiled>,
}

#[derive(Default)]
pub struct Worker {
    /// The most recently used comes last.
    cache: VecDeque<Cached>,
}

impl Compiled {
    fn parsed(&self, source: &Source, is_new: bool) -> std::result::Result<Parsed, String> {
        let (text, normal) = match self {
            Compiled::Avro(it) if is_new && it.flaw().is_some() => {
                return Err(it.flaw().unwrap_or_default().into());
            }
            Compiled::Avro(it) => (it.stored_text(source), vec![it.normal_form()]),
            Compiled::Json(it) => (json_schema::stored_text(&source.text), it.normal_form()),
            Compiled::Protobuf(it) => (it.stored_text(source)?, it.normal_form()?),
        };
        let normal = digest([source.schema_type.name().into()].into_iter().chain(normal));
        Ok(Parsed { text, normal })
    }

    fn problems_reading(&self, writer: &Compiled) -> Vec<String> {
        match (self, writer) {
            (Compiled::Avro(reader), Compiled::Avro(writer)) => avro::compare(reader, writer),
            (Compiled::Json(reader), Compiled::Json(writer)) => {
                json_schema::compare(reader, writer)
            }
            (Compiled::Protobuf(reader), Compiled::Protobuf(writer)) => {
                protobuf::compare(reader, writer)
            }
            _ => vec!["the schemas are of different types".into()],
        }
    }

    fn decode(&self, record: &[u8], style: Style) -> Converted {
        match self {
            Compiled::Avro(it) => avro::decode(it, record, style),
            Compiled::Json(_) => json_schema::decode(record),
            Compiled::Protobuf(it) => protobuf::decode(it, record, style),
        }
    }

    fn encode(&self, json: &[u8], style: Style, message: Option<&str>) -> Converted {
        match self {
            Compiled::Protobuf(it) => protobuf::encode(it, json, message),
            _ if message.is_some() => Err("only a Protobuf schema has messages".into()),
            Compiled::Avro(it) => avro::encode(it, json, style),
            Compiled::Json(it) => it.encode(json),
        }
    }
}

fn answer(value: &impl Serialize) -> Result<Vec<Converted>> {
    Ok(vec![Ok(serde_json::to_vec(value).map_err(Error::store)?)])
}

fn convert_each(records: &[&[u8]], convert: impl Fn(&[u8]) -> Converted) -> Vec<Converted> {
    let (mut results, mut bytes) = (Vec::new(), 0);
    for record in records {
        let result = convert(record).map_err(|why| shortened(&why, 300));
        bytes += result.as_ref().map_or_else(String::len, Vec::len);
        results.push(result);
        if bytes >= JSON_BYTES_MAX {
            break;
        }
    }
    results
}

impl Worker {
    fn compile(&mut self, source: &Source) -> Result<Rc<Compiled>> {
        let known = self.cache.iter().position(|it| it.digest == source.digest);
        let entry = match known.and_then(|it| self.cache.remove(it)) {
            Some(entry) => entry,
            None => {
                let bytes = source.text.len()
                    + source
                        .dependencies
                        .iter()
                        .map(|it| it.1.len())
                        .sum::<usize>();
                let is_full = |all: &VecDeque<Cached>| {
                    all.len() >= CACHED_MAX
                        || all.iter().map(|it| it.bytes).sum::<usize>() + bytes > CACHED_BYTES_MAX
                };
                while is_full(&self.cache) && self.cache.pop_front().is_some() {}
                let schema = match source.schema_type {
                    SchemaType::Avro => avro::Schema::parse(source).map(Compiled::Avro),
                    SchemaType::Json => json_schema::Schema::parse(source).map(Compiled::Json),
                    SchemaType::Protobuf => protobuf::Schema::parse(source).map(Compiled::Protobuf),
                };
                let schema = Rc::new(schema.map_err(Error::invalid_schema)?);
                Cached {
                    digest: source.digest,
                    bytes,
                    schema,
                }
            }
        };
        let schema = entry.schema.clone();
        self.cache.push_back(entry);
        Ok(schema)
    }
}

impl Runner for Worker {
    fn run(&mut self, job: &Job, records: &[&[u8]]) -> Result<Vec<Converted>> {
        match job {
            Job::Parse { source, is_new } => answer(
                &self
                    .compile(source)?
                    .parsed(source, *is_new)
                    .map_err(Error::invalid_schema)?,
            ),
            Job::Compare { reader, writer } => {
                let mut problems = self
                    .compile(reader)?
                    .problems_reading(&*self.compile(writer)?);
                problems.truncate(PROBLEMS_MAX);
                answer(&problems)
            }
            Job::Serialize(source) => match &*self.compile(source)? {
                Compiled::Protobuf(it) => answer(&it.serialized().map_err(Error::invalid_schema)?),
                _ => answer(&source.text),
            },
            Job::Decode { source, style } => {
                let schema = self.compile(source)?;
                Ok(convert_each(records, |it| schema.decode(it, *style)))
            }
            Job::Encode {
                source,
                style,
                message,
            } => {
                let schema = self.compile(source)?;
                Ok(convert_each(records, |it| {
                    schema.encode(it, *style, message.as_deref())
                }))
            }
        }
    }
}
