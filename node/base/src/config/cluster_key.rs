//! Reads `--cluster-key-file`, the shared secret that authenticates nodes to each other.

use std::path::{Path, PathBuf};
use std::{fmt, io};

use tracing::Level;

use crate::config::encoding::Encoding;
use crate::config::file;
use crate::logging::writer::log;

/// The size limits of a cluster key, in bytes.
const KEY_MIN: usize = 16;
const KEY_MAX: usize = 4096;

/// The secret that a cluster's brokers share; empty if they have none.
#[derive(Clone, Default)]
pub struct Key(pub Vec<u8>);

impl fmt::Debug for Key {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Key")
    }
}

/// The cluster key file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("{path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error(
        "{0}: a cluster key must have {KEY_MIN} to {KEY_MAX} bytes; generate one with `head -c 32 /dev/urandom | \
         base64`"
    )]
    Length(PathBuf),
}

/// Reads the key without the white space that editors and `echo` add around it.
///
/// A byte order mark stays part of the key. Dropping it would split a running cluster during an upgrade.
pub fn read_key(path: &Path) -> Result<Key, KeyError> {
    let name = path.display();
    let bytes = file::read(path, KEY_MAX).map_err(|source| match source.kind() {
        io::ErrorKind::FileTooLarge => KeyError::Length(path.into()),
        _ => KeyError::Read {
            path: path.into(),
            source,
        },
    })?;
    if let Some((encoding, _)) = Encoding::marked(&bytes) {
        let warning = format!(
            "{name}: the file starts with a {encoding} byte order mark, which counts as part of the cluster key; \
             every broker needs a copy with the same bytes"
        );
        log(Level::WARN, &warning);
    }
    match bytes.trim_ascii() {
        key if key.len() >= KEY_MIN => Ok(Key(key.into())),
        _ => Err(KeyError::Length(path.into())),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_byte_order_mark_stays_part_of_the_key() {
        let path = std::env::temp_dir().join(format!("seedlog-key-{}", std::process::id()));
        std::fs::write(&path, "\u{feff}0123456789abcdef\r\n").expect("written");
        let key = super::read_key(&path).expect("a key");
        std::fs::remove_file(&path).expect("removed");
        assert_eq!(key.0, "\u{feff}0123456789abcdef".as_bytes());
    }
}
