//! Encodes primitive values. Small fields go into one buffer, and record batches stay separate pieces to avoid a copy.

use bytes::Bytes;

use super::form::Form;

/// The maximum number of elements in an array, and of bytes in a records field.
const WIDE_MAX: usize = i32::MAX as usize;
/// A piece of fewer bytes is copied into the buffer instead of being sent separately.
const PIECE_MIN: usize = 512;
/// The buffer's first capacity, which holds the response to a small Produce.
const FIRST_BYTES: usize = 128;

/// Returns the longest prefix of `text` that has at most `max` bytes and ends at a character boundary.
pub(crate) fn truncated(text: &str, max: usize) -> &str {
    let mut ends = (0..=max.min(text.len())).rev();
    let end = ends.find(|end| text.is_char_boundary(*end)).unwrap_or(0);
    &text[..end]
}

/// Encodes a message as a list of buffers, called pieces, which are sent in order.
#[derive(Clone, Debug)]
pub struct Writer {
    buffer: Vec<u8>,
    /// The pieces that are not copied, each with the length that `buffer` had before it.
    shared: Vec<(usize, Bytes)>,
    version: i16,
    form: Form,
}

impl Writer {
    /// Creates a writer for this version.
    pub fn new(version: i16, form: Form) -> Writer {
        Writer {
            buffer: Vec::with_capacity(FIRST_BYTES),
            shared: Vec::new(),
            version,
            form,
        }
    }

    /// Continues at another version or in another form.
    pub fn switch(&mut self, version: i16, form: Form) {
        (self.version, self.form) = (version, form);
    }

    /// Returns the version being written.
    #[inline]
    pub fn version(&self) -> i16 {
        self.version
    }

    /// Returns the pieces of the message, in order.
    pub fn finish(self) -> Vec<Bytes> {
        // One more piece fits, for the header of a frame.
        let mut pieces = Vec::with_capacity(2 * self.shared.len() + 2);
        let mut rest = Bytes::from(self.buffer);
        let mut taken = 0;
        for (end, piece) in self.shared {
            if taken < end {
                pieces.push(rest.split_to(end - taken));
                taken = end;
            }
            pieces.push(piece);
        }
        if !rest.is_empty() {
            pieces.push(rest);
        }
        pieces
    }

    /// Returns the message as one buffer, without spare capacity.
    pub fn into_bytes(self) -> Bytes {
        if self.shared.is_empty() {
            self.buffer.into_boxed_slice().into()
        } else {
            self.finish().concat().into()
        }
    }

