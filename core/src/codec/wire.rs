//! The `Wire` trait, which encodes and decodes a value at a version, and its implementations for the basic types.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::description::{Field, Source, Type};
use super::form::Malformed;
use super::reader::Reader;
use super::writer::Writer;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};

/// A type that can be encoded and decoded. [`schema!`](crate::schema) implements it for structs.
pub trait Wire: Sized {
    /// The wire type.
    const TYPE: Type;
    /// The value of a field that the version implies. See [`Field::implied_since`].
    #[doc(hidden)]
    const IMPLIED: Option<Self> = None;

    /// Decodes the next value.
    ///
    /// # Errors
    /// If the bytes end early, or are not a valid value of this type.
    fn read(reader: &mut Reader) -> Result<Self, Malformed>;

    /// Encodes the value, without the fields that the writer's version lacks.
    fn write(&self, writer: &mut Writer);

    /// Estimates the heap memory that the value holds, in bytes. Its own size is not included.
    #[inline]
    fn heap_bytes(&self) -> u64 {
        0
    }

    /// Decodes like [`Wire::read`], in a version that does not allow null.
    #[inline]
    fn read_not_null(reader: &mut Reader) -> Result<Self, Malformed> {
        Self::read(reader)
    }

    /// Encodes like [`Wire::write`], in a version that does not allow null.
    #[inline]
    fn write_not_null(&self, writer: &mut Writer) {
        self.write(writer);
    }
}

/// A type that can be an array element. [`Bytes`] is not one: a `Vec<Bytes>` is a single bytes field, in pieces.
pub trait Element: Wire {}

/// A type that may be null. The default methods suit a struct, which is prefixed by a byte of -1 or 1 (KIP-893).
pub trait Nullable: Wire + Default {
    /// Decodes a value, or `None` for null.
    fn read_or_null(reader: &mut Reader) -> Result<Option<Self>, Malformed> {
        let mark = i8::read(reader)?;
        reader.check_canonical(matches!(mark, -1 | 1))?;
        (mark >= 0).then(|| Self::read(reader)).transpose()
    }

    /// Encodes a value, or null for `None`.
    fn write_or_null(value: Option<&Self>, writer: &mut Writer) {
        value.map_or(-1i8, |_| 1).write(writer);
        if let Some(value) = value {
            value.write(writer);
        }
    }
}

/// The methods that [`schema!`](crate::schema) calls for each field. The field is a constant there, so each call
/// compiles to at most a comparison of the version.
#[doc(hidden)]
impl Field {
    #[inline(always)]
    pub fn read<T: Wire>(&self, reader: &mut Reader) -> Result<T, Malformed> {
        if self.nullable == 0 || reader.version() >= self.nullable {
            T::read(reader)
        } else {
            T::read_not_null(reader)
        }
    }

    #[inline(always)]
    pub fn write<T: Wire>(&self, value: &T, writer: &mut Writer) {
        if self.nullable == 0 || writer.version() >= self.nullable {
            value.write(writer)
        } else {
            value.write_not_null(writer)
        }
    }

    /// Decodes the field's value. Returns `None` if the field is tagged, or if the version lacks it.
    #[inline(always)]
    pub fn read_untagged<T: Wire>(&self, reader: &mut Reader) -> Result<Option<T>, Malformed> {
        match self.source {
            _ if !self.is_in(reader.version()) => Ok(None),
            Source::InLine => self.read(reader).map(Some),
            Source::Version => Ok(T::IMPLIED),
            Source::Tag(_) => Ok(None),
        }
    }
}

/// Implements [`Wire`] for fixed-size types. Each line gives the wire type, the decoder and the encoder.
macro_rules! fixed {
    ($($type:ty: $of:expr, $from:expr, $to:expr;)*) => {$(
        impl Wire for $type {
            const TYPE: Type = $of;

            #[inline]
            fn read(reader: &mut Reader) -> Result<Self, Malformed> {
                reader.fixed().map($from)
            }

            #[inline]
            fn write(&self, writer: &mut Writer) {
                writer.raw(&$to(*self));
            }
        }

        impl Element for $type {}
    )*};
    ($($number:ty),*) => {
        fixed! {
            $($number: Type::Int(size_of::<Self>()), Self::from_be_bytes, Self::to_be_bytes;)*
        }
    };
}

fixed!(i8, i16, i32, i64, u8, u16, u32, u64);
fixed! {
    Uuid: Type::Uuid, Uuid, |id: Uuid| id.0;
    NodeId: Type::Int(4), |bytes| NodeId(i32::from_be_bytes(bytes)), |id: NodeId| id.0.to_be_bytes();
    ErrorCode: Type::Error, known_error, |error: ErrorCode| error.code().to_be_bytes();
}

/// Decodes an error code. An unknown code becomes UNKNOWN_SERVER_ERROR, as in Kafka's clients (`Errors.forCode`).
fn known_error(bytes: [u8; 2]) -> ErrorCode {
    ErrorCode::from_code(i16::from_be_bytes(bytes)).unwrap_or(ErrorCode::UnknownServerError)
}

impl Wire for bool {
    const TYPE: Type = Type::Bool;
    const IMPLIED: Option<bool> = Some(true);

    #[inline]
    fn read(reader: &mut Reader) -> Result<bool, Malformed> {
        let byte = u8::read(reader)?;
        reader.check_canonical(byte <= 1)?;
        Ok(byte != 0)
    }

