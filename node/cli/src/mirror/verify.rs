//! `seedlog mirror verify`: compares every record of the source with its copy.

use std::collections::BTreeMap;
use std::ops::Range;

use seedlog_client::clock::now_ms;
use seedlog_client::error::{ClientError, ClientErrorKind, check_code, with_retries};
use seedlog_client::records::fetch_request;
use seedlog_client::response;
use seedlog_client::routing::Client;
use seedlog_client::topics::{describe_partitions, isolated_offsets};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::{EARLIEST, Isolation, LATEST};
use seedlog_net::mirror::{Comparison, MirroredTopic, Side, Stop, Trouble};
use serde_json::json;

use super::cluster::Cluster;
use super::copying::CODECS;
use super::flags::Verify;
use super::topics::{Standing, standings};
use crate::error::CommandError;
use crate::output::{Output, bar_of};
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
    pub difference: Option<Stop>,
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
    let response = response!(Fetch, client.call_with_reconnect(&request)?);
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
    let mut start = end.min(stable).saturating_sub(last);
    for side in Side::BOTH {
        start = start.max(look_up(side, EARLIEST, Isolation::ReadUncommitted)?);
    }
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
        let configs = side.with(|it| seedlog_client::topics::topic_configs(it, name))?;
        topic.compacts |= super::configs::compacts(super::cluster::value_of(
            &configs,
            super::configs::CLEANUP_POLICY,
        ));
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
        all.difference = verified
            .difference
            .filter(|it| !(is_promoted && matches!(it, Stop::Shorter(..))));
        if all.difference.is_some() {
            break;
        }
    }
    Ok(all)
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
    let (sides, mut failed) = (&mut [&mut source, &mut target], 0);
    for (name, standing) in &all {
        let verified = match standing {
            Standing::Mirrored(copy) => {
                verify_topic(sides, &copy.topic, false).map_err(|it| it.to_string())
            }
            Standing::Ordinary => promoted(sides, name)
                .and_then(|it| verify_topic(sides, &it, true))
                .map_err(|it| it.to_string()),
            Standing::New(_) => Err("the target has no copy".into()),
            Standing::Recreated(_) => Err(Stop::Recreated.to_string()),
            Standing::Orphaned(_) => Err("the source has no such topic".into()),
            Standing::Refused(why) => Err(why.clone()),
        };
        let Verified {
            records,
            lag,
            difference,
        } = verified.as_ref().unwrap_or(&Verified {
            records: 0,
            lag: 0,
            difference: None,
        });
        let (difference, error) = (
            difference.as_ref().map(Stop::to_string),
            verified.as_ref().err(),
        );
        let text = match (&difference, error) {
            (Some(why), _) => format!("{name}: differs: {why}"),
            (_, Some(why)) => format!("{name}: not verified: {why}"),
            _ if *lag > 0 => format!(
                "{name}: {records} records are equal, and {lag} later offsets are not copied"
            ),
            _ => format!("{name}: {records} records are equal"),
        };
        failed += usize::from(difference.is_some() || error.is_some());
        let json = json!({"topic": name, "equal_records": records, "lag": lag, "difference": difference, "error": error});
        output.print_line(&text, json)?;
    }
    match failed {
        0 => Ok(()),
        _ => Err(CommandError::failed(format!(
            "topics that differ or are not verified: {failed}"
        ))),
    }
}
