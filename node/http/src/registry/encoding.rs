//! Encodes the keys or the values of a produce request with a schema.

use std::sync::Arc;

use bytes::Bytes;
use seedlog_core::api::AclOperation;
use seedlog_schema::error::Error;
use seedlog_schema::job::Style;
use seedlog_schema::schema::{Schema, SchemaType};
use seedlog_schema::state::{Deleted, Proposal, Version, VersionName, check_subject};
use seedlog_schema::wire::SchemaId;

use super::client::RegistryClient;
use crate::error::ApiError;
use crate::memory::{Charge, Pool};

/// How a request names its schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SchemaChoice {
    Id(i32),
    /// `None` is the latest.
    Version(Option<i32>),
    /// It is registered if it is new.
    Text(SchemaType, String),
}

pub struct RecordEncoder {
    registry: RegistryClient,
    subject: String,
    schema: Arc<Schema>,
    /// `None` for a text that is not registered yet. A request tries that once.
    version: Option<Result<Version, Error>>,
}

fn proposal(schema_type: SchemaType, text: &str) -> Proposal {
    Proposal {
        schema_type,
        text: text.into(),
        ..Proposal::default()
    }
}

impl RecordEncoder {
    /// Finds the schema. It registers nothing, because the records may not fit.
    pub async fn open(
        registry: RegistryClient,
        subject: &str,
        choice: &SchemaChoice,
    ) -> Result<RecordEncoder, ApiError> {
        let subject = check_subject(subject)?;
        let version = match choice {
            SchemaChoice::Id(id) => Some(registry.by_id(SchemaId::Id(*id), subject).await?),
            SchemaChoice::Version(number) => {
                registry.open(subject).await?;
                let name = number.map_or(Ok(VersionName::Latest), |it| it.to_string().parse())?;
                Some(registry.state().version(subject, name, Deleted::Hidden)?)
            }
            SchemaChoice::Text(schema_type, text) => {
                registry.require(AclOperation::Write, Some(subject)).await?;
                registry
                    .look_up(subject, &proposal(*schema_type, text), Deleted::Hidden)
                    .await?
            }
        };
        let schema = match (&version, choice) {
            (Some(it), _) => it.schema.clone(),
            (None, SchemaChoice::Text(schema_type, text)) => {
                Arc::new(Schema::new(*schema_type, text.clone(), Vec::new()))
            }
            (None, _) => return Err(Error::no_subject(subject).into()),
        };
        Ok(RecordEncoder {
            registry,
            subject: subject.into(),
            schema,
            version: version.map(Ok),
        })
    }

    pub fn schema_type(&self) -> SchemaType {
        self.schema.schema_type
    }

    /// Encodes each JSON text, or says why it does not fit. Defaults may make a record far larger, so it is charged.
    pub async fn encode(
        &self,
        style: Style,
        message: Option<&str>,
        texts: Vec<Bytes>,
        (pool, charge): (&Pool, &mut Charge),
    ) -> Result<Vec<Result<Vec<u8>, String>>, ApiError> {
        let (mut results, texts) = (Vec::with_capacity(texts.len()), Arc::new(texts));
        while results.len() < texts.len() {
            let (schema, message, texts, done) = (
                self.schema.clone(),
                message.map(String::from),
                texts.clone(),
                results.len(),
            );
            let job = self.registry.with_records(move |runner| {
                let rest = Vec::from_iter(texts[done..].iter().map(|it| &it[..]));
                runner.encode(&schema, style, message.as_deref(), &rest)
            });
            let more = job.await??;
            pool.take(
                charge,
                2 * more.iter().flatten().map(Vec::len).sum::<usize>(),
            )?;
            results.extend(more);
        }
        Ok(results)
    }

    /// Registers the schema if it is new, and returns its version.
    pub async fn register(&mut self) -> Result<&Version, ApiError> {
        let version = match self.version.take() {
            Some(outcome) => outcome,
            None => {
                let proposal = proposal(self.schema.schema_type, &self.schema.text);
                self.registry.register(&self.subject, &proposal).await
            }
        };
        Ok(self
            .version
            .insert(version)
            .as_ref()
            .map_err(Error::clone)?)
    }
}
