//! Refuses a Unix time that a reader has given in place of an offset.

use seedlog_client::position::{Position, as_time};
use seedlog_net::consumer::{Isolation, LATEST};

use super::client::Client;
use super::error::ApiError;

/// [`Position::check`] against these partitions. `advice` says where the route takes a time.
pub async fn check_position(
    client: &Client,
    topic: &str,
    indexes: &[i32],
    position: Position,
    advice: &str,
) -> Result<(), ApiError> {
    if !matches!(position, Position::Offset(it) if as_time(it).is_some()) {
        return Ok(());
    }
    // An offset beyond the last stable one is still an offset.
    let mut client = client.clone();
    client.isolation = Isolation::ReadUncommitted;
    let ends = client.offsets(topic, indexes, LATEST).await?;
    let checked = position.check(ends.into_values());
    checked.map_err(|it| ApiError::invalid(format!("topic {topic}: {it}{advice}")))
}
