//! The programs that the supervisor runs, each behind a [guard](crate::guard).

use std::cell::{Cell, RefCell};
use std::ffi::OsStr;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::process::{ChildStdin, ChildStdout, Command};
use tokio::sync::watch;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use crate::guard;

/// How long a program has to end after SIGTERM, before it is killed. Kubernetes allows as long.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// The exit codes of a program that has obeyed SIGTERM.
const STOPPED: [u8; 3] = [
    0,
    guard::code_of(Signal::INT.as_raw()),
    guard::code_of(Signal::TERM.as_raw()),
];

/// Builds the command that runs `program` behind a guard. `binary` is this binary.
pub fn guarded(binary: &Path, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(binary);
    command.arg0(guard::NAME);
    command.arg(std::process::id().to_string()).arg(program);
    // Ctrl-C must reach only the supervisor, which then ends the programs in order.
    command.process_group(0);
    command
}

/// Builds a command of this binary that ignores the user's variables and profiles.
pub fn seedlog(binary: &Path) -> Command {
    let mut command = guarded(binary, binary);
    command.env_clear();
    command
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Asked {
    Nothing,
    Stop,
    Kill,
}

/// A running program, with all its descendants.
#[derive(Debug)]
pub struct Process {
    pub guard: Pid,
    asked: Cell<Asked>,
    code: watch::Receiver<Option<u8>>,
    stdin: RefCell<Option<ChildStdin>>,
    stdout: RefCell<Option<ChildStdout>>,
}

impl Process {
    /// Starts a command from [`guarded`]. It ends at the latest with the calling thread.
    pub fn spawn(command: &mut Command) -> io::Result<Rc<Process>> {
        let mut child = command.spawn()?;
        let guard = child.id().and_then(|it| Pid::from_raw(it as i32));
        let guard = guard.ok_or(io::ErrorKind::NotFound)?;
        let (sender, code) = watch::channel(None);
        let (stdin, stdout) = (child.stdin.take().into(), child.stdout.take().into());
        spawn_local(async move {
            let status = child.wait().await.ok();
            let code = status.and_then(|it| it.code()).map(|it| it as u8);
            if code.is_none() {
                // A signal has ended the guard before it could clean up.
                let _ = kill_process_group(guard, Signal::KILL);
            }
            let signal = match status.and_then(|it| it.signal()) {
                // The guard had not installed its handlers yet.
                Some(it) if it == guard::STOP.as_raw() => Signal::TERM.as_raw(),
                other => other.unwrap_or(Signal::KILL.as_raw()),
            };
            sender.send_replace(code.or(Some(guard::code_of(signal))));
        });
        Ok(Rc::new(Process {
            guard,
            asked: Cell::new(Asked::Nothing),
            code,
            stdin,
            stdout,
        }))
    }

    pub fn take_stdin(&self) -> Option<ChildStdin> {
        self.stdin.take()
    }

    pub fn take_stdout(&self) -> Option<ChildStdout> {
        self.stdout.take()
    }

    pub fn is_running(&self) -> bool {
        self.code.borrow().is_none()
    }

    /// Waits until the program and its descendants have ended. Returns its exit code, as a shell would.
    pub async fn exited(&self) -> u8 {
        let mut code = self.code.clone();
        let code = code.wait_for(Option::is_some).await;
        code.ok().and_then(|it| *it).unwrap_or(u8::MAX)
    }

    /// Whether this exit is what [`Process::kill`] or [`Process::ask_to_stop`] has asked for.
    pub fn was_asked(&self, code: u8) -> bool {
        match self.asked.get() {
            Asked::Nothing => false,
            Asked::Stop => STOPPED.contains(&code),
            Asked::Kill => true,
        }
    }

    fn ask(&self, asked: Asked, signal: Signal) {
        // The id stays the guard's until its exit is collected, which sets the code in the same step.
        if self.is_running() && self.asked.replace(asked) != asked {
            let _ = kill_process(self.guard, signal);
        }
    }

    pub async fn kill(&self) {
        self.ask(Asked::Kill, guard::KILL);
        self.exited().await;
    }

    pub fn ask_to_stop(&self) {
        self.ask(Asked::Stop, guard::STOP);
    }

    /// Stops the program. Returns false if it had to be killed after [`STOP_TIMEOUT`].
    pub async fn stop(&self) -> bool {
        self.ask_to_stop();
        let has_obeyed = timeout(STOP_TIMEOUT, self.exited()).await.is_ok();
        self.kill().await;
        has_obeyed
    }

    pub async fn pause(&self) {
        // The guard may not have started the program yet.
        while self.is_running() && guard::signal_descendants(self.guard, Signal::STOP) == 0 {
            sleep(Duration::from_millis(1)).await;
        }
    }

    pub fn resume(&self) {
        if self.is_running() {
            guard::signal_descendants(self.guard, Signal::CONT);
        }
    }
}

/// A broker or the application: a program that is started again after a fault.
pub struct Service {
    launch: Box<dyn Fn() -> io::Result<Rc<Process>>>,
    process: RefCell<Rc<Process>>,
    /// Whether a fault is in effect. A service takes one at a time.
    pub is_struck: Cell<bool>,
    is_retired: Cell<bool>,
}

impl Service {
    pub fn start(launch: impl Fn() -> io::Result<Rc<Process>> + 'static) -> io::Result<Service> {
        Ok(Service {
            process: RefCell::new(launch()?),
            launch: Box::new(launch),
            is_struck: Cell::new(false),
            is_retired: Cell::new(false),
        })
    }

    pub fn process(&self) -> Rc<Process> {
        self.process.borrow().clone()
    }

    /// Kills the program for good.
    pub async fn retire(&self) {
        self.is_retired.set(true);
        self.process().kill().await;
    }

    /// Starts the program again, unless it is running or retired.
    pub fn restart(&self) -> io::Result<()> {
        if !self.process().is_running() && !self.is_retired.get() {
            self.process.replace((self.launch)()?);
        }
        Ok(())
    }
}
