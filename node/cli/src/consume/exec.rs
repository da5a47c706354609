//! Runs the command of `consume --exec` for one record.

use std::fmt::{self, Display};
use std::io::Write;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use seedlog_net::records::Record;

use super::reader::Reader;
use crate::error::CommandError;
use crate::record_json::Schemas;
use crate::record_text::Printer;

const SHELL: &str = "/bin/sh";
const DELIVERY_COUNT: &str = "JOB_DELIVERY_COUNT";
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// One delivery of a record.
pub struct Job<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    /// Only a queue counts deliveries.
    pub delivery_count: Option<i16>,
    /// The record, as `consume` would print it into a file.
    input: Vec<u8>,
}

impl<'a> Job<'a> {
    pub fn of(
        reader: &'a Reader,
        partition: i32,
        record: &Record,
        schemas: &Schemas,
    ) -> Result<Job<'a>, CommandError> {
        let printer = Printer {
            is_terminal: false,
            ..reader.options.printer(&reader.topic.name)
        };
        let mut input = Vec::new();
        (printer.print_decoded(&mut input, partition, record, schemas))
            .map_err(CommandError::output)?;
        Ok(Job {
            topic: &reader.topic.name,
            partition,
            offset: record.offset,
            delivery_count: None,
            input,
        })
    }
}

impl Display for Job<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "job {}/{} at offset {}",
            self.topic, self.partition, self.offset
        )
    }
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
        .env_remove(DELIVERY_COUNT)
        .envs(
            job.delivery_count
                .map(|it| (DELIVERY_COUNT, it.to_string())),
        )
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
