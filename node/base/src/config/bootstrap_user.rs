//! Reads `--bootstrap-user` and `--bootstrap-password-file`, which name a cluster's first superuser.

use std::io;
use std::path::{Path, PathBuf};

use seedlog_core::principal::{Principal, USER_NAME_MAX};
use seedlog_core::secret::Secret;

use crate::config::file;

const PASSWORD_BYTES_MAX: usize = 4096;
/// The most bytes to read for a password, with its line end and byte order mark.
pub const PASSWORD_INPUT_MAX: usize = 2 * PASSWORD_BYTES_MAX;

/// The first superuser.
#[derive(Clone, Debug)]
pub struct BootstrapUser {
    pub name: String,
    pub password: Secret,
    /// Whether to set the password even if the cluster has superusers.
    pub resets: bool,
    /// Whether `dev --secure` has made the user, and no flag names it.
    pub is_generated: bool,
}

/// The password file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {source}")]
pub struct PasswordError {
    path: PathBuf,
    source: io::Error,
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

/// Parses a password without the line end and the byte order mark that editors add.
pub fn parse_password(bytes: &[u8]) -> io::Result<Secret> {
    let line = std::str::from_utf8(bytes).map(|it| {
        it.trim_start_matches('\u{feff}')
            .trim_end_matches(['\r', '\n'])
    });
    let why = match line {
        Err(_) => "the password is not UTF-8".into(),
        Ok("") => "the password is empty".into(),
        Ok(line) if line.len() > PASSWORD_BYTES_MAX => {
            format!("the password is longer than {PASSWORD_BYTES_MAX} bytes")
        }
        Ok(line) if line.contains(['\n', '\r', '\0']) => {
            "the password must be one line, without NUL".into()
        }
        Ok(line) => return Ok(Secret::new(line.as_bytes())),
    };
    Err(io::Error::other::<String>(why))
}

/// Reads a file whose only line is a password.
pub fn read_password(path: &Path) -> Result<Secret, PasswordError> {
    let password = file::read(path, PASSWORD_INPUT_MAX).and_then(|it| parse_password(&it));
    password.map_err(|source| PasswordError {
        path: path.into(),
        source,
    })
}
