//! The work that needs a schema's format. A [`Runner`] does it: the child process, or in tests the worker itself.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::schema::{Digest, Schema, SchemaType};

/// The most bytes of one record as JSON.
pub const JSON_BYTES_MAX: usize = 8 << 20;

/// A schema with all that it refers to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Source {
    pub(crate) digest: Digest,
    pub(crate) schema_type: SchemaType,
    pub(crate) text: String,
    /// The name and the text of each. A dependency follows its own dependencies.
    pub(crate) dependencies: Vec<(String, String)>,
}

impl Source {
    fn of(schema: &Schema) -> Result<Source> {
        let mut dependencies = Vec::new();
        for (name, it) in schema.dependencies()? {
            if it.schema_type != schema.schema_type {
                let why = format!(
                    "the reference {name} is of the type {}",
                    it.schema_type.name()
                );
                return Err(Error::invalid_schema(why));
            }
            dependencies.push((name.into(), it.text.clone()));
        }
        Ok(Source {
            digest: schema.digest,
            schema_type: schema.schema_type,
            text: schema.text.clone(),
            dependencies,
        })
    }
}

/// How a record looks as JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Style {
    /// For people and filters. Avro has few union wrappers, bytes in base64 and decimals as numbers. Protobuf has the
    /// schema's field names, all defaults, and 64-bit integers as numbers.
    Plain,
    /// Avro's and Protobuf's own JSON encodings, as the REST Proxy uses them.
    Native,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Job {
    /// With `is_new`, names and defaults must be valid too.
    Parse {
        source: Source,
        is_new: bool,
    },
    Compare {
        reader: Source,
        writer: Source,
    },
    /// Returns a Protobuf schema's descriptor in base64.
    Serialize(Source),
    /// Turns each record, without its id, into JSON.
    Decode {
        source: Source,
        style: Style,
    },
    /// The reverse. `message` names a Protobuf message; the default is the first.
    Encode {
        source: Source,
        style: Style,
        message: Option<String>,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Parsed {
    /// The text to store.
    pub text: String,
    /// The hash of the normal form, with references resolved.
    pub normal: Digest,
}

/// The result for one record, or why there is none.
pub type Converted = std::result::Result<Vec<u8>, String>;

pub trait Runner {
    /// Returns a result for each of the first records: at least one, and no more once they add up to
    /// [`JSON_BYTES_MAX`]. A job without records has one result, in JSON.
    fn run(&mut self, job: &Job, records: &[&[u8]]) -> Result<Vec<Converted>>;
}

impl dyn Runner + '_ {
    fn ask<T: DeserializeOwned>(&mut self, job: &Job) -> Result<T> {
        let result = self.run(job, &[])?.pop().and_then(|it| it.ok());
        serde_json::from_slice(&result.unwrap_or_default()).map_err(Error::store)
    }

    pub fn parse(&mut self, schema: &Schema, is_new: bool) -> Result<Parsed> {
        let source = Source::of(schema)?;
        self.ask(&Job::Parse { source, is_new })
    }

    /// Lists why `reader` cannot read every record of `writer`.
    pub fn compare(&mut self, reader: &Schema, writer: &Schema) -> Result<Vec<String>> {
        let (reader, writer) = (Source::of(reader)?, Source::of(writer)?);
        self.ask(&Job::Compare { reader, writer })
    }

    pub fn serialize(&mut self, schema: &Schema) -> Result<String> {
        self.ask(&Job::Serialize(Source::of(schema)?))
    }

    /// See [`Runner::run`] for the number of results.
    pub fn decode(
        &mut self,
        schema: &Schema,
        style: Style,
        records: &[&[u8]],
    ) -> Result<Vec<Converted>> {
        let source = Source::of(schema)?;
        self.run(&Job::Decode { source, style }, records)
    }

    /// See [`Runner::run`] for the number of results.
    pub fn encode(
        &mut self,
        schema: &Schema,
        style: Style,
        message: Option<&str>,
        records: &[&[u8]],
    ) -> Result<Vec<Converted>> {
        let (source, message) = (Source::of(schema)?, message.map(Into::into));
        self.run(
            &Job::Encode {
                source,
                style,
                message,
            },
            records,
        )
    }
}
