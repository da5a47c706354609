//! Describes types and fields as data. [`schema!`](crate::schema) builds the descriptions at compile time. The codec
//! reads versions, tags and minimum sizes from them, and tests generate messages from them.

use super::form::Form;

/// A version that no message reaches.
pub const NEVER: i16 = i16::MAX;

/// The tag of a field that Seedlog adds to one of Kafka's messages. Kafka counts its own up from 0, and its readers
/// skip what they do not know.
pub const OWN_TAG: i32 = 10_000;

/// What a value is on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    /// One byte; all but 0 are true.
    Bool,
    /// A number of so many bytes, big-endian.
    Int(usize),
    /// One of Kafka's error codes.
    Error,
    /// 16 bytes of identity.
    Uuid,
    /// A length, and UTF-8.
    Text,
    /// A length, and any bytes.
    Bytes,
    /// A count, and elements.
    Array(&'static Type),
    /// A text, bytes, an array or a struct, or null.
    Nullable(&'static Type),
    /// Fields in their order.
    Struct(&'static [Field]),
    /// A type with an encoding of its own, of at least so many bytes.
    Other(usize),
}

impl Type {
    /// No value of this type takes fewer bytes.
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

/// Where a field's value comes from when a message is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The bytes behind those of the field before it.
    InLine,
    /// The tagged field with this number.
    Tag(i32),
    /// The version: true in those that have the field.
    Version,
}

/// One field of a struct. The methods that return a `Field` are the options of [`schema!`](crate::schema).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field {
    /// Its name in Kafka's protocol guide, or ours where Kafka has no such message.
    pub name: &'static str,
    /// Where the Rust struct keeps it; empty if it is unused.
    pub path: &'static [&'static str],
    /// Its type.
    pub of: Type,
    /// First and last version that have it.
    pub versions: (i16, i16),
    /// First version in which it may be null, if its type may.
    pub nullable: i16,
    /// Where its value comes from.
    pub source: Source,
}

impl Field {
    /// A field that every version has.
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

    /// Earlier versions lack it.
    pub const fn since(mut self, version: i16) -> Field {
        self.versions.0 = version;
        self
    }

    /// Later versions lack it.
    pub const fn until(mut self, version: i16) -> Field {
        self.versions.1 = version;
        self
    }

    /// In earlier versions null is refused, and `None` is written as empty.
    pub const fn nullable_since(mut self, version: i16) -> Field {
        self.nullable = version;
        self
    }

    /// A tagged field, left out while it has its default. `None` means left out, not null. Tags are stated in
    /// rising order.
    pub const fn tag(mut self, tag: i32) -> Field {
        self.source = Source::Tag(tag);
        self.nullable_since(NEVER)
    }

    /// A `bool` without bytes, true from this version on: how the core learns what a client is capable of.
    pub const fn implied_since(mut self, version: i16) -> Field {
        assert!(matches!(self.of, Type::Bool), "only a bool is implied");
        self.source = Source::Version;
        self.since(version)
    }

    /// Kafka has another name for it.
    pub const fn kafka(mut self, name: &'static str) -> Field {
        self.name = name;
        self
    }

    /// This version has it.
    #[inline]
    pub const fn is_in(&self, version: i16) -> bool {
        self.versions.0 <= version && version <= self.versions.1
    }

    /// Its bytes follow those of the field before it in this version.
    #[inline]
    pub const fn is_in_line(&self, version: i16) -> bool {
        matches!(self.source, Source::InLine) && self.is_in(version)
    }

    /// It is a tagged field in the versions that have it.
    pub const fn is_tagged(&self) -> bool {
        matches!(self.source, Source::Tag(_))
    }

    /// Its tag, if it is a tagged field of this version.
    #[inline]
    pub const fn tag_in(&self, version: i16) -> Option<i32> {
        match self.source {
            Source::Tag(tag) if self.is_in(version) => Some(tag),
            _ => None,
        }
    }

    /// Tags rise: they are written in the order of the fields, and KIP-482 allows no other.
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
