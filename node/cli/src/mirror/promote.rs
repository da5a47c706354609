//! `seedlog mirror promote`: deletes the marks of mirror topics, after a last complete copy unless it is forced.

use std::collections::BTreeSet;
use std::io::stdout;
use std::thread::sleep;
use std::time::{Duration, Instant};

use seedlog_base::logging::escape;
use seedlog_base::logging::writer::report_error;
use seedlog_client::clock::now_ms;
use seedlog_client::cluster::CHUNK_SIZE;
use seedlog_client::error::{ClientError, check_response, with_retries};
use seedlog_client::groups::describe_one;
use seedlog_client::topics::alter_configs;
use seedlog_core::api::*;
use seedlog_core::batch::MirrorAppend;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::MIRROR_SOURCE;
use seedlog_net::consumer::{Isolation, LATEST, Offsets};
use seedlog_net::mirror::{MirroredTopic, Stop, append_request};
use serde_json::json;

use super::cluster::Cluster;
use super::flags::{Groups, Promote, Topics};
use super::groups::{self, Group, Listed};
use super::progress::{self, Progress, Summaries, summaries, with_advice};
use super::round::Round;
use super::status::{Mirrors, ago};
use super::topics::{Change, ORDINARY, SURPLUS, Standing, Standings, marks, standings};
use super::verify::{compare, may_lack_tombstone, trimmed_in_words};
use crate::error::CommandError;
use crate::output::{Output, bar_of, counted, or_dash};
use crate::target::Target;
use crate::topic::names::fits;

/// No end of the source may move for this long.
const QUIET: Duration = Duration::from_secs(5);
/// For how long it waits for a copy that does not advance, or for a broker that does not learn of the promotion.
const PATIENCE: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(200);
/// The last offsets of each partition that are compared.
const COMPARED_OFFSETS: i64 = 64;

pub fn promote(flags: &Promote, target: &Target, output: Output) -> Result<(), CommandError> {
    let mut target = Cluster::target(target)?;
    if let Some(word) = flags.topics.unmatched(target.topics.keys()) {
        return Err(CommandError::failed(format!(
            "no topic of the target fits {word}"
        )));
    }
    warn_of_unmatched(&mut target, flags)?;
    let Some(from) = &flags.from else {
        return force(&mut target, flags, output);
    };
    let mut source = Cluster::source(from, flags.from_command_config.as_ref())
        .map_err(|it| it.with_outcome("if it is lost, use --force"))?;
    let all = standings(&mut source, &mut target, &flags.topics, &[])?;
    let topics = promotable(
        all,
        &summaries(&with_retries(|| progress::read(&mut target))?),
    )?;
    let names = BTreeSet::from_iter(topics.iter().map(|it| it.0.target.name.clone()));
    if names.is_empty() {
        return nothing_to_promote(output);
    }
    let mut cutover = Cutover {
        source,
        target,
        names,
        output,
    };
    let prepared = cutover.prepare(&topics, &flags.groups);
    let (ends, groups) = prepared.map_err(|it| it.with_outcome("nothing is promoted"))?;
    delete_marks(&mut cutover.target, &Vec::from_iter(&cutover.names))?;
    for name in &cutover.names {
        output.print_line(
            &format!("topic {name}: promoted"),
            json!({"topic": name, "promoted": true}),
        )?;
    }
    cutover
        .finish(&ends, &groups)
        .map_err(|it| it.with_outcome("the topics are promoted"))
}

