//! Describes types and fields as data. [`schema!`](crate::schema) builds the descriptions at compile time. The codec
//! reads versions, tags and minimum sizes from them, and tests generate messages from them.

use super::form::Form;

/// A version that no message reaches.
pub const NEVER: i16 = i16::MAX;

/// The tag of a field that Seedlog adds to one of Kafka's messages. Kafka numbers its own tags up from 0, and its
/// decoders skip unknown tags.
pub const OWN_TAG: i32 = 10_000;

/// The wire type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    /// One byte. Any value other than 0 is true.
    Bool,
    /// A big-endian integer of this many bytes.
    Int(usize),
    /// One of Kafka's error codes.
    Error,
    /// A UUID of 16 bytes.
    Uuid,
    /// A string: a length, followed by UTF-8.
    Text,
    /// A length, followed by arbitrary bytes.
    Bytes,
    /// A count, followed by the elements.
    Array(&'static Type),
    /// A string, bytes, an array or a struct that may be null.
    Nullable(&'static Type),
    /// A struct's fields, in wire order.
    Struct(&'static [Field]),
    /// A type with a custom encoding of at least this many bytes.
    Other(usize),
}

impl Type {
    /// Returns a lower bound for the encoded size of a value of this type, in bytes.
    pub fn smallest(&self, version: i16, form: Form) -> usize {
        match (self, form) {
            (Type::Int(bytes) | Type::Other(bytes), _) => *bytes,
            (Type::Bool | Type::Nullable(Type::Struct(_)), _) => 1,
            (Type::Error, _) | (Type::Text, Form::Classic) => 2,
            (Type::Uuid, _) => 16,
            (Type::Text | Type::Bytes | Type::Array(_), Form::Flexible) => 1,
            (Type::Text | Type::Bytes | Type::Array(_), _) => 4,
            (Type::Nullable(inner), _) => inner.smallest(version, form),
            (Type::Struct(fields), _) => {
                let there = fields.iter().filter(|field| field.is_in_line(version));
                let sizes = there.map(|field| field.of.smallest(version, form));
                sizes.sum::<usize>() + usize::from(form == Form::Flexible)
            }
        }
    }
}

/// The source of a field's value when a message is decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The bytes that follow the previous field.
    InLine,
    /// The tagged field with this number.
    Tag(i32),
    /// The message version alone: the value is true in the versions that have the field.
    Version,
}

/// One field of a struct. The methods that return a `Field` are the options of [`schema!`](crate::schema).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field {
    /// The field's name in Kafka's protocol guide, or Seedlog's name if Kafka has no such message.
    pub name: &'static str,
    /// The path to the field in the Rust struct; empty for an `unused` field.
    pub path: &'static [&'static str],
    /// The wire type.
    pub of: Type,
    /// The first and the last version that have the field.
    pub versions: (i16, i16),
    /// The first version in which the field may be null, if its type is nullable.
    pub nullable: i16,
    /// The source of the field's value.
    pub source: Source,
}

impl Field {
    /// Creates an untagged field that every version has.
    pub const fn new(name: &'static str, path: &'static [&'static str], of: Type) -> Field {
        Field {
            name,
            path,
            of,
            versions: (0, NEVER),
            nullable: 0,
            source: Source::InLine,
        }
    }

    /// Sets the first version that has the field.
    pub const fn since(mut self, version: i16) -> Field {
        self.versions.0 = version;
        self
    }

    /// Sets the last version that has the field.
    pub const fn until(mut self, version: i16) -> Field {
        self.versions.1 = version;
        self
    }

    /// Sets the first version that allows null. Earlier versions reject null, and write `None` as an empty value.
    pub const fn nullable_since(mut self, version: i16) -> Field {
        self.nullable = version;
        self
    }

    /// Makes this a tagged field, which is omitted while it has its default. `None` means omitted, not null. A struct
    /// must list its tags in ascending order.
    pub const fn tag(mut self, tag: i32) -> Field {
        self.source = Source::Tag(tag);
        self.nullable_since(NEVER)
    }

    /// Makes a `bool` true from this version on, with no bytes on the wire. It gives the core a client's capabilities.
    pub const fn implied_since(mut self, version: i16) -> Field {
        assert!(matches!(self.of, Type::Bool), "only a bool is implied");
        self.source = Source::Version;
        self.since(version)
    }

    /// Sets Kafka's name of a field that has another name in the Rust struct.
    pub const fn kafka(mut self, name: &'static str) -> Field {
        self.name = name;
        self
    }

    /// Whether this version has the field.
    #[inline]
    pub const fn is_in(&self, version: i16) -> bool {
        self.versions.0 <= version && version <= self.versions.1
    }

    /// Whether this version encodes the field untagged, directly after the previous field.
    #[inline]
    pub const fn is_in_line(&self, version: i16) -> bool {
        matches!(self.source, Source::InLine) && self.is_in(version)
    }

    /// Whether the field is tagged in the versions that have it.
    pub const fn is_tagged(&self) -> bool {
        matches!(self.source, Source::Tag(_))
    }

    /// Returns the field's tag, if the field is tagged and this version has it.
    #[inline]
    pub const fn tag_in(&self, version: i16) -> Option<i32> {
        match self.source {
            Source::Tag(tag) if self.is_in(version) => Some(tag),
            _ => None,
        }
    }

    /// Whether the tags strictly ascend. They are written in field order, and KIP-482 requires ascending order.
    pub const fn tags_rise(mut fields: &[Field]) -> bool {
        let mut last = -1;
        while let [field, rest @ ..] = fields {
            match field.source {
                Source::Tag(tag) if tag <= last => return false,
                Source::Tag(tag) => last = tag,
                Source::InLine | Source::Version => {}
            }
            fields = rest;
        }
        true
    }
}
