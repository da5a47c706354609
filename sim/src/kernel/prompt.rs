//! Checks that Fetch and Produce responses come on time, and that a Fetch response keeps its size limits.
//! A Fetch is due once enough data is there: at its start, when high watermarks expose `min_bytes`, or when one of its
//! partitions is removed (`DelayedFetch.scala`). A broker that misses the wake-up responds at `max_wait_ms`, which
//! clients notice only as slowness.

use std::borrow::Cow;

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::batch::parse_header;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{CallId, ConnId, PartitionId};

use super::host::Host;
use super::trace::words;

/// The allowed delay of a response, as a number of disk operations. A Fetch of many partitions reads several segments
/// in turn, and a shard has other requests to serve.
const WITHIN_OPERATIONS: u64 = 30;
/// The least time for which a broker lets a Produce wait, whatever its `timeout_ms` is.
const TIMEOUT_MIN_MS: u64 = 5_000;

fn rows(request: &FetchRequest) -> impl Iterator<Item = &PartitionFetch> {
    request.topics.iter().flat_map(|topic| &topic.partitions)
}

/// Returns each requested partition with its fetch offset.
fn requested_offsets<'a>(
    request: &'a FetchRequest,
    response: &'a FetchResponse,
) -> impl Iterator<Item = (PartitionId, i64)> + 'a {
    let topics = request.topics.iter().zip(&response.topics);
    topics.flat_map(|(requested, TopicFetched { topic, .. })| {
        requested.partitions.iter().map(|part| {
            let id = PartitionId {
                topic: topic.id,
                index: part.index as u32,
            };
            (id, part.fetch_offset)
        })
    })
}

/// Returns the partitions that were requested by name and do not exist.
fn unknown<'a>(
    request: &'a FetchRequest,
    response: &'a FetchResponse,
) -> impl Iterator<Item = (&'a str, i32)> {
    let topics = request.topics.iter().zip(&response.topics);
    topics.flat_map(|(requested, returned)| {
        let unknown = returned
            .partitions
            .iter()
            .filter(|it| it.error == ErrorCode::UnknownTopicOrPartition);
        unknown.map(|it| (&requested.topic.name[..], it.index))
    })
}

/// Returns the partition, base offset and size of each batch in a response.
fn batches(response: &FetchResponse) -> impl Iterator<Item = (PartitionId, i64, u64)> + '_ {
    let parts = response
        .topics
        .iter()
        .map(PerTopic::parts)
        .flat_map(|(topic, parts)| {
            let of = |index| PartitionId {
                topic: topic.id,
                index,
            };
            parts.iter().map(move |part| (of(part.index as u32), part))
        });
    parts.flat_map(|(id, part)| {
        let bytes = part.records.concat();
        let mut at = 0;
        std::iter::from_fn(move || {
            let header = parse_header(bytes.get(at..)?).ok()?;
            at += header.size;
            Some((id, header.base_offset, header.size as u64))
        })
    })
}

/// Describes a partition whose data exceeds its own or the request's `max_bytes`. Only the first partition with data
/// may exceed a limit, and only with a single batch (KIP-74).
fn too_much(request: &FetchRequest, response: &FetchResponse) -> Option<String> {
    let mut total = 0;
    let returned = response.topics.iter().flat_map(|topic| &topic.partitions);
    let mut rows = rows(request)
        .zip(returned)
        .filter(|(_, returned)| !returned.records.is_empty());
    rows.find_map(|(requested, returned)| {
        let bytes = returned.records.iter().map(Bytes::len).sum::<usize>() as u64;
        let of = |max: i32| u64::try_from(max).unwrap_or(0);
        let over = bytes > of(requested.max_bytes) || total + bytes > of(request.max_bytes);
        let before = total;
        let first = total == 0;
        total += bytes;
        let one = || {
            parse_header(&returned.records.concat()).is_ok_and(|header| header.size as u64 == bytes)
        };
        (over && !(first && one())).then(|| {
            let index = requested.index;
            let limit = requested.max_bytes;
            format!(
                "partition {index}: {bytes} of {limit} bytes, after {before} of {}",
                request.max_bytes
            )
        })
    })
}

/// Returns the first time at which these pairs of a time and a size add up to `least` bytes.
fn reached(mut came: Vec<(u64, u64)>, least: u64) -> Option<u64> {
    came.sort_unstable();
    let mut sum = 0;
    came.into_iter().find_map(|(at, bytes)| {
        sum += bytes;
        (sum >= least).then_some(at)
    })
}

