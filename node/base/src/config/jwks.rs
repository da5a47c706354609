//! Reads the public keys of a token issuer from a JSON Web Key Set (RFC 7517).

use std::io;
use std::path::{Path, PathBuf};

use crate::config::file;
use crate::security::jwk::{ALGORITHMS, Jwk, usable_keys};

/// The maximum size of a key set.
pub const BYTES_MAX: usize = 1 << 20;

/// The file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum JwksError {
    #[error("{path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error("{0}: expected a JSON Web Key Set of at most 1 MiB, with a key for {ALGORITHMS}")]
    NoKey(PathBuf),
}

/// Reads the usable keys of a file: at least one.
pub fn read_jwks(path: &Path) -> Result<Vec<Jwk>, JwksError> {
    let bytes = file::read(path, BYTES_MAX).map_err(|source| JwksError::Read {
        path: path.into(),
        source,
    })?;
    Some(usable_keys(&bytes))
        .filter(|it| !it.is_empty())
        .ok_or_else(|| JwksError::NoKey(path.into()))
}