/// Returns the mirror topics, each with the number of its last offsets to compare. Fails at one that is not ready.
fn promotable(
    all: Standings,
    reported: &Summaries,
) -> Result<Vec<(MirroredTopic, i64)>, CommandError> {
    let mut topics = Vec::new();
    for (name, standing) in all {
        let summary = reported.get(&name).cloned().unwrap_or_default();
        let why = match (standing, &summary.stopped) {
            (Standing::Ordinary, _) if reported.contains_key(&name) => continue,
            (_, Some(why)) => with_advice(&name, why),
            (Standing::Mirrored(copy), _) if copy.has_surplus => SURPLUS.into(),
            (Standing::Mirrored(copy), _) => {
                for change in copy
                    .changes
                    .iter()
                    .filter(|it| matches!(it, Change::Configure(_)))
                {
                    warn(&format!(
                        "topic {name}: its configs differ; for the source's, {}",
                        change.in_words()
                    ));
                }
                // The mirror may not have finished its own verification.
                let is_doubted = may_lack_tombstone(summary.copied_ms, copy.tombstone_ms);
                let last = if is_doubted {
                    i64::MAX
                } else {
                    COMPARED_OFFSETS
                };
                topics.push((summary.complete(&copy.topic), last));
                continue;
            }
            (Standing::Ordinary, _) => ORDINARY.into(),
            (Standing::New(_), _) => {
                "the target has no copy; run the mirror for it, or leave it out with --exclude"
                    .into()
            }
            (Standing::Recreated(_), _) => with_advice(&name, &Stop::Recreated.to_string()),
            (Standing::Orphaned(_), _) => {
                "the source has no such topic; promote its copy with --force".into()
            }
            (Standing::Refused(why), _) => why,
        };
        let refusal = CommandError::failed(format!("topic {name}: {why}"));
        return Err(refusal.with_outcome("nothing is promoted"));
    }
    Ok(topics)
}

fn warn(text: &str) {
    report_error(&escape::line(&format!("warning: {text}")));
}

/// No pattern fits a name that begins with `__`, so such a topic is easily forgotten.
fn warn_of_unmatched(target: &mut Cluster, flags: &Promote) -> Result<(), CommandError> {
    let is_unmatched = |name: &&String| {
        name.starts_with("__")
            && !flags.topics.has(name)
            && flags.topics.topics.iter().any(|it| fits(it, name))
    };
    let names = Vec::from_iter(target.topics.keys().filter(is_unmatched).cloned());
    for name in marks(target, None, &Vec::from_iter(&names))?.keys() {
        warn(&format!("topic {name} stays a mirror, unless you name it"));
    }
    Ok(())
}

fn nothing_to_promote(output: Output) -> Result<(), CommandError> {
    match output {
        Output::Json => Ok(()),
        _ => output.print_line("none of these topics is a mirror any more", json!(null)),
    }
}

/// Looks up an offset of each partition, or fails.
fn all_ends<'a>(
    cluster: &mut Cluster,
    names: impl IntoIterator<Item = &'a String> + Clone,
    isolation: Isolation,
) -> Result<Offsets, ClientError> {
    with_retries(|| {
        cluster
            .refresh()
            .map_err(ClientError::retriable_if_unreachable)?;
        let ends = cluster.offsets(names.clone(), LATEST, isolation);
        match cluster
            .partitions(names.clone())
            .keys()
            .find(|it| !ends.contains_key(it))
        {
            Some(it) => Err(ClientError::broker(
                ErrorCode::LeaderNotAvailable,
                &format!("end of {it}"),
                None,
            )),
            None => Ok(ends),
        }
    })
}

/// Deletes the marks, and waits until every live broker knows. Until then, one may refuse a producer.
fn delete_marks(target: &mut Cluster, names: &[&String]) -> Result<(), CommandError> {
    let deletion = ConfigChange {
        name: MIRROR_SOURCE.into(),
        operation: OPERATION_DELETE,
        value: None,
    };
    let again = "some topics may be promoted; run the command again";
    for some in names.chunks(CHUNK_SIZE) {
        let topics = Vec::from_iter(some.iter().map(|it| Some(&it[..])));
        let delete =
            || target.with(|it| alter_configs(it, &topics, std::slice::from_ref(&deletion)));
        with_retries(delete).map_err(|it| CommandError::from(it).with_outcome(again))?;
    }
    let began = Instant::now();
    loop {
        _ = target.refresh();
        let mut nodes = target.nodes.clone().into_iter();
        match nodes.find(|it| !marks(target, Some(*it), names).is_ok_and(|it| it.is_empty())) {
            None => return Ok(()),
            Some(_) if began.elapsed() < PATIENCE => sleep(POLL),
            Some(node) => {
                let why = format!(
                    "broker {} has not confirmed the promotion, and may refuse producers",
                    node.0
                );
                return Err(CommandError::failed(why).with_outcome("the topics are promoted"));
            }
        }
    }
}

