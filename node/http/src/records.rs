//! The route that reads one partition without a consumer instance, and the parameters that it shares with a poll.

use std::time::Duration;

use seedlog_client::position::as_time;
use seedlog_net::consumer::{Offsets, TopicPartition, EARLIEST, LATEST};
use tokio::time::Instant;

use super::call::{Call, Format};
use super::error::ApiError;
use super::page::{self, Framing, Page};
use super::reader::Reader;
use super::reply::Reply;

/// The default and the limit of `timeout`, in ms.
const TIMEOUT_MS: (i64, i64) = (1_000, 30_000);

/// Until when a poll may wait for its first record.
pub fn deadline(call: &Call) -> Result<Instant, ApiError> {
    let millis = call
        .limit("timeout")?
        .unwrap_or(TIMEOUT_MS.0)
        .min(TIMEOUT_MS.1);
    Ok(Instant::now() + Duration::from_millis(millis.unsigned_abs()))
}

/// An empty page with the limits of this poll.
pub fn page(call: &Call, format: Format) -> Result<Page, ApiError> {
    let max_bytes = call
        .limit("max_bytes")?
        .map_or(page::BYTES, |it| it as usize);
    let max_records = call
        .number("max_records")?
        .map_or(usize::MAX, |it| it as usize);
    Ok(Page::new(format, Framing::Array, max_bytes, max_records))
}

pub async fn read(mut call: Call, topic: &str, index: i32) -> Result<Reply, ApiError> {
    call.client.isolation = call.isolation()?;
    let call = &call;
    let (client, deadline, mut page) = (&call.client, deadline(call)?, page(call, call.format()?)?);
    let (offset, timestamp) = (call.number("offset")?, call.number("timestamp")?);
    client.partition(topic, index).await?;
    let at = async |time| (client.offset(topic, index, time).await).map(|it| it.unwrap_or(0));
    let offset = match (offset, timestamp) {
        (Some(_), Some(_)) => return Err(ApiError::invalid("give offset or timestamp, not both")),
        (Some(offset), None) => offset,
        (None, time) => at(time.unwrap_or(EARLIEST)).await?,
    };
    let reader = Reader::new(call.limits.clone());
    let mut positions = Offsets::from([(TopicPartition::new(topic, index), offset)]);
    let mut stream = None;
    loop {
        let before = positions.clone();
        let obstacles = reader.read(client, &mut positions, &mut page).await?;
        if !page.is_empty() {
            return call.encoded(page.finish());
        }
        if !obstacles.out_of_range.is_empty() {
            let (start, end) = (at(EARLIEST).await?, at(LATEST).await?);
            let time = as_time(offset).filter(|_| offset > end);
            let advice = time.map_or("", |_| "; give a time as timestamp=MS, in ms since 1970");
            return Err(ApiError::invalid(format!(
                "offset {offset} is outside {topic}/{index}, which is at {start} to {end}{advice}"
            )));
        }
        obstacles.lasting.map_or(Ok(()), Err)?;
        // An empty answer must mean the end of the log, and not a stretch of aborted records.
        if positions != before {
            continue;
        }
        let Some(left) = deadline.checked_duration_since(Instant::now()) else {
            return obstacles
                .passing
                .map_or_else(|| call.encoded(page.finish()), Err);
        };
        if stream.is_none() {
            stream = Some(call.limits.open_stream()?);
        }
        reader.wait(client, &positions, left).await;
        client.brokers.check_running()?;
        call.session.identity().await?;
    }
}
