//! Takes a run through its phases: start, faults, catching up, the last read, and the report.

use std::future::{Future, pending};
use std::io::{self, Write};
use std::time::Duration;

use seedlog_base::logging::writer::report_error;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use crate::aim::{Aim, End, IDLE_MAX};
use crate::app::{Environment, Exit, Launcher};
use crate::cluster::Paths;
use crate::error::ChaosError;
use crate::faults::Source;
use crate::feed::Feeder;
use crate::findings::{Finding, Settled, exits, transactions};
use crate::guard::CANNOT_RUN;
use crate::history::Timeline;
use crate::injector::Injector;
use crate::kind::Kind;
use crate::process::STOP_TIMEOUT;
use crate::report::Report;
use crate::settle::{SETTLE_TIMEOUT, settle};
use crate::story::{Length, Line, Topic};
use crate::supervisor::Supervisor;

/// After this time without a request, the user gets a hint.
const SILENCE_HINT: Duration = Duration::from_secs(10);
/// The pause before a command that has failed is started again.
const RESTART_PAUSE: Duration = Duration::from_millis(500);
const SILENT: &str = "no client has connected";
const SILENT_REMEDY: &str = "Take the address from the variable SEEDLOG_BOOTSTRAP, from `--env NAME`, \
                             or from {bootstrap} in an argument.";

/// Why the application's part of a run is over.
#[derive(Debug)]
enum Ending {
    /// The command has ended by itself, or the input of a cluster without a command has closed.
    Exited(u8),
    /// The faults are over, and the application has had its time to catch up.
    Settled(Settled),
    /// No request has come for `--settle`.
    Silent,
    Interrupted,
}

pub struct Run<'a> {
    pub supervisor: &'a Supervisor,
    pub paths: &'a Paths,
}

