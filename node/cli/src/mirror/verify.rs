//! `seedlog mirror verify`: compares every record of the source with its copy.

use std::collections::BTreeMap;
use std::io::stdout;
use std::ops::Range;

use seedlog_client::clock::now_ms;
use seedlog_client::error::{ClientError, ClientErrorKind, check_code, with_retries};
use seedlog_client::records::fetch_request;
use seedlog_client::response;
use seedlog_client::routing::Client;
use seedlog_client::topics::{describe_partitions, isolated_offsets, topic_configs};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::{EARLIEST, Isolation, LATEST};
use seedlog_net::mirror::{Comparison, MirroredTopic, Side, Stop, Trouble, is_throttled};
use serde_json::json;

use super::cluster::{Cluster, await_quota, value_of};
use super::configs::{CLEANUP_POLICY, compacts};
use super::copying::CODECS;
use super::flags::Verify;
use super::progress::{self, Summary, summaries};
use super::topics::{ORDINARY, SURPLUS, Standing, standings};
use crate::error::CommandError;
use crate::output::{Output, bar_of, counted};
use crate::target::Target;

/// About 150 MB. A compacted partition with more keys is read once for each such number of them.
const KEYS_MAX: usize = 2_000_000;

/// The source and the target.
pub type Sides<'a> = [&'a mut Cluster; 2];

/// The result for one partition.
#[derive(Debug, Default)]
pub struct Verified {
    pub records: u64,
    /// The committed offsets of the source that lie beyond the copy.
    pub lag: i64,
    /// The offsets at the source's start that the target has deleted.
    pub trimmed: i64,
    pub difference: Option<Stop>,
}

impl Verified {
    fn in_words(&self) -> String {
        if let Some(why) = &self.difference {
            return format!("differs: {why}");
        }
        let mut text = format!("equal in {}", counted(self.records, "record", stdout()));
        if self.lag > 0 {
            text += &format!("; it lags by {}", counted(self.lag, "offset", stdout()));
        }
        if self.trimmed > 0 {
            text += &format!("; {}", trimmed_in_words(self.trimmed));
        }
        text
    }
}

pub fn trimmed_in_words(offsets: i64) -> String {
    format!(
        "the target has deleted {} at the start that the source still has",
        counted(offsets, "offset", stdout())
    )
}

/// Whether a source that keeps tombstones for `tombstone_ms` may have dropped one since the copy was last complete.
pub fn may_lack_tombstone(copied_ms: Option<i64>, tombstone_ms: Option<i64>) -> bool {
    tombstone_ms.is_some_and(|kept| copied_ms.is_none_or(|it| now_ms().saturating_sub(it) > kept))
}

fn offset(
    client: &mut Client,
    topic: &TopicRef,
    index: i32,
    timestamp: i64,
    isolation: Isolation,
) -> Result<i64, ClientError> {
    let described = describe_partitions(client, &topic.name, Some(index))?;
    if !topic.id.is_zero() && described.id != topic.id {
        return Err(ClientErrorKind::TopicRecreated {
            topic: topic.name.clone(),
        }
        .into());
    }
    let offset = isolated_offsets(client, &described, timestamp, isolation)?.remove(&index);
    offset.ok_or_else(|| {
        ClientErrorKind::NoMetadata {
            topic: topic.name.clone(),
        }
        .into()
    })
}

/// Makes the next fetch of a comparison.
fn step(
    client: &mut Client,
    topic: &TopicRef,
    index: i32,
    comparison: &mut Comparison,
) -> Result<(), ClientError> {
    let Some((side, from)) = comparison.next_fetch() else {
        return Ok(());
    };
    let request = fetch_request(
        topic.clone(),
        &BTreeMap::from([(index, from)]),
        Isolation::ReadCommitted,
    );
    let response = client.call_with_reconnect(&request)?;
    await_quota(&response);
    if is_throttled(&response) {
        return Ok(());
    }
    let response = response!(Fetch, response);
    let subject = format!("{}/{index} on the {side}", topic.name);
    let fetched = response
        .topics
        .into_iter()
        .flat_map(|it| it.partitions)
        .next();
    let fetched = fetched.ok_or_else(|| ClientError::broker(response.error, &subject, None))?;
    if fetched.error == ErrorCode::OffsetOutOfRange {
        let start = offset(client, topic, index, EARLIEST, Isolation::ReadUncommitted)?;
        if comparison.is_below(start) {
            comparison.skip_to(start);
            return Ok(());
        }
    }
    check_code(fetched.error, &subject, None)?;
    let failed = |it: Trouble| {
        ClientError::from(ClientErrorKind::Malformed(format!(
            "{}/{index}: {it}",
            topic.name
        )))
    };
    match comparison.take(&fetched, CODECS) {
        Ok(true) => Ok(()),
        Ok(false) => Err(failed(Trouble::Unserved(side, from)).retriable()),
        Err(unreadable) => Err(failed(Trouble::Unreadable(side, unreadable))),
    }
}