/// Moves the end of each partition up. A running mirror then finds the source shorter than its copy, or different.
fn skip(target: &mut Cluster, names: &[&String], offsets: i64) -> Result<(), ClientError> {
    for (partition, wanted) in all_ends(target, names.iter().copied(), Isolation::ReadUncommitted)?
    {
        let topic = TopicRef {
            name: partition.topic.clone(),
            id: target.topic_id(&partition.topic).unwrap_or_default(),
        };
        let (mut expected_end, end) = (wanted, wanted.saturating_add(offsets));
        with_retries(|| {
            let append = MirrorAppend {
                topic: topic.id,
                expected_end,
                end: end.max(expected_end),
            };
            let response = target.call(&append_request([(
                &topic,
                partition.index,
                append.to_batch(),
            )]));
            let outcome =
                response.and_then(|it| check_response(&it, &format!("cannot skip in {partition}")));
            match outcome {
                // A mirror, or an earlier attempt, has moved the end.
                Err(error) if error.code() == ErrorCode::OffsetOutOfRange => {
                    let ends = all_ends(target, [&partition.topic], Isolation::ReadUncommitted)?;
                    expected_end = ends.get(&partition).copied().unwrap_or(expected_end);
                    Err(error.retriable())
                }
                outcome => outcome.map_err(ClientError::retriable_if_unreachable),
            }
        })?;
    }
    Ok(())
}

/// The group of the progress may be unavailable in the very outage that forces the promotion.
fn marks_without_progress(
    target: &mut Cluster,
    selected: &Topics,
    error: CommandError,
) -> Result<Mirrors, CommandError> {
    warn(&format!("the lag is unknown: {error}"));
    let names = Vec::from_iter(target.topics.keys().filter(|it| selected.has(it)).cloned());
    Ok(Mirrors {
        marks: marks(target, None, &Vec::from_iter(&names))?,
        progresses: Default::default(),
    })
}

fn force(target: &mut Cluster, flags: &Promote, output: Output) -> Result<(), CommandError> {
    let mirrors = Mirrors::read(target, &flags.topics)
        .or_else(|it| marks_without_progress(target, &flags.topics, it))?;
    let names = Vec::from_iter(mirrors.marks.keys());
    let mut selected = target.topics.keys().filter(|it| flags.topics.has(it));
    if let Some(name) = selected.find(|it| flags.skip.is_some() && !mirrors.marks.contains_key(*it))
    {
        return Err(CommandError::failed(format!(
            "topic {name} is no mirror, so it cannot skip offsets; leave it out with --exclude; nothing is promoted"
        )));
    }
    if names.is_empty() {
        return nothing_to_promote(output);
    }
    if let Some(offsets) = flags.skip {
        skip(target, &names, offsets)
            .map_err(|it| CommandError::from(it).with_outcome("nothing is promoted"))?;
    }
    // The last report may be older than the copy's end, and `run` would take the difference for lost records.
    _ = progress::write(target, &mirrors.progresses);
    delete_marks(target, &names)?;
    for (partition, it) in &mirrors.progresses {
        let (lag, copied) = (or_dash(it.lag()), it.copied_ms.map_or("never".into(), ago));
        let skipped = flags.skip.unwrap_or(0);
        let text = format!(
            "{partition}: promoted; copied up to offset {}, and {skipped} skipped; last known lag {lag}; complete {copied}",
            it.end
        );
        let json = json!({"topic": partition.topic, "partition": partition.index, "end": it.end, "skipped": skipped, "lag": it.lag(), "copied_ms": it.copied_ms});
        output.print_line(&text, json)?;
    }
    Ok(())
}