/// Returns the time at which `min_bytes` of the response's batches had become readable. `None` if the batches are
/// smaller than that, or if it is unknown when they became readable.
fn enough_at(
    host: &impl Host,
    request: &FetchRequest,
    response: &FetchResponse,
    begun: u64,
) -> Option<u64> {
    let batches: Vec<_> = batches(response).collect();
    // Until compaction removed the batch at a fetch offset, the response would have held that one instead.
    let has_gap = requested_offsets(request, response).any(|(id, offset)| {
        let first = batches.iter().find(|it| it.0 == id);
        first.is_some_and(|it| it.1 > offset)
    });
    // Until it failed, an earlier partition may have had the only batch that can exceed the limits.
    let mut results = response.topics.iter().flat_map(|it| &it.partitions);
    if has_gap || results.any(|it| it.error != ErrorCode::None) {
        return None;
    }
    let came = batches.into_iter().map(|(id, base, bytes)| {
        let at = host.readable_us(request.isolation, (id, base), begun)?;
        Some((at, bytes))
    });
    reached(came.collect::<Option<Vec<_>>>()?, request.min_bytes as u64)
}

/// Like `enough_at`, but counts all readable batches that clients know of. A response may hold fewer, because one
/// read does not go beyond a segment.
fn enough_there_at(
    host: &impl Host,
    request: &FetchRequest,
    response: &FetchResponse,
    begun: u64,
) -> Option<u64> {
    let mut came = Vec::new();
    for (row, (id, offset)) in rows(request).zip(requested_offsets(request, response)) {
        let mut left = u64::try_from(row.max_bytes).unwrap_or(0);
        for (base, bytes) in host.batch_sizes(id, offset) {
            let Some(at) = host.readable_us(request.isolation, (id, base), begun) else {
                break;
            };
            let counted = left.min(bytes);
            left -= counted;
            came.push((at, counted));
        }
    }
    reached(came, request.min_bytes as u64)
}

/// Checks that a Produce gets its response by its timeout, whatever the disk does (`DelayedProduce.scala`).
fn check_timeout(host: &mut impl Host, shard: usize, conn: ConnId, call: CallId) {
    let now_us = host.now_us();
    let machine = host.parts().machine;
    let Some((given_us, timeout_ms)) = machine.prompt.produces.remove(&(conn, call)) else {
        return;
    };
    let paused_until = machine
        .paused_until
        .max(machine.threads[shard].paused_until);
    let begun = machine
        .clock
        .mono(machine.prompt.begun(shard, conn, given_us));
    let due = begun.plus_millis(TIMEOUT_MIN_MS.max(timeout_ms as u64));
    let late_us = now_us.saturating_sub(machine.clock.when_us(due).max(paused_until));
    if late_us > WITHIN_OPERATIONS * machine.disk_us {
        let text = format!(
            "a Produce is answered {} ms after its timeout",
            late_us / 1_000
        );
        host.violate("late-timeout", text);
    }
}

/// Returns the time from which the broker had a reason to respond to a Fetch that it could start at `begun`.
fn due_since(
    host: &impl Host,
    request: &FetchRequest,
    response: &FetchResponse,
    begun: u64,
) -> Option<u64> {
    let machine = host.machine();
    let visible = if request.min_bytes > 1 {
        enough_at(host, request, response, begun)
            .or_else(|| enough_there_at(host, request, response, begun))
    } else {
        requested_offsets(request, response)
            .filter_map(|at| host.readable_us(request.isolation, at, begun))
            .min()
    };
    // A fetch does not watch a topic that was created after it began.
    let removed = unknown(request, response)
        .filter(|(topic, _)| host.created_us(topic) <= Some(begun))
        .filter_map(|(topic, index)| host.removed_us(topic, index).filter(|at| *at > begun));
    // A slow or stalled disk excuses the delay until its queued operations have completed.
    let stall_end = machine.stalled_until + machine.disk_us;
    let well_since = machine.slow_end.max(stall_end);
    removed.chain(visible).min().filter(|it| *it >= well_since)
}

