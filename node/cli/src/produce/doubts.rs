//! Warns of input that `produce` can send, but that was probably not meant so.

use std::collections::BTreeSet;
use std::ops::Range;

use seedlog_base::config::encoding::GZIP_MAGIC;
use seedlog_base::logging::writer::report_error;

use crate::record_json::Parsed;

/// The first bytes of gzip, zstd, xz and zip.
const COMPRESSED: [&[u8]; 4] = [GZIP_MAGIC, b"\x28\xb5\x2f\xfd", b"\xfd7zXZ", b"PK\x03\x04"];
/// As seconds these are the years 1973 to 2286. As ms they end in April 1970.
const LIKE_SECONDS: Range<i64> = 100_000_000..10_000_000_000;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Doubt {
    NotText,
    Seconds,
}

/// Gives each kind of warning once, although a file is read several times.
pub struct Doubts {
    is_off: bool,
    reported: BTreeSet<Doubt>,
}

impl Doubts {
    pub fn new(is_off: bool) -> Doubts {
        Doubts {
            is_off,
            reported: BTreeSet::new(),
        }
    }

    fn warn(&mut self, doubt: Doubt, number: u64, text: &str) {
        if !self.is_off && self.reported.insert(doubt) {
            report_error(&format!(
                "warning: line {number} of the input: {text}; --raw turns this warning off"
            ));
        }
    }

    /// Checks the bytes of a line. A value alone may have any encoding, and JSON gets an error instead.
    pub fn check_line(&mut self, number: u64, line: &[u8], has_key: bool) {
        if number == 1 && COMPRESSED.iter().any(|it| line.starts_with(it)) {
            self.warn(
                Doubt::NotText,
                number,
                "the input is compressed, so unpack it first, as with `zcat FILE |`",
            );
        } else if has_key && str::from_utf8(line).is_err() {
            let text = "the line is not UTF-8, so a key may go to another partition than from other clients; `iconv -f \
                        WINDOWS-1252 -t UTF-8` converts text from Windows";
            self.warn(Doubt::NotText, number, text);
        }
    }

    pub fn check_record(&mut self, number: u64, parsed: &Parsed) {
        if parsed
            .timestamp
            .is_some_and(|it| LIKE_SECONDS.contains(&it))
        {
            self.warn(
                Doubt::Seconds,
                number,
                "the timestamp looks like seconds, but counts as ms and so lies in 1970",
            );
        }
    }
}
