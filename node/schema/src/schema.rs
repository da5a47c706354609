//! A schema with its references, and the hashes that identify it.

use std::collections::BTreeSet;
use std::fmt::{self, Display};
use std::str::FromStr;
use std::sync::{Arc, OnceLock};

use md5::Md5;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::error::{Error, Result};

/// The most references of a schema, with those of its references.
const REFERENCES_MAX: usize = 100;
/// The most bytes of a schema and all that it refers to.
const TEXT_BYTES_MAX: usize = 4 << 20;

pub type Digest = [u8; 32];

/// Hashes a list of parts, so that no other list gives the same bytes.
pub(crate) fn digest<T: AsRef<[u8]>>(parts: impl IntoIterator<Item = T>) -> Digest {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.as_ref().len() as u64).to_be_bytes());
        hash.update(part);
    }
    hash.finalize().into()
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE", try_from = "String")]
pub enum SchemaType {
    #[default]
    Avro,
    Json,
    Protobuf,
}

impl SchemaType {
    pub const ALL: [SchemaType; 3] = [SchemaType::Avro, SchemaType::Json, SchemaType::Protobuf];

    pub fn name(self) -> &'static str {
        match self {
            SchemaType::Avro => "AVRO",
            SchemaType::Json => "JSON",
            SchemaType::Protobuf => "PROTOBUF",
        }
    }
}

impl FromStr for SchemaType {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<SchemaType, String> {
        let mut all = SchemaType::ALL.into_iter();
        all.find(|it| it.name().eq_ignore_ascii_case(text))
            .ok_or_else(|| format!("the schema type {text:?} is not AVRO, JSON or PROTOBUF"))
    }
}

impl TryFrom<String> for SchemaType {
    type Error = String;

    fn try_from(text: String) -> std::result::Result<SchemaType, String> {
        text.parse()
    }
}

/// Says under which name a schema uses a version of a subject.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reference {
    /// A type's full name in Avro, an import's path in Protobuf, and a URL in JSON Schema.
    pub name: String,
    pub subject: String,
    pub version: i32,
}

/// The other identifier of a schema, which a record's header can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Guid(pub u128);

impl Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", self.0);
        let groups = [0..8, 8..12, 12..16, 16..20, 20..32].map(|it| &hex[it]);
        f.write_str(&groups.join("-"))
    }
}

impl FromStr for Guid {
    type Err = &'static str;

    fn from_str(text: &str) -> std::result::Result<Guid, Self::Err> {
        let guid = u128::from_str_radix(&text.replace('-', ""), 16).map(Guid);
        let guid = guid
            .ok()
            .filter(|it| it.to_string().eq_ignore_ascii_case(text));
        guid.ok_or("this is no GUID")
    }
}

impl From<Guid> for String {
    fn from(guid: Guid) -> String {
        guid.to_string()
    }
}

impl TryFrom<String> for Guid {
    type Error = &'static str;

    fn try_from(text: String) -> std::result::Result<Guid, Self::Error> {
        text.parse()
    }
}

/// A schema that holds the schemas that it refers to, so its meaning cannot change. It may be invalid.
#[derive(Debug)]
pub struct Schema {
    pub schema_type: SchemaType,
    pub text: String,
    pub references: Vec<Reference>,
    /// One for each reference.
    referenced: Vec<Arc<Schema>>,
    /// It covers all of the above.
    pub digest: Digest,
    /// The hash of the normal form, once it is known. An invalid schema has none.
    pub(crate) normal: OnceLock<Option<Digest>>,
    /// A Protobuf schema's descriptor, once it is known. Deserializers then do not wait for the child process.
    pub serialized: OnceLock<String>,
}

impl Schema {
    pub fn new(
        schema_type: SchemaType,
        text: String,
        uses: Vec<(Reference, Arc<Schema>)>,
    ) -> Schema {
        let of_uses = Vec::from_iter(uses.iter().map(|(it, schema)| {
            let version = it.version.to_be_bytes();
            digest([
                it.name.as_bytes(),
                it.subject.as_bytes(),
                &version,
                &schema.digest,
            ])
        }));
        let parts = [
            schema_type.name().as_bytes(),
            text.as_bytes(),
            of_uses.as_flattened(),
        ];
        let (references, referenced) = uses.into_iter().unzip();
        Schema {
            digest: digest(parts),
            schema_type,
            text,
            references,
            referenced,
            normal: OnceLock::new(),
            serialized: OnceLock::new(),
        }
    }

    /// The same type and references with another text.
    pub(crate) fn with_text(&self, text: String) -> Schema {
        let uses = self
            .references
            .iter()
            .cloned()
            .zip(self.referenced.iter().cloned());
        Schema::new(self.schema_type, text, uses.collect())
    }

    /// The GUID as Confluent derives it. If another schema has that one, the next `attempt` gives a different one.
    pub(crate) fn guid(&self, attempt: u32) -> Guid {
        let mut hash = Md5::new_with_prefix(&self.text);
        for it in &self.references {
            hash.update(&it.name);
            hash.update(&it.subject);
            hash.update(it.version.to_be_bytes());
        }
        if attempt > 0 {
            hash.update(self.digest);
            hash.update(attempt.to_be_bytes());
        }
        Guid(u128::from_be_bytes(hash.finalize().into()))
    }

    /// Lists all that the schema refers to, also indirectly, with their names. Each follows its own references.
    pub(crate) fn dependencies(&self) -> Result<Vec<(&str, &Schema)>> {
        let mut all = Vec::new();
        self.add_dependencies(&mut BTreeSet::new(), &mut all)?;
        let bytes: usize = all.iter().map(|it| it.1.text.len()).sum();
        if self.text.len() + bytes > TEXT_BYTES_MAX {
            let why = format!("with its references it has more than {TEXT_BYTES_MAX} bytes");
            return Err(Error::too_large(why));
        }
        Ok(all)
    }

    fn add_dependencies<'a>(
        &'a self,
        seen: &mut BTreeSet<(&'a str, &'a Digest)>,
        all: &mut Vec<(&'a str, &'a Schema)>,
    ) -> Result<()> {
        for (Reference { name, .. }, schema) in self.references.iter().zip(&self.referenced) {
            if !seen.insert((name, &schema.digest)) {
                continue;
            }
            if seen.len() > REFERENCES_MAX {
                let why =
                    format!("it has more than {REFERENCES_MAX} direct and indirect references");
                return Err(Error::too_large(why));
            }
            schema.add_dependencies(seen, all)?;
            all.push((name, schema));
        }
        Ok(())
    }
}

impl PartialEq for Schema {
    fn eq(&self, other: &Schema) -> bool {
        self.digest == other.digest
    }
}
