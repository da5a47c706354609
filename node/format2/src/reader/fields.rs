//! Decodes the primitive fields of format 2. It does not use the core's codec, so that the core is free to change.

use bytes::{Buf, Bytes, TryGetError};
use seedlog_core::format::frame::{METADATA_DIR, OFFSET_MAX, is_log_dir};
use seedlog_core::ids::Uuid;

/// Bytes that do not follow format 2.
#[derive(Debug)]
pub struct Malformed;

impl From<TryGetError> for Malformed {
    fn from(_: TryGetError) -> Malformed {
        Malformed
    }
}

pub fn take(bytes: &mut Bytes, len: usize) -> Result<Bytes, Malformed> {
    if len <= bytes.len() {
        Ok(bytes.split_to(len))
    } else {
        Err(Malformed)
    }
}

pub fn uuid(bytes: &mut Bytes) -> Result<Uuid, Malformed> {
    Ok(Uuid(bytes.try_get_u128()?.to_be_bytes()))
}

pub fn offset(bytes: &mut Bytes) -> Result<i64, Malformed> {
    match bytes.try_get_i64()? {
        offset @ 0..=OFFSET_MAX => Ok(offset),
        _ => Err(Malformed),
    }
}

/// Reads a string with a 32-bit length prefix.
pub fn text(bytes: &mut Bytes) -> Result<String, Malformed> {
    let len = bytes.try_get_u32()? as usize;
    String::from_utf8(take(bytes, len)?.into()).map_err(|_| Malformed)
}

/// Reads a partition's directory name. The migration writes there, so it must be inside `topics/`.
pub fn dir(bytes: Bytes) -> Result<String, Malformed> {
    let dir = String::from_utf8(bytes.into()).ok();
    dir.filter(|it| is_log_dir(it) && it != METADATA_DIR)
        .ok_or(Malformed)
}

/// Reads an array with a 32-bit count prefix.
pub fn array<T>(
    bytes: &mut Bytes,
    element: impl Fn(&mut Bytes) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    (0..bytes.try_get_u32()?).map(|_| element(bytes)).collect()
}

/// Returns the first `len` bytes, if their CRC-32C follows them.
pub fn checked(bytes: &[u8], len: usize) -> Option<&[u8]> {
    let (fields, crc) = bytes.split_at_checked(len)?;
    crc.starts_with(&crc32c::crc32c(fields).to_be_bytes())
        .then_some(fields)
}