    #[inline]
    fn write(&self, writer: &mut Writer) {
        u8::from(*self).write(writer);
    }
}

/// Implements [`Wire`] for a length-prefixed type, and rejects null. Kafka closes the connection on such a null.
macro_rules! not_null {
    ($of:expr, $refusal:literal) => {
        const TYPE: Type = $of;

        fn read(reader: &mut Reader) -> Result<Self, Malformed> {
            Self::read_or_null(reader)?.ok_or(Malformed($refusal))
        }

        fn write(&self, writer: &mut Writer) {
            Self::write_or_null(Some(self), writer);
        }
    };
}

impl Wire for String {
    not_null!(Type::Text, "a string is null");

    fn heap_bytes(&self) -> u64 {
        self.len() as u64
    }
}

impl Element for String {}

impl Nullable for String {
    fn read_or_null(reader: &mut Reader) -> Result<Option<String>, Malformed> {
        reader.text()
    }

    fn write_or_null(value: Option<&String>, writer: &mut Writer) {
        writer.text(value.map(String::as_str));
    }
}

impl Wire for Bytes {
    not_null!(Type::Bytes, "bytes are null");

    fn heap_bytes(&self) -> u64 {
        self.len() as u64
    }
}

impl Nullable for Bytes {
    fn read_or_null(reader: &mut Reader) -> Result<Option<Bytes>, Malformed> {
        reader.bytes()
    }

    fn write_or_null(value: Option<&Bytes>, writer: &mut Writer) {
        writer.bytes(value.map(std::slice::from_ref));
    }
}

/// Fetched records. Null and empty both decode to an empty list. Null is never written, because librdkafka treats it
/// as a sign of a broken broker.
impl Wire for Vec<Bytes> {
    const TYPE: Type = Type::Bytes;

    fn read(reader: &mut Reader) -> Result<Self, Malformed> {
        let piece = reader.bytes()?.filter(|piece| !piece.is_empty());
        Ok(Vec::from_iter(piece))
    }

    fn write(&self, writer: &mut Writer) {
        writer.bytes(Some(self));
    }
}

impl<T: Element> Wire for Vec<T> {
    not_null!(Type::Array(&T::TYPE), "an array is null");

    fn heap_bytes(&self) -> u64 {
        size_of_val(&self[..]) as u64 + self.iter().map(T::heap_bytes).sum::<u64>()
    }
}

impl<T: Element> Nullable for Vec<T> {
    fn read_or_null(reader: &mut Reader) -> Result<Option<Self>, Malformed> {
        reader.array(&T::TYPE, T::read)
    }

    fn write_or_null(value: Option<&Self>, writer: &mut Writer) {
        writer.array(value.map(|elements| elements.iter()), T::write);
    }
}

impl<T: Nullable> Wire for Option<T> {
    const TYPE: Type = Type::Nullable(&T::TYPE);

    fn read(reader: &mut Reader) -> Result<Self, Malformed> {
        T::read_or_null(reader)
    }

    fn write(&self, writer: &mut Writer) {
        T::write_or_null(self.as_ref(), writer);
    }

    fn heap_bytes(&self) -> u64 {
        self.as_ref().map_or(0, T::heap_bytes)
    }

    fn read_not_null(reader: &mut Reader) -> Result<Self, Malformed> {
        T::read(reader).map(Some)
    }

    fn write_not_null(&self, writer: &mut Writer) {
        self.as_ref().unwrap_or(&T::default()).write(writer);
    }
}

/// A box suits a struct that is rarely present: its absence then takes little memory.
impl<T: Wire> Wire for Box<T> {
    const TYPE: Type = T::TYPE;

    fn read(reader: &mut Reader) -> Result<Self, Malformed> {
        T::read(reader).map(Box::new)
    }

    fn write(&self, writer: &mut Writer) {
        T::write(self, writer);
    }
}

impl<T: Nullable> Nullable for Box<T> {
    fn read_or_null(reader: &mut Reader) -> Result<Option<Self>, Malformed> {
        Ok(T::read_or_null(reader)?.map(Box::new))
    }

    fn write_or_null(value: Option<&Self>, writer: &mut Writer) {
        T::write_or_null(value.map(Box::as_ref), writer);
    }
}

/// A set is encoded as an array in ascending order.
impl<T: Element + Ord> Wire for BTreeSet<T> {
    const TYPE: Type = Type::Array(&T::TYPE);

    fn read(reader: &mut Reader) -> Result<Self, Malformed> {
        Vec::<T>::read(reader).map(Self::from_iter)
    }

    fn write(&self, writer: &mut Writer) {
        writer.array(Some(self.iter()), T::write);
    }
}

/// A map is an array of key-value pairs. Keys must strictly ascend, because a duplicate would replace an entry.
impl<K: Wire + Ord, V: Wire> Wire for BTreeMap<K, V> {
    const TYPE: Type = Type::Other(1);

    fn read(reader: &mut Reader) -> Result<Self, Malformed> {
        let entry = |reader: &mut Reader| Ok((K::read(reader)?, V::read(reader)?));
        match reader.array(&V::TYPE, entry)? {
            Some(all) if all.is_sorted_by(|a, b| a.0 < b.0) => Ok(Self::from_iter(all)),
            _ => Err(Malformed("a table is null, or its keys do not rise")),
        }
    }

    fn write(&self, writer: &mut Writer) {
        writer.array(Some(self.iter()), |(key, value), writer| {
            key.write(writer);
            value.write(writer);
        });
    }
}
