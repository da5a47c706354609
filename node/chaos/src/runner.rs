//! Sets up each run, and cleans up after it however it ends.

use std::cell::RefCell;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use seedlog_base::os;
use seedlog_server::signals::Signals;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::watch;
use tokio::task::{LocalSet, spawn_local};

use crate::app::{App, Environment};
use crate::cluster::{Cluster, Paths, advertised, public_port};
use crate::control;
use crate::error::ChaosError;
use crate::faults::Faults;
use crate::feed::Feeder;
use crate::injector::Injector;
use crate::options::Options;
use crate::relay::{ProducerLog, Relay};
use crate::report::Report;
use crate::run::Run;
use crate::scratch::{self, Scratch};
use crate::scripts::Scripts;
use crate::story::{BROKERS, Story};
use crate::supervisor::Supervisor;

/// Carries out runs, one after another.
pub struct Runner {
    options: Rc<Options>,
    story: Story,
    binary: PathBuf,
    /// `None` only while it is dropped.
    runtime: Option<Runtime>,
    /// Counts the signals that ask to stop.
    signals: watch::Receiver<u32>,
}

impl Drop for Runner {
    fn drop(&mut self) {
        // After an error, a blocking request may still be retrying.
        self.runtime
            .take()
            .into_iter()
            .for_each(Runtime::shutdown_background);
    }
}

impl Runner {
    pub fn new(options: Options, mut story: Story) -> Result<Runner, ChaosError> {
        story.check(&options)?;
        story.complete(&options)?;
        os::check_processes().map_err(|it| ChaosError::Failed(it.to_string()))?;
        let binary = std::env::current_exe().map_err(ChaosError::io("cannot find this program"))?;
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(ChaosError::io("cannot start a runtime"))?;
        let listening = runtime.block_on(async { Signals::listen() });
        let mut incoming = listening.map_err(ChaosError::io("cannot install signal handlers"))?;
        let (count, signals) = watch::channel(0);
        runtime.spawn(async move {
            loop {
                incoming.recv().await;
                count.send_modify(|it| *it += 1);
            }
        });
        Ok(Runner {
            options: Rc::new(options),
            story,
            binary,
            runtime: Some(runtime),
            signals,
        })
    }

    /// Carries out one run, and prints its report. Returns whether it has passed. `folder` is its place in `--out`.
    pub fn run(&self, seed: Option<u64>, folder: &str) -> Result<bool, ChaosError> {
        // Only a seed tries the dangerous moments.
        let seed = seed.or(self.story.duration().filter(|it| it.is_bound).map(|_| 0));
        let scratch = Scratch::create()?;
        let out = self.options.out.as_ref().map(|it| it.join(folder));
        let saved = out
            .as_deref()
            .map(|it| self.save_story(it, seed))
            .transpose()?;
        let paths = Paths {
            binary: self.binary.clone(),
            data: scratch.path().into(),
            logs: out.clone().unwrap_or(scratch.path().into()),
        };
        let runtime = self.runtime.as_ref().expect("it is not dropped");
        let report = LocalSet::new().block_on(runtime, self.supervise(&paths, seed, saved))?;
        // Nobody may read the terminal any more, and the exit code still counts.
        let _ = io::stderr().write_all(report.text().as_bytes());
        if let Some(out) = out {
            for (name, text) in [
                ("report.json", report.json()),
                ("timeline.html", report.page()),
            ] {
                fs::write(out.join(name), text)
                    .map_err(ChaosError::io(out.join(name).display()))?;
            }
        }
        match *self.signals.borrow() {
            // A signal is the usual end of a cluster without a command.
            1.. if !self.options.command.is_empty() => Err(ChaosError::Interrupted),
            _ => Ok(report.passed),
        }
    }

