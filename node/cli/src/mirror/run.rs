//! `seedlog mirror run`: keeps the copier's topics current, and runs the rounds.

use std::io::Read;
use std::time::{Duration, Instant};

use bytesize::ByteSize;
use seedlog_client::error::{ClientError, with_retries};
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::{Isolation, LATEST, Offsets, TopicPartition};
use seedlog_net::mirror::{Event, MirroredTopic};
use seedlog_server::panics::exit_on_panic;

use super::cluster::Cluster;
use super::copying::Copying;
use super::flags::{Run, UNMATCHED};
use super::groups::{self, OffsetCopier};
use super::metrics::{Figures, Metrics};
use super::notices::Notices;
use super::progress::{self, summaries, with_advice};
use super::reporter::Reporter;
use super::round::Round;
use super::topics::{Change, ORDINARY, SURPLUS, Standing, Standings, standings};
use super::{acls, configs};
use crate::error::CommandError;
use crate::interrupt::stop_signal;
use crate::output::{Output, bar_of};
use crate::target::Target;

const TICK: Duration = Duration::from_millis(200);
const ROUND: Duration = Duration::from_secs(5);
/// After this time a round applies what it has, so that one hanging transaction cannot freeze all groups.
const ROUND_MAX: Duration = Duration::from_secs(60);
/// The least time between two moves of the log starts.
const TRIM_PAUSE: Duration = Duration::from_secs(60);

struct Runner<'a> {
    flags: &'a Run,
    source: Cluster,
    target: Cluster,
    copying: Copying,
    standings: Standings,
    /// The topics that the copier has.
    running: Vec<MirroredTopic>,
    reporter: Reporter,
    offsets: OffsetCopier,
    round: Option<Round>,
    /// When the last round ended, and when one last moved log starts.
    round_ended_at: Instant,
    trimmed_at: Option<Instant>,
    notices: Notices,
    figures: Figures,
    was_complete: bool,
}

pub fn run(flags: &Run, target: &Target, output: Output) -> Result<(), CommandError> {
    // A mirror that has lost a thread would go on reporting that it copies.
    exit_on_panic();
    let mut signal =
        stop_signal().map_err(|it| CommandError::io("cannot listen for signals", it))?;
    signal
        .set_read_timeout(Some(TICK))
        .map_err(|it| CommandError::io("cannot listen for signals", it))?;
    let mut runner = Runner::new(flags, target, output)?;
    let metrics = Metrics::default();
    if let Some(address) = flags.metrics {
        let address = metrics
            .serve(address)
            .map_err(|it| CommandError::io(format!("cannot serve metrics at {address}"), it))?;
        runner
            .notices
            .say("metrics", &format!("http://{address}/metrics"));
    }
    let (mut surveyed_at, mut bytes) = (None::<Instant>, 0);
    loop {
        if surveyed_at.is_none_or(|it| it.elapsed() >= ROUND) {
            let seconds = surveyed_at
                .replace(Instant::now())
                .map_or(1.0, |it| it.elapsed().as_secs_f64());
            let copied = runner.figures.totals.bytes
                - std::mem::replace(&mut bytes, runner.figures.totals.bytes);
            runner
                .notices
                .bar
                .set_message(ByteSize((copied as f64 / seconds) as u64).to_string());
            runner.survey()?;
        }
        runner.tick();
        metrics.set(runner.figures.clone());
        if signal.read(&mut [0]).is_ok() {
            return Ok(());
        }
    }
}

