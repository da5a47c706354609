//! Reads `--bootstrap-user` and `--bootstrap-password-file`, which name a cluster's first superuser.

use std::io;
use std::path::{Path, PathBuf};

use seedlog_core::principal::{Principal, USER_NAME_MAX};
use seedlog_core::secret::Secret;

use crate::config::file;

const PASSWORD_BYTES_MAX: usize = 4096;

/// The first superuser.
#[derive(Clone, Debug)]
pub struct BootstrapUser {
    pub name: String,
    pub password: Secret,
    /// Whether to set the password even if the cluster has superusers.
    pub resets: bool,
}

/// The password file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum PasswordError {
    #[error("{path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error("{0}: the file must hold a password of 1 to {PASSWORD_BYTES_MAX} bytes, as one line of UTF-8")]
    Invalid(PathBuf),
}

/// Parses a user's name.
pub fn user_name(text: &str) -> Result<String, String> {
    match Principal::user(text) {
        Some(_) if text.starts_with("User:") => Err("give the name without User:".into()),
        Some(_) => Ok(text.into()),
        None => Err(format!(
            "a user name must have 1 to {USER_NAME_MAX} bytes, and cannot be ANONYMOUS or *"
        )),
    }
}

/// Reads a password without the line end and the byte order mark that editors add.
pub fn read_password(path: &Path) -> Result<Secret, PasswordError> {
    let bytes = file::read(path, 2 * PASSWORD_BYTES_MAX).map_err(|source| PasswordError::Read {
        path: path.into(),
        source,
    })?;
    let text = std::str::from_utf8(&bytes).unwrap_or_default();
    let line = text
        .trim_start_matches('\u{feff}')
        .trim_end_matches(['\r', '\n']);
    let fits = (1..=PASSWORD_BYTES_MAX).contains(&line.len());
    match fits && !line.contains(['\n', '\0']) {
        true => Ok(Secret::new(line.as_bytes())),
        false => Err(PasswordError::Invalid(path.into())),
    }
}
