//! The routes of Confluent's Schema Registry API. Unknown parameters are ignored, as there.

use std::collections::BTreeSet;
use std::sync::Arc;

use hyper::header::{CONTENT_TYPE, ORIGIN};
use hyper::{Method, StatusCode};
use seedlog_core::api::AclOperation::{AlterConfigs, Delete, Describe, Write};
use seedlog_schema::error::{Error, Result};
use seedlog_schema::schema::SchemaType;
use seedlog_schema::state::{Config, Deleted, Proposal, Version, VersionName, check_subject};
use seedlog_schema::wire::SchemaId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::client::RegistryClient;
use super::path::{Part, RegistryPath};
use super::views::{ConfigView, SchemaBody, VersionView, config_of, list_of};
use crate::error::ApiError;
use crate::http_request::{HttpRequest, is_browser};
use crate::reply::{self, Reply};
use crate::topics::cluster_id;
use crate::{json, workers};

/// The API's usual 42206 means a reference here.
fn of_api(error: ApiError) -> Error {
    Error::new(
        if error.code == ApiError::INVALID {
            422
        } else {
            error.code
        },
        error.message,
    )
}

struct Handler {
    http: HttpRequest,
    registry: RegistryClient,
}

pub async fn route(
    http: HttpRequest,
    path: RegistryPath<'_>,
) -> std::result::Result<Reply, ApiError> {
    let mut handler = Handler {
        registry: http.registry()?,
        http,
    };
    handler.serve(path).await.map_err(|it| ApiError {
        message: it.message,
        ..ApiError::new(it.code, "")
    })
}

impl Handler {
    async fn serve(&mut self, path: RegistryPath<'_>) -> Result<Reply> {
        use RegistryPath::*;
        let method = self.http.head.method.clone();
        match (path, method.as_str()) {
            (Subjects, _) => self.subjects().await,
            (Subject(it), "POST") => self.look_up(check_subject(it)?).await,
            (Subject(it), _) => self.delete(check_subject(it)?, None).await,
            (Versions(it), "POST") => self.register(check_subject(it)?).await,
            (Versions(it), _) => self.versions(check_subject(it)?).await,
            (Version(it, version, _), "DELETE") => {
                self.delete(check_subject(it)?, Some(version)).await
            }
            (Version(it, version, part), _) => {
                self.version(check_subject(it)?, version, part).await
            }
            (Schemas, _) => self.schemas().await,
            (Types, _) => self.reply(&SchemaType::ALL),
            (Id(id, part), _) => {
                self.by_id(
                    SchemaId::Id(id.parse().map_err(|_| Error::no_schema(id))?),
                    part,
                )
                .await
            }
            (Guid(id, part), _) => {
                self.by_id(
                    SchemaId::Guid(id.parse().map_err(|_| Error::no_schema(id))?),
                    part,
                )
                .await
            }
            (Compatibility(it, version), _) => {
                self.compatibility(check_subject(it)?, version).await
            }
            (Config(it), _) => {
                self.config(it.map(check_subject).transpose()?, method)
                    .await
            }
            (Mode(it), _) => self.mode(it.map(check_subject).transpose()?, method).await,
            (Contexts, _) => self.reply(&["."]),
            (ServerId, _) => {
                let clusters = json!({"kafka-cluster": cluster_id(&self.http), "schema-registry-cluster": "schema-registry"});
                self.reply(&json!({"scope": {"path": [], "clusters": clusters}, "id": ""}))
            }
        }
    }

    fn parameter(&self, name: &str) -> Result<String> {
        Ok(self
            .http
            .parameter(name, "text")
            .map_err(of_api)?
            .unwrap_or_default())
    }

    /// Python's client writes `True`.
    fn flag(&self, name: &str) -> Result<bool> {
        match &self.parameter(name)?.to_ascii_lowercase()[..] {
            "true" => Ok(true),
            "false" | "" => Ok(false),
            _ => Err(Error::new(422, format!("{name} must be true or false"))),
        }
    }

