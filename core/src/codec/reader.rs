//! Decodes primitive values from a frame. It borrows from the frame, and checks every length against the bytes left.

use bytes::{Buf, Bytes};

use super::description::Type;
use super::form::{Form, Malformed};

/// Whether a reader copies a field of bytes out of its frame. A small slice would keep a large frame in memory.
pub(crate) fn is_copied(field_bytes: usize, frame_bytes: usize) -> bool {
    field_bytes * 2 < frame_bytes
}

/// Reads a message from a frame.
#[derive(Clone, Debug)]
pub struct Reader {
    bytes: Bytes,
    version: i16,
    form: Form,
    /// The size of the whole frame, in bytes.
    frame: usize,
    /// The remaining budget of elements, which all arrays of the message share.
    items_left: u32,
    items: u32,
}

/// The most elements for which an array allocates before its first element is read.
const RESERVE_AT_ONCE: usize = 16;

/// Replacing invalid UTF-8 lengthens a string. This many bytes of growth are charged as one element.
const GROWTH_PER_ITEM: usize = 64;

const SHORT: Malformed = Malformed("the message is truncated");

impl Reader {
    /// Creates a reader of `bytes` at this version.
    pub fn new(bytes: Bytes, version: i16, form: Form) -> Reader {
        Reader {
            frame: bytes.len(),
            bytes,
            version,
            form,
            items_left: u32::MAX,
            items: 0,
        }
    }

    /// Limits the total number of elements in all arrays. An element can take one byte in the frame and up to a
    /// hundred in memory.
    pub fn with_items(self, items_left: u32) -> Reader {
        Reader { items_left, ..self }
    }

    /// Returns the number of elements charged so far, including the charges for repaired strings.
    pub fn items(&self) -> u32 {
        self.items
    }

    /// Continues at another version or in another form. A header determines both for the body that follows.
    pub fn switch(&mut self, version: i16, form: Form) {
        (self.version, self.form) = (version, form);
    }

    /// Returns the version being read.
    #[inline]
    pub fn version(&self) -> i16 {
        self.version
    }

    /// Returns the number of unread bytes.
    pub fn remaining(&self) -> usize {
        self.bytes.len()
    }