/// A planned promotion.
struct Cutover {
    source: Cluster,
    target: Cluster,
    names: BTreeSet<String>,
    output: Output,
}

impl Cutover {
    /// Returns the source's ends and groups, once the target has them. Each topic has its number of last offsets to compare.
    fn prepare(
        &mut self,
        topics: &[(MirroredTopic, i64)],
        selected: &Groups,
    ) -> Result<(Offsets, Vec<Group>), CommandError> {
        let (began, began_ms) = (Instant::now(), now_ms());
        let ends = all_ends(&mut self.source, &self.names, Isolation::ReadUncommitted)?;
        self.idle_groups(selected)?;
        let stable = all_ends(&mut self.source, &self.names, Isolation::ReadCommitted)?;
        if let Some((partition, _)) = ends.iter().find(|(it, end)| stable.get(it) < Some(end)) {
            return Err(CommandError::failed(format!(
                "a transaction is open in {partition} on the source; wait for its end, or abort it"
            )));
        }
        sleep(QUIET.saturating_sub(began.elapsed()));
        self.check_ends(&ends)?;
        self.await_copies(&ends)?;
        for (topic, last) in topics {
            self.compare(topic, *last)?;
        }
        self.trim(topics, selected, &ends)?;
        let mut groups = self.idle_groups(selected)?;
        for group in groups.iter_mut().filter(|it| it.is_share) {
            groups::skip_done(&mut self.source, group, &ends)?;
        }
        self.raise_offsets(&groups, &ends, true)?;
        self.check_ends(&ends)?;
        let reported = summaries(&with_retries(|| progress::read(&mut self.target))?);
        let last = |topic: &String, end| Progress {
            end,
            compacted: reported.get(topic).is_some_and(|it| it.compacted),
            source_end: Some(end),
            copied_ms: Some(began_ms),
            written_ms: now_ms(),
            ..Progress::default()
        };
        let last = ends
            .iter()
            .map(|(it, end)| (it.clone(), last(&it.topic, *end)))
            .collect();
        with_retries(|| progress::write(&mut self.target, &last))?;
        Ok((ends, groups))
    }

    fn compare(&mut self, topic: &MirroredTopic, last: i64) -> Result<(), CommandError> {
        let (name, mut trimmed) = (&topic.target.name, 0i64);
        for index in 0..topic.partitions {
            let verified = compare(
                &mut [&mut self.source, &mut self.target],
                topic,
                index,
                last,
                |_, _| {},
            )?;
            if let Some(why) = verified.difference {
                let why = with_advice(name, &why.to_string());
                return Err(CommandError::failed(format!("topic {name}: {why}")));
            }
            trimmed = trimmed.saturating_add(verified.trimmed);
        }
        if trimmed > 0 {
            warn(&format!("topic {name}: {}", trimmed_in_words(trimmed)));
        }
        Ok(())
    }

    /// The mirror moves the log starts only once a minute.
    fn trim(
        &mut self,
        topics: &[(MirroredTopic, i64)],
        selected: &Groups,
        ends: &Offsets,
    ) -> Result<(), ClientError> {
        let topics = Vec::from_iter(topics.iter().map(|it| it.0.clone()));
        with_retries(|| {
            self.target.refresh()?;
            let round = Round::read(&mut self.source, &topics, selected)?;
            round
                .trim(&mut self.target, ends)
                .into_iter()
                .try_for_each(|it| it.1)
        })
    }