    fn deleted(&self) -> Result<Deleted> {
        Ok(match (self.flag("deletedOnly")?, self.flag("deleted")?) {
            (true, _) => Deleted::Only,
            (_, true) => Deleted::Included,
            _ => Deleted::Hidden,
        })
    }

    /// Applies `offset` and `limit`.
    fn page<T>(&self, items: impl IntoIterator<Item = T>) -> Result<Vec<T>> {
        let number = |name| Ok(self.http.limit(name).map_err(of_api)?.map(|it| it as usize));
        let limit = number("limit")?.filter(|it| *it > 0).unwrap_or(usize::MAX);
        Ok(items
            .into_iter()
            .skip(number("offset")?.unwrap_or(0))
            .take(limit)
            .collect())
    }

    fn respond(&self, bytes: Vec<u8>) -> Result<Reply> {
        Ok(reply::whole(
            StatusCode::OK,
            reply::JSON,
            self.http.limits.pool.hold(bytes).map_err(of_api)?,
        ))
    }

    fn reply(&self, value: &impl Serialize) -> Result<Reply> {
        let bytes = serde_json::to_vec(value).map_err(Error::store)?;
        self.http.encoded(bytes).map_err(of_api)
    }

    /// A form cannot send any of these types, so a foreign page must ask first.
    async fn body<T: DeserializeOwned + Send + 'static>(&mut self) -> Result<T> {
        let (http, media_type) = (&self.http, self.http.media_type());
        let is_unnamed = http.header(CONTENT_TYPE).is_none()
            && http.header(ORIGIN).is_none()
            && !is_browser(&http.head);
        let is_json =
            media_type == reply::JSON || media_type.starts_with("application/vnd.schemaregistry");
        if !(is_unnamed || is_json || media_type == "application/octet-stream") {
            return Err(Error::new(
                415,
                format!(
                    "Content-Type must be {} or {}",
                    super::MEDIA_TYPE,
                    reply::JSON
                ),
            ));
        }
        let body = self.http.read_body().await.map_err(of_api)?;
        let charge = std::mem::take(&mut self.http.charge);
        let parsed;
        (parsed, self.http.charge) =
            workers::run(body.len(), move || (json::parse(&body), charge)).await;
        parsed.map_err(of_api)
    }

    async fn proposal(&mut self) -> Result<Proposal> {
        self.body::<SchemaBody>().await?.into_proposal()
    }

    /// A schema's text, or with `format=serialized` a Protobuf schema's descriptor.
    async fn text<'a>(&self, version: &'a Version) -> Result<&'a str> {
        let schema = version.schema.clone();
        if schema.schema_type != SchemaType::Protobuf
            || !self.parameter("format")?.eq_ignore_ascii_case("serialized")
        {
            return Ok(&version.schema.text);
        }
        if version.schema.serialized.get().is_none() {
            let text = self
                .registry
                .with_schemas(move |runner| runner.serialize(&schema))
                .await?;
            version.schema.serialized.get_or_init(|| text);
        }
        Ok(version.schema.serialized.get().map_or("", String::as_str))
    }

    async fn show(&self, version: &Version, part: Part) -> Result<Reply> {
        let text = self.text(version).await?;
        match part {
            Part::Text => self.respond(text.as_bytes().into()),
            _ => self.reply(&VersionView::new(version, text)),
        }
    }

    /// The subjects that `subjectPrefix` names, and that the client may describe.
    async fn listed_subjects(&self, deleted: Deleted) -> Result<Vec<Arc<str>>> {
        let prefix = self.parameter("subjectPrefix")?;
        let prefix = [":*:", ":.:"]
            .iter()
            .find_map(|it| prefix.strip_prefix(it))
            .unwrap_or(&prefix);
        self.registry.catch_up().await?;
        let all = self
            .registry
            .state()
            .subjects(deleted)
            .filter(|it| it.starts_with(prefix))
            .cloned()
            .collect();
        self.registry.visible(all, |it| it).await
    }

    async fn subjects(&self) -> Result<Reply> {
        self.reply(&self.page(self.listed_subjects(self.deleted()?).await?)?)
    }

    async fn schemas(&self) -> Result<Reply> {
        let (deleted, count) = (
            self.deleted()?,
            if self.flag("latestOnly")? {
                1
            } else {
                usize::MAX
            },
        );
        let subjects = self.listed_subjects(Deleted::Included).await?;
        let page = {
            let state = self.registry.state();
            let of_subject = |it| {
                Vec::from_iter(state.versions(it, deleted).rev().take(count))
                    .into_iter()
                    .rev()
            };
            self.page(subjects.iter().map(|it| &**it).flat_map(of_subject))?
        };
        self.respond(workers::run(usize::MAX, move || list_of(&page)).await?)
    }

    async fn versions(&self, subject: &str) -> Result<Reply> {
        let (deleted, are_negative) = (self.deleted()?, self.flag("deletedAsNegative")?);
        let deleted = if are_negative && deleted == Deleted::Hidden {
            Deleted::Included
        } else {
            deleted
        };
        self.registry.open(subject).await?;
        let state = self.registry.state();
        state.check_exists(subject, deleted)?;
        let number = |it: Version| {
            if are_negative && it.is_deleted {
                -it.version
            } else {
                it.version
            }
        };
        self.reply(&self.page(state.versions(subject, deleted).map(number))?)
    }

    async fn version(&self, subject: &str, name: &str, part: Part) -> Result<Reply> {
        let (name, deleted) = (name.parse()?, self.deleted()?);
        self.registry.open(subject).await?;
        if part != Part::Referrers {
            let version = self.registry.state().version(subject, name, deleted)?;
            return self.show(&version, part).await;
        }
        let version = self
            .registry
            .state()
            .version(subject, name, Deleted::Included)?;
        let referrers = self.registry.state().referrers(&version, deleted).collect();
        let referrers = self
            .registry
            .visible(referrers, |it: &Version| &it.subject)
            .await?;
        self.reply(&self.page(BTreeSet::from_iter(referrers.iter().map(|it| it.id)))?)
    }

    async fn by_id(&self, id: SchemaId, part: Part) -> Result<Reply> {
        if matches!(part, Part::Whole | Part::Text) {
            let version = self.registry.by_id(id, &self.parameter("subject")?).await?;
            return self.show(&version, part).await;
        }
        let all = self.registry.all_by_id(id).await?;
        let deleted = self.deleted()?;
        let listed = all
            .iter()
            .filter(|it| !it.is_deleted || deleted != Deleted::Hidden);
        match part {
            Part::Subjects => {
                self.reply(&self.page(BTreeSet::from_iter(listed.map(|it| &it.subject)))?)
            }
            Part::Versions => self
                .reply(&self.page(
                    listed.map(|it| json!({"subject": it.subject, "version": it.version})),
                )?),
            _ => {
                let ids = BTreeSet::from_iter(all.iter().map(|it| it.id)).into_iter();
                self.reply(&Vec::from_iter(
                    ids.map(|id| json!({"context": ".", "id": id})),
                ))
            }
        }
    }

    async fn look_up(&mut self, subject: &str) -> Result<Reply> {
        self.registry.require(Describe, Some(subject)).await?;
        let (proposal, deleted) = (self.proposal().await?, self.deleted()?);
        match self.registry.look_up(subject, &proposal, deleted).await? {
            Some(found) => self.show(&found, Part::Whole).await,
            None => {
                self.registry.state().check_exists(subject, deleted)?;
                Err(Error::new(Error::NO_SCHEMA, "Schema not found"))
            }
        }
    }

    /// The response has no schema. Python's client would cache that text in place of its descriptor.
    async fn register(&mut self, subject: &str) -> Result<Reply> {
        self.registry.require(Write, Some(subject)).await?;
        let proposal = self.proposal().await?;
        let it = self.registry.register(subject, &proposal).await?;
        self.reply(&json!({"id": it.id, "version": it.version, "guid": it.guid}))
    }

    async fn delete(&self, subject: &str, version: Option<&str>) -> Result<Reply> {
        let (version, permanent) = (
            version.map(str::parse).transpose()?,
            self.flag("permanent")?,
        );
        self.registry.require(Delete, Some(subject)).await?;
        match version {
            Some(name) => self.reply(
                &self
                    .registry
                    .change(|it| it.delete_version(subject, name, permanent))
                    .await?,
            ),
            None => self.reply(
                &self
                    .registry
                    .change(|it| it.delete_subject(subject, permanent))
                    .await?,
            ),
        }
    }

    async fn compatibility(&mut self, subject: &str, version: Option<&str>) -> Result<Reply> {
        let (name, is_verbose) = (version.map(str::parse).transpose()?, self.flag("verbose")?);
        self.registry.require(Describe, Some(subject)).await?;
        let proposal = self.proposal().await?;
        let candidate = self.registry.candidate(subject, &proposal).await?;
        let only = name
            .map(|it| self.registry.state().version(subject, it, Deleted::Hidden))
            .transpose();
        let only = match only {
            // As in Confluent, a first version fits.
            Err(error) if error.code == Error::NO_SUBJECT && name == Some(VersionName::Latest) => {
                None
            }
            other => other?,
        };
        let messages = self
            .registry
            .with_schemas(move |runner| candidate.incompatibilities(only.as_ref(), runner))
            .await?;
        if is_verbose {
            self.reply(&json!({"is_compatible": messages.is_empty(), "messages": messages}))
        } else {
            self.reply(&json!({"is_compatible": messages.is_empty()}))
        }
    }

    /// Catches up for a read of settings. Whoever has logged in may read the global ones. Returns whether the response
    /// must be the subject's own setting.
    async fn open_settings(&self, subject: Option<&str>) -> Result<bool> {
        match subject {
            Some(it) => self.registry.open(it).await?,
            None => self.registry.catch_up().await?,
        }
        Ok(subject.is_some() && !self.flag("defaultToGlobal")?)
    }

    async fn config(&mut self, subject: Option<&str>, method: Method) -> Result<Reply> {
        let name = subject.unwrap_or_default();
        if method.is_safe() {
            let (wants_own, state) = (self.open_settings(subject).await?, self.registry.state());
            if wants_own && state.settings(subject).config == Config::default() {
                let message = format!(
                    "Subject '{name}' does not have subject-level compatibility configured"
                );
                return Err(Error::new(Error::NO_CONFIG, message));
            }
            return self.reply(&ConfigView::from(state.config(subject)));
        }
        self.registry.require(AlterConfigs, subject).await?;
        if method == Method::PUT {
            let new = config_of(&self.body().await?)?;
            self.registry
                .change(|it| it.set_config(subject, new.or(it.settings(subject).config)))
                .await?;
            return self.reply(&new);
        }
        let old = self
            .registry
            .change(|it| match it.settings(subject).config {
                own if own == Config::default() && subject.is_some() => {
                    Err(Error::no_subject(name))
                }
                _ => it.set_config(subject, Config::default()),
            });
        self.reply(&ConfigView::from(old.await?))
    }

    async fn mode(&mut self, subject: Option<&str>, method: Method) -> Result<Reply> {
        #[derive(Deserialize)]
        struct ModeBody {
            mode: Option<String>,
        }
        let name = subject.unwrap_or_default();
        if method.is_safe() {
            let (wants_own, state) = (self.open_settings(subject).await?, self.registry.state());
            if wants_own && state.settings(subject).mode.is_none() {
                return Err(Error::new(
                    Error::NO_MODE,
                    format!("Subject '{name}' does not have subject-level mode configured"),
                ));
            }
            return self.reply(&json!({"mode": state.mode(subject)}));
        }
        self.registry.require(AlterConfigs, None).await?;
        let mode = if method == Method::PUT {
            let (new, force) = (
                self.body::<ModeBody>()
                    .await?
                    .mode
                    .unwrap_or_default()
                    .parse()?,
                self.flag("force")?,
            );
            self.registry
                .change(|it| it.set_mode(subject, Some(new), force))
                .await
                .map(|_| new)
        } else {
            let removal = self.registry.change(|it| match it.settings(subject).mode {
                None if subject.is_some() => Err(Error::no_subject(name)),
                _ => it.set_mode(subject, None, false),
            });
            removal.await
        };
        self.reply(&json!({"mode": mode?}))
    }
}
