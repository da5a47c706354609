//! The encodings that a message can have besides its version, and the error for malformed bytes.

/// How lengths are written, and whether structs end in tagged fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Kafka's older versions: a text's length has 16 bits, any other 32.
    Classic,
    /// Lengths are varints, and every struct ends in tagged fields (KIP-482).
    Flexible,
    /// What this broker wrote to its disk: every length has 32 bits, and no text is cut or repaired.
    Stored,
}

impl Form {
    /// Bytes of a text at most. Kafka's readers refuse more than 16 bits can count, in either of its forms
    /// (`MessageGenerator`).
    pub(super) fn text_max(self) -> usize {
        match self {
            Form::Classic | Form::Flexible => i16::MAX as usize,
            Form::Stored => i32::MAX as usize,
        }
    }
}

/// Bytes that are not what they should be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed(pub &'static str);
