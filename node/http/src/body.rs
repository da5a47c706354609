//! Reads a request's body within the limits on its size, its time and the pool.

use std::future::poll_fn;
use std::io::Read;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use hyper::body::{Body, Incoming};
use seedlog_base::config::encoding::{self, Encoding};
use tokio::time::timeout;

use super::error::ApiError;
use super::memory::{Charge, Pool};

/// The most bytes of a body before and after gzip, or of one record of a stream.
pub const BYTES_MAX: usize = 8 << 20;
/// The time within which they must arrive.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// A body is in memory up to so many times: as it came, decoded, and in the frame for its leader.
pub const COPIES: usize = 3;

pub fn too_large() -> ApiError {
    ApiError::new(413, format!("the body has more than {BYTES_MAX} bytes"))
}

pub fn too_slow() -> ApiError {
    ApiError::new(
        408,
        format!("the body has not arrived within {} s", TIMEOUT.as_secs()),
    )
}

/// The next bytes of a body, or `None` at its end.
pub async fn next_chunk(body: &mut Incoming) -> Result<Option<Bytes>, ApiError> {
    while let Some(frame) = poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await {
        let frame = frame
            .map_err(|it| ApiError::new(400, format!("the body is cut off or malformed: {it}")))?;
        if let Ok(data) = frame.into_data() {
            return Ok(Some(data));
        }
    }
    Ok(None)
}

/// Reads a whole body, and follows its byte order mark. It is charged as it arrives, so announcing a large one holds no memory.
pub async fn read(
    body: &mut Incoming,
    is_gzip: bool,
    pool: &Pool,
    charge: &mut Charge,
) -> Result<Bytes, ApiError> {
    if body.size_hint().lower() > BYTES_MAX as u64 {
        return Err(too_large());
    }
    let mut bytes = Vec::new();
    let reading = async {
        while let Some(chunk) = next_chunk(body).await? {
            if bytes.len() + chunk.len() > BYTES_MAX {
                return Err(too_large());
            }
            pool.take(charge, COPIES * chunk.len())?;
            bytes.extend_from_slice(&chunk);
        }
        Ok(())
    };
    timeout(TIMEOUT, reading).await.map_err(|_| too_slow())??;
    if is_gzip {
        let (mut plain, mut decoder) = (
            Vec::new(),
            MultiGzDecoder::new(&bytes[..]).take(BYTES_MAX as u64 + 1),
        );
        let read = decoder.read_to_end(&mut plain);
        if read.map_err(|it| ApiError::new(400, format!("the body is not gzip: {it}")))? > BYTES_MAX
        {
            return Err(too_large());
        }
        pool.take(charge, COPIES * plain.len().saturating_sub(bytes.len()))?;
        bytes = plain;
    } else if bytes.starts_with(encoding::GZIP_MAGIC) {
        return Err(ApiError::new(
            400,
            "the body is compressed; send it with Content-Encoding: gzip",
        ));
    }
    match Encoding::marked(&bytes) {
        None => Ok(bytes.into()),
        Some((Encoding::Utf8, mark)) => Ok(Bytes::from(bytes).slice(mark..)),
        Some(_) => {
            // UTF-8 takes up to half more than UTF-16.
            pool.take(charge, COPIES * bytes.len() / 2)?;
            let text = encoding::decode(&bytes).map(Bytes::from);
            text.map_err(|it| ApiError::new(400, format!("the body's {it}")))
        }
    }
}
