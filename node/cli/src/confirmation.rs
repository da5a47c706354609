//! Asks before a step that cannot be undone.

use std::io::{self, BufRead, Read, Write};

use crate::error::CommandError;

/// Fails unless the next line of standard input is `wanted`.
pub fn confirm(question: &str, wanted: &str) -> Result<(), CommandError> {
    let mut typed = Vec::new();
    io::stderr()
        .write_all(question.as_bytes())
        .and_then(|()| io::stdin().lock().take(100).read_until(b'\n', &mut typed))
        .map_err(|error| CommandError::io("cannot ask", error))?;
    if typed.trim_ascii() != wanted.as_bytes() {
        return Err(CommandError::failed(
            "not confirmed, so nothing was changed; a script can pass --yes",
        ));
    }
    Ok(())
}
