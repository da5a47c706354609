//! Takes a run through its phases: start, faults, catching up, the last read, and the report.

use std::future::{pending, Future};
use std::io::{self, Write};
use std::time::Duration;

use seedlog_base::logging::writer::report_error;
use tokio::sync::mpsc::{unbounded_channel, UnboundedReceiver};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until, timeout};

use crate::app::Addresses;
use crate::cluster::Paths;
use crate::error::ChaosError;
use crate::faults::Source;
use crate::feed::Feeder;
use crate::findings::{exits, transactions, Finding, Settled};
use crate::guard::CANNOT_RUN;
use crate::history::Timeline;
use crate::kind::Kind;
use crate::options::Options;
use crate::process::STOP_TIMEOUT;
use crate::report::Report;
use crate::settle::{settle, SETTLE_TIMEOUT};
use crate::story::{Line, Seeded, Topic};
use crate::supervisor::Supervisor;

/// After this time without a request, the user gets a hint.
const SILENCE_HINT: Duration = Duration::from_secs(10);
/// The pause before a command that has failed is started again.
const RESTART_PAUSE: Duration = Duration::from_millis(500);
/// The most failures of the command that are kept as findings.
const EXITS_MAX: usize = 100;
const SILENT: &str = "no client has connected";
const SILENT_REMEDY: &str =
    "Take the address from the variable SEEDLOG_BOOTSTRAP, from `--env NAME`, \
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
    pub options: &'a Options,
    pub supervisor: &'a Supervisor,
    pub paths: &'a Paths,
}

impl Run<'_> {
    pub async fn carry_out(
        &self,
        addresses: &Addresses,
        feeders: Vec<Feeder>,
        interrupt: impl Future<Output = ()>,
    ) -> Result<Report, ChaosError> {
        let (options, faults) = (self.options, &self.supervisor.faults);
        let injector = &faults.injector;
        injector.cluster.wait_until_in_sync().await?;
        self.prepare().await?;
        let (exit_sender, mut exits) = unbounded_channel();
        injector.app.start(
            options,
            &self.paths.binary,
            addresses,
            &injector.relay,
            exit_sender,
        )?;
        if options.command.is_empty() {
            let line = serde_json::json!(addresses);
            writeln!(io::stdout(), "{line}")
                .map_err(ChaosError::io("cannot write the addresses"))?;
        }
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
            is_over.send_replace(true);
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

    /// Creates the topics, configures the groups, and schedules the faults.
    async fn prepare(&self) -> Result<(), ChaosError> {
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
            if topics.iter().all(|it| it.name != topic.name) {
                topics.push(topic);
            }
        }
        // A fault without a time strikes at once, so the lines that need the brokers come first.
        let others = story.lines().filter(|it| !matches!(it, Line::Topic(_)));
        let (groups, rest): (Vec<_>, Vec<_>) = others
            .cloned()
            .partition(|it| matches!(it, Line::Group(..)));
        for line in topics
            .into_iter()
            .map(Line::Topic)
            .chain(groups)
            .chain(rest)
        {
            let applied = self.supervisor.apply(line, Source::Story).await;
            applied.map_err(|it| ChaosError::Usage(it.to_string()))?;
        }
        if let Some(seed) = self.supervisor.seed {
            // Without a duration, the command is a test or a job that must not be started again.
            let strikes_app = story.duration().is_some() && !self.options.command.is_empty();
            self.supervisor
                .faults
                .follow(Seeded::new(seed, strikes_app));
        }
        Ok(())
    }

    /// Waits until the command ends by itself, or else until the standard input closes. Restarts a service.
    async fn exit(&self, exits: &mut UnboundedReceiver<u8>) -> Result<u8, ChaosError> {
        let (injector, has_duration) = (
            &self.supervisor.faults.injector,
            self.supervisor.story.duration().is_some(),
        );
        let Some(app) = injector.app.service() else {
            let (sender, closed) = oneshot::channel();
            std::thread::spawn(|| sender.send(io::copy(&mut io::stdin(), &mut io::sink())));
            let _ = closed.await;
            return Ok(0);
        };
        while let Some(code) = exits.recv().await {
            let has_begun = injector.relay.has_begun();
            if code == CANNOT_RUN && !has_begun {
                return Err(ChaosError::Usage(
                    "the command was not found, or cannot be run".into(),
                ));
            }
            // A service that has never reached the cluster would only end again.
            let goes_on = has_duration && has_begun;
            match code {
                0 if !goes_on => {}
                0 => self.note_exit(exits::early_end),
                _ => self.note_failure(format!("the command has ended with exit code {code}")),
            }
            if !goes_on {
                return Ok(code);
            }
            // A fault that is in effect starts the command again itself.
            if !app.is_struck.replace(true) {
                sleep(RESTART_PAUSE).await;
                injector.expire_members().await;
                app.restart()
                    .map_err(ChaosError::io("cannot start the command again"))?;
                app.is_struck.set(false);
            }
        }
        pending().await
    }

    fn note_failure(&self, summary: String) {
        self.note_exit(|timeline| exits::failure(timeline, summary));
    }

    fn note_exit(&self, explain: impl FnOnce(&Timeline) -> Finding) {
        let finding = explain(
            &self
                .supervisor
                .faults
                .injector
                .relay
                .history
                .borrow()
                .timeline,
        );
        let found = &mut self.supervisor.found.borrow_mut().found;
        if found.iter().filter(|it| it.level == finding.level).count() < EXITS_MAX {
            found.push(finding);
        }
    }

    /// Ends the faults after the story's duration, and lets the application catch up. Without one it never returns.
    async fn last_until_settled(
        &self,
        end_faults: &mut impl AsyncFnMut() -> Result<(), ChaosError>,
    ) -> Result<Ending, ChaosError> {
        let (faults, limit) = (&self.supervisor.faults, self.options.settle);
        let Some(duration) = self.supervisor.story.duration() else {
            return pending().await;
        };
        if timeout(SILENCE_HINT, faults.injector.relay.beginning())
            .await
            .is_err()
        {
            report_error(&format!("{SILENT} yet. {SILENT_REMEDY}"));
        }
        let Ok(began) = timeout(
            limit.unwrap_or(SETTLE_TIMEOUT),
            faults.injector.relay.beginning(),
        )
        .await
        else {
            return Ok(Ending::Silent);
        };
        sleep_until(began + duration).await;
        end_faults().await?;
        settle(self.supervisor, limit).await.map(Ending::Settled)
    }

    /// Stops the command, and judges the run.
    async fn conclude(&self, ending: Ending) -> Result<Report, ChaosError> {
        let (supervisor, injector) = (self.supervisor, &self.supervisor.faults.injector);
        let mut code = None;
        if let Some(process) = injector.app.service().map(|it| it.process()) {
            let was_running = process.is_running();
            if !process.stop().await {
                self.note_failure(format!(
                    "the command has ignored SIGTERM for {} s",
                    STOP_TIMEOUT.as_secs()
                ));
            }
            let exit = *code.insert(process.exited().await);
            if was_running && !process.was_asked(exit) {
                self.note_failure(format!(
                    "the command has ended with exit code {exit} after SIGTERM"
                ));
            }
            if !injector.relay.has_begun() && matches!(ending, Ending::Exited(0) | Ending::Silent) {
                let finding = Finding::new(Kind::NotStruck, SILENT.into(), SILENT_REMEDY);
                supervisor.found.borrow_mut().found.push(finding);
            }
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
                supervisor.drop_copies();
                None
            }
        };
        let mut report = supervisor.report(settled).await?;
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
