//! Looks up, checks and registers a schema.
//!
//! The checks need the formats, and may take seconds. They therefore run on a [`Candidate`], which holds all that they
//! depend on. Their verdict stands for as long as the state gives an equal candidate.

use std::sync::Arc;

use super::change::NewSchema;
use super::{Change, Decision, Deleted, Level, Mode, Moment, State, Version};
use crate::error::{Error, Result};
use crate::job::Runner;
use crate::schema::{Digest, Guid, Reference, Schema, SchemaType};

/// The skip after a new leader epoch leaves half of all ids for registrations.
const SKIPPED_TO_MAX: i64 = 1 << 30;

/// A schema as a client has sent it.
#[derive(Clone, Debug, Default)]
pub struct Proposal {
    pub schema_type: SchemaType,
    pub text: String,
    pub references: Vec<Reference>,
    pub id: Option<i32>,
    pub version: Option<i32>,
}

/// A proposed schema beside the versions of its subject.
#[derive(Clone, Debug, PartialEq)]
pub struct Candidate {
    schema: Arc<Schema>,
    /// The oldest comes first.
    versions: Vec<Version>,
    level: Level,
    mode: Mode,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    /// The subject has the schema.
    Exists(Version),
    /// The subject may get this schema, whose text is the one to store.
    New(Arc<Schema>),
}

fn normal_form(schema: &Schema, runner: &mut dyn Runner) -> Result<Option<Digest>> {
    if let Some(known) = schema.normal.get() {
        return Ok(*known);
    }
    let normal = match runner.parse(schema, false) {
        Ok(parsed) => Some(parsed.normal),
        // An import stores anything.
        Err(error) if error.code == Error::INVALID_SCHEMA => None,
        Err(error) => return Err(error),
    };
    Ok(*schema.normal.get_or_init(|| normal))
}

impl Candidate {
    pub fn schema(&self) -> &Arc<Schema> {
        &self.schema
    }

    /// The version that has exactly this text. That needs no format.
    pub fn exact_match(&self) -> Option<&Version> {
        self.versions.iter().rfind(|it| it.schema == self.schema)
    }

    /// Finds the schema among the versions: by its text, or else by its normal form.
    pub fn look_up(&self, runner: &mut dyn Runner) -> Result<Verdict> {
        if let Some(found) = self.exact_match() {
            return Ok(Verdict::Exists(found.clone()));
        }
        let parsed = runner.parse(&self.schema, false)?;
        let stored = Arc::new(self.schema.with_text(parsed.text));
        let mut found = self.versions.iter().rfind(|it| it.schema == stored);
        for version in self.versions.iter().rev() {
            if found.is_none() && normal_form(&version.schema, runner)? == Some(parsed.normal) {
                found = Some(version);
            }
        }
        Ok(found.cloned().map_or(Verdict::New(stored), Verdict::Exists))
    }

    /// Lists why the schema may not follow this version, or else the versions that the level names.
    pub fn incompatibilities(
        &self,
        only: Option<&Version>,
        runner: &mut dyn Runner,
    ) -> Result<Vec<String>> {
        runner.parse(&self.schema, true)?;
        let count = if self.level.is_transitive() {
            usize::MAX
        } else {
            1
        };
        let earlier = match only {
            Some(it) => vec![it],
            None => self.versions.iter().rev().take(count).collect(),
        };
        for Version {
            version, schema, ..
        } in earlier
        {
            let (new, old) = (
                ("the new schema".into(), &*self.schema),
                (format!("version {version}"), &**schema),
            );
            let directions: [(bool, &(String, _), _); 2] = [
                (self.level.is_backward(), &new, &old),
                (self.level.is_forward(), &old, &new),
            ];
            let mut found = Vec::new();
            for (_, reader, writer) in directions.into_iter().filter(|it| it.0) {
                let problems = match runner.compare(reader.1, writer.1) {
                    Err(error) if error.code == Error::INVALID_SCHEMA => vec![error.message],
                    other => other?,
                };
                let explain = |why| {
                    format!(
                        "{} cannot read the records of {}: {why}",
                        reader.0, writer.0
                    )
                };
                found.extend(problems.into_iter().map(explain));
            }
            if !found.is_empty() {
                return Ok(found);
            }
        }
        Ok(Vec::new())
    }

    /// Runs the checks of a registration.
    pub fn check(&self, subject: &str, runner: &mut dyn Runner) -> Result<Verdict> {
        let verdict = self.look_up(runner)?;
        if matches!(verdict, Verdict::Exists(_)) || self.mode != Mode::ReadWrite {
            return Ok(verdict);
        }
        let problems = self.incompatibilities(None, runner)?;
        if problems.is_empty() {
            return Ok(verdict);
        }
        let message = format!(
            "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{}]",
            problems.join("; ")
        );
        Err(Error::new(Error::INCOMPATIBLE, message))
    }
}

impl State {
    fn proposed(&self, proposal: &Proposal, deleted: Deleted) -> Result<Arc<Schema>> {
        if proposal.text.trim().is_empty() {
            return Err(Error::invalid_schema("Empty schema"));
        }
        let uses = self.resolve(&proposal.references, deleted)?;
        let schema = Schema::new(proposal.schema_type, proposal.text.clone(), uses);
        schema.dependencies()?;
        Ok(Arc::new(schema))
    }