impl Run<'_> {
    fn injector(&self) -> &Injector {
        &self.supervisor.faults.injector
    }

    pub async fn carry_out(
        &self,
        environment: Environment,
        feeders: Vec<Feeder>,
        interrupt: impl Future<Output = ()>,
    ) -> Result<Report, ChaosError> {
        let (faults, injector) = (&self.supervisor.faults, self.injector());
        let mut interrupt = std::pin::pin!(interrupt);
        injector.cluster.wait_until_in_sync().await?;
        let rest = self.create().await?;
        tokio::select! {
            biased;
            outcome = self.run_before() => outcome?,
            () = &mut interrupt => return Err(ChaosError::Interrupted),
        }
        self.schedule(rest).await?;
        let mut exits = self.start_app(environment)?;
        let (is_over, mut feeds) = (watch::Sender::new(false), JoinSet::new());
        for feeder in feeders {
            let (faults, paths, admin, mut is_over) = (
                faults.clone(),
                self.paths.clone(),
                injector.cluster.admin(),
                is_over.subscribe(),
            );
            feeds.spawn_local(async move {
                tokio::select! {
                    _ = faults.injector.relay.beginning() => {}
                    _ = is_over.wait_for(|it| *it) => {}
                }
                feeder
                    .run(paths, admin, is_over)
                    .await
                    .unwrap_or_else(|it| faults.injector.fail(it))
            });
        }
        let mut end_faults = async || {
            if !is_over.send_replace(true) {
                self.save_duration();
            }
            faults.heal().await?;
            while feeds.join_next().await.is_some() {}
            Ok(())
        };
        let ending = tokio::select! {
            biased;
            () = interrupt => Ending::Interrupted,
            code = self.exit(&mut exits) => Ending::Exited(code?),
            ending = self.last_until_settled(&mut end_faults) => ending?,
        };
        end_faults().await?;
        self.conclude(ending).await
    }

    /// Creates the topics, and configures the groups. Returns the other lines.
    async fn create(&self) -> Result<Vec<Line>, ChaosError> {
        let (story, mut topics) = (&self.supervisor.story, Vec::<Topic>::new());
        let declared = story.lines().rev().filter_map(|line| match line {
            Line::Topic(it) => Some(it.clone()),
            _ => None,
        });
        let named = story.lines().flat_map(|line| match line {
            Line::Feed(it) => vec![Topic::named(&it.topic)],
            Line::Expect(it) => vec![Topic::named(&it.input), Topic::named(&it.output)],
            _ => Vec::new(),
        });
        for topic in declared.chain(named) {
            let is_query = self.supervisor.options.queries.contains_key(&topic.name);
            if !is_query && topics.iter().all(|it| it.name != topic.name) {
                topics.push(topic);
            }
        }
        // A fault without a time strikes at once, so the lines that need the brokers come first.
        let others = story.lines().filter(|it| !matches!(it, Line::Topic(_)));
        let (groups, rest): (Vec<_>, Vec<_>) = others
            .cloned()
            .partition(|it| matches!(it, Line::Group(..)));
        self.apply(topics.into_iter().map(Line::Topic).chain(groups))
            .await?;
        Ok(rest)
    }

    async fn apply(&self, lines: impl IntoIterator<Item = Line>) -> Result<(), ChaosError> {
        for line in lines {
            let applied = self.supervisor.apply(line, Source::Story).await;
            applied.map_err(|it| ChaosError::Usage(it.to_string()))?;
        }
        Ok(())
    }

    /// Schedules the faults of the story and of the seed.
    async fn schedule(&self, lines: Vec<Line>) -> Result<(), ChaosError> {
        self.apply(lines).await?;
        if let Some(seed) = self.supervisor.seed {
            let length = self.supervisor.story.duration();
            let service = length.filter(|_| self.is_service());
            self.supervisor.faults.follow(seed, service);
        }
        Ok(())
    }

    /// Without a duration, the command is a test or a job that must not be started again.
    fn is_service(&self) -> bool {
        self.supervisor.story.duration().is_some() && !self.supervisor.options.command.is_empty()
    }

    async fn run_before(&self) -> Result<(), ChaosError> {
        let Some(script) = &self.supervisor.options.before else {
            return Ok(());
        };
        match self.supervisor.scripts.run(script).await? {
            0 => Ok(()),
            code => Err(ChaosError::Failed(format!(
                "the command of --before has ended with exit code {code}"
            ))),
        }
    }

    /// Runs the command of `--after`, however the run has ended. Its failure fails a run that has a verdict.
    pub async fn run_after(&self, outcome: &mut Result<Report, ChaosError>) {
        let Some(script) = &self.supervisor.options.after else {
            return;
        };
        match (self.supervisor.scripts.run(script).await, outcome) {
            (Ok(0), _) | (_, Err(_)) => {}
            (Ok(code), Ok(report)) => report.add(exits::of_after(code)),
            (Err(error), outcome) => *outcome = Err(error),
        }
    }

    /// Starts the command, or else prints the cluster's addresses.
    fn start_app(&self, environment: Environment) -> Result<UnboundedReceiver<Exit>, ChaosError> {
        let ((exits, receiver), words) = (unbounded_channel(), &self.supervisor.options.command);
        if words.is_empty() {
            let line = serde_json::json!({"bootstrap": environment.bootstrap, "control": environment.control, "registry": environment.registry});
            writeln!(io::stdout(), "{line}")
                .map_err(ChaosError::io("cannot write the addresses"))?;
        }
        self.injector().app.start(Launcher {
            words: words.clone(),
            instances: self.supervisor.story.instances(),
            environment,
            relay: self.injector().relay.clone(),
            exits,
        })?;
        Ok(receiver)
    }

    /// Waits until the command ends by itself, or else until the standard input closes. Restarts a service.
    async fn exit(&self, exits: &mut UnboundedReceiver<Exit>) -> Result<u8, ChaosError> {
        let injector = self.injector();
        if injector.app.instances().is_empty() {
            let (sender, closed) = oneshot::channel();
            std::thread::spawn(|| sender.send(io::copy(&mut io::stdin(), &mut io::sink())));
            let _ = closed.await;
            return Ok(0);
        }
        while let Some(Exit { instance, code }) = exits.recv().await {
            let has_begun = injector.relay.has_begun();
            if code == CANNOT_RUN && !has_begun {
                return Err(ChaosError::Usage(
                    "the command was not found, or cannot be run".into(),
                ));
            }
            // A service that has never reached the cluster would only end again.
            let goes_on = self.is_service() && has_begun;
            match code {
                0 if !goes_on => {}
                0 => self.note_exit(|it| exits::early_end(it, instance)),
                _ => self.note_failure(instance, &format!("has ended with exit code {code}")),
            }
            if !goes_on {
                return Ok(code);
            }
            // A fault that is in effect starts the command again itself.
            let service = &injector.app.instances()[instance];
            if !service.is_struck.replace(true) {
                sleep(RESTART_PAUSE).await;
                injector.expire_members(instance).await;
                let started = service.restart();
                started.map_err(ChaosError::io("cannot start the command again"))?;
                service.is_struck.set(false);
            }
        }
        pending().await
    }

    /// `what` follows the name of the instance.
    fn note_failure(&self, instance: usize, what: &str) {
        self.note_exit(|timeline| exits::failure(timeline, instance, what));
    }

    fn note_exit(&self, explain: impl FnOnce(&Timeline) -> Finding) {
        let finding = explain(&self.injector().relay.history.borrow().timeline);
        self.supervisor.add_finding(finding);
    }

    /// Ends the faults after the story's duration, and lets the application catch up. Without one it never returns.
    async fn last_until_settled(
        &self,
        end_faults: &mut impl AsyncFnMut() -> Result<(), ChaosError>,
    ) -> Result<Ending, ChaosError> {
        let (relay, limit) = (&self.injector().relay, self.supervisor.options.settle);
        let Some(length) = self.supervisor.story.duration() else {
            return pending().await;
        };
        if timeout(SILENCE_HINT, relay.beginning()).await.is_err() {
            report_error(&format!("{SILENT} yet. {SILENT_REMEDY}"));
        }
        let Ok(began) = timeout(limit.unwrap_or(SETTLE_TIMEOUT), relay.beginning()).await else {
            return Ok(Ending::Silent);
        };
        let phases = async {
            self.aim(length, began + length.time).await;
            end_faults().await?;
            settle(self.supervisor, limit).await.map(Ending::Settled)
        };
        tokio::select! {
            ending = phases => ending,
            never = self.injector().keep_expiring_members() => match never {},
        }
    }

    /// Tries the dangerous moments of a service, if there is a seed. Returns when the faults are to end.
    async fn aim(&self, length: Length, deadline: Instant) {
        let supervisor = self.supervisor;
        let Some(seed) = supervisor.seed.filter(|_| self.is_service()) else {
            return sleep_until(deadline).await;
        };
        let idle_max = supervisor.options.settle.unwrap_or(IDLE_MAX).max(IDLE_MAX);
        let aim = Aim::new(supervisor.faults.clone(), seed);
        let end = timeout_at(deadline, aim.run(length.is_bound.then_some(idle_max))).await;
        if end == Ok(End::Idle) {
            supervisor.note(format!(
                "the faults have ended early, because no record was read or written for {}; \
                 the application has stalled, or lacks a steady input such as --feed without a file or with a long one",
                humantime::format_duration(idle_max)
            ));
        }
        let _ = timeout_at(deadline, supervisor.faults.story_ended()).await;
    }

    /// Lets the saved story last as long as this run's faults, which have ended just now. It then needs no seed.
    fn save_duration(&self) {
        if self
            .supervisor
            .story
            .duration()
            .is_some_and(|it| it.is_bound)
        {
            let faults = &self.supervisor.faults;
            faults.save(&format!("duration {}ms", faults.now().as_millis() + 1));
        }
    }

    /// Stops all instances. Returns their highest exit code, if there is a command.
    async fn stop_app(&self) -> Option<u8> {
        let instances = self.injector().app.instances().iter();
        let processes =
            Vec::from_iter(instances.map(|it| (it.process(), it.process().is_running())));
        processes.iter().for_each(|it| it.0.ask_to_stop());
        let mut highest = None;
        for (instance, (process, was_running)) in processes.into_iter().enumerate() {
            if !process.stop().await {
                let seconds = STOP_TIMEOUT.as_secs();
                self.note_failure(instance, &format!("has ignored SIGTERM for {seconds} s"));
            }
            let code = process.exited().await;
            if was_running && !process.was_asked(code) {
                self.note_failure(
                    instance,
                    &format!("has ended with exit code {code} after SIGTERM"),
                );
            }
            highest = highest.max(Some(code));
        }
        highest
    }

    /// Stops the command, and judges the run.
    async fn conclude(&self, ending: Ending) -> Result<Report, ChaosError> {
        let (supervisor, injector) = (self.supervisor, self.injector());
        let code = self.stop_app().await;
        let is_silent = matches!(ending, Ending::Exited(0) | Ending::Silent);
        if code.is_some() && is_silent && !injector.relay.has_begun() {
            supervisor.add_finding(Finding::new(Kind::NotStruck, SILENT.into(), SILENT_REMEDY));
        }
        if injector.relay.owners.are_unknown() && injector.relay.has_begun() {
            supervisor.note("no connection could be traced to an instance, so faults took app/0 for each sender");
        }
        // The command may have struck again through the control API.
        supervisor.faults.heal().await?;
        let open = self.abort_transactions().await?;
        if code == Some(0) {
            supervisor.found.borrow_mut().found.extend(open);
        }
        // A signal is the usual end of a cluster without a command.
        let is_interrupted = matches!(ending, Ending::Interrupted) && code.is_some();
        let settled = match ending {
            Ending::Settled(it) => Some(it),
            Ending::Exited(0) => None,
            Ending::Interrupted if !is_interrupted => None,
            Ending::Exited(_) | Ending::Silent | Ending::Interrupted => {
                supervisor.drop_expectations();
                None
            }
        };
        let mut report = supervisor.report(settled).await?;
        report.is_of_job = code.is_some() && !self.is_service();
        report.interrupted = is_interrupted;
        report.passed &= !is_interrupted;
        Ok(report)
    }

    async fn abort_transactions(&self) -> Result<Vec<Finding>, ChaosError> {
        let history = &self.supervisor.faults.injector.relay.history;
        let clients = history.borrow().transactional_ids.clone();
        let last_fault = history.borrow().timeline.strikes.back().cloned();
        let abort = move |client: &mut _| {
            Ok(transactions::abort_open(
                client,
                &clients,
                last_fault.as_deref(),
            )?)
        };
        self.supervisor.admin().run(abort).await
    }
}
