//! Writes and parses Kafka's frames byte by byte for these tests. It does not use Seedlog's codec, so that the codec is
//! tested too.

/// A request that is being written.
#[derive(Clone, Default)]
pub struct Out(pub Vec<u8>);

impl Out {
    /// Begins a request with this key and version. Its header ends with the client id `t`.
    pub fn request(key: i16, version: i16) -> Out {
        let out = Out::default().i16(key).i16(version);
        out.i32(CORRELATION).str(Some("t"))
    }

    /// Begins a request of a flexible version, whose header also has an empty list of tagged fields.
    pub fn flexible(key: i16, version: i16) -> Out {
        Out::request(key, version).u8(0)
    }

    /// Returns the request behind its 4-byte length.
    pub fn frame(&self) -> Vec<u8> {
        let mut frame = (self.0.len() as i32).to_be_bytes().to_vec();
        frame.extend_from_slice(&self.0);
        frame
    }

    pub fn raw(mut self, bytes: &[u8]) -> Out {
        self.0.extend_from_slice(bytes);
        self
    }

    pub fn u8(self, value: u8) -> Out {
        self.raw(&[value])
    }

    pub fn i16(self, value: i16) -> Out {
        self.raw(&value.to_be_bytes())
    }

    pub fn i32(self, value: i32) -> Out {
        self.raw(&value.to_be_bytes())
    }

    pub fn i64(self, value: i64) -> Out {
        self.raw(&value.to_be_bytes())
    }

    /// Writes a nullable string with a 2-byte length.
    pub fn str(self, text: Option<&str>) -> Out {
        match text {
            None => self.i16(-1),
            Some(text) => self.i16(text.len() as i16).raw(text.as_bytes()),
        }
    }

    /// Writes an unsigned varint: seven bits a byte, the lowest first.
    pub fn varint(self, value: u64) -> Out {
        if value < 0x80 {
            self.u8(value as u8)
        } else {
            self.u8(value as u8 | 0x80).varint(value >> 7)
        }
    }

    /// Writes a nullable compact string, whose length plus one is a varint.
    pub fn compact(self, text: Option<&str>) -> Out {
        match text {
            None => self.u8(0),
            Some(text) => self.varint(text.len() as u64 + 1).raw(text.as_bytes()),
        }
    }

    /// Writes an array with a 4-byte count.
    pub fn list<T>(self, items: &[T], write: impl Fn(Out, &T) -> Out) -> Out {
        let out = self.i32(items.len() as i32);
        items.iter().fold(out, write)
    }

    /// Writes a compact array, whose count plus one is a varint. Each element ends with empty tagged fields.
    pub fn compact_list<T>(self, items: &[T], write: impl Fn(Out, &T) -> Out) -> Out {
        let out = self.varint(items.len() as u64 + 1);
        items.iter().fold(out, |out, item| write(out, item).u8(0))
    }
}

/// The correlation id of every request that [`Out::request`] begins.
pub const CORRELATION: i32 = 0x5ee_d106;

/// A response that is being read. [`In::end`] checks that every byte was read.
pub struct In {
    bytes: Vec<u8>,
    at: usize,
}

impl In {
    pub fn new(bytes: Vec<u8>) -> In {
        In { bytes, at: 0 }
    }

    pub fn end(self) {
        let rest = &self.bytes[self.at..];
        assert!(rest.is_empty(), "bytes are left over: {rest:02x?}");
    }

    pub fn take(&mut self, len: usize) -> Vec<u8> {
        let taken = self.bytes[self.at..self.at + len].to_vec();
        self.at += len;
        taken
    }

    fn number<const N: usize>(&mut self) -> [u8; N] {
        self.take(N).try_into().expect("as many as were taken")
    }

    pub fn u8(&mut self) -> u8 {
        self.number::<1>()[0]
    }

    pub fn i16(&mut self) -> i16 {
        i16::from_be_bytes(self.number())
    }

    pub fn i32(&mut self) -> i32 {
        i32::from_be_bytes(self.number())
    }

    pub fn i64(&mut self) -> i64 {
        i64::from_be_bytes(self.number())
    }

    pub fn varint(&mut self) -> u64 {
        let byte = self.u8();
        let low = u64::from(byte & 0x7f);
        if byte < 0x80 {
            low
        } else {
            low | (self.varint() << 7)
        }
    }

    fn text(&mut self, len: Option<usize>) -> Option<String> {
        let bytes = len.map(|len| self.take(len))?;
        Some(String::from_utf8(bytes).expect("text"))
    }

    pub fn str(&mut self) -> Option<String> {
        let len = usize::try_from(self.i16()).ok();
        self.text(len)
    }

    pub fn compact(&mut self) -> Option<String> {
        let len = self.varint().checked_sub(1);
        self.text(len.map(|len| len as usize))
    }

    pub fn uuid(&mut self) -> [u8; 16] {
        self.number()
    }

    /// Reads tagged fields, and returns the tag and the bytes of each.
    pub fn tagged(&mut self) -> Vec<(u64, Vec<u8>)> {
        let count = self.varint();
        let mut field = |_| {
            let tag = self.varint();
            let len = self.varint();
            (tag, self.take(len as usize))
        };
        (0..count).map(&mut field).collect()
    }

    /// Reads the tagged fields of a flexible version, which must be empty.
    pub fn tags(&mut self, flexible: bool) {
        if flexible {
            assert_eq!(self.u8(), 0, "no tagged fields");
        }
    }

    /// Reads a string, which is compact if `flexible`.
    pub fn string(&mut self, flexible: bool) -> Option<String> {
        if flexible { self.compact() } else { self.str() }
    }

    /// Reads the count of an array that must not be null.
    pub fn count(&mut self, flexible: bool) -> usize {
        let count = if flexible {
            self.varint().checked_sub(1)
        } else {
            u64::try_from(self.i32()).ok()
        };
        count.expect("no array of an answer is null") as usize
    }

    /// Reads an array, which is compact if `flexible`.
    pub fn list<T>(&mut self, flexible: bool, mut read: impl FnMut(&mut In) -> T) -> Vec<T> {
        let count = self.count(flexible);
        (0..count).map(|_| read(self)).collect()
    }
}
