//! Reads the state.

use std::str::FromStr;
use std::sync::Arc;

use super::{Config, Level, Mode, Settings, State, SubjectVersion, VersionEntry};
use crate::error::{Error, Result};
use crate::schema::{Guid, Reference, Schema};

const SUBJECT_BYTES_MAX: usize = 1_024;

/// Whether a query sees soft-deleted versions.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Deleted {
    Hidden,
    Included,
    Only,
}

impl Deleted {
    fn shows(self, is_deleted: bool) -> bool {
        self == Deleted::Included || is_deleted == (self == Deleted::Only)
    }
}

/// How a request names a version.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum VersionName {
    Latest,
    Number(i32),
}

impl FromStr for VersionName {
    type Err = Error;

    fn from_str(text: &str) -> Result<VersionName> {
        match text.parse() {
            Ok(number @ 1..) => Ok(VersionName::Number(number)),
            _ if text == "-1" || text.eq_ignore_ascii_case("latest") => Ok(VersionName::Latest),
            _ => Err(Error::new(
                Error::INVALID_VERSION,
                format!(
                    "The specified version '{text}' is not a valid version id. Allowed values are between \
                     [1, 2^31-1] and the string \"latest\""
                ),
            )),
        }
    }
}

/// A version of a subject, with all that a response says about it.
#[derive(Clone, Debug, PartialEq)]
pub struct Version {
    pub subject: Arc<str>,
    pub version: i32,
    pub id: i32,
    pub guid: Guid,
    pub schema: Arc<Schema>,
    pub is_deleted: bool,
}

/// Returns a subject's name without the mark of the default context, which is the only one.
pub fn check_subject(name: &str) -> Result<&str> {
    let plain = name.strip_prefix(":.:").unwrap_or(name);
    let why = if plain.is_empty() {
        "it is empty".into()
    } else if plain.len() > SUBJECT_BYTES_MAX {
        format!("it has more than {SUBJECT_BYTES_MAX} bytes")
    } else if plain.contains(char::is_control) {
        "it has a control character".into()
    } else if plain.starts_with(":.") || plain.starts_with(":*:") {
        "Seedlog has only the default context".into()
    } else if [".", "..", "__GLOBAL", "__EMPTY"].contains(&plain) {
        "this name is reserved".into()
    } else {
        return Ok(plain);
    };
    let name = String::from_iter(name.escape_debug().take(100));
    let message = format!("The specified subject '{name}' is not valid: {why}");
    Err(Error::new(Error::INVALID_SUBJECT, message))
}