    fn save_story(&self, out: &Path, seed: Option<u64>) -> Result<File, ChaosError> {
        let (path, mut text) = (out.join("story.chaos"), self.story.text());
        if let Some(seed) = seed {
            text += &format!("# The faults of seed {seed} that have struck follow.\n");
            text += "# In another run, some may find no target.\nallow not-struck\n";
        }
        // An earlier run's verdict must not pass for this one's.
        for folder in self.options.out.as_deref().into_iter().chain([out]) {
            for name in ["report.json", "timeline.html"] {
                let _ = fs::remove_file(folder.join(name));
            }
        }
        let file = fs::create_dir_all(out).and_then(|()| File::create(&path));
        let written = file.and_then(|mut it| it.write_all(text.as_bytes()).map(|()| it));
        written.map_err(ChaosError::io(path.display()))
    }

    async fn signal(&self, count: u32) {
        let _ = self.signals.clone().wait_for(|it| *it >= count).await;
    }

    /// Starts the brokers, and ends all processes however the run ends.
    async fn supervise(
        &self,
        paths: &Paths,
        seed: Option<u64>,
        saved: Option<File>,
    ) -> Result<Report, ChaosError> {
        let feeds = self.story.feeds().map(Feeder::open);
        let feeders = feeds.collect::<Result<_, _>>()?;
        let (failures, mut failure) = unbounded_channel();
        let (supervisor, environment) = self.start(paths, seed, saved, failures)?;
        let run = Run {
            supervisor: &supervisor,
            paths,
        };
        let mut outcome = tokio::select! {
            biased;
            Some(error) = failure.recv() => Err(error),
            () = self.signal(2) => Err(ChaosError::Interrupted),
            outcome = run.carry_out(environment, feeders, self.signal(1)) => outcome,
        };
        let injector = &supervisor.faults.injector;
        for service in injector.app.instances() {
            service.retire().await;
        }
        tokio::select! {
            biased;
            () = self.signal(2) => {}
            () = run.run_after(&mut outcome) => {}
        }
        supervisor.scripts.end().await;
        for service in &injector.cluster.brokers {
            service.retire().await;
        }
        let written = injector
            .relay
            .producer_log
            .take()
            .map_or(Ok(()), ProducerLog::finish);
        let report = outcome?;
        written.map_err(ChaosError::io(paths.logs.join(ProducerLog::NAME).display()))?;
        Ok(report)
    }

    /// Starts the brokers and the control API. Returns the application's environment too.
    fn start(
        &self,
        paths: &Paths,
        seed: Option<u64>,
        saved: Option<File>,
        failures: UnboundedSender<ChaosError>,
    ) -> Result<(Rc<Supervisor>, Environment), ChaosError> {
        let (relay, state_dir) = (Rc::<Relay>::default(), paths.data.join("state"));
        fs::create_dir(&state_dir).map_err(ChaosError::io(state_dir.display()))?;
        let log = self
            .options
            .out
            .as_ref()
            .map(|_| ProducerLog::create(&paths.logs));
        relay.producer_log.replace(
            log.transpose()
                .map_err(ChaosError::io(paths.logs.display()))?,
        );
        let control = public_port(&self.options, BROKERS)?;
        let listener = control.listen().map_err(ChaosError::io(format!(
            "cannot listen on {}",
            control.address
        )))?;
        let cluster = Cluster::start(&self.options, paths, &relay, &failures)?;
        let token = scratch::token()?;
        let environment = Environment {
            binary: paths.binary.clone(),
            bootstrap: cluster.bootstrap.clone(),
            variables: self.options.variables.clone(),
            control: format!("http://{}/{token}", advertised(&self.options, &control)),
            registry: cluster.registry.clone(),
            state_dir,
        };
        let of_scripts = Environment {
            bootstrap: cluster.bootstrap_without_relays(),
            ..environment.clone()
        };
        let injector = Injector {
            cluster,
            app: App::default(),
            relay,
            removed: RefCell::default(),
            failures,
        };
        let supervisor = Rc::new(Supervisor {
            options: self.options.clone(),
            story: self.story.clone(),
            seed,
            faults: Faults::new(injector, saved),
            scripts: Scripts::new(of_scripts, &paths.data),
            expectations: RefCell::default(),
            allowed: RefCell::default(),
            found: RefCell::default(),
        });
        spawn_local(control::serve(supervisor.clone(), listener, token));
        Ok((supervisor, environment))
    }
}
