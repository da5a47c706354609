//! Reads a password from a file, a pipe or a terminal. An argument would show in the list of processes.

use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::path::Path;

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use seedlog_base::config::bootstrap_user::{PASSWORD_INPUT_MAX, parse_password, read_password};
use seedlog_base::config::file::read_to_end;
use seedlog_core::secret::Secret;

use crate::error::CommandError;

/// Reads the password from this file, or else from standard input.
pub fn read(file: Option<&Path>) -> Result<Secret, CommandError> {
    let bytes = match file {
        Some(path) => return Ok(read_password(path)?),
        None if io::stdin().is_terminal() => ask_twice(),
        None => read_to_end(io::stdin(), PASSWORD_INPUT_MAX),
    };
    bytes
        .and_then(|it| parse_password(&it))
        .map_err(|error| CommandError::io("standard input", error))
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
            .take(PASSWORD_INPUT_MAX as u64)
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
