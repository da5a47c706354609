//! Decodes text as editors and shells save it: with a byte order mark, which may name UTF-16.
//!
//! The input of `seedlog produce` and config files both pass through [`Decoder`]. Input without a mark keeps its
//! bytes, so a record need not be text.

use std::fmt;

/// The length of the longest mark.
const MARK_BYTES_MAX: usize = 4;

/// An encoding of Unicode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Utf8,
    Utf16Le,
    Utf16Be,
    Utf32,
}

/// The mark of UTF-32 LE begins with that of UTF-16 LE, so it comes first.
const MARKS: [(&[u8], Encoding); 5] = [
    (b"\xff\xfe\0\0", Encoding::Utf32),
    (b"\0\0\xfe\xff", Encoding::Utf32),
    (b"\xff\xfe", Encoding::Utf16Le),
    (b"\xfe\xff", Encoding::Utf16Be),
    (UTF8_MARK, Encoding::Utf8),
];

/// The byte order mark in UTF-8.
pub const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

/// The first bytes of gzip.
pub const GZIP_MAGIC: &[u8] = b"\x1f\x8b\x08";

impl fmt::Display for Encoding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Encoding::Utf8 => "UTF-8",
            Encoding::Utf16Le | Encoding::Utf16Be => "UTF-16",
            Encoding::Utf32 => "UTF-32",
        })
    }
}

impl Encoding {
    /// The encoding that a leading byte order mark names, and the length of the mark.
    pub fn marked(start: &[u8]) -> Option<(Encoding, usize)> {
        let (mark, encoding) = MARKS.iter().find(|(mark, _)| start.starts_with(mark))?;
        Some((*encoding, mark.len()))
    }

    fn units(self, bytes: &[u8]) -> impl Iterator<Item = u16> + '_ {
        bytes.as_chunks().0.iter().map(move |&pair| match self {
            Encoding::Utf16Be => u16::from_be_bytes(pair),
            _ => u16::from_le_bytes(pair),
        })
    }
}

/// The input cannot be converted to UTF-8.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the text is UTF-32; save it as UTF-8")]
    Utf32,
    #[error("the text starts as UTF-16, but ends in the middle of a character")]
    TruncatedUtf16,
    #[error("the text starts as UTF-16, but this line is not UTF-16")]
    InvalidUtf16,
    #[error(
        "the input has the byte order mark of {0}, so it cannot be split into lines of bytes; `iconv -f {0} -t UTF-8` converts it"
    )]
    Marked(Encoding),
}

/// A [`DecodeError`] and the line of the file where it occurred.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {source}")]
pub struct FileDecodeError {
    line: usize,
    source: DecodeError,
}

/// Drops a leading byte order mark and turns UTF-16 into UTF-8, a piece at a time.
#[derive(Debug, Default)]
pub struct Decoder {
    /// Unknown until the first bytes have come.
    encoding: Option<Encoding>,
    /// The first bytes, or the start of a character that the next piece completes.
    held: Vec<u8>,
    /// The input need not be text, so nothing is converted.
    is_bytes: bool,
}

impl Decoder {
    /// A decoder that changes nothing.
    pub fn raw() -> Decoder {
        Decoder {
            encoding: Some(Encoding::Utf8),
            ..Decoder::default()
        }
    }

    /// A decoder for lines of bytes. It drops the mark of UTF-8, and refuses any other.
    pub fn of_bytes() -> Decoder {
        Decoder {
            is_bytes: true,
            ..Decoder::default()
        }
    }

