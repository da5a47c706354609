//! The registry's state: the replay of its topic. Any broker may write to that topic.
//!
//! A broker reads the topic to its end, decides a change (`decide.rs`, `registration.rs`), and appends it as a record
//! that names the last one. If two brokers build on the same record, every reader skips the later of their records,
//! and its broker decides again. So each change that counts was decided on exactly the state before it.

mod change;
mod decide;
mod queries;
mod registration;
mod settings;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use change::{Change, Moment, Record, Token};
pub use decide::Decision;
pub use queries::{Deleted, Version, VersionName, check_subject};
pub use registration::{Candidate, Proposal, Verdict};
pub use settings::{Config, Level, Mode, Settings};

use crate::schema::{Digest, Guid, Schema, SchemaType};
use change::NewSchema;

/// What a version, an id or a subject costs beside its texts.
const ENTRY_BYTES: usize = 256;

/// A subject and one of its version numbers.
pub type SubjectVersion = (Arc<str>, i32);

/// What an id names. It stays after a hard delete, so that the id and the GUID never name another schema.
#[derive(Debug, PartialEq)]
struct IdEntry {
    digest: Digest,
    guid: Guid,
    /// `None` once no version has this id.
    schema: Option<Arc<Schema>>,
    versions: BTreeSet<SubjectVersion>,
}

#[derive(Debug, PartialEq)]
struct VersionEntry {
    id: i32,
    is_deleted: bool,
    /// The ids of the schemas that refer to this version.
    referrers: BTreeSet<i32>,
}

#[derive(Debug, Default, PartialEq)]
struct Subject {
    versions: BTreeMap<i32, VersionEntry>,
    settings: Settings,
}

#[derive(Debug, Default, PartialEq)]
pub struct State {
    /// The last record that has counted.
    last: Option<Token>,
    ids: BTreeMap<i32, IdEntry>,
    /// An import can give one schema several ids.
    ids_by_guid: BTreeSet<(Guid, i32)>,
    guids: BTreeMap<Digest, Guid>,
    subjects: BTreeMap<Arc<str>, Subject>,
    global: Settings,
    /// When the highest id was given.
    last_id_at: Option<Moment>,
    bytes: usize,
}

fn schema_bytes(schema: &Schema) -> usize {
    let references = schema.references.iter();
    let references = references.map(|it| ENTRY_BYTES + it.name.len() + it.subject.len());
    // A descriptor has about twice the size of its text.
    let copies = if schema.schema_type == SchemaType::Protobuf {
        3
    } else {
        1
    };
    copies * schema.text.len() + references.sum::<usize>()
}

impl State {
    /// The record for a change that was decided on this state. `token` must be random.
    pub fn record(&self, token: Token, change: Change) -> Record {
        Record::new(token, self.last.unwrap_or(Guid(0)), change)
    }

    /// Applies the next record of the topic, and returns whether it counts. After an error the state is useless.
    pub fn apply(&mut self, record: Record) -> Result<bool, String> {
        if record.after != self.last.unwrap_or(Guid(0)) {
            return Ok(false);
        }
        self.last = Some(record.token);
        match record.change {
            Change::Register {
                subject,
                version,
                id,
                schema,
            } => {
                if let Some(schema) = schema {
                    self.add_schema(id, schema)?;
                }
                self.add_version(&subject, version, id)?;
            }
            Change::Delete {
                subject,
                versions,
                permanent,
            } => {
                let mut each = versions.iter().rev();
                each.try_for_each(|it| self.delete(&subject, *it, permanent))
                    .ok_or("it deletes a version that does not exist")?;
            }
            Change::Config { subject, config } => self.set(subject, |it| it.config = config),
            Change::Mode { subject, mode } => self.set(subject, |it| it.mode = mode),
        }
        Ok(true)
    }

    fn version_mut(&mut self, subject: &str, version: i32) -> Option<&mut VersionEntry> {
        self.subjects.get_mut(subject)?.versions.get_mut(&version)
    }

