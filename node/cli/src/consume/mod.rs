//! `seedlog consume`: fetches the records of topics and prints them, optionally as a member of a group.

mod exec;
mod member;
mod options;
mod reader;
mod share_member;
mod worker;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};
use std::{mem, slice, thread};

use indicatif::ProgressBar;
use rustix::fs::{FileType, fstat};
#[cfg(not(test))]
use seedlog_base::logging::writer::report_error;
use seedlog_client::error::{ClientError, check_code, with_retries};
use seedlog_client::filter::Filter;
use seedlog_client::records::{READ_LIMITS, fetch_topics_request};
use seedlog_client::response;
use seedlog_client::routing::Client;
use seedlog_client::topics::{
    EARLIEST, check_topic_id, describe_partitions, describe_topic, offsets,
};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;
use seedlog_net::consumer::{TopicPartition, read_partition};
use seedlog_net::records::Record;

use crate::error::CommandError;
use crate::group::name::find_group;
use crate::output::{print_line, progress};
use crate::record_json::borrowed;
use crate::record_text::Format;
use crate::schema::records::RecordDecoder;
use crate::topic::names;
use member::GroupMember;
pub use options::Consume;
#[cfg(test)]
use reader::report_error;
use reader::{IDLE, Printed, Reader, Remedy, check_output_open, unreadable, watch_signals};

/// The interval at which the consumer checks for added partitions.
const METADATA_REFRESH: Duration = Duration::from_secs(30);

/// The records that a fetch has returned for one partition.
struct Fetched {
    index: i32,
    /// The offset after the last batch.
    next_offset: i64,
    records: Vec<Record>,
}

/// The result of one fetch for one topic.
#[derive(Default)]
struct FetchResult {
    partitions: Vec<Fetched>,
    /// The partitions that no longer have the requested offset.
    out_of_range: Vec<i32>,
    /// The first permanent error of a partition. It is reported after the other partitions are printed.
    error: Option<ClientError>,
    /// A partition has failed, permanently or until its repair.
    has_failure: bool,
}

/// The reader of a pipe may print to the same terminal, so only output into a file gets a bar.
fn progress_into_file(total: Option<u64>) -> ProgressBar {
    match fstat(io::stdout()).map(|it| FileType::from_raw_mode(it.st_mode)) {
        Ok(FileType::RegularFile) => progress(total),
        _ => ProgressBar::hidden(),
    }
}

/// Runs `consume`.
pub fn consume(options: &Consume) -> Result<(), CommandError> {
    let registry = options
        .decode
        .then(|| options.registry.client(&options.target))
        .transpose()?;
    let client = &mut options.target.connect()?;
    let names = names::expand(client, &options.topics)?;
    match (&options.group, &options.queue) {
        (Some(_), _) if names.len() > 1 => {
            return Err(CommandError::Flags("--group takes one topic"));
        }
        (_, Some(_)) if names.len() > 1 => {
            return Err(CommandError::Flags("--queue takes one topic"));
        }
        _ => {}
    }
    let opened = names
        .into_iter()
        .map(|it| Reader::open(client, options, it));
    let mut opened = opened.collect::<Result<Vec<_>, _>>()?;
    let mut printed = Printed {
        left: options.count.unwrap_or(u64::MAX),
        bar: progress_into_file(options.count),
        decoder: registry.map(RecordDecoder::new),
    };
    if options.meta && options.format == Format::Lines && io::stdout().is_terminal() {
        let topic = if options.names_topics() {
            "TOPIC\t"
        } else {
            ""
        };
        print_line(&format!("{topic}PART\tOFFSET\tTIMESTAMP\tKEY\tVALUE"))?;
    }
    match (&options.group, &options.queue, &mut opened[..]) {
        (Some(group), _, [(reader, topic)]) => {
            // A refused position must not cost the group a rebalance.
            (options.from).isolated_offsets(client, topic, &reader.ends, options.isolation)?;
            return consume_as_member(client, group, reader, &mut printed);
        }
        (_, Some(group), [(reader, topic)]) => {
            return worker::work(client, group, reader, topic, &mut printed);
        }
        _ => {}
    }
    let mut readers = Vec::new();
    for (mut reader, metadata) in opened {
        reader.next =
            (options.from).isolated_offsets(client, &metadata, &reader.ends, options.isolation)?;
        readers.push(reader);
    }
    if options.until_end && options.filter.is_none() {
        // Markers and compaction can make the records fewer than their offsets.
        let unread = readers.iter().flat_map(|reader| {
            (reader.next.iter())
                .filter_map(|(index, at)| u64::try_from(reader.ends.get(index)? - at).ok())
        });
        printed.bar = progress_into_file(Some(printed.left.min(unread.sum())));
    }
    consume_alone(client, options, readers, &mut printed)
}