    /// Appends the text of `piece` to `out`. An empty piece ends the input. After an error, `out` holds all text before
    /// it.
    pub fn push(&mut self, piece: &[u8], out: &mut Vec<u8>) -> Result<(), DecodeError> {
        self.held.extend_from_slice(piece);
        let is_end = piece.is_empty();
        if self.encoding.is_none() {
            // Someone who types a short line must not wait for more bytes.
            if !is_end && self.held.len() < MARK_BYTES_MAX && !self.held.contains(&b'\n') {
                return Ok(());
            }
            let (encoding, mark) = Encoding::marked(&self.held).unwrap_or((Encoding::Utf8, 0));
            if self.is_bytes && encoding != Encoding::Utf8 {
                return Err(DecodeError::Marked(encoding));
            }
            self.held.drain(..mark);
            self.encoding = Some(encoding);
        }
        match self.encoding {
            Some(Encoding::Utf32) => Err(DecodeError::Utf32),
            Some(order @ (Encoding::Utf16Le | Encoding::Utf16Be)) => {
                self.push_utf16(order, out)?;
                if is_end && !self.held.is_empty() {
                    Err(DecodeError::TruncatedUtf16)
                } else {
                    Ok(())
                }
            }
            Some(Encoding::Utf8) | None => {
                out.append(&mut self.held);
                Ok(())
            }
        }
    }

    fn push_utf16(&mut self, order: Encoding, out: &mut Vec<u8>) -> Result<(), DecodeError> {
        let mut whole = self.held.len() & !1;
        let last = order.units(&self.held[whole.saturating_sub(2)..]).next();
        if matches!(last, Some(0xd800..=0xdbff)) {
            whole -= 2;
        }
        for decoded in char::decode_utf16(order.units(&self.held[..whole])) {
            let found = decoded.or(Err(DecodeError::InvalidUtf16))?;
            out.extend_from_slice(found.encode_utf8(&mut [0; 4]).as_bytes());
        }
        self.held.drain(..whole);
        Ok(())
    }
}

/// Decodes a whole file. The error names the line and the cause.
pub fn decode(bytes: &[u8]) -> Result<Vec<u8>, FileDecodeError> {
    let (mut decoder, mut text) = (Decoder::default(), Vec::new());
    let decoded = (decoder.push(bytes, &mut text)).and_then(|()| decoder.push(&[], &mut text));
    match decoded {
        Ok(()) => Ok(text),
        Err(source) => Err(FileDecodeError {
            line: line_after(&text),
            source,
        }),
    }
}

/// The number of the line in which this text ends.
pub fn line_after(text: &[u8]) -> usize {
    1 + text.iter().filter(|it| **it == b'\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "oslo:tøv \u{1f980}\r\nlima:año\n";

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn every_form_gives_the_same_text_however_it_is_cut() {
        let marked = format!("\u{feff}{TEXT}");
        for form in [
            TEXT.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
        ] {
            for size in 1..=form.len() {
                let (mut decoder, mut out) = (Decoder::default(), Vec::new());
                for piece in form.chunks(size).chain([&[][..]]) {
                    decoder.push(piece, &mut out).expect("decoded");
                }
                assert_eq!(out, TEXT.as_bytes(), "{form:?} in pieces of {size}");
            }
        }
    }

    #[test]
    fn bytes_without_a_mark_stay_as_they_are() {
        for bytes in [
            &b""[..],
            b"a",
            b"a\0",
            b"A\0B\0C\0D\0",
            b"\xff:\xfe\n",
            b"\xef\xbb",
            &[0; 40],
        ] {
            assert_eq!(decode(bytes).as_deref(), Ok(bytes));
        }
    }

    #[test]
    fn a_fault_names_its_line() {
        let start = utf16("\u{feff}a\n", u16::to_le_bytes);
        for (rest, why) in [
            (&b"b"[..], "ends in the middle"),
            (b"\x3d\xd8", "ends in the middle"),
            (b"\x3d\xd8b\0", "is not UTF-16"),
        ] {
            let message = decode(&[&start, rest].concat())
                .expect_err("a fault")
                .to_string();
            assert!(
                message.starts_with("line 2: ") && message.contains(why),
                "{message}"
            );
        }
        let message = decode(b"\xff\xfe\0\0a\0\0\0")
            .expect_err("refused")
            .to_string();
        assert_eq!(message, "line 1: the text is UTF-32; save it as UTF-8");
    }
}
