//! Runs the instances of the user's command.

use std::cell::OnceCell;
use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::process::Stdio;
use std::rc::Rc;

use tokio::process::Command;
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::spawn_local;

use crate::error::ChaosError;
use crate::history::Lane;
use crate::process::{self, Process, Service};
use crate::relay::Relay;

/// These would point `seedlog` commands at another cluster, or make them log in.
const REMOVED: [&str; 3] = [
    "SEEDLOG_BOOTSTRAP_SERVER",
    "SEEDLOG_COMMAND_CONFIG",
    "SEEDLOG_PROFILE",
];

/// Where a program finds the cluster, and its own state.
#[derive(Clone, Debug)]
pub struct Environment {
    /// This binary.
    pub binary: PathBuf,
    pub bootstrap: String,
    /// Further variables that get `bootstrap`.
    pub variables: Vec<String>,
    pub control: String,
    /// The URLs of the schema registry.
    pub registry: String,
    pub state_dir: PathBuf,
}

impl Environment {
    /// Builds the command that runs a program of the user's behind a guard.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = process::guarded(&self.binary, program);
        REMOVED.iter().for_each(|it| _ = command.env_remove(it));
        let names = self.variables.iter().map(String::as_str);
        command
            .envs(
                names
                    .chain(["SEEDLOG_BOOTSTRAP"])
                    .map(|it| (it, &self.bootstrap)),
            )
            .env("SEEDLOG_CONTROL", &self.control)
            .env("SEEDLOG_REGISTRY", &self.registry)
            .env("SEEDLOG_STATE_DIR", &self.state_dir);
        command
    }
}

/// An instance has ended otherwise than it was asked to.
#[derive(Clone, Copy, Debug)]
pub struct Exit {
    pub instance: usize,
    pub code: u8,
}

/// What the instances need for each of their starts.
pub struct Launcher {
    pub words: Vec<OsString>,
    pub instances: usize,
    pub environment: Environment,
    pub relay: Rc<Relay>,
    pub exits: UnboundedSender<Exit>,
}

impl Launcher {
    fn note(&self, instance: usize, text: &str) {
        let text = match self.instances {
            1 => text.into(),
            _ => format!("app/{instance} {text}"),
        };
        self.relay
            .history
            .borrow_mut()
            .timeline
            .note(Lane::App, text);
    }

    fn launch(self: &Rc<Self>, instance: usize) -> io::Result<Rc<Process>> {
        let with_address = |word: &OsString| match word.to_str() {
            Some(text) => text
                .replace("{bootstrap}", &self.environment.bootstrap)
                .into(),
            None => word.clone(),
        };
        let words = Vec::from_iter(self.words.iter().map(with_address));
        let mut command = self.environment.command(&words[0]);
        command
            .args(&words[1..])
            .env("SEEDLOG_INSTANCE", instance.to_string());
        if io::stdin().is_terminal() {
            // The program would take what the user types for the shell.
            command.stdin(Stdio::null());
        }
        let process = Process::spawn(&mut command)?;
        self.relay.owners.set(instance, process.guard);
        self.relay.history.borrow_mut().timeline.start(instance);
        self.note(instance, "starts");
        let (this, watched) = (self.clone(), process.clone());
        spawn_local(async move {
            let code = watched.exited().await;
            this.note(instance, &format!("ends with exit code {code}"));
            if !watched.was_asked(code) {
                // The run may be over.
                let _ = this.exits.send(Exit { instance, code });
            }
        });
        Ok(process)
    }
}

/// The user's command, once it has been started.
#[derive(Default)]
pub struct App(OnceCell<Vec<Rc<Service>>>);

impl App {
    /// There are none without a command.
    pub fn instances(&self) -> &[Rc<Service>] {
        self.0.get().map_or(&[], |it| it)
    }

    /// Starts the instances, if there is a command.
    pub fn start(&self, launcher: Launcher) -> Result<(), ChaosError> {
        if launcher.words.is_empty() {
            return Ok(());
        }
        let launcher = Rc::new(launcher);
        let each = (0..launcher.instances).map(|instance| {
            let launcher = launcher.clone();
            Service::start(move || launcher.launch(instance)).map(Rc::new)
        });
        let all = each.collect::<io::Result<_>>();
        let all = all.map_err(ChaosError::io("cannot start the command"))?;
        self.0.get_or_init(|| all);
        Ok(())
    }
}
