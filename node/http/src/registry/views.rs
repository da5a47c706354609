//! The bodies of the registry's requests and responses.

use seedlog_schema::error::{Error, Result};
use seedlog_schema::schema::{Guid, Reference, SchemaType};
use seedlog_schema::state::{Config, Level, Proposal, Version, check_subject};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::json::{List, Map, Object};

const REFERENCE_NAME_BYTES_MAX: usize = 1_024;
/// The most bytes of a list of schemas. Many versions may share one large schema.
const LIST_BYTES_MAX: usize = 32 << 20;

/// Clients send further fields, and Confluent ignores those that it does not know.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SchemaBody {
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<List<Object<Reference>, 100>>,
    id: Option<i32>,
    version: Option<i32>,
    metadata: Option<Box<RawValue>>,
    rule_set: Option<Box<RawValue>>,
    schema_tags_to_add: Option<Box<RawValue>>,
}

/// Whether a value holds nothing but nulls and empty containers, as clients send for a feature that they do not use.
fn is_empty(json: &RawValue) -> bool {
    fn is_hollow(value: &Value) -> bool {
        match value {
            Value::Array(items) => items.is_empty(),
            Value::Object(fields) => fields.values().all(is_hollow),
            other => other.is_null() || other == "",
        }
    }
    json.get().len() < 1_000 && serde_json::from_str(json.get()).is_ok_and(|it| is_hollow(&it))
}

/// To drop an encryption rule in silence would be worse than to refuse it.
fn refuse(name: &str, json: Option<&RawValue>) -> Result<()> {
    let code = if name.to_lowercase().contains("ruleset") {
        Error::INVALID_RULE_SET
    } else {
        422
    };
    match json {
        Some(it) if !is_empty(it) => Err(Error::new(
            code,
            format!("Seedlog's registry does not support {name}"),
        )),
        _ => Ok(()),
    }
}

impl SchemaBody {
    pub fn into_proposal(self) -> Result<Proposal> {
        refuse("ruleSet", self.rule_set.as_deref())?;
        refuse("metadata", self.metadata.as_deref())?;
        refuse("schemaTagsToAdd", self.schema_tags_to_add.as_deref())?;
        let schema_type = self
            .schema_type
            .filter(|it| !it.is_empty())
            .map(|it| it.parse());
        let plain = |Object(it): Object<Reference>| {
            if it.name.len() > REFERENCE_NAME_BYTES_MAX {
                return Err(Error::too_large(format!(
                    "a reference's name has more than {REFERENCE_NAME_BYTES_MAX} bytes"
                )));
            }
            Ok(Reference {
                subject: check_subject(&it.subject)?.into(),
                ..it
            })
        };
        Ok(Proposal {
            schema_type: schema_type
                .transpose()
                .map_err(Error::invalid_schema)?
                .unwrap_or_default(),
            text: self.schema.unwrap_or_default(),
            references: self
                .references
                .unwrap_or_default()
                .0
                .into_iter()
                .map(plain)
                .collect::<Result<_>>()?,
            id: self.id.filter(|it| *it >= 0),
            version: self.version,
        })
    }
}

pub type ConfigBody = Map<String, Box<RawValue>>;

pub fn config_of(Map(fields): &ConfigBody) -> Result<Config> {
    let mut config = Config::default();
    for (name, json) in fields.iter().filter(|it| !is_empty(it.1)) {
        match &name[..] {
            "compatibility" | "compatibilityLevel" => {
                config.compatibility = Some(json.get().trim_matches('"').parse()?)
            }
            "normalize" => {
                let flag = serde_json::from_str(json.get())
                    .map_err(|_| Error::new(422, "normalize must be true or false"));
                config.normalize = Some(flag?);
            }
            _ if json.get() == "false" => {}
            _ => refuse(name, Some(json))?,
        }
    }
    Ok(config)
}

/// A config as GET and DELETE return it. PUT has another name for the level.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ConfigView {
    #[serde(skip_serializing_if = "Option::is_none")]
    compatibility_level: Option<Level>,
    #[serde(skip_serializing_if = "Option::is_none")]
    normalize: Option<bool>,
}

impl From<Config> for ConfigView {
    fn from(it: Config) -> ConfigView {
        ConfigView {
            compatibility_level: it.compatibility,
            normalize: it.normalize,
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct VersionView<'a> {
    subject: &'a str,
    version: i32,
    id: i32,
    guid: Guid,
    schema_type: SchemaType,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    references: &'a [Reference],
    schema: &'a str,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    deleted: bool,
}

impl<'a> VersionView<'a> {
    /// `text` is the schema in the format that the client wants.
    pub fn new(it: &'a Version, text: &'a str) -> VersionView<'a> {
        VersionView {
            subject: &it.subject,
            version: it.version,
            id: it.id,
            guid: it.guid,
            schema_type: it.schema.schema_type,
            references: &it.schema.references,
            schema: text,
            deleted: it.is_deleted,
        }
    }
}

/// Encodes versions as an array.
pub fn list_of(versions: &[Version]) -> Result<Vec<u8>> {
    let mut out = vec![b'['];
    for it in versions {
        if out.len() > LIST_BYTES_MAX {
            return Err(Error::new(
                422,
                "the schemas do not fit one response; use offset and limit",
            ));
        }
        serde_json::to_writer(&mut out, &VersionView::new(it, &it.schema.text))
            .map_err(Error::store)?;
        out.push(b',');
    }
    out.pop_if(|it| *it == b',');
    out.push(b']');
    Ok(out)
}