/// Checks that an outgoing response is neither too late nor too large.
pub fn check(host: &mut impl Host, shard: usize, conn: ConnId, call: CallId, response: &Response) {
    check_timeout(host, shard, conn, call);
    let now_us = host.now_us();
    let pending = &mut host.parts().machine.prompt;
    let found = pending.answered(now_us, shard, conn, call);
    let (Some((begun, request)), Response::Fetch(response)) = (found, response) else {
        return;
    };
    // In a session, neither the request nor the response names all partitions.
    let (request, response) = match host.take_whole_fetch(conn, call) {
        Some((request, response)) => (request, Cow::Owned(response)),
        None if request.session_epoch > 0 => return,
        None => (request, Cow::Borrowed(response)),
    };
    let response = &*response;
    if let Some(text) = too_much(&request, response) {
        host.violate("large-fetch", text);
    }
    let is_served = host.machine().stopping_since.is_none() && response.error == ErrorCode::None;
    let since = due_since(host, &request, response, begun).filter(|_| is_served);
    let Some((since, stood_us)) = since.and_then(|it| Some((it, host.stood_still_us(it)?))) else {
        return;
    };
    if since > begun {
        host.count("woken-in-time");
        if request.session_epoch > 0 {
            host.count("woken-in-session");
        }
        if request.min_bytes > 1 {
            host.count("woken-for-enough");
        }
    }
    let offsets = requested_offsets(&request, response);
    let remote_us: u64 = offsets.map(|(id, it)| host.remote_read_us(id, it)).sum();
    let late_us = (now_us - since).saturating_sub(stood_us + remote_us);
    if late_us > WITHIN_OPERATIONS * host.machine().disk_us {
        let text = format!(
            "a Fetch is answered {} ms after it could be: {}",
            late_us / 1_000,
            words::asked(&Request::Fetch(request))
        );
        host.violate("late-fetch", text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::pending::PendingRequests;

    use seedlog_core::api::{PerTopic, TopicFetched};
    use seedlog_core::batch::{BatchSpec, build_batch};
    use seedlog_core::contract::Input;

    fn fetch_request() -> FetchRequest {
        FetchRequest {
            topics: vec![PerTopic::new(
                Default::default(),
                vec![PartitionFetch::default()],
            )],
            ..Default::default()
        }
    }

    #[test]
    fn enough_is_there_when_the_last_batch_that_counts_came() {
        let came = || vec![(30, 100), (10, 50), (20, 60)];
        for (least, at) in [(1, 10), (50, 10), (51, 20), (110, 20), (111, 30), (210, 30)] {
            assert_eq!(reached(came(), least), Some(at), "{least}");
        }
        assert_eq!(reached(came(), 211), None);
    }

    #[test]
    fn a_fetch_is_begun_when_nothing_before_it_is_left() {
        let mut prompt = PendingRequests::default();
        let conn = ConnId(7);
        let shard = 1;
        let given = |call| Input::Client {
            conn,
            call: CallId(call),
            request: Request::Fetch(fetch_request()),
            held: 100,
        };
        (1..=4).for_each(|call| prompt.given(10 * call, &given(call)));
        let begun = |prompt: &mut PendingRequests, now, call| {
            let found = prompt.answered(now, shard, conn, CallId(call));
            found.map(|(begun, _)| begun)
        };
        assert_eq!(begun(&mut prompt, 50, 1), Some(10));
        assert_eq!(begun(&mut prompt, 90, 2), Some(50), "behind the first");
        prompt.given(95, &Input::Sent { conn, bytes: 1 });
        assert_eq!(begun(&mut prompt, 99, 3), Some(95), "and behind its socket");
        prompt.full.insert(shard, 120);
        assert_eq!(
            begun(&mut prompt, 130, 4),
            Some(120),
            "and where there is room"
        );
        assert_eq!(begun(&mut prompt, 140, 5), None, "it was given none");
        prompt.given(150, &given(6));
        prompt.given(160, &Input::Hangup { conn });
        assert_eq!(begun(&mut prompt, 170, 6), None);
    }

    #[test]
    fn more_than_was_asked_for_is_one_batch_of_the_first_partition_with_data() {
        let spec = BatchSpec {
            timestamp: 0,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
        };
        let batch = build_batch(spec, &[(None, &[7; 100])]);
        let size = batch.len() as i32;
        let over = |max_bytes: i32, parts: &[(i32, usize)]| {
            let mut request = fetch_request();
            request.max_bytes = max_bytes;
            let row = request.topics[0].partitions.remove(0);
            let mut returned = Vec::new();
            for (limit, count) in parts {
                request.topics[0].partitions.push(PartitionFetch {
                    max_bytes: *limit,
                    ..row
                });
                returned.push(PartitionFetched {
                    records: vec![batch.clone(); *count],
                    ..PartitionFetched::default()
                });
            }
            let response = FetchResponse {
                topics: vec![TopicFetched::new(request.topics[0].topic.clone(), returned)],
                ..FetchResponse::default()
            };
            too_much(&request, &response).is_some()
        };
        let lots = size * 9;
        assert!(!over(lots, &[(size, 1), (2 * size, 2)]));
        assert!(!over(1, &[(1, 1), (lots, 0)]), "the first goes on");
        assert!(!over(1, &[(1, 0), (1, 1)]), "the first with data");
        assert!(over(1, &[(1, 2)]), "by one batch");
        assert!(over(lots, &[(2 * size - 1, 2)]), "its own limit");
        assert!(
            over(lots, &[(size, 1), (size - 1, 1)]),
            "the second's own limit"
        );
        assert!(over(2 * size - 1, &[(lots, 1), (lots, 1)]), "all in all");
    }
}
