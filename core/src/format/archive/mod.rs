//! The keys and the contents of the remote store.
//!
//! A partition's [`Pointer`](crate::image::Pointer) leads to an [`Index`]. That lists objects, and pages of further
//! objects. An object has unchanged batches in chunks, and then a [`Table`] of those chunks. Each step carries the
//! checksum of the next. No checksum depends on a cluster or a topic, so another cluster can restore an archive.

mod index;
mod keys;
mod object;
#[cfg(test)]
mod tests;

pub use index::{Entry, Index, Page};
pub use keys::{Folder, Key, Name, node_key, nodes_prefix};
pub(crate) use object::ObjectBuilder;
pub use object::{Chunk, Table};

use bytes::Bytes;

use crate::codec::{Form, Malformed, Reader, Wire, Writer};
use crate::image::Part;

const VERSION: u8 = 1;
/// The error for a part that is intact, and that a later build has written.
pub(crate) const LATER_VERSION: Malformed = Malformed("its version is unknown to this build");

/// Encodes a value between a header and a checksum. A restore has no pointer that could vouch for an index.
fn encode(magic: &[u8; 4], value: &impl Wire) -> Bytes {
    let mut writer = Writer::new(VERSION.into(), Form::Stored);
    writer.raw(magic);
    VERSION.write(&mut writer);
    value.write(&mut writer);
    sealed(&writer.into_bytes())
}

/// Appends the checksum.
pub(crate) fn sealed(bytes: &[u8]) -> Bytes {
    // Inverted, or the CRC of the whole would be the same for every value.
    let checksum = !crc32c::crc32c(bytes);
    [bytes, &checksum.to_be_bytes()].concat().into()
}

fn decode<T: Wire>(magic: &[u8; 4], bytes: &Bytes) -> Result<T, Malformed> {
    let whole = bytes.split_last_chunk();
    let whole = whole.filter(|(body, it)| u32::from_be_bytes(**it) == !crc32c::crc32c(body));
    let (body, _) = whole.ok_or(Malformed("its checksum is wrong"))?;
    let value = match body.strip_prefix(magic) {
        Some([VERSION, value @ ..]) => bytes.slice_ref(value),
        Some(_) => return Err(LATER_VERSION),
        None => return Err(Malformed("it is of another kind")),
    };
    let mut reader = Reader::new(value, VERSION.into(), Form::Stored);
    let value = T::read(&mut reader)?;
    match reader.remaining() {
        0 => Ok(value),
        _ => Err(Malformed("bytes follow its end")),
    }
}

impl Part {
    /// The part that has these bytes.
    pub(crate) fn of(key: String, position: u64, bytes: &[u8]) -> Part {
        Part {
            key,
            position,
            len: bytes.len() as u32,
            checksum: crc32c::crc32c(bytes),
        }
    }

    /// Checks the bytes that were read for this part.
    ///
    /// # Errors
    /// If they have another length or checksum.
    pub fn verify(&self, bytes: &[u8]) -> Result<(), Malformed> {
        if bytes.len() == self.len as usize && crc32c::crc32c(bytes) == self.checksum {
            Ok(())
        } else {
            Err(Malformed("its checksum is wrong"))
        }
    }

    /// Its bytes within the object.
    pub fn range(&self) -> std::ops::Range<u64> {
        self.position..self.position.saturating_add(self.len.into())
    }
}