/// Compares the `last` offsets that both sides have of one partition. It tells `advanced` the offsets that are left.
pub fn compare(
    sides: &mut Sides,
    topic: &MirroredTopic,
    index: u32,
    last: i64,
    mut advanced: impl FnMut(Range<i64>, i64),
) -> Result<Verified, ClientError> {
    let named = [&topic.source, &topic.target];
    let mut look_up = |side: Side, timestamp, isolation| {
        sides[side as usize]
            .with(|it| offset(it, named[side as usize], index as i32, timestamp, isolation))
    };
    // The copy's end is read first, so a sound source has at least that.
    let end = look_up(Side::Target, LATEST, Isolation::ReadCommitted)?;
    let source_end = look_up(Side::Source, LATEST, Isolation::ReadUncommitted)?;
    let stable = look_up(Side::Source, LATEST, Isolation::ReadCommitted)?;
    let copy_start = look_up(Side::Target, EARLIEST, Isolation::ReadUncommitted)?;
    let source_start = look_up(Side::Source, EARLIEST, Isolation::ReadUncommitted)?;
    let start = (end.min(stable).saturating_sub(last)).max(source_start.max(copy_start));
    let offsets = start.min(end.min(stable))..end.min(stable);
    let mut comparison = Comparison::new(offsets.clone(), topic.compacts, KEYS_MAX);
    while let Some((side, _)) = comparison.next_fetch() {
        let (cluster, topic) = (&mut sides[side as usize], named[side as usize]);
        with_retries(|| cluster.with(|it| step(it, topic, index as i32, &mut comparison)))?;
        advanced(offsets.clone(), comparison.position());
    }
    let shorter = (source_end < end).then_some(Stop::Shorter(index, source_end));
    Ok(Verified {
        records: comparison.shared(),
        lag: (stable - end).max(0),
        trimmed: (copy_start.min(stable) - source_start).max(0),
        difference: comparison
            .difference()
            .map(|it| Stop::Differs(index, it))
            .or(shorter),
    })
}

/// A topic that both sides have, and that is no mirror. Its records may have been compacted.
fn promoted(sides: &mut Sides, name: &String) -> Result<MirroredTopic, ClientError> {
    let mut topic = MirroredTopic {
        source: TopicRef {
            name: name.clone(),
            id: sides[0].topic_id(name).unwrap_or_default(),
        },
        target: TopicRef {
            name: name.clone(),
            id: sides[1].topic_id(name).unwrap_or_default(),
        },
        partitions: sides[0]
            .partitions([name])
            .len()
            .min(sides[1].partitions([name]).len()) as u32,
        compacts: false,
    };
    for side in sides {
        let configs = side.with(|it| topic_configs(it, name))?;
        topic.compacts |= compacts(value_of(&configs, CLEANUP_POLICY));
    }
    Ok(topic)
}

/// Compares all partitions, up to the first difference. A promoted topic may be longer than its source.
fn verify_topic(
    sides: &mut Sides,
    topic: &MirroredTopic,
    is_promoted: bool,
) -> Result<Verified, ClientError> {
    let bar = bar_of(
        0,
        "{msg} {wide_bar} {human_pos} of {human_len} offsets, {eta} left",
    );
    let mut all = Verified::default();
    for index in 0..topic.partitions {
        bar.reset();
        bar.set_message(format!("{}/{index}", topic.target.name));
        let verified = compare(sides, topic, index, i64::MAX, |offsets, position| {
            bar.set_length((offsets.end - offsets.start) as u64);
            bar.set_position((position - offsets.start).max(0) as u64);
        })?;
        all.records += verified.records;
        all.lag = all.lag.saturating_add(verified.lag);
        all.trimmed = all.trimmed.saturating_add(verified.trimmed);
        all.difference = verified
            .difference
            .filter(|it| !(is_promoted && matches!(it, Stop::Shorter(..))));
        if all.difference.is_some() {
            break;
        }
    }
    Ok(all)
}

fn verify_standing(
    sides: &mut Sides,
    name: &String,
    standing: &Standing,
    reported: Option<&Summary>,
) -> Result<Verified, String> {
    let summary = reported.cloned().unwrap_or_default();
    let verified = match standing {
        Standing::Mirrored(copy) if copy.has_surplus => return Err(SURPLUS.into()),
        Standing::Mirrored(copy) => verify_topic(sides, &summary.complete(&copy.topic), false),
        Standing::Ordinary if reported.is_none() => return Err(ORDINARY.into()),
        Standing::Ordinary => {
            promoted(sides, name).and_then(|it| verify_topic(sides, &summary.complete(&it), true))
        }
        Standing::New(_) => return Err("the target has no copy".into()),
        Standing::Recreated(_) => return Err(Stop::Recreated.to_string()),
        Standing::Orphaned(_) => return Err("the source has no such topic".into()),
        Standing::Refused(why) => return Err(why.clone()),
    };
    verified.map_err(|it| it.to_string())
}

pub fn verify(flags: &Verify, target: &Target, output: Output) -> Result<(), CommandError> {
    let mut target = Cluster::target(target)?;
    let mut source = Cluster::source(
        &flags.source.from,
        flags.source.from_command_config.as_ref(),
    )?;
    let all = standings(&mut source, &mut target, &flags.topics, &[])?;
    if let Some(word) = flags.topics.unmatched(all.keys()) {
        return Err(CommandError::failed(format!(
            "no topic of the source fits {word}"
        )));
    }
    let reported = summaries(&with_retries(|| progress::read(&mut target))?);
    let (sides, mut failed) = (&mut [&mut source, &mut target], 0);
    for (name, standing) in &all {
        let verified = verify_standing(sides, name, standing, reported.get(name));
        let text = verified
            .as_ref()
            .map_or_else(|why| format!("not verified: {why}"), Verified::in_words);
        let error = verified.as_ref().err().cloned();
        let it = verified.unwrap_or_default();
        failed += usize::from(it.difference.is_some() || error.is_some());
        let json = json!({
            "topic": name,
            "equal_records": it.records,
            "lag": it.lag,
            "trimmed": it.trimmed,
            "difference": it.difference.as_ref().map(Stop::to_string),
            "error": error,
        });
        output.print_line(&format!("{name}: {text}"), json)?;
    }
    match failed {
        0 => Ok(()),
        _ => Err(CommandError::failed(format!(
            "topics that differ or are not verified: {failed}"
        ))),
    }
}
