//! The child process that runs jobs, and its parent's side.
//!
//! The child is this binary again. It has limits on its memory and its time, and its death fails only one job. A message
//! in either direction is a list of byte strings: a count, and then each with its length.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, ExitCode, Stdio};
use std::thread;

use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};

use crate::error::{Error, Result};
use crate::job::{Converted, Job, Runner};
use crate::worker::Worker;

/// The hidden command of the binary.
const COMMAND: &str = "schema-process";

const MEMORY_BYTES: u64 = 256 << 20;
const STACK_BYTES: usize = 16 << 20;
const CPU_SECONDS: u64 = 5;
const PIPE_BUFFER_BYTES: usize = 64 << 10;

const SUCCESS: u8 = 0;
const FAILURE: u8 = 1;

fn send<'a>(
    pipe: impl Write,
    parts: impl ExactSizeIterator<Item = (u8, &'a [u8])>,
) -> io::Result<()> {
    let mut pipe = BufWriter::with_capacity(PIPE_BUFFER_BYTES, pipe);
    pipe.write_all(&(parts.len() as u32).to_le_bytes())?;
    for (tag, bytes) in parts {
        pipe.write_all(&((bytes.len() as u32) << 1 | u32::from(tag)).to_le_bytes())?;
        pipe.write_all(bytes)?;
    }
    pipe.flush()
}

fn read_number(pipe: &mut impl Read) -> io::Result<u32> {
    let mut bytes = [0; 4];
    pipe.read_exact(&mut bytes)
        .map(|()| u32::from_le_bytes(bytes))
}

fn receive(pipe: &mut impl Read) -> io::Result<Vec<Converted>> {
    let count = read_number(pipe)?;
    let part = |_| {
        let head = read_number(pipe)?;
        let mut bytes = vec![0; (head >> 1) as usize];
        pipe.read_exact(&mut bytes)?;
        Ok(match head as u8 & 1 {
            SUCCESS => Ok(bytes),
            _ => Err(String::from_utf8_lossy(&bytes).into()),
        })
    };
    (0..count).map(part).collect()
}

/// Lowers or raises the soft limit, as far as the hard one allows.
fn limit(resource: Resource, wanted: u64) {
    let maximum = getrlimit(resource).maximum;
    let current = Some(maximum.map_or(wanted, |it| it.min(wanted)));
    // macOS refuses a limit on data that the process has already passed.
    let _ = setrlimit(resource, Rlimit { current, maximum });
}

/// Runs one job. The first part of the response says whether the job as a whole has failed.
fn respond(worker: &mut Worker, request: Vec<Converted>, stdout: &File) -> io::Result<()> {
    let used = clock_gettime(ClockId::ProcessCPUTime).tv_sec.unsigned_abs();
    limit(Resource::Cpu, used + 1 + CPU_SECONDS);
    let parts = Vec::from_iter(request.iter().flatten().map(Vec::as_slice));
    let (job, records) = parts.split_first().ok_or(io::ErrorKind::InvalidData)?;
    let results = worker.run(&serde_json::from_slice(job)?, records);
    let head = Ok(serde_json::to_vec(&results.as_ref().err())?);
    let parts = Vec::from_iter([&head].into_iter().chain(results.iter().flatten()));
    let tagged = parts.iter().map(|it| match it {
        Ok(bytes) => (SUCCESS, &bytes[..]),
        Err(why) => (FAILURE, why.as_bytes()),
    });
    send(stdout, tagged)
}

/// Runs the jobs that arrive on standard input, until that closes.
fn serve() -> io::Result<()> {
    let mut stdin = BufReader::with_capacity(PIPE_BUFFER_BYTES, io::stdin().lock());
    // The standard library's own would search all bytes for newlines.
    let stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let mut worker = Worker::default();
    while let Ok(request) = receive(&mut stdin) {
        respond(&mut worker, request, &stdout)?;
    }
    Ok(())
}

/// Acts as the child, if the command line asks for that.
pub fn run_if_asked() -> Option<ExitCode> {
    std::env::args_os().nth(1).filter(|it| it == COMMAND)?;
    limit(Resource::Core, 0);
    limit(Resource::Data, MEMORY_BYTES);
    // If a container runs out of memory, Linux should kill this process and not the broker.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    let thread = thread::Builder::new().stack_size(STACK_BYTES).spawn(serve);
    Some(match thread.map(|it| it.join()) {
        Ok(Ok(Ok(()))) => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    })
}

#[derive(Debug)]
struct Running {
    child: Child,
    stdout: BufReader<ChildStdout>,
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = (self.child.kill(), self.child.wait());
    }
}

impl Running {
    fn start() -> io::Result<Running> {
        // An upgrade may have replaced the binary's file. Linux still offers the one that runs.
        let own = PathBuf::from("/proc/self/exe");
        let mut child = Command::new(if own.exists() {
            own
        } else {
            std::env::current_exe()?
        })
        .arg0("seedlog")
        .arg(COMMAND)
        .env_clear()
        // By default mimalloc reserves 1 GiB before the limit is set.
        .env("MIMALLOC_ARENA_RESERVE", "32MiB")
        // Ctrl-C must not fail the job of a broker that stops cleanly.
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()?;
        let stdout = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let stdout = BufReader::with_capacity(PIPE_BUFFER_BYTES, stdout);
        Ok(Running { child, stdout })
    }

    fn exchange(&mut self, parts: &[&[u8]]) -> io::Result<Vec<Converted>> {
        let stdin = self.child.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
        send(stdin, parts.iter().map(|it| (SUCCESS, *it)))?;
        receive(&mut self.stdout)
    }

    /// Waits for the end of a child that has not answered. Returns the job's error, unless the job is not to blame.
    fn blame(mut self) -> Option<Error> {
        let status = self.child.wait().ok()?;
        match status.signal().and_then(Signal::from_named_raw) {
            Some(Signal::XCPU) => Some(Error::too_large(format!(
                "it takes more than {CPU_SECONDS} s"
            ))),
            Some(Signal::ABORT | Signal::SEGV | Signal::BUS) => Some(Error::too_large(format!(
                "it is nested too deeply, or needs more than {} MiB",
                MEMORY_BYTES >> 20
            ))),
            None if status.code().is_some_and(|it| it != 0) => {
                Some(Error::invalid_schema("its parser has failed"))
            }
            // Somebody has killed it.
            _ => None,
        }
    }
}

/// Runs jobs in a child process, which starts on demand and ends with this value. A call blocks.
#[derive(Debug, Default)]
pub struct Process(Option<Running>);

impl Runner for Process {
    fn run(&mut self, job: &Job, records: &[&[u8]]) -> Result<Vec<Converted>> {
        let job = serde_json::to_vec(job).map_err(Error::store)?;
        let parts = [&[&job[..]], records].concat();
        for _ in 0..2 {
            let mut running = self
                .0
                .take()
                .map_or_else(Running::start, Ok)
                .map_err(|it| {
                    Error::timeout(format!("the process for schemas cannot start: {it}"))
                })?;
            let Ok(mut results) = running.exchange(&parts) else {
                running.blame().map_or(Ok(()), Err)?;
                continue;
            };
            self.0 = Some(running);
            let head = results
                .drain(..1.min(results.len()))
                .flatten()
                .next()
                .unwrap_or_default();
            let error: Option<Error> = serde_json::from_slice(&head).map_err(Error::store)?;
            return error.map_or(Ok(results), Err);
        }
        Err(Error::timeout("the process for schemas was killed twice"))
    }
}
