//! Decides deletions, and changes of configs and modes.

use super::{Change, Config, Deleted, Mode, State, Version, VersionName};
use crate::error::{Error, Result};

/// Beyond this size the state takes only deletions, because every broker holds it in memory.
const STATE_BYTES_MAX: usize = 64 << 20;

/// The change that a request needs, and its answer once that change counts.
#[derive(Debug, PartialEq)]
pub struct Decision<T> {
    pub change: Option<Change>,
    pub answer: T,
}

impl State {
    pub(super) fn check_space(&self) -> Result<()> {
        if self.bytes < STATE_BYTES_MAX {
            return Ok(());
        }
        let mib = STATE_BYTES_MAX >> 20;
        Err(Error::not_permitted(format!(
            "The registry holds {mib} MiB; delete subjects permanently"
        )))
    }

    pub(super) fn check_writable(&self, subject: Option<&str>) -> Result<()> {
        match (self.mode(subject), subject) {
            (Mode::ReadOnly, Some(it)) => Err(Error::not_permitted(format!(
                "Subject {it} is in read-only mode"
            ))),
            (Mode::ReadOnly, None) => {
                Err(Error::not_permitted("The registry is in read-only mode"))
            }
            _ => Ok(()),
        }
    }

    fn deletion(&self, subject: &str, doomed: &[Version], permanent: bool) -> Result<Change> {
        self.check_writable(Some(subject))?;
        let versions = Vec::from_iter(doomed.iter().map(|it| it.version));
        // Old records may name a soft-deleted schema, and need its references too.
        let deleted = if permanent {
            Deleted::Included
        } else {
            Deleted::Hidden
        };
        let stays =
            |it: &Version| *it.subject != *subject || versions.binary_search(&it.version).is_err();
        let referrer =
            |it: &Version| Some((it.version, self.referrers(it, deleted).find(stays)?.id));
        if let Some((version, id)) = doomed.iter().find_map(referrer) {
            let message = format!(
                "One or more references exist to the schema {{subject={subject},version={version}}}. The schema with id {id} has one"
            );
            return Err(Error::new(Error::REFERENCED, message));
        }
        Ok(Change::Delete {
            subject: subject.into(),
            versions,
            permanent,
        })
    }

    /// Answers with the deleted versions.
    pub fn delete_subject(&self, subject: &str, permanent: bool) -> Result<Decision<Vec<i32>>> {
        self.check_exists(subject, Deleted::Included)?;
        let doomed = match (
            self.check_exists(subject, Deleted::Hidden).is_ok(),
            permanent,
        ) {
            (true, false) => Deleted::Hidden,
            (false, true) => Deleted::Included,
            (true, true) => {
                let message = format!(
                    "Subject '{subject}' was not deleted first before being permanently deleted"
                );
                return Err(Error::new(Error::SUBJECT_NOT_SOFT_DELETED, message));
            }
            (false, false) => {
                let message = format!(
                    "Subject '{subject}' was soft deleted.Set permanent=true to delete permanently"
                );
                return Err(Error::new(Error::SUBJECT_SOFT_DELETED, message));
            }
        };
        let doomed = Vec::from_iter(self.versions(subject, doomed));
        Ok(Decision {
            change: Some(self.deletion(subject, &doomed, permanent)?),
            answer: doomed.iter().map(|it| it.version).collect(),
        })
    }

    /// Answers with the version's number.
    pub fn delete_version(
        &self,
        subject: &str,
        name: VersionName,
        permanent: bool,
    ) -> Result<Decision<i32>> {
        let is_of_live = name == VersionName::Latest && !permanent;
        let doomed = self.version(
            subject,
            name,
            if is_of_live {
                Deleted::Hidden
            } else {
                Deleted::Included
            },
        )?;
        let which = format!("Subject '{subject}' Version {}", doomed.version);
        match (doomed.is_deleted, permanent) {
            (false, true) => Err(Error::new(
                Error::VERSION_NOT_SOFT_DELETED,
                format!("{which} was not deleted first before being permanently deleted"),
            )),
            (true, false) => Err(Error::new(
                Error::VERSION_SOFT_DELETED,
                format!("{which} was soft deleted.Set permanent=true to delete permanently"),
            )),
            _ => Ok(Decision {
                answer: doomed.version,
                change: Some(self.deletion(subject, &[doomed], permanent)?),
            }),
        }
    }

    /// Replaces a config. Answers with the one that was in force.
    pub fn set_config(&self, subject: Option<&str>, config: Config) -> Result<Decision<Config>> {
        self.check_writable(subject)?;
        if subject.is_some() && config != Config::default() {
            self.check_space()?;
        }
        let is_new = self.settings(subject).config != config;
        let change = Change::Config {
            subject: subject.map(Into::into),
            config,
        };
        Ok(Decision {
            change: is_new.then_some(change),
            answer: self.config(subject),
        })
    }

    /// Sets or removes a mode. Answers with the one that was in force.
    pub fn set_mode(
        &self,
        subject: Option<&str>,
        mode: Option<Mode>,
        force: bool,
    ) -> Result<Decision<Mode>> {
        let has_versions = match subject {
            Some(it) => self.check_exists(it, Deleted::Hidden).is_ok(),
            None => self.subjects(Deleted::Hidden).next().is_some(),
        };
        if mode == Some(Mode::Import)
            && self.mode(subject) != Mode::Import
            && has_versions
            && !force
        {
            return Err(Error::not_permitted(
                "Cannot import since found existing subjects; force=true allows it",
            ));
        }
        if subject.is_some_and(|it| !self.subjects.contains_key(it)) {
            self.check_space()?;
        }
        let is_new = self.settings(subject).mode != mode;
        let change = Change::Mode {
            subject: subject.map(Into::into),
            mode,
        };
        Ok(Decision {
            change: is_new.then_some(change),
            answer: self.mode(subject),
        })
    }
}
