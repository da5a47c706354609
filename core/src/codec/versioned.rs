//! Keys and values of Kafka's internal topics: a 16-bit version, and then the fields of that version.

use bytes::Bytes;

use super::form::{Form, Malformed};
use super::reader::Reader;
use super::wire::Wire;
use super::writer::Writer;

pub(crate) fn write_versioned(value: &impl Wire, (version, form): (i16, Form)) -> Bytes {
    let mut writer = Writer::new(version, form);
    version.write(&mut writer);
    value.write(&mut writer);
    writer.into_bytes()
}

pub(crate) fn read_versioned<T: Wire>(
    bytes: &[u8],
    (version, form): (i16, Form),
) -> Result<T, Malformed> {
    let mut reader = Reader::new(Bytes::copy_from_slice(bytes), version, form).with_items(u32::MAX);
    if i16::read(&mut reader)? != version {
        return Err(Malformed("a value of an unknown version"));
    }
    T::read(&mut reader)
}
