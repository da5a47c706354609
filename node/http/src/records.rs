//! The route that reads one partition without a consumer instance, and the parameters that it shares with a poll.

use std::time::Duration;

use seedlog_client::position::as_time;
use seedlog_net::consumer::{EARLIEST, LATEST, Offsets, TopicPartition};
use tokio::time::Instant;

use super::error::ApiError;
use super::format::Format;
use super::http_request::HttpRequest;
use super::page::{self, Framing, Page};
use super::reader::Reader;
use super::reply::Reply;

/// The default and the limit of `timeout`, in ms.
const TIMEOUT_MS: (i64, i64) = (1_000, 30_000);

/// Until when a poll may wait for its first record.
pub fn deadline(http: &HttpRequest) -> Result<Instant, ApiError> {
    let millis = http
        .limit("timeout")?
        .unwrap_or(TIMEOUT_MS.0)
        .min(TIMEOUT_MS.1);
    Ok(Instant::now() + Duration::from_millis(millis.unsigned_abs()))
}

/// An empty page with the limits of this poll.
pub fn page(http: &HttpRequest, format: Format) -> Result<Page, ApiError> {
    let max_bytes = http
        .limit("max_bytes")?
        .map_or(page::BYTES, |it| it as usize);
    let max_records = http
        .number("max_records")?
        .map_or(usize::MAX, |it| it as usize);
    Ok(Page::new(format, Framing::Array, max_bytes, max_records))
}

pub async fn read(mut http: HttpRequest, topic: &str, index: i32) -> Result<Reply, ApiError> {
    http.client.isolation = http.isolation()?;
    let http = &http;
    let (client, deadline, format) = (&http.client, deadline(http)?, http.format()?);
    let (mut page, decoder) = (page(http, format)?, http.decoder(format)?);
    let (offset, timestamp) = (http.number("offset")?, http.number("timestamp")?);
    client.partition(topic, index).await?;
    let at = async |time| (client.offset(topic, index, time).await).map(|it| it.unwrap_or(0));
    let offset = match (offset, timestamp) {
        (Some(_), Some(_)) => return Err(ApiError::invalid("give offset or timestamp, not both")),
        (Some(offset), None) => offset,
        (None, time) => at(time.unwrap_or(EARLIEST)).await?,
    };
    let reader = Reader::new(http.limits.clone());
    let mut positions = Offsets::from([(TopicPartition::new(topic, index), offset)]);
    let mut stream = None;
    loop {
        let before = positions.clone();
        let obstacles = reader
            .read(client, &mut positions, &mut page, decoder.as_ref())
            .await?;
        if !page.is_empty() {
            return http.encoded(page.finish());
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
            return (obstacles.unreadable.or(obstacles.passing))
                .map_or_else(|| http.encoded(page.finish()), Err);
        };
        if stream.is_none() {
            stream = Some(http.limits.open_stream()?);
        }
        reader.wait(client, &positions, left).await;
        client.brokers.check_running()?;
        http.session.identity().await?;
    }
}