/// Consumes the topics from their positions, without a group.
fn consume_alone(
    client: &mut Client,
    options: &Consume,
    mut readers: Vec<Reader>,
    printed: &mut Printed,
) -> Result<(), CommandError> {
    let reads_all = !options.until_end && options.partition.is_none();
    let mut refreshed_at = Instant::now();
    while printed.left > 0 {
        if reads_all && refreshed_at.elapsed() >= METADATA_REFRESH {
            refreshed_at = Instant::now();
            for reader in &mut readers {
                read_new_partitions(client, &reader.topic.name, &mut reader.next)?;
            }
        }
        readers.iter_mut().for_each(Reader::keep_unread);
        readers.retain(|it| !it.next.is_empty());
        if readers.is_empty() {
            break;
        }
        check_output_open()?;
        print_more(client, &mut readers, printed)?;
        // The first topics may fill a response, so each comes first in turn.
        readers.rotate_left(1);
    }
    Ok(())
}

/// Joins a consumer group, consumes, and leaves.
fn consume_as_member(
    client: &mut Client,
    group: &str,
    reader: &mut Reader,
    printed: &mut Printed,
) -> Result<(), CommandError> {
    let (group, options) = (find_group(client, group)?, reader.options);
    let mut member = GroupMember::new(
        &group,
        reader.topic.clone(),
        options.from,
        options.isolation,
    )?;
    match consume_in_group(client, reader, printed, &mut member) {
        // The coordinator cannot be reached, so do not try to leave the group.
        Err(failure) if failure.is_unreachable() => Err(failure),
        Err(failure) if failure.exit_code() != 0 => {
            // Report the first error, not a later one.
            let _ = member.leave(client);
            Err(failure)
        }
        _ => Ok(member.leave(client)?),
    }
}

/// Consumes as a group member. Returns at a signal, once enough is printed, or with `--until-end` at the end offsets.
fn consume_in_group(
    client: &mut Client,
    reader: &mut Reader,
    printed: &mut Printed,
    member: &mut GroupMember,
) -> Result<(), CommandError> {
    let is_stopped = watch_signals()?;
    while printed.left > 0 && !is_stopped() {
        check_output_open()?;
        member.poll(client)?;
        reader.next = member.positions();
        reader.keep_unread();
        if !reader.next.is_empty() {
            let outcome = print_more(client, slice::from_mut(reader), printed);
            member.advance(mem::take(&mut reader.next));
            outcome?;
        } else if reader.options.until_end && member.is_settled(client)? {
            break;
        } else {
            thread::sleep(IDLE);
        }
    }
    Ok(())
}

/// Fetches once and prints the records. There must be a reader.
fn print_more(
    client: &mut Client,
    readers: &mut [Reader],
    printed: &mut Printed,
) -> Result<(), CommandError> {
    let results = fetch(client, readers)?;
    let mut first_error = None;
    for (reader, mut fetched) in readers.iter_mut().zip(results) {
        first_error = first_error.or(fetched.error.take());
        print(client, reader, fetched, printed)?;
    }
    first_error.map_or(Ok(()), |error| Err(error.into()))
}