    /// Returns a subject's name as the state shares it, and adds the subject if it is new.
    fn add_subject(&mut self, name: &str) -> Arc<str> {
        if let Some((name, _)) = self.subjects.get_key_value(name) {
            return name.clone();
        }
        let name = Arc::<str>::from(name);
        self.subjects.insert(name.clone(), Subject::default());
        self.bytes += ENTRY_BYTES + name.len();
        name
    }

    fn remove_subject(&mut self, name: &str) {
        self.subjects.remove(name);
        self.bytes -= ENTRY_BYTES + name.len();
    }

    fn add_schema(&mut self, id: i32, new: NewSchema) -> Result<(), String> {
        let uses = self.resolve(&new.references, Deleted::Included);
        let schema = Schema::new(new.schema_type, new.text, uses.map_err(|it| it.message)?);
        if self.max_id().is_none_or(|max| id > max) {
            self.last_id_at = Some(new.at);
        }
        for it in &schema.references {
            let version = self.version_mut(&it.subject, it.version);
            version.map(|it| it.referrers.insert(id));
        }
        self.bytes += schema_bytes(&schema);
        self.ids_by_guid.insert((new.guid, id));
        self.guids.insert(schema.digest, new.guid);
        let digest = schema.digest;
        let entry = IdEntry {
            digest,
            guid: new.guid,
            schema: Some(Arc::new(schema)),
            versions: BTreeSet::new(),
        };
        match self.ids.insert(id, entry) {
            Some(old) if old.digest != digest || old.schema.is_some() => {
                return Err(format!("it gives id {id} a second schema"));
            }
            Some(_) => {}
            None => self.bytes += ENTRY_BYTES,
        }
        Ok(())
    }

    fn add_version(&mut self, subject: &str, version: i32, id: i32) -> Result<(), String> {
        let subject = self.add_subject(subject);
        let of_id = self.ids.get_mut(&id).filter(|it| it.schema.is_some());
        let of_id = of_id.ok_or_else(|| format!("it uses the unknown id {id}"))?;
        of_id.versions.insert((subject.clone(), version));
        let entry = VersionEntry {
            id,
            is_deleted: false,
            referrers: BTreeSet::new(),
        };
        let versions = &mut self.subjects.entry(subject).or_default().versions;
        match versions.get_mut(&version) {
            // An import restores a soft-deleted version.
            Some(old) if old.id == id => old.is_deleted = false,
            Some(_) => return Err(format!("it gives version {version} a second id")),
            None => {
                versions.insert(version, entry);
                self.bytes += ENTRY_BYTES;
            }
        }
        Ok(())
    }

    fn delete(&mut self, subject: &str, version: i32, is_permanent: bool) -> Option<()> {
        if !is_permanent {
            self.version_mut(subject, version)?.is_deleted = true;
            return Some(());
        }
        let versions = &mut self.subjects.get_mut(subject)?.versions;
        let id = versions.remove(&version)?.id;
        self.bytes -= ENTRY_BYTES;
        // As in Confluent, the settings go with the last version.
        if versions.is_empty() {
            self.remove_subject(subject);
        }
        let entry = self.ids.get_mut(&id)?;
        entry.versions.remove(&(subject.into(), version));
        if let Some(schema) = entry.schema.take_if(|_| entry.versions.is_empty()) {
            self.bytes -= schema_bytes(&schema);
            for it in &schema.references {
                // The same change may have deleted it.
                let referenced = self.version_mut(&it.subject, it.version);
                referenced.map(|it| it.referrers.remove(&id));
            }
        }
        Some(())
    }

    fn set(&mut self, subject: Option<String>, change: impl FnOnce(&mut Settings)) {
        let Some(name) = subject else {
            return change(&mut self.global);
        };
        let name = self.add_subject(&name);
        let subject = self.subjects.entry(name.clone()).or_default();
        change(&mut subject.settings);
        if *subject == Subject::default() {
            self.remove_subject(&name);
        }
    }
}
