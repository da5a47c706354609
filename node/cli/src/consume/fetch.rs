//! Fetches and decompresses the records of `seedlog consume`, for a single reader or a member of a consumer group.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

#[cfg(not(test))]
use seedlog_base::logging::writer::report_error;
use seedlog_client::error::{ClientError, check_code, with_retries};
use seedlog_client::filter::Filter;
use seedlog_client::records::{READ_LIMITS, fetch_topics_request};
use seedlog_client::response;
use seedlog_client::routing::Client;
use seedlog_client::topics::{EARLIEST, check_topic_id, describe_partitions, offsets};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;
use seedlog_net::consumer::{TopicPartition, read_partition};
use seedlog_net::records::Record;

#[cfg(test)]
use super::reader::report_error;
use super::reader::{IDLE, Reader, Remedy, unreadable};
use crate::error::CommandError;

/// The records that a fetch has returned for one partition.
pub struct Fetched {
    pub index: i32,
    /// The offset after the last batch.
    pub next_offset: i64,
    pub records: Vec<Record>,
}

/// The result of one fetch for one topic.
#[derive(Default)]
pub struct FetchResult {
    pub partitions: Vec<Fetched>,
    /// The partitions that no longer have the requested offset.
    pub out_of_range: Vec<i32>,
    /// The first permanent error of a partition. It is reported after the other partitions are printed.
    pub error: Option<ClientError>,
    /// A partition has failed, permanently or until its repair.
    has_failure: bool,
}

/// Moves a reader on in the partitions that no longer have its offset.
pub fn skip_deleted(
    client: &mut Client,
    reader: &mut Reader,
    indexes: &[i32],
) -> Result<(), CommandError> {
    if indexes.is_empty() {
        return Ok(());
    }
    let name = &reader.topic.name;
    let topic = describe_partitions(client, name, reader.options.partition)?;
    let starts = offsets(client, &topic, EARLIEST)?;
    (indexes.iter())
        .try_for_each(|it| skip_to(&mut reader.next, name, *it, starts.get(it).copied()))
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
pub fn fetch(client: &mut Client, readers: &mut [Reader]) -> Result<Vec<FetchResult>, ClientError> {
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

/// Decompresses the records of one partition. To save their copies, it drops those that the filter is sure to skip.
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
        if filter.is_none_or(|it| it.matches(&record) != Ok(false) || it.may_miss(&record)) {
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