/// Prints one topic's records. Its positions advance only over flushed output, because a group commits them.
fn print(
    client: &mut Client,
    reader: &mut Reader,
    fetched: FetchResult,
    printed: &mut Printed,
) -> Result<(), CommandError> {
    let (options, name, next) = (reader.options, &reader.topic.name, &mut reader.next);
    if !fetched.out_of_range.is_empty() {
        let topic = describe_partitions(client, name, options.partition)?;
        let starts = offsets(client, &topic, EARLIEST)?;
        for index in fetched.out_of_range {
            skip_to(next, name, index, starts.get(&index).copied())?;
        }
    }
    let mut out = io::BufWriter::new(io::stdout().lock());
    for Fetched {
        index,
        next_offset,
        records,
    } in fetched.partitions
    {
        let stopped_at = print_records(&mut out, options, (name, index), records, printed)?;
        out.flush().map_err(CommandError::output)?;
        next.insert(index, stopped_at.unwrap_or(next_offset));
    }
    Ok(())
}

/// Prints a partition's records. Returns the offset of the first one beyond `--count`.
fn print_records(
    out: &mut impl Write,
    options: &Consume,
    (topic, index): (&str, i32),
    mut records: Vec<Record>,
    printed: &mut Printed,
) -> Result<Option<i64>, CommandError> {
    let printer = options.printer(topic);
    let mut decoded = Vec::new().into_iter();
    for nth in 0..records.len() {
        if printed.left == 0 {
            return Ok(Some(records[nth].offset));
        }
        let filter = options.filter.as_ref().filter(|_| options.decode);
        if let Some(decoder) = printed.decoder.as_mut().filter(|_| decoded.len() == 0) {
            // A record beyond `--count` gets no warning.
            let wanted = filter.map_or(printed.left, |_| u64::MAX);
            let count = wanted.min((records.len() - nth) as u64) as usize;
            decoded = decoder
                .decode(&format!("{topic}/{index}"), &mut records[nth..][..count])?
                .into_iter();
        }
        // Decoded records are large, so each is freed once it is printed.
        let (record, schemas) = (
            mem::take(&mut records[nth]),
            decoded.next().unwrap_or_default(),
        );
        if filter.is_none_or(|it| it.matches(&borrowed(&record))) {
            printed.left -= 1;
            printed.bar.inc(1);
            printer
                .print_decoded(out, index, &record, &schemas)
                .map_err(CommandError::output)?;
        }
    }
    Ok(None)
}

/// Adds new partitions, to be read from their start. A metadata error is ignored: the next fetch reports it.
fn read_new_partitions(
    client: &mut Client,
    name: &str,
    next: &mut BTreeMap<i32, i64>,
) -> Result<(), CommandError> {
    let found = describe_topic(client, name).ok();
    if let Some(topic) = found.filter(|it| it.partitions.len() > next.len()) {
        for (index, start) in offsets(client, &topic, EARLIEST)? {
            next.entry(index).or_insert(start);
        }
    }
    Ok(())
}

/// Skips to the log start after retention or DeleteRecords has overtaken the consumer, and reports the gap.
fn skip_to(
    next: &mut BTreeMap<i32, i64>,
    topic: &str,
    index: i32,
    start: Option<i64>,
) -> Result<(), CommandError> {
    let wanted = next.get(&index).copied().unwrap_or(0);
    let Some(start) = start.filter(|start| *start > wanted) else {
        let text = format!(
            "{topic}/{index}: cannot continue at offset {wanted}, which is beyond the end of the log"
        );
        return Err(CommandError::failed(text));
    };
    let last = start - 1;
    report_error(&format!(
        "{topic}/{index}: offsets {wanted} to {last} were deleted before they could be read"
    ));
    next.insert(index, start);
    Ok(())
}

