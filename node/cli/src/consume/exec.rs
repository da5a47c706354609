//! Runs the command of `consume --queue --exec` for one record.

use std::io::Write;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use crate::error::CommandError;

const SHELL: &str = "/bin/sh";
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// One delivery of a record.
pub struct Job<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    pub delivery_count: i16,
    /// The record, as `consume` would print it into a pipe.
    pub input: Vec<u8>,
}

fn cannot_run(error: std::io::Error) -> CommandError {
    CommandError::io("cannot run /bin/sh for --exec", error)
}

/// Refuses a command that would fail for every job, or that would accept every job without doing anything.
pub fn check(command: &str) -> Result<(), CommandError> {
    if command.trim().is_empty() {
        return Err(CommandError::Flags("the command of --exec is empty"));
    }
    let mut shell = Command::new(SHELL);
    let parsed = shell.args(["-n", "-c", command]).output();
    match parsed.map_err(cannot_run)? {
        it if it.status.success() => Ok(()),
        it => Err(CommandError::failed(format!(
            "the command of --exec is not valid: {}",
            String::from_utf8_lossy(&it.stderr).trim_end()
        ))),
    }
}

/// Whether the shell has not found a program, or may not execute it. No other job would fare better.
pub fn has_not_run(status: ExitStatus) -> bool {
    matches!(status.code(), Some(126 | 127))
}

/// Whether the command has failed by a signal that the worker has got too, as after Ctrl-C.
pub fn is_interrupted(status: ExitStatus, is_stopped: impl Fn() -> bool) -> bool {
    // A shell reports a signal as 128 plus its number.
    let is_signal = status.code().is_none_or(|it| it > 128);
    if is_signal && !is_stopped() {
        // The worker's own signal may be on its way.
        thread::sleep(POLL_INTERVAL);
    }
    is_signal && is_stopped()
}

/// Runs the command to its end, and calls `meanwhile` many times a second.
pub fn run(
    command: &str,
    job: Job,
    mut meanwhile: impl FnMut(),
) -> Result<ExitStatus, CommandError> {
    let mut child = Command::new(SHELL)
        .args(["-c", command])
        .env("JOB_TOPIC", job.topic)
        .env("JOB_PARTITION", job.partition.to_string())
        .env("JOB_OFFSET", job.offset.to_string())
        .env("JOB_DELIVERY_COUNT", job.delivery_count.to_string())
        .stdin(Stdio::piped())
        .spawn()
        .map_err(cannot_run)?;
    let (mut stdin, input) = (child.stdin.take().expect("it is piped"), job.input);
    // The command need not read its input, so the write may fail, or block beyond the command's end.
    thread::spawn(move || stdin.write_all(&input));
    let (sender, ended) = channel();
    thread::spawn(move || sender.send(child.wait()));
    loop {
        match ended.recv_timeout(POLL_INTERVAL) {
            Ok(status) => return status.map_err(cannot_run),
            Err(RecvTimeoutError::Timeout) => meanwhile(),
            Err(RecvTimeoutError::Disconnected) => unreachable!("the thread sends before it ends"),
        }
    }
}
