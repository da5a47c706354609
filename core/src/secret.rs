//! Bytes that no log, trace or panic may print: passwords, tokens and keys.

use std::fmt;
use std::hash::{Hash, Hasher};

use bytes::Bytes;
use subtle::ConstantTimeEq;

use crate::codec::{Malformed, Reader, Type, Wire, Writer};

/// A secret. Its `Debug` form shows nothing of it, and a comparison takes a time that depends only on the lengths.
#[derive(Clone, Default, Eq)]
pub struct Secret(Bytes);

impl Secret {
    /// Copies the bytes, so that the secret keeps no larger buffer alive.
    pub fn new(bytes: &[u8]) -> Secret {
        Secret(Bytes::copy_from_slice(bytes))
    }

    /// The bytes. The caller must not print them.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secret>")
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Secret) -> bool {
        self.expose().ct_eq(other.expose()).into()
    }
}

impl Hash for Secret {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

impl Wire for Secret {
    const TYPE: Type = Bytes::TYPE;

    fn read(reader: &mut Reader) -> Result<Secret, Malformed> {
        Bytes::read(reader).map(|it| Secret::new(&it))
    }

    fn write(&self, writer: &mut Writer) {
        self.0.write(writer);
    }

    fn heap_bytes(&self) -> u64 {
        self.0.heap_bytes()
    }
}
