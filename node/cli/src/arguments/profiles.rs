//! Stores the profiles, and turns the chosen one into the flags `--bootstrap` and `--command-config`.
//!
//! A profile is a Kafka client.properties, so Kafka's own tools read it too. The file `default` names the default profile.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use super::error::ArgumentError;
use super::source::{Key, Source};
use super::variables::Environment;
use super::{file, properties};
use crate::private_file;

pub const SERVERS: &str = "bootstrap.servers";
const EXTENSION: &str = ".properties";
const DEFAULT: &str = "default";

/// The directory of the user's profiles.
pub struct Profiles(PathBuf);

/// Parses the name of a profile, which is also that of its file.
pub fn name(text: &str) -> Result<String, &'static str> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    if text.starts_with(|it: char| it.is_ascii_alphanumeric())
        && text.chars().all(is_plain)
        && text.len() <= 100
    {
        Ok(text.into())
    } else {
        Err(
            "a profile's name has up to 100 ASCII letters, digits, '.', '_' or '-', and begins with a letter or digit",
        )
    }
}

fn failed(path: &Path) -> impl Fn(io::Error) -> ArgumentError + '_ {
    |source| ArgumentError::Read {
        path: path.display().to_string(),
        source,
    }
}

/// Treats a missing file as `None`.
fn unless_absent<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if [ErrorKind::NotFound, ErrorKind::NotADirectory].contains(&error.kind()) => {
            Ok(None)
        }
        other => other.map(Some),
    }
}

impl Profiles {
    /// `None` if the user has no home directory.
    pub fn of_user(environment: &Environment) -> Option<Profiles> {
        let in_home = || Some(Path::new(environment.get("HOME")?).join(".config"));
        let base = environment
            .get("XDG_CONFIG_HOME")
            .map(PathBuf::from)
            .or_else(in_home)?;
        Some(Profiles(base.join("seedlog/profiles")))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.join(format!("{name}{EXTENSION}"))
    }

    /// The names of all profiles, sorted.
    pub fn names(&self) -> Result<Vec<String>, ArgumentError> {
        let entries = unless_absent(fs::read_dir(&self.0)).map_err(failed(&self.0))?;
        let mut names = Vec::new();
        for entry in entries.into_iter().flatten() {
            let file = entry.map_err(failed(&self.0))?.file_name();
            names.extend(
                file.to_str()
                    .and_then(|it| name(it.strip_suffix(EXTENSION)?).ok()),
            );
        }
        names.sort();
        Ok(names)
    }

    pub fn default_name(&self) -> Result<Option<String>, ArgumentError> {
        let path = self.0.join(DEFAULT);
        // A process that runs under another user, with this HOME, has no profiles.
        if fs::metadata(&self.0).is_err() {
            return Ok(None);
        }
        let text = unless_absent(fs::read_to_string(&path)).map_err(failed(&path))?;
        Ok(text
            .map(|it| it.trim().to_string())
            .filter(|it| !it.is_empty()))
    }

    pub fn set_default(&self, name: Option<&str>) -> Result<(), ArgumentError> {
        self.replace(DEFAULT, name.unwrap_or_default())
    }

    /// The keys of a profile that must exist.
    pub fn read(&self, wanted: &str) -> Result<BTreeMap<String, String>, ArgumentError> {
        let invalid = |why: &str| ArgumentError::invalid(format!("profile {wanted}"), why);
        let path = self.path(&name(wanted).map_err(invalid)?);
        let found = unless_absent(fs::metadata(&path)).map_err(failed(&path))?;
        let found = found
            .ok_or_else(|| invalid("there is no such profile; `seedlog profile ls` lists them"))?;
        let path = path.display().to_string();
        if found.mode() & 0o077 != 0 {
            return Err(invalid(&format!(
                "other users have access to its file; run `chmod 600 {path}`"
            )));
        }
        let all = properties::parse(&file::utf8_or_latin1(&file::read_bytes(&path)?));
        let all = all.map_err(|source| ArgumentError::Properties { path, source })?;
        Ok(all.into_iter().map(|it| (it.key, it.value)).collect())
    }

    pub fn write(&self, name: &str, keys: &BTreeMap<String, String>) -> Result<(), ArgumentError> {
        let lines = keys.iter().map(|(key, value)| properties::line(key, value));
        self.replace(&format!("{name}{EXTENSION}"), &String::from_iter(lines))
    }

    pub fn remove(&self, name: &str) -> Result<(), ArgumentError> {
        let path = self.path(name);
        fs::remove_file(&path).map_err(failed(&path))
    }

    fn replace(&self, file: &str, text: &str) -> Result<(), ArgumentError> {
        let made = DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.0);
        made.and_then(|()| private_file::replace(&self.0, file, text))
            .map_err(failed(&self.0.join(file)))
    }

    /// The flags that a profile stands for.
    pub(super) fn source(&self, name: &str) -> Result<Source, ArgumentError> {
        let origin = format!("profile {name}");
        let servers = self.read(name)?.remove(SERVERS);
        let servers = servers
            .ok_or_else(|| ArgumentError::invalid(&origin, format!("its file lacks {SERVERS}")))?;
        let mut source = Source::default();
        source.push(
            Key::Flag("bootstrap".into()),
            servers.replace(' ', ""),
            &origin,
        );
        source.push(
            Key::Flag("command-config".into()),
            self.path(name).display().to_string(),
            origin,
        );
        Ok(source)
    }
}