/// Fetches all topics with one request for each leader. Returns a result for each reader.
fn fetch(client: &mut Client, readers: &mut [Reader]) -> Result<Vec<FetchResult>, ClientError> {
    let topics = readers.iter().map(|it| (it.topic.clone(), &it.next));
    let request = fetch_topics_request(topics, readers[0].options.isolation);
    // A retry is safe: the offsets advance only when records are printed.
    with_retries(|| {
        let response = response!(Fetch, client.call_with_reconnect(&request)?);
        check_code(response.error, "fetch", None)?;
        let mut by_topic = BTreeMap::<_, Vec<_>>::new();
        for it in response.topics {
            by_topic.entry(it.topic).or_default().extend(it.partitions);
        }
        let each = readers
            .iter_mut()
            .map(|it| result_of(client, it, &mut by_topic));
        let results = each.collect::<Result<Vec<_>, _>>()?;
        // A fetch with an error returns at once, so pause here instead of spinning.
        let mut partitions = results.iter().flat_map(|it| &it.partitions);
        if results.iter().any(|it| it.has_failure) && partitions.all(|it| it.records.is_empty()) {
            thread::sleep(IDLE);
        }
        Ok(results)
    })
}

/// Takes a reader's partitions out of a response, and decodes them.
fn result_of(
    client: &mut Client,
    reader: &mut Reader,
    by_topic: &mut BTreeMap<TopicRef, Vec<PartitionFetched>>,
) -> Result<FetchResult, ClientError> {
    let Reader {
        options,
        topic,
        next,
        repairs,
        ..
    } = reader;
    // A leader names the topic by its id or, in an older version, by its name.
    let mut take = |name, id| by_topic.remove(&TopicRef { name, id }).unwrap_or_default();
    let mut parts = take(topic.name.clone(), Uuid::default());
    let has_records_by_name = parts.iter().any(|it| it.bytes() > 0);
    parts.extend(take(String::new(), topic.id));
    // The response may be about a deleted topic, or a new topic of the same name.
    if has_records_by_name || parts.iter().any(|it| it.error != ErrorCode::None) {
        check_topic_id(client, topic)?;
    }
    let mut result = FetchResult::default();
    for part in &parts {
        if part.error == ErrorCode::OffsetOutOfRange {
            result.out_of_range.push(part.index);
            continue;
        }
        let offset = next[&part.index];
        let outcome = decoded(
            &topic.name,
            offset,
            part,
            options.filter.as_ref().filter(|_| !options.decode),
        );
        result.has_failure |= outcome.is_err();
        let remedy = || Remedy::of(client, TopicPartition::new(&topic.name, part.index), offset);
        match outcome {
            Ok(part) => {
                repairs.end(part.index);
                result.partitions.push(part)
            }
            Err(failure)
                if repairs.awaits(part.index, offset, &failure, Instant::now(), remedy) => {}
            Err(failure) if failure.retry_for > Duration::ZERO => return Err(failure),
            Err(failure) => _ = result.error.get_or_insert(failure),
        }
    }
    Ok(result)
}

/// Decompresses and decodes those records of one partition that match the filter.
fn decoded(
    topic: &str,
    from: i64,
    part: &PartitionFetched,
    filter: Option<&Filter>,
) -> Result<Fetched, ClientError> {
    let what = format!("fetch of {topic}/{} from offset {from}", part.index);
    check_code(part.error, &what, None)?;
    let mut next_offset = from;
    let mut records = Vec::new();
    let read = read_partition(part, &mut next_offset, READ_LIMITS, |record, plain| {
        if filter.is_none_or(|it| it.matches(&record)) {
            records.push(record.into_record(plain));
        }
        true
    });
    read.map_err(|error| unreadable(&what, error))?;
    Ok(Fetched {
        index: part.index,
        next_offset,
        records,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_goes_on_behind_what_was_deleted_and_never_back() {
        let mut next = BTreeMap::from([(3, 10)]);
        assert!(skip_to(&mut next, "a", 3, Some(10)).is_err());
        assert!(skip_to(&mut next, "a", 3, None).is_err());
        assert!(skip_to(&mut next, "a", 3, Some(12)).is_ok());
        assert_eq!(next[&3], 12);
    }
}
