//! Decodes primitive values from a frame. It borrows from the frame, and checks every length against the bytes left.

use bytes::{Buf, Bytes};

use super::description::Type;
use super::form::{Form, Malformed};

/// Reads a message from a frame.
#[derive(Clone, Debug)]
pub struct Reader {
    bytes: Bytes,
    version: i16,
    form: Form,
    /// Bytes of the whole frame.
    frame: usize,
    /// Elements that its arrays may still have, all together.
    items_left: u32,
    items: u32,
}

/// Elements of an array that room is made for before the first is read.
const RESERVE_AT_ONCE: usize = 16;

/// Bytes by which mended text may grow for the charge of one element.
const GROWTH_PER_ITEM: usize = 64;

const SHORT: Malformed = Malformed("the message is truncated");

impl Reader {
    /// Read `bytes` at this version.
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

    /// The same, with at most so many elements in all arrays together: an element takes a byte in the
    /// frame and up to a hundred in memory.
    pub fn with_items(self, items_left: u32) -> Reader {
        Reader { items_left, ..self }
    }

    /// Elements read so far, and what was charged like them.
    pub fn items(&self) -> u32 {
        self.items
    }

    /// Read on at another version or in another form: a header tells those of what follows it.
    pub fn switch(&mut self, version: i16, form: Form) {
        (self.version, self.form) = (version, form);
    }

    /// The version being read.
    #[inline]
    pub fn version(&self) -> i16 {
        self.version
    }

    /// What has not been read.
    pub fn remaining(&self) -> usize {
        self.bytes.len()
    }

    /// Up to five bytes of 32 bits; what a fifth byte has above them is dropped, as Kafka does.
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

    /// The next bytes as they are.
    #[inline]
    pub(super) fn fixed<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let bytes = *self.bytes.first_chunk().ok_or(SHORT)?;
        self.bytes.advance(N);
        Ok(bytes)
    }

    /// So many bytes, not copied.
    pub(crate) fn raw(&mut self, len: usize) -> Result<Bytes, Malformed> {
        match len <= self.bytes.len() {
            true => Ok(self.bytes.split_to(len)),
            false => Err(SHORT),
        }
    }

    /// A length, or null: Kafka takes every negative length for null.
    fn length(&mut self, of_text: bool) -> Result<Option<usize>, Malformed> {
        let length = match self.form {
            Form::Flexible => self.varint()?.wrapping_sub(1),
            Form::Classic if of_text => i16::from_be_bytes(self.fixed()?).into(),
            Form::Classic | Form::Stored => i32::from_be_bytes(self.fixed()?),
        };
        self.check_canonical(length >= -1)?;
        Ok(usize::try_from(length).ok())
    }

    /// Kafka reads several values as null, or as true. On a disk only the one that is written means that.
    #[inline]
    pub(super) fn check_canonical(&self, is_canonical: bool) -> Result<(), Malformed> {
        match is_canonical || self.form != Form::Stored {
            true => Ok(()),
            false => Err(Malformed("a value is invalid")),
        }
    }

    /// Text or null. What is not UTF-8 in a client's text is replaced, as Kafka does. One of more than 32,767
    /// bytes could not be told back to a client whose version counts them with 16 bits.
    pub(super) fn text(&mut self) -> Result<Option<String>, Malformed> {
        const TOO_LONG: Malformed = Malformed("a string is too long");
        let Some(len) = self.length(true)? else {
            return Ok(None);
        };
        // Replacing bytes makes no text shorter.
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
        // A replaced byte takes three. They are charged as elements are, which have more room.
        self.charge((text.len() - len).div_ceil(GROWTH_PER_ITEM) as u32)?;
        Ok(Some(text))
    }

    /// So many elements more.
    fn charge(&mut self, items: u32) -> Result<(), Malformed> {
        self.items_left = self
            .items_left
            .checked_sub(items)
            .ok_or(Malformed("the request has too many elements"))?;
        self.items += items;
        Ok(())
    }

    /// Bytes or null.
    pub(super) fn bytes(&mut self) -> Result<Option<Bytes>, Malformed> {
        let Some(len) = self.length(false)? else {
            return Ok(None);
        };
        let bytes = self.raw(len)?;
        // A small part of a large frame would keep all of it in memory.
        Ok(Some(match len * 2 < self.frame {
            true => Bytes::copy_from_slice(&bytes),
            false => bytes,
        }))
    }

    /// An array of elements that are no smaller than the smallest `of`, or null.
    pub(super) fn array<T>(
        &mut self,
        of: &Type,
        mut item: impl FnMut(&mut Reader) -> Result<T, Malformed>,
    ) -> Result<Option<Vec<T>>, Malformed> {
        let Some(count) = self.length(false)? else {
            return Ok(None);
        };
        // A short array finds its end soon enough without this sum.
        let smallest = || of.smallest(self.version, self.form).max(1);
        if count > RESERVE_AT_ONCE && count > self.bytes.len() / smallest() {
            return Err(SHORT);
        }
        self.charge(count as u32)?;
        // The room grows with what was really read.
        let mut items = Vec::with_capacity(count.min(RESERVE_AT_ONCE));
        for left in (1..=count).rev() {
            if items.len() == items.capacity() {
                // Twice the room, but none for more than is to come.
                items.reserve_exact(left.min(items.len()));
            }
            items.push(item(self)?);
        }
        Ok(Some(items))
    }

    /// The tagged fields that end a flexible struct. `field` is given each tag, and finds that field's bytes
    /// alone; what it leaves of them is skipped.
    ///
    /// # Errors
    /// If the bytes end early, and those of `field`.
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

    /// [`Reader::tagged`] where no tag means anything.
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

    /// Bytes outside a frame's memory do not keep it; those that are most of it need no copy.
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