    pub fn candidate(
        &self,
        subject: &str,
        proposal: &Proposal,
        deleted: Deleted,
    ) -> Result<Candidate> {
        Ok(Candidate {
            schema: self.proposed(proposal, deleted)?,
            versions: self.versions(subject, deleted).collect(),
            level: self.config(Some(subject)).compatibility.unwrap_or_default(),
            mode: self.mode(Some(subject)),
        })
    }

    /// The next new id.
    ///
    /// A restore or an unclean election loses registrations, while producers still use their ids. Either brings a new
    /// leader epoch. The first id of an epoch therefore skips one for each second since the last new id.
    fn next_id(&self, now: Moment) -> Result<i32> {
        let max = i64::from(self.max_id().unwrap_or(0));
        let before = self
            .last_id_at
            .filter(|it| it.leader_epoch != now.leader_epoch);
        let seconds = before.map_or(0, |it| now.time.saturating_sub(it.time) / 1_000);
        let skipped_to = (max + seconds).min(SKIPPED_TO_MAX).max(max);
        i32::try_from(skipped_to + 1)
            .map_err(|_| Error::not_permitted("An import has taken the highest id"))
    }

    fn next_version(&self, subject: &str) -> Result<i32> {
        let last = self.versions(subject, Deleted::Included).next_back();
        let next = last.map_or(0, |it| it.version).checked_add(1);
        next.ok_or_else(|| Error::not_permitted("An import has taken the highest version"))
    }

    fn guid_of(&self, schema: &Schema) -> Guid {
        let mut unused = (0..)
            .map(|it| schema.guid(it))
            .filter(|it| self.ids_with_guid(*it).next().is_none());
        let known = self.guids.get(&schema.digest).copied();
        known
            .or_else(|| unused.next())
            .expect("the attempts have no end")
    }

    fn registration(&self, version: Version, at: Moment) -> Result<Decision<Version>> {
        self.check_space()?;
        let is_stored = self
            .ids
            .get(&version.id)
            .is_some_and(|it| it.schema.is_some());
        let change = Change::Register {
            subject: version.subject.to_string(),
            version: version.version,
            id: version.id,
            schema: (!is_stored).then(|| NewSchema {
                schema_type: version.schema.schema_type,
                text: version.schema.text.clone(),
                references: version.schema.references.clone(),
                guid: version.guid,
                at,
            }),
        };
        Ok(Decision {
            change: Some(change),
            answer: version,
        })
    }

    /// Decides a registration without an id. The verdict must be that of [`Candidate::check`] on this state.
    pub fn register(
        &self,
        subject: &str,
        proposal: &Proposal,
        verdict: Verdict,
        now: Moment,
    ) -> Result<Decision<Version>> {
        let wanted_id = proposal.id.filter(|it| *it > 0);
        let schema = match verdict {
            Verdict::Exists(answer) if wanted_id.is_none_or(|it| it == answer.id) => {
                return Ok(Decision {
                    change: None,
                    answer,
                });
            }
            Verdict::Exists(found) => {
                let message = format!(
                    "Schema already registered with id {} instead of input id",
                    found.id
                );
                return Err(Error::new(Error::ID_MISMATCH, message));
            }
            Verdict::New(schema) => schema,
        };
        self.check_writable(Some(subject))?;
        if self.mode(Some(subject)) == Mode::Import {
            return Err(Error::not_permitted(format!(
                "Subject {subject} is not in read-write mode"
            )));
        } else if wanted_id.is_some() {
            return Err(Error::not_permitted(format!(
                "Subject {subject} is not in import mode"
            )));
        }
        let version = self.next_version(subject)?;
        if proposal.version.is_some_and(|it| it > 0 && it != version) {
            return Err(Error::invalid_schema(
                "Version is not one more than previous version",
            ));
        }
        let guid = self.guid_of(&schema);
        let id = self
            .ids_with_guid(guid)
            .next()
            .map_or_else(|| self.next_id(now), Ok)?;
        let version = Version {
            subject: subject.into(),
            version,
            id,
            guid,
            schema,
            is_deleted: false,
        };
        self.registration(version, now)
    }

    /// Decides a registration that names its id, in the mode IMPORT. The text is stored as it is.
    pub fn import(
        &self,
        subject: &str,
        proposal: &Proposal,
        id: i32,
        now: Moment,
    ) -> Result<Decision<Version>> {
        let schema = self.proposed(proposal, Deleted::Included)?;
        if self
            .ids
            .get(&id)
            .is_some_and(|it| it.digest != schema.digest)
        {
            return Err(Error::not_permitted(format!(
                "Overwrite new schema with id {id} is not permitted. An id keeps its schema even after a permanent delete, \
                 until the topic __seedlog_schemas is deleted"
            )));
        }
        let wanted = proposal.version.filter(|it| *it > 0);
        let mut all = self.versions(subject, Deleted::Included);
        let version =
            match all.rfind(|it| wanted.map_or(it.id == id, |wanted| it.version == wanted)) {
                Some(it) if it.id != id => {
                    let message = format!(
                        "Version {} of subject {subject} has the id {}",
                        it.version, it.id
                    );
                    return Err(Error::not_permitted(message));
                }
                Some(answer) if !answer.is_deleted => {
                    return Ok(Decision {
                        change: None,
                        answer,
                    });
                }
                Some(it) => it.version,
                None => wanted.map_or_else(|| self.next_version(subject), Ok)?,
            };
        let guid = self.guid_of(&schema);
        let version = Version {
            subject: subject.into(),
            version,
            id,
            guid,
            schema,
            is_deleted: false,
        };
        self.registration(version, now)
    }
}