    /// Reads a 32-bit varint of up to five bytes. Drops the excess bits of the fifth byte, as Kafka does.
    fn varint(&mut self) -> Result<i32, Malformed> {
        let mut value = 0u64;
        for shift in (0..35).step_by(7) {
            let byte = self.bytes.try_get_u8().map_err(|_| SHORT)?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value as u32 as i32);
            }
        }
        Err(Malformed("a varint is too long"))
    }

    /// Reads the next `N` bytes.
    #[inline]
    pub(super) fn fixed<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let bytes = *self.bytes.first_chunk().ok_or(SHORT)?;
        self.bytes.advance(N);
        Ok(bytes)
    }

    /// Reads the next `len` bytes without copying them.
    pub(crate) fn raw(&mut self, len: usize) -> Result<Bytes, Malformed> {
        if len <= self.bytes.len() {
            Ok(self.bytes.split_to(len))
        } else {
            Err(SHORT)
        }
    }

    /// Reads a length, or `None` for null. Kafka treats every negative length as null.
    fn length(&mut self, of_text: bool) -> Result<Option<usize>, Malformed> {
        let length = match self.form {
            Form::Flexible => self.varint()?.wrapping_sub(1),
            Form::Classic if of_text => i16::from_be_bytes(self.fixed()?).into(),
            Form::Classic | Form::Stored => i32::from_be_bytes(self.fixed()?),
        };
        self.check_canonical(length >= -1)?;
        Ok(usize::try_from(length).ok())
    }

    /// Rejects a non-canonical null or true in [`Form::Stored`]. On the wire, Kafka accepts several values for each.
    #[inline]
    pub(super) fn check_canonical(&self, is_canonical: bool) -> Result<(), Malformed> {
        if is_canonical || self.form != Form::Stored {
            Ok(())
        } else {
            Err(Malformed("a value is invalid"))
        }
    }

    /// Reads a nullable string, and replaces invalid UTF-8 from a client, as Kafka does. Rejects a client's string of
    /// more than 32,767 bytes, because a response with 16-bit lengths could not return it.
    pub(super) fn text(&mut self) -> Result<Option<String>, Malformed> {
        const TOO_LONG: Malformed = Malformed("a string is too long");
        let Some(len) = self.length(true)? else {
            return Ok(None);
        };
        // Replacing invalid bytes never shortens a string.
        if len > self.form.text_max() {
            return Err(TOO_LONG);
        }
        let bytes = self.bytes.get(..len).ok_or(SHORT)?;
        let text = String::from_utf8_lossy(bytes).into_owned();
        if self.form == Form::Stored && text.as_bytes() != bytes {
            return Err(Malformed("a string is not UTF-8"));
        }
        if text.len() > self.form.text_max() {
            return Err(TOO_LONG);
        }
        self.bytes.advance(len);
        // An invalid byte becomes three. The growth is charged in elements, each of which is allowed more memory.
        self.charge((text.len() - len).div_ceil(GROWTH_PER_ITEM) as u32)?;
        Ok(Some(text))
    }

    /// Charges `items` elements to the budget.
    fn charge(&mut self, items: u32) -> Result<(), Malformed> {
        self.items_left = self
            .items_left
            .checked_sub(items)
            .ok_or(Malformed("the request has too many elements"))?;
        self.items += items;
        Ok(())
    }

    /// Reads nullable bytes.
    pub(super) fn bytes(&mut self) -> Result<Option<Bytes>, Malformed> {
        let Some(len) = self.length(false)? else {
            return Ok(None);
        };
        if !is_copied(len, self.frame) {
            return self.raw(len).map(Some);
        }
        let copy = Bytes::copy_from_slice(self.bytes.get(..len).ok_or(SHORT)?);
        self.bytes.advance(len);
        Ok(Some(copy))
    }

    /// Reads a nullable array. The minimum size of the element type `of` bounds the count.
    pub(super) fn array<T>(
        &mut self,
        of: &Type,
        mut item: impl FnMut(&mut Reader) -> Result<T, Malformed>,
    ) -> Result<Option<Vec<T>>, Malformed> {
        let Some(count) = self.length(false)? else {
            return Ok(None);
        };
        // A short array skips this computation: if it is truncated, reading its elements soon fails.
        let smallest = || of.smallest(self.version, self.form).max(1);
        if count > RESERVE_AT_ONCE && count > self.bytes.len() / smallest() {
            return Err(SHORT);
        }
        self.charge(count as u32)?;
        // The capacity grows with the elements actually read, not with the claimed count.
        let mut items = Vec::with_capacity(count.min(RESERVE_AT_ONCE));
        for left in (1..=count).rev() {
            if items.len() == items.capacity() {
                // Double the capacity, but not beyond the count.
                items.reserve_exact(left.min(items.len()));
            }
            items.push(item(self)?);
        }
        Ok(Some(items))
    }

    /// Reads the tagged fields that end a flexible struct. Calls `field` with each tag and a reader that is limited to
    /// that field's bytes. Skips the bytes that `field` leaves unread.
    ///
    /// # Errors
    /// If the bytes end early, or if `field` fails.
    pub fn tagged(
        &mut self,
        mut field: impl FnMut(&mut Reader, i32) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        if self.form != Form::Flexible {
            return Ok(());
        }
        for _ in 0..self.varint()? {
            let tag = self.varint()?;
            let len = usize::try_from(self.varint()?).map_err(|_| SHORT)?;
            let bytes = self.raw(len)?;
            let rest = std::mem::replace(&mut self.bytes, bytes);
            field(self, tag)?;
            self.bytes = rest;
        }
        Ok(())
    }

    /// Skips all tagged fields. See [`Reader::tagged`].
    pub fn skip_tagged(&mut self) -> Result<(), Malformed> {
        self.tagged(|_, _| Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::Wire;

    #[test]
    fn an_array_keeps_no_room_for_more_than_it_has() {
        for count in [0, 1, 2, 15, 16, 17, 33, 1_000, 1_025] {
            let mut bytes = (count as u32).to_be_bytes().to_vec();
            bytes.resize(4 + count * 4, 7);
            let mut reader = Reader::new(bytes.into(), 0, Form::Classic);
            let items = Vec::<i32>::read(&mut reader).expect("an array");
            assert_eq!((items.len(), items.capacity()), (count, count));
            assert_eq!(reader.items(), count as u32);
        }
    }

    #[test]
    fn a_count_that_is_not_true_gets_no_room() {
        let mut bytes = 1_000u32.to_be_bytes().to_vec();
        bytes.resize(4 + 1_000, 7);
        let mut reader = Reader::new(bytes.into(), 0, Form::Classic);
        assert_eq!(Vec::<i16>::read(&mut reader), Err(SHORT));
        assert_eq!((reader.items(), reader.remaining()), (0, 1_000));
    }

    /// A small slice is copied, so that it does not keep the frame in memory. Half of the frame or more is shared.
    #[test]
    fn a_small_part_of_a_large_frame_gets_memory_of_its_own() {
        for (size, rest, own) in [
            (70, 1 << 20, true),
            (1_000, 1_010, true),
            (1_010, 1_000, false),
            (1 << 20, 70, false),
        ] {
            let mut bytes = (size as u32).to_be_bytes().to_vec();
            bytes.resize(4 + size + rest, 7);
            let frame = Bytes::from(bytes);
            let within = frame.as_ptr_range();
            let mut reader = Reader::new(frame.clone(), 0, Form::Classic);
            let pieces = Vec::<Bytes>::read(&mut reader).expect("records");
            assert_eq!(pieces, [frame.slice(4..4 + size)]);
            let outside = !within.contains(&pieces[0].as_ptr());
            assert_eq!(outside, own, "{size} of {} bytes", frame.len());
        }
    }
}
