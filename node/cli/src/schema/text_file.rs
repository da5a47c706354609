//! Reads a schema's file or an export.

use std::io;
use std::path::Path;

use seedlog_base::config::{encoding, file};

use crate::error::CommandError;

/// Reads a file as people save it, or standard input.
pub fn read_text(path: &Path, bytes_max: usize) -> Result<String, CommandError> {
    let bytes = if path == Path::new("-") {
        file::read_to_end(io::stdin(), bytes_max)
    } else {
        file::read(path, bytes_max)
    };
    let failed = |why: String| CommandError::failed(format!("{}: {why}", path.display()));
    let text = encoding::decode(&bytes.map_err(|it| CommandError::io(path.display(), it))?)
        .map_err(|it| failed(it.to_string()))?;
    String::from_utf8(text).map_err(|it| {
        let line = encoding::line_after(&it.as_bytes()[..it.utf8_error().valid_up_to()]);
        failed(format!("line {line} is not UTF-8; save the file as UTF-8"))
    })
}
