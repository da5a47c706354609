//! The guard: a small process between the supervisor and each program that it starts.
//!
//! The guard adopts the program's orphans, and kills them all when the program or the supervisor ends. So no process
//! outlives a run, even if the supervisor gets SIGKILL or the program starts a daemon.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::process::{Command, ExitCode};
use std::time::Duration;
use std::{env, fs, io, thread};

use rustix::process::{
    Pid, Signal, WaitOptions, getpid, getppid, kill_process, setpgid, setsid, wait,
};
use seedlog_base::logging::writer::report_error;
use seedlog_base::os;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

/// The guard is this binary under this name. Its arguments are the supervisor's process id and the program.
pub(crate) const NAME: &str = "chaos-guard";
/// Makes the guard kill the program and its descendants.
pub(crate) const KILL: Signal = Signal::USR2;
/// Makes the guard send SIGTERM to the program and its descendants, and wait for them all.
pub(crate) const STOP: Signal = Signal::USR1;

/// Without Linux, no signal tells of the end of the supervisor or of an orphan.
const POLL: Duration = Duration::from_millis(100);

/// The exit code that a shell reports for a command that it cannot run.
pub(crate) const CANNOT_RUN: u8 = 127;

/// The exit code that a shell reports for a process that this signal has ended.
pub(crate) const fn code_of(signal: i32) -> u8 {
    128 + signal as u8
}

/// Runs the guard, if this process was started as one.
pub fn run_if_asked() -> Option<ExitCode> {
    let mut args = env::args_os();
    args.next().filter(|it| it == NAME)?;
    let supervisor = Pid::from_raw(args.next()?.to_str()?.parse().ok()?)?;
    let (program, args) = (args.next()?, Vec::from_iter(args));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let outcome = runtime.and_then(|it| it.block_on(guard(supervisor, &program, &args)));
    Some(ExitCode::from(outcome.unwrap_or_else(|error| {
        report_error(&format!("cannot run {}: {error}", program.display()));
        CANNOT_RUN
    })))
}

async fn guard(supervisor: Pid, program: &OsString, args: &[OsString]) -> io::Result<u8> {
    // Under another name, the guard survives `pkill -9 seedlog` and cleans up after it.
    let _ = fs::write("/proc/self/comm", NAME);
    let listen = |it: Signal| signal(SignalKind::from_raw(it.as_raw()));
    let (mut kill, mut stop, mut exits) = (listen(KILL)?, listen(STOP)?, listen(Signal::CHILD)?);
    // A script may signal its whole process group, which the guard leads.
    let _ignored = [listen(Signal::TERM)?, listen(Signal::INT)?];
    // With a terminal, a program that changes its modes would stop the whole group, and the guard with it. The leader of
    // a group cannot begin a session, so the guard first joins the supervisor's group.
    let _ = setpgid(None, os::process_group(supervisor));
    let _ = setsid();
    os::become_reaper(KILL)?;
    let killed = code_of(Signal::KILL.as_raw());
    if getppid() != Some(supervisor) {
        return Ok(killed);
    }
    let main = Pid::from_child(&Command::new(program).args(args).spawn()?);
    let (mut code, mut is_stopping) = (None, false);
    // A shell ends at once on SIGTERM, while its children may still be shutting down.
    while reap(main, &mut code) && (code.is_none() || is_stopping) {
        tokio::select! {
            _ = kill.recv() => break,
            _ = stop.recv() => is_stopping = signal_descendants(getpid(), Signal::TERM) > 0,
            // The portable `reap` runs `ps` once the program has ended, and its exit would wake this at once.
            _ = exits.recv(), if !(os::IS_PORTABLE && code.is_some()) => {}
            () = sleep(POLL), if os::IS_PORTABLE => if getppid() != Some(supervisor) { break },
        }
    }
    while reap(main, &mut code) && signal_descendants(getpid(), Signal::KILL) > 0 {
        thread::sleep(Duration::from_millis(1));
    }
    Ok(code.unwrap_or(killed))
}

/// Collects the children that have ended, and notes the exit code of `main`. Returns whether a descendant is left.
fn reap(main: Pid, code: &mut Option<u8>) -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((pid, status))) if pid == main => {
                let exit = status.exit_status().map(|it| it as u8);
                *code = exit.or(status.terminating_signal().map(code_of));
            }
            Ok(Some(_)) => {}
            Ok(None) => return true,
            Err(_) => return os::IS_PORTABLE && !descendants(getpid()).is_empty(),
        }
    }
}

/// Sends a signal to every descendant of a process, parents first. Returns how many have got it.
pub(crate) fn signal_descendants(root: Pid, signal: Signal) -> usize {
    let all = descendants(root).into_iter();
    all.filter(|it| kill_process(*it, signal).is_ok()).count()
}

/// Lists the descendants of a process, parents first.
pub(crate) fn descendants(root: Pid) -> Vec<Pid> {
    let mut children = BTreeMap::<i32, Vec<Pid>>::new();
    for (pid, parent) in os::processes() {
        children.entry(parent.as_raw_pid()).or_default().push(pid);
    }
    let (mut parents, mut all) = (vec![root], Vec::new());
    while let Some(parent) = parents.pop() {
        let own = children.remove(&parent.as_raw_pid()).unwrap_or_default();
        all.extend(&own);
        parents.extend(own);
    }
    all
}