    /// Returns the source's groups. Fails if one of them still reads the topics.
    fn idle_groups(&mut self, selected: &Groups) -> Result<Vec<Group>, CommandError> {
        let groups = with_retries(|| {
            let listed = Listed::read(&mut self.source, selected, |it| self.names.contains(it));
            listed.error.map_or(Ok(listed.groups), Err)
        })?;
        for Group { id, .. } in &groups {
            // The source has this group, so the lookup of its coordinator creates nothing.
            let described = self.source.with(|it| {
                it.find_coordinator(id)
                    .and_then(|()| describe_one(it, id, false))
            })?;
            let members = described.map(|it| it.members).unwrap_or_default();
            let reads = |it: &&seedlog_client::groups::Participant| {
                it.is_behind || it.owned.iter().any(|it| self.names.contains(&it.topic))
            };
            if let Some(member) = members.iter().find(reads) {
                let (client, host) = (&member.client, &member.host);
                return Err(CommandError::failed(format!(
                    "group {id} still reads these topics on the source, with client {client} at {host}; stop it, and if it is a Streams application or a static member, wait for its session.timeout.ms"
                )));
            }
        }
        Ok(groups)
    }

    fn check_ends(&mut self, ends: &Offsets) -> Result<(), CommandError> {
        let now = all_ends(&mut self.source, &self.names, Isolation::ReadUncommitted)?;
        match now.iter().find(|(it, end)| ends.get(it) != Some(end)) {
            Some((partition, _)) => Err(CommandError::failed(format!(
                "a producer still writes to {partition} on the source; stop it"
            ))),
            None => Ok(()),
        }
    }

    fn await_copies(&mut self, ends: &Offsets) -> Result<(), CommandError> {
        let bar = bar_of(
            0,
            "{wide_bar} {human_pos} of {human_len} offsets, {eta} left",
        );
        let (mut most, mut least, mut advanced_at) = (0, u64::MAX, Instant::now());
        loop {
            let copied = all_ends(&mut self.target, &self.names, Isolation::ReadUncommitted)?;
            // A partition that the target lacks counts as behind, even if it is empty.
            let lags = ends
                .iter()
                .map(|(it, end)| (it, (end - copied.get(it).unwrap_or(&-1)).max(0) as u64));
            let Some((behind, _)) = lags.clone().find(|it| it.1 > 0) else {
                return Ok(());
            };
            let lag = lags.map(|it| it.1).fold(0, u64::saturating_add);
            if lag < least {
                (most, least, advanced_at) = (most.max(lag), lag, Instant::now());
            } else if advanced_at.elapsed() >= PATIENCE {
                return Err(CommandError::failed(format!(
                    "the copy of {behind} is behind and does not advance; `seedlog mirror run` must be running, and `seedlog mirror status` shows its errors"
                )));
            }
            bar.set_length(most);
            bar.set_position(most - least);
            sleep(POLL);
        }
    }

    fn raise_offsets(
        &mut self,
        groups: &[Group],
        ends: &Offsets,
        is_mirror: bool,
    ) -> Result<(), CommandError> {
        for group in groups {
            let raised = with_retries(|| groups::raise(&mut self.target, group, ends, is_mirror));
            let text = match raised {
                Ok(ahead) if ahead.is_empty() => continue,
                Ok(ahead) => format!(
                    "it is ahead of the source in {}, such as {}; if it was reset on the source, reset it here too",
                    counted(ahead.len(), "partition", stdout()),
                    ahead[0]
                ),
                Err(error) if groups::has_members(&error) => {
                    "it has members on the target, and is behind the source".into()
                }
                Err(error) => {
                    return Err(CommandError::failed(format!("group {}: {error}", group.id)));
                }
            };
            if is_mirror {
                let json = json!({"group": group.id, "message": text});
                self.output
                    .print_line(&format!("group {}: {text}", group.id), json)?;
            }
        }
        Ok(())
    }

    /// A late round of `run` may have lowered an offset, and nothing fences the source.
    fn finish(&mut self, ends: &Offsets, groups: &[Group]) -> Result<(), CommandError> {
        self.raise_offsets(groups, ends, false)?;
        self.check_ends(ends)
            .map_err(|it| it.with_outcome("the target may lack its last records"))
    }
}
