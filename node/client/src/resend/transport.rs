//! The way of a resend's requests to the brokers, and the reads that it needs.

use std::future::Future;
use std::ops::Range;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Duration;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::*;
use seedlog_net::records::Record;

use crate::error::{ClientError, ClientErrorKind, Retries, check_response};
use crate::records::READ_LIMITS;
use crate::response;
use crate::routing::Client;

const BACKOFF: Duration = Duration::from_millis(100);
const FETCH_BYTES: i32 = 1 << 20;

#[derive(Clone, Copy, Debug)]
pub enum Destination<'a> {
    Any,
    Coordinator(&'a str),
    Leader(&'a TopicPartition),
}

/// The blocking client, or the HTTP API's.
pub trait Transport {
    /// Sends a request once.
    fn send(
        &mut self,
        to: Destination,
        request: &Request,
    ) -> impl Future<Output = Result<Response, ClientError>>;

    fn sleep(&mut self, time: Duration) -> impl Future<Output = ()>;
}

impl Transport for &mut Client {
    async fn send(
        &mut self,
        to: Destination<'_>,
        request: &Request,
    ) -> Result<Response, ClientError> {
        match to {
            Destination::Any => self.call_with_reconnect(request),
            Destination::Coordinator(group) => {
                self.find_coordinator(group)?;
                self.call_with_reconnect(request)
            }
            Destination::Leader(it) => {
                let leader = self.leader(&it.topic, it.index)?;
                self.call_at(leader, request)
            }
        }
    }

    async fn sleep(&mut self, time: Duration) {
        thread::sleep(time);
    }
}

/// Runs a future that uses only the blocking client, and so never has to wait.
pub fn run_blocking<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => unreachable!("the blocking client has yielded"),
    }
}

/// Repeats a request while it fails with a temporary error. Returns only a response without any error.
pub async fn call(
    transport: &mut impl Transport,
    to: Destination<'_>,
    request: Request,
    subject: &str,
) -> Result<Response, ClientError> {
    let mut retries = Retries::default();
    loop {
        let response = transport.send(to, &request).await;
        let response = response.map_err(ClientError::retriable_if_unreachable);
        match response.and_then(|it| check_response(&it, subject).map(|()| it)) {
            Err(error) if retries.allow(&error) => transport.sleep(BACKOFF).await,
            other => return other,
        }
    }
}

pub async fn describe_topic(
    transport: &mut impl Transport,
    name: &str,
) -> Result<TopicMetadata, ClientError> {
    let request = Request::Metadata(metadata_request([name]));
    let response = call(
        transport,
        Destination::Any,
        request,
        &format!("topic {name}"),
    )
    .await?;
    Ok(response!(Metadata, response)
        .topics
        .pop()
        .unwrap_or_default())
}

pub async fn list_offset(
    transport: &mut impl Transport,
    partition: &TopicPartition,
    timestamp: i64,
) -> Result<PartitionOffset, ClientError> {
    let request = list_offsets_request([partition], timestamp, Isolation::ReadUncommitted, 5_000);
    let response = call(
        transport,
        Destination::Leader(partition),
        request,
        &format!("offsets of {partition}"),
    )
    .await?;
    let mut found = response!(ListOffsets, response)
        .topics
        .into_iter()
        .flat_map(|it| it.partitions);
    Ok(found.next().unwrap_or_default())
}

/// Waits until everything that the leader has appended is committed, and returns the high watermark. A write that has
/// timed out may lie above the present one.
pub async fn committed_end(
    transport: &mut impl Transport,
    partition: &TopicPartition,
) -> Result<i64, ClientError> {
    let (subject, mut retries, mut wanted) = (
        format!("the last writes to {partition}"),
        Retries::default(),
        i64::MAX,
    );
    loop {
        let latest = list_offset(transport, partition, LATEST).await?;
        let query = EpochQuery {
            index: partition.index,
            current_leader_epoch: -1,
            leader_epoch: latest.leader_epoch,
        };
        let topics = vec![TopicEpochQuery::new(
            topic_ref(&partition.topic),
            vec![query],
        )];
        let request = Request::OffsetForLeaderEpoch(OffsetForLeaderEpochRequest { topics });
        let response = call(transport, Destination::Leader(partition), request, &subject).await?;
        let ends = response!(OffsetForLeaderEpoch, response)
            .topics
            .into_iter()
            .flat_map(|it| it.partitions);
        // A new leader may have a shorter log.
        wanted = ends.map(|it| it.end_offset).fold(wanted, i64::min);
        if latest.offset >= wanted {
            return Ok(latest.offset);
        }
        let error = ClientError::broker(
            ErrorCode::RequestTimedOut,
            &subject,
            Some("they are not committed yet"),
        );
        if !retries.allow(&error) {
            return Err(error);
        }
        transport.sleep(BACKOFF).await;
    }
}

/// Passes the records at these offsets to `take`.
pub async fn read(
    transport: &mut impl Transport,
    partition: &TopicPartition,
    Range {
        start: mut position,
        end,
    }: Range<i64>,
    mut take: impl FnMut(Record),
) -> Result<(), ClientError> {
    let subject = format!("fetch of {partition}");
    while position < end {
        let topic = topic_fetch(
            topic_ref(&partition.topic),
            [(partition.index, position)],
            FETCH_BYTES,
        );
        let request = Request::Fetch(fetch_request(
            vec![topic],
            Isolation::ReadUncommitted,
            500,
            FETCH_BYTES,
        ));
        let response = call(transport, Destination::Leader(partition), request, &subject).await?;
        let mut parts = response!(Fetch, response)
            .topics
            .into_iter()
            .flat_map(|it| it.partitions);
        let fetched = parts.next().unwrap_or_default();
        let read = read_partition(&fetched, &mut position, READ_LIMITS, |record, plain| {
            if record.offset < end {
                take(record.into_record(plain));
            }
            true
        });
        read.map_err(|_| {
            ClientErrorKind::Malformed(format!("{subject}: cannot read offset {position}"))
        })?;
        if position >= fetched.high_watermark {
            break;
        }
    }
    Ok(())
}