    /// Copies these bytes into the message, without a length.
    #[inline]
    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.buffer.push((value as u8 & 0x7f) | 0x80);
            value >>= 7;
        }
        self.buffer.push(value as u8);
    }

    /// Writes a length, or null. The callers truncate a value whose length would not fit.
    fn length(&mut self, length: Option<usize>, of_text: bool) {
        let length = length.map_or(-1, |length| length as i64);
        match self.form {
            Form::Flexible => self.varint((length + 1) as u64),
            Form::Classic if of_text => self.raw(&(length as i16).to_be_bytes()),
            Form::Classic | Form::Stored => self.raw(&(length as i32).to_be_bytes()),
        }
    }

    /// Writes a nullable string. Truncates a string that is too long, because an overflowing length would make the
    /// whole response unreadable.
    pub(super) fn text(&mut self, text: Option<&str>) {
        let text = text.map(|text| truncated(text, self.form.text_max()));
        self.length(text.map(str::len), true);
        self.raw(text.unwrap_or_default().as_bytes());
    }

    /// Writes the pieces as one nullable bytes field.
    pub(super) fn bytes(&mut self, pieces: Option<&[Bytes]>) {
        let Some(pieces) = pieces else {
            return self.length(None, false);
        };
        // Pieces beyond a 32-bit length are left for the next Fetch. No client requests that much at once.
        let mut size = 0;
        let fits = pieces.iter().take_while(|piece| {
            size += piece.len();
            size <= WIDE_MAX
        });
        let pieces = &pieces[..fits.count()];
        self.length(Some(pieces.iter().map(Bytes::len).sum()), false);
        for piece in pieces {
            match piece.len() {
                ..PIECE_MIN => self.raw(piece),
                _ => self.shared(piece.clone()),
            }
        }
    }

    /// Appends these bytes as a separate piece, without copying them.
    pub(crate) fn shared(&mut self, piece: Bytes) {
        if !piece.is_empty() {
            self.shared.push((self.buffer.len(), piece));
        }
    }

    /// Writes the length of an array whose elements the caller writes next.
    pub(crate) fn count(&mut self, elements: usize) {
        self.length(Some(elements), false);
    }

    /// Writes a nullable array.
    pub(super) fn array<T>(
        &mut self,
        items: Option<impl ExactSizeIterator<Item = T>>,
        write: impl Fn(T, &mut Writer),
    ) {
        let Some(items) = items else {
            return self.length(None, false);
        };
        let items = items.take(WIDE_MAX);
        self.length(Some(items.len()), false);
        items.for_each(|item| write(item, self));
    }

    /// Runs `write` on a separate writer of the same version and form, and returns its bytes, as for a tagged field.
    pub fn apart(&self, write: impl FnOnce(&mut Writer)) -> Bytes {
        let mut writer = Writer::new(self.version, self.form);
        write(&mut writer);
        writer.into_bytes()
    }

    /// Writes the tagged fields that end a flexible struct. The tags must be in ascending order.
    pub fn tagged(&mut self, fields: &[(i32, Bytes)]) {
        if self.form != Form::Flexible {
            return;
        }
        self.varint(fields.len() as u64);
        for (tag, bytes) in fields {
            self.varint(*tag as u64);
            self.varint(bytes.len() as u64);
            self.raw(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{Reader, Wire};

    const TEXT_MAX: usize = i16::MAX as usize;

    /// Writes a string and an `i32`. Returns the string as it is read back, and the number of bytes left after it.
    fn there_and_back(text: &str, form: Form) -> (String, usize) {
        let mut writer = Writer::new(0, form);
        writer.text(Some(text));
        7i32.write(&mut writer);
        let mut reader = Reader::new(writer.into_bytes(), 0, form);
        let back = String::read(&mut reader).expect("read");
        (back, reader.remaining())
    }

    #[test]
    fn a_text_that_is_too_long_ends_between_characters() {
        for form in [Form::Classic, Form::Flexible] {
            for size in [
                0,
                1,
                127,
                TEXT_MAX - 1,
                TEXT_MAX,
                TEXT_MAX + 1,
                1 << 16,
                1 << 17,
            ] {
                let told = there_and_back(&"x".repeat(size), form);
                assert_eq!(told, ("x".repeat(size.min(TEXT_MAX)), 4), "{size}");
            }
            let wide = "\u{4e16}".repeat(20_000);
            let kept = wide[..TEXT_MAX / 3 * 3].to_string();
            assert_eq!(there_and_back(&wide, form), (kept, 4));
        }
    }

    #[test]
    fn a_stored_text_is_neither_cut_nor_repaired() {
        let long = "x".repeat(1 << 17);
        assert_eq!(there_and_back(&long, Form::Stored), (long, 4));
        let mut reader = Reader::new(vec![0, 0, 0, 1, 0xff].into(), 0, Form::Stored);
        assert!(String::read(&mut reader).is_err());
    }

    #[test]
    fn records_of_more_than_a_length_can_say_end_at_a_piece() {
        let piece = Bytes::from(vec![9; 1 << 20]);
        for form in [Form::Classic, Form::Flexible] {
            for (pieces, kept) in [(2_047, 2_047), (2_048, 2_047), (4_097, 2_047)] {
                let mut writer = Writer::new(0, form);
                vec![piece.clone(); pieces].write(&mut writer);
                let written = writer.finish();
                let size = kept << 20;
                let head: &[u8] = if form == Form::Flexible {
                    // The varint of 2,047 MiB + 1.
                    &[0x81, 0x80, 0xc0, 0xff, 0x07]
                } else {
                    &(size as i32).to_be_bytes()
                };
                assert_eq!(&written[0][..], head, "{pieces}");
                assert_eq!(written[1..].iter().map(Bytes::len).sum::<usize>(), size);
            }
        }
    }
}
