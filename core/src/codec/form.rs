//! The encodings that a message can have besides its version, and the error for malformed bytes.

/// An encoding, which decides how lengths are written and whether structs end in tagged fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Kafka's non-flexible versions: a string's length has 16 bits, and any other length has 32.
    Classic,
    /// Lengths are varints, and every struct ends in tagged fields (KIP-482).
    Flexible,
    /// Seedlog's on-disk encoding: every length has 32 bits, and strings are neither truncated nor repaired.
    Stored,
}

impl Form {
    /// Returns the maximum length of a string, in bytes. Kafka's decoders reject more than 32,767 bytes, even in
    /// flexible versions (`MessageGenerator`).
    pub(super) fn text_max(self) -> usize {
        match self {
            Form::Classic | Form::Flexible => i16::MAX as usize,
            Form::Stored => i32::MAX as usize,
        }
    }
}

/// A decoding error, with its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed(pub &'static str);
