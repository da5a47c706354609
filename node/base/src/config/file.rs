//! Reads the small files that flags name, such as keys and passwords.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Reads an input to its end. More than `bytes_max` bytes are the error `FileTooLarge`.
pub fn read_to_end(input: impl Read, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if input.take(bytes_max as u64 + 1).read_to_end(&mut bytes)? <= bytes_max {
        return Ok(bytes);
    }
    let why = match bytes_max % (1 << 20) {
        0 => format!("the file is larger than {} MiB", bytes_max >> 20),
        _ => format!("the file is larger than {bytes_max} bytes"),
    };
    Err(io::Error::new(ErrorKind::FileTooLarge, why))
}

/// Reads a whole file, as [`read_to_end`] does.
pub fn read(path: &Path, bytes_max: usize) -> io::Result<Vec<u8>> {
    read_to_end(File::open(path)?, bytes_max)
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_input_beyond_the_limit_is_refused_and_not_cut() {
        assert_eq!(super::read_to_end(&b"abc"[..], 3).expect("it fits"), b"abc");
        let error = super::read_to_end(std::io::repeat(0), 3).expect_err("too large");
        assert_eq!(error.to_string(), "the file is larger than 3 bytes");
    }
}
