//! Runs the user's command.

use std::cell::{Cell, OnceCell};
use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::path::Path;
use std::process::Stdio;
use std::rc::Rc;

use tokio::sync::mpsc::UnboundedSender;
use tokio::task::spawn_local;

use crate::error::ChaosError;
use crate::history::Lane;
use crate::options::Options;
use crate::process::{self, Process, Service};
use crate::relay::Relay;

/// These would point `seedlog` commands at another cluster, or make them log in.
const REMOVED: [&str; 3] = [
    "SEEDLOG_BOOTSTRAP_SERVER",
    "SEEDLOG_COMMAND_CONFIG",
    "SEEDLOG_PROFILE",
];

/// Where the command finds the cluster.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Addresses {
    pub bootstrap: String,
    pub control: String,
}

/// The user's command, once it has been started.
#[derive(Default)]
pub struct App(OnceCell<Rc<Service>>);

impl App {
    pub fn service(&self) -> Option<Rc<Service>> {
        self.0.get().cloned()
    }

    /// Starts the command, if there is one. `exits` gets its exit code whenever it ends otherwise than it was asked to.
    pub fn start(
        &self,
        options: &Options,
        binary: &Path,
        addresses: &Addresses,
        relay: &Rc<Relay>,
        exits: UnboundedSender<u8>,
    ) -> Result<(), ChaosError> {
        let with_address = |word: &OsString| match word.to_str() {
            Some(text) => text.replace("{bootstrap}", &addresses.bootstrap).into(),
            None => word.clone(),
        };
        let words = Vec::from_iter(options.command.iter().map(with_address));
        if words.is_empty() {
            return Ok(());
        }
        let names = options
            .variables
            .iter()
            .map(String::as_str)
            .chain(["SEEDLOG_BOOTSTRAP"]);
        let mut variables =
            Vec::from_iter(names.map(|it| (it.to_string(), addresses.bootstrap.clone())));
        variables.push(("SEEDLOG_CONTROL".into(), addresses.control.clone()));
        let (binary, relay) = (binary.to_owned(), relay.clone());
        let starts = Cell::new(0);
        let launch = move || {
            let mut command = process::guarded(&binary, &words[0]);
            REMOVED.iter().for_each(|it| _ = command.env_remove(it));
            command.args(&words[1..]).envs(variables.clone());
            if io::stdin().is_terminal() {
                // A process in the background would be stopped when it reads the terminal.
                command.stdin(Stdio::null());
            }
            let process = Process::spawn(&mut command)?;
            let timeline = &mut relay.history.borrow_mut().timeline;
            timeline.incarnation = starts.replace(starts.get() + 1);
            timeline.note(Lane::App, "starts".into());
            let (watched, relay, exits) = (process.clone(), relay.clone(), exits.clone());
            spawn_local(async move {
                let code = watched.exited().await;
                relay
                    .history
                    .borrow_mut()
                    .timeline
                    .note(Lane::App, format!("ends with exit code {code}"));
                if !watched.was_asked(code) {
                    // The run may be over.
                    let _ = exits.send(code);
                }
            });
            Ok(process)
        };
        let service = Service::start(launch).map_err(ChaosError::io("cannot start the command"))?;
        self.0.get_or_init(|| Rc::new(service));
        Ok(())
    }
}
