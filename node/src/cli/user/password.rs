//! Reads a password from a file, a pipe or a terminal. An argument would show in the list of processes.

use std::fs::File;
use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::path::Path;

use rustix::termios::{tcgetattr, tcsetattr, LocalModes, OptionalActions};
use seedlog_core::secret::Secret;

use crate::cli::error::CommandError;

const BYTES_MAX: usize = 4_096;
/// Enough to tell a password that is too long from one with a line end.
const READ_MAX: u64 = BYTES_MAX as u64 + 3;

/// Reads the password from this file, or else from standard input.
pub fn read(file: Option<&Path>) -> Result<Secret, CommandError> {
    let subject = file.map_or("standard input".into(), |it| it.display().to_string());
    let bytes = match file {
        Some(path) => File::open(path).and_then(all_of),
        None if io::stdin().is_terminal() => ask_twice(),
        None => all_of(io::stdin()),
    };
    bytes
        .and_then(|it| parse(&it).map_err(io::Error::other))
        .map_err(|error| CommandError::io(subject, error))
}

fn all_of(input: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(READ_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn parse(bytes: &[u8]) -> Result<Secret, &'static str> {
    let line = bytes.strip_suffix(b"\n").unwrap_or(bytes);
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    if line.len() > BYTES_MAX {
        return Err("the password is longer than 4096 bytes");
    }
    let text = std::str::from_utf8(line).or(Err("the password is not UTF-8"))?;
    match text.trim_start_matches('\u{feff}') {
        "" => Err("the password is empty"),
        text if text.contains(['\n', '\r', '\0']) => {
            Err("the password must be one line, without NUL")
        }
        text => Ok(Secret::new(text.as_bytes())),
    }
}

fn ask_twice() -> io::Result<Vec<u8>> {
    let terminal = io::stdin();
    let before = tcgetattr(&terminal)?;
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    silent.local_modes.insert(LocalModes::ECHONL);
    tcsetattr(&terminal, OptionalActions::Now, &silent)?;
    let ask = |prompt: &str| {
        let mut line = Vec::new();
        io::stderr().write_all(prompt.as_bytes())?;
        terminal
            .lock()
            .take(READ_MAX)
            .read_until(b'\n', &mut line)?;
        io::Result::Ok(line)
    };
    let answers = ask("Password: ").and_then(|first| Ok((first, ask("Password again: ")?)));
    tcsetattr(&terminal, OptionalActions::Now, &before)?;
    match answers? {
        (first, second) if first == second => Ok(first),
        _ => Err(io::Error::other("the two passwords differ")),
    }
}