impl State {
    /// About the memory that the state takes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn max_id(&self) -> Option<i32> {
        self.ids.keys().next_back().copied()
    }

    /// The subjects that have such a version, in order.
    pub fn subjects(&self, deleted: Deleted) -> impl Iterator<Item = &Arc<str>> {
        self.subjects.iter().filter_map(move |(name, it)| {
            let is_deleted = it.versions.values().all(|it| it.is_deleted);
            (!it.versions.is_empty() && deleted.shows(is_deleted)).then_some(name)
        })
    }

    fn described(&self, subject: &Arc<str>, version: i32, entry: &VersionEntry) -> Option<Version> {
        let of_id = self.ids.get(&entry.id)?;
        Some(Version {
            subject: subject.clone(),
            version,
            id: entry.id,
            guid: of_id.guid,
            schema: of_id.schema.clone()?,
            is_deleted: entry.is_deleted,
        })
    }

    /// The versions of a subject, from the oldest on.
    pub fn versions(
        &self,
        subject: &str,
        deleted: Deleted,
    ) -> impl DoubleEndedIterator<Item = Version> + use<'_> {
        let subject = self.subjects.get_key_value(subject).into_iter();
        subject.flat_map(move |(name, it)| {
            let shown = it
                .versions
                .iter()
                .filter(move |it| deleted.shows(it.1.is_deleted));
            shown.filter_map(|(version, entry)| self.described(name, *version, entry))
        })
    }

    /// Fails unless the subject has such a version.
    pub fn check_exists(&self, subject: &str, deleted: Deleted) -> Result<()> {
        let any = self.versions(subject, deleted).next_back();
        any.map(drop).ok_or_else(|| Error::no_subject(subject))
    }

    pub fn version(&self, subject: &str, name: VersionName, deleted: Deleted) -> Result<Version> {
        let VersionName::Number(number) = name else {
            let latest = self.versions(subject, deleted).next_back();
            return latest.ok_or_else(|| Error::no_subject(subject));
        };
        let found = self.subjects.get_key_value(subject);
        let found =
            found.and_then(|(name, it)| self.described(name, number, it.versions.get(&number)?));
        match found.filter(|it| deleted.shows(it.is_deleted)) {
            Some(found) => Ok(found),
            None => {
                self.check_exists(subject, deleted)?;
                Err(Error::new(
                    Error::NO_VERSION,
                    format!("Version {number} not found."),
                ))
            }
        }
    }

    /// The versions that have this id. It is unknown if there is none, not even a soft-deleted one.
    pub fn versions_with_id(
        &self,
        id: i32,
        deleted: Deleted,
    ) -> impl Iterator<Item = Version> + '_ {
        let versions = self.ids.get(&id).into_iter().flat_map(|it| &it.versions);
        versions.filter_map(move |(subject, version): &SubjectVersion| {
            let entry = self.subjects.get(subject)?.versions.get(version)?;
            self.described(subject, *version, entry)
                .filter(|it| deleted.shows(it.is_deleted))
        })
    }

    /// The ids that this GUID has ever had.
    pub fn ids_with_guid(&self, guid: Guid) -> impl Iterator<Item = i32> + '_ {
        self.ids_by_guid
            .range((guid, i32::MIN)..=(guid, i32::MAX))
            .map(|it| it.1)
    }

    /// The versions whose schemas refer to this one.
    pub fn referrers(
        &self,
        of: &Version,
        deleted: Deleted,
    ) -> impl Iterator<Item = Version> + use<'_> {
        let entry = self
            .subjects
            .get(&of.subject)
            .and_then(|it| it.versions.get(&of.version));
        let ids = entry.into_iter().flat_map(|it| &it.referrers);
        ids.flat_map(move |id| self.versions_with_id(*id, deleted))
    }

    /// Finds the schemas of references. The version -1 becomes the latest one.
    pub(super) fn resolve(
        &self,
        references: &[Reference],
        deleted: Deleted,
    ) -> Result<Vec<(Reference, Arc<Schema>)>> {
        let resolve = |it: &Reference| {
            let name = match it.version {
                -1 => VersionName::Latest,
                number => VersionName::Number(number),
            };
            let found = self.version(&it.subject, name, deleted).map_err(|_| {
                let Reference {
                    subject, version, ..
                } = it;
                Error::invalid_schema(format!(
                    "No schema reference found for subject \"{subject}\" and version {version}"
                ))
            })?;
            Ok((
                Reference {
                    version: found.version,
                    ..it.clone()
                },
                found.schema,
            ))
        };
        references.iter().map(resolve).collect()
    }

    /// What is set for this subject itself, or globally.
    pub fn settings(&self, subject: Option<&str>) -> Settings {
        match subject {
            Some(name) => self
                .subjects
                .get(name)
                .map(|it| it.settings)
                .unwrap_or_default(),
            None => self.global,
        }
    }

    /// The config in force. It always has a level.
    pub fn config(&self, subject: Option<&str>) -> Config {
        let default = Config {
            compatibility: Some(Level::default()),
            normalize: None,
        };
        self.settings(subject)
            .config
            .or(self.global.config)
            .or(default)
    }

    pub fn mode(&self, subject: Option<&str>) -> Mode {
        self.settings(subject)
            .mode
            .or(self.global.mode)
            .unwrap_or_default()
    }
}
