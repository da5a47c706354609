//! Reads a fuzzer's input as a sequence of numbers.

/// A reader of numbers from a fuzzer's input. After the end of the input, every number is 0.
#[derive(Clone, Debug)]
pub struct Script<'a> {
    rest: &'a [u8],
}

impl<'a> Script<'a> {
    /// Starts at the beginning of `input`.
    pub fn new(input: &'a [u8]) -> Script<'a> {
        Script { rest: input }
    }

    /// Whether the input is exhausted.
    pub fn is_over(&self) -> bool {
        self.rest.is_empty()
    }

    /// Reads one byte.
    pub fn byte(&mut self) -> u8 {
        self.take(1).first().copied().unwrap_or_default()
    }

    /// Reads a number. A small one consumes one byte, and any other nine.
    pub fn number(&mut self) -> u64 {
        match self.byte() {
            small @ 0..=0xf7 => u64::from(small),
            _ => {
                let mut bytes = [0; 8];
                let taken = self.take(8);
                bytes[..taken.len()].copy_from_slice(taken);
                u64::from_be_bytes(bytes)
            }
        }
    }

    /// Reads a number that may be negative.
    pub fn signed(&mut self) -> i64 {
        self.number() as i64
    }

    /// Reads `len` bytes, or fewer at the end of the input.
    pub fn take(&mut self, len: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at(len.min(self.rest.len()));
        self.rest = rest;
        taken
    }

    /// Reads all remaining bytes.
    pub fn all(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.rest)
    }
}