impl<'a> Runner<'a> {
    /// Fails for whatever is wrong at the start. Later, only a refused login ends the mirror.
    fn new(flags: &'a Run, target: &Target, output: Output) -> Result<Runner<'a>, CommandError> {
        let (address, mut target) = (&target.bootstrap, Cluster::target(target)?);
        let mut source = Cluster::source(
            &flags.source.from,
            flags.source.from_command_config.as_ref(),
        )?;
        let standings = standings(&mut source, &mut target, &flags.topics, &flags.config)?;
        acls::changes(&mut source, &mut target, &flags.acls)?;
        let stored = with_retries(|| progress::read(&mut target))?;
        let copying = Copying::start([source.brokers.clone(), target.brokers.clone()], flags.rate);
        let bar = bar_of(
            1,
            "{wide_bar} {human_pos} of {human_len} offsets, {msg}/s, {eta} left",
        );
        let mut notices = Notices::new(output, bar);
        if let Some(word) = flags.topics.unmatched(standings.keys()) {
            notices.warn(&format!("topic {word}"), UNMATCHED);
        }
        let from = &flags.source.from.addresses;
        notices.say("mirror", &format!("copying from {from} to {address}"));
        Ok(Runner {
            flags,
            source,
            target,
            copying: copying.map_err(|it| CommandError::io("cannot start a thread", it))?,
            standings,
            running: Vec::new(),
            reporter: Reporter::new(stored),
            offsets: OffsetCopier::default(),
            round: None,
            round_ended_at: Instant::now(),
            trimmed_at: None,
            notices,
            figures: Figures::default(),
            was_complete: false,
        })
    }

    /// Does all that needs the source, and writes the progress.
    fn survey(&mut self) -> Result<(), CommandError> {
        self.source.brokers.security.check()?;
        self.target.brokers.security.check()?;
        let surveyed = self.copy_topics().and_then(|()| Ok(self.begin_round()?));
        match surveyed {
            Ok(()) => {
                self.notices
                    .recovered("mirror", "both clusters answer again");
                self.copy_acls();
                self.watch_promoted();
            }
            // The usual advice is about -b, which names only the target.
            Err(CommandError::Client(error)) => self
                .notices
                .warn("mirror", format!("{error}; trying again")),
            Err(error) => self
                .notices
                .warn("mirror", format!("{error}; trying again")),
        }
        self.tick();
        self.write_progress();
        self.offsets.forget_old();
        self.notices.forget_old();
        Ok(())
    }

    fn write_progress(&mut self) {
        if let Err(error) = self.reporter.write(&mut self.target) {
            self.notices.warn("progress", error);
        }
    }

    fn compare_topics(&mut self) -> Result<(), CommandError> {
        self.source.refresh()?;
        self.target.refresh()?;
        self.standings = standings(
            &mut self.source,
            &mut self.target,
            &self.flags.topics,
            &self.flags.config,
        )?;
        Ok(())
    }

    fn copy_topics(&mut self) -> Result<(), CommandError> {
        self.compare_topics()?;
        self.reporter.set_topics(&self.standings);
        if self.apply_changes() {
            self.compare_topics()?;
            self.reporter.set_topics(&self.standings);
        }
        self.running.clear();
        let mut reported = summaries(&self.reporter.progresses());
        for (name, standing) in &self.standings {
            let summary = reported.remove(name).unwrap_or_default();
            match standing {
                Standing::Mirrored(copy) if summary.stopped.is_none() => {
                    if copy.has_surplus {
                        self.notices.warn(&format!("topic {name}"), SURPLUS);
                    }
                    self.running.push(summary.complete(&copy.topic))
                }
                Standing::Refused(why) => self
                    .notices
                    .warn(&format!("topic {name}"), format!("not copied: {why}")),
                _ => {}
            }
        }
        self.copying.lock().set_topics(self.running.clone());
        Ok(())
    }

    /// Returns whether it has changed a topic.
    fn apply_changes(&mut self) -> bool {
        let mut has_changed = false;
        let reported = summaries(&self.reporter.progresses());
        let runs = |name| reported.get(name).is_none_or(|it| it.stopped.is_none());
        for (name, standing) in &self.standings {
            let changes = match standing {
                Standing::New(creation) => std::slice::from_ref(creation),
                Standing::Mirrored(copy) if runs(name) => &copy.changes,
                _ => &[],
            };
            for change in changes {
                let subject = format!("topic {name}");
                match change.apply(&mut self.target, name, false) {
                    Ok(()) => {
                        has_changed = true;
                        self.notices.say(&subject, &change.as_done());
                        if let Change::Create(_) = change {
                            self.reporter.created(name);
                        }
                    }
                    // Another mirror was faster.
                    Err(error) if error.code() == ErrorCode::TopicAlreadyExists => {}
                    Err(error) if error.is_unreachable() => return has_changed,
                    Err(error) => self.notices.warn(&subject, error),
                }
            }
        }
        has_changed
    }

    fn begin_round(&mut self) -> Result<(), ClientError> {
        let round = Round::read(&mut self.source, &self.running, &self.flags.groups)?;
        self.reporter.begin(&round);
        if let Some(error) = &round.listed.error {
            self.notices.warn("groups of the source", error);
        }
        // The source has just answered. After its loss, an incomplete round must never be applied.
        if self.round_ended_at.elapsed() >= ROUND_MAX {
            self.end_round(true);
        }
        if self.round.as_ref().is_none_or(|it| !it.is_whole) {
            self.round = Some(round);
        }
        Ok(())
    }

    /// Applies the round if the copies have reached it, or if it is overdue.
    fn end_round(&mut self, is_overdue: bool) {
        let Some(round) = &mut self.round else {
            return;
        };
        let copier = self.copying.lock();
        round.retain(|id| copier.progress(id).next().is_some() && copier.stop_of(id).is_none());
        let mut ends = Offsets::new();
        for (name, id) in &round.topics {
            let each = (0..).zip(copier.progress(*id));
            ends.extend(
                each.filter_map(|(index, it)| Some((TopicPartition::new(name, index), it.end?))),
            );
        }
        drop(copier);
        let is_reached = round.is_reached(&ends);
        let Some(round) = self.round.take_if(|_| is_reached || is_overdue) else {
            return;
        };
        self.round_ended_at = Instant::now();
        if self.copy_offsets(&round, &ends) && is_reached && round.listed.error.is_none() {
            self.figures.offsets_ms = Some(round.began_ms);
        }
        if self.trimmed_at.is_none_or(|it| it.elapsed() >= TRIM_PAUSE) {
            let trimmed = round.trim(&mut self.target, &ends);
            self.trimmed_at = (!trimmed.is_empty()).then(Instant::now);
            for (name, error) in trimmed
                .into_iter()
                .filter_map(|(name, it)| Some((name, it.err()?)))
            {
                self.notices.warn(&format!("topic {name}"), error);
            }
        }
        if is_reached && !self.was_complete && !round.topics.is_empty() {
            self.write_progress();
            self.notices.say(
                "mirror",
                "caught up; `seedlog mirror status` shows the lag from now on",
            );
            self.was_complete = true;
        }
    }

    /// Returns whether no group has failed.
    fn copy_offsets(&mut self, round: &Round, ends: &Offsets) -> bool {
        let mut is_done = true;
        for group in &round.listed.groups {
            let subject = format!("group {}", group.id);
            match self.offsets.copy(&mut self.target, group, ends) {
                Ok(()) => {}
                Err(error) if groups::has_members(&error) => self.notices.warn(
                    &subject,
                    "it has members on the target, so its offsets are not copied",
                ),
                Err(error) if error.is_unreachable() => {
                    self.notices.warn("groups of the target", error);
                    is_done = false;
                }
                Err(error) => {
                    self.notices.warn(&subject, error);
                    is_done = false;
                }
            }
            match group
                .is_share
                .then(|| groups::copy_configs(&mut self.source, &mut self.target, &group.id))
            {
                Some(Ok(changes)) if !changes.is_empty() => self
                    .notices
                    .say(&subject, &format!("set {}", configs::in_words(&changes))),
                Some(Err(error)) => self.notices.warn(&format!("configs of {subject}"), error),
                _ => {}
            }
        }
        is_done
    }

    /// Once all topics are promoted, the target's ACLs are its own.
    fn copy_acls(&mut self) {
        let principals = if self.running.is_empty() {
            &[]
        } else {
            &self.flags.acls[..]
        };
        let changes = acls::changes(&mut self.source, &mut self.target, principals);
        for change in changes
            .map_err(|it| self.notices.warn("copy of the ACLs", it))
            .unwrap_or_default()
        {
            match change.apply(&mut self.target) {
                Ok(()) => self.notices.say("ACLs", &change.as_done()),
                Err(error) if change.restricts() => {
                    return self.notices.warn(
                        "ACLs",
                        format!(
                            "cannot {}, so no right is added: {error}",
                            change.in_words()
                        ),
                    );
                }
                Err(error) => self
                    .notices
                    .warn(&format!("ACLs: cannot {}", change.in_words()), error),
            }
        }
    }

    /// Nothing fences the source, so a forgotten producer may go on writing there.
    fn watch_promoted(&mut self) {
        let ordinary = self
            .standings
            .iter()
            .filter(|it| matches!(it.1, Standing::Ordinary));
        let names = Vec::from_iter(ordinary.map(|it| it.0));
        let Some(Ok(last)) = (!names.is_empty()).then(|| progress::read(&mut self.target)) else {
            return;
        };
        let ends = self
            .source
            .offsets(names.iter().copied(), LATEST, Isolation::ReadUncommitted);
        for name in names {
            let of_topic =
                last.range(TopicPartition::new(name, 0)..=TopicPartition::new(name, i32::MAX));
            let beyond =
                of_topic.map(|(it, last)| ends.get(it).map_or(0, |end| (end - last.end).max(0)));
            let subject = format!("topic {name}");
            match beyond.reduce(i64::saturating_add) {
                None => self.notices.warn(&subject, format!("not copied: {ORDINARY}")),
                Some(0) => {}
                Some(more) => self.notices.warn(&subject, format!("it is promoted, but the source has {more} more offsets, which nothing copies")),
            }
        }
    }

    /// Takes the copier's news, and needs no source.
    fn tick(&mut self) {
        let mut copier = self.copying.lock();
        self.reporter.update(
            &mut copier,
            &self.standings,
            [&self.source.brokers, &self.target.brokers],
        );
        let events = copier.take_events();
        self.figures.totals = copier.totals();
        drop(copier);
        for Event::Overtaken(partition, offsets) in events {
            self.figures.missed_offsets += (offsets.end - offsets.start) as u64;
            let text = format!(
                "the source has deleted offsets {} to {} before they were copied",
                offsets.start,
                offsets.end - 1
            );
            self.notices.warn(&format!("partition {partition}"), text);
        }
        self.end_round(false);
        self.figures.topics = summaries(&self.reporter.progresses());
        for (name, summary) in &self.figures.topics {
            let subject = format!("copy of {name}");
            match (&summary.stopped, summary.trouble()) {
                (Some(why), _) => self
                    .notices
                    .warn(&format!("topic {name}"), with_advice(name, why)),
                (_, Some(trouble)) => self.notices.warn(&subject, trouble),
                _ => self.notices.recovered(&subject, "it goes on"),
            }
        }
        let running = self
            .figures
            .topics
            .values()
            .filter(|it| it.stopped.is_none());
        let lag = running.filter_map(|it| it.lag).fold(0, i64::saturating_add);
        self.notices
            .bar
            .set_length((self.figures.totals.offsets + lag as u64).max(1));
        self.notices.bar.set_position(self.figures.totals.offsets);
    }
}
