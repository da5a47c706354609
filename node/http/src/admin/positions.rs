//! Resolves the positions of a trim or of a reset to offsets within the logs, and compares the result with its preview.

use std::collections::BTreeMap;
use std::fmt::Debug;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use seedlog_client::position::Position;
use seedlog_client::topics::{EARLIEST, LATEST};
use seedlog_core::ids::Uuid;
use sha2::{Digest, Sha256};

use crate::client::Client;
use crate::error::ApiError;
use crate::topics::chosen;

/// The most partitions that a body names.
pub const PARTITIONS_MAX: usize = 100_000;

/// A position for each of some partitions of a topic. They are all equal if one is a time.
pub type Positions = BTreeMap<i32, Position>;

/// A partition's new offset, and the bounds of its log.
pub struct Planned {
    pub topic_id: Uuid,
    pub after: i64,
    pub start: i64,
    pub end: i64,
}

/// The same position in all partitions of a topic, or only in one.
pub async fn in_each(
    client: &Client,
    topic: &str,
    only: Option<i32>,
    position: Position,
) -> Result<Positions, ApiError> {
    let indexes = chosen(
        &client.topic(topic, false).await?,
        only.map(|it| [it].into()),
    )?;
    Ok(indexes.into_iter().map(|it| (it, position)).collect())
}

pub async fn plan(
    client: &Client,
    topic: &str,
    positions: &Positions,
) -> Result<BTreeMap<i32, Planned>, ApiError> {
    let named = Some(positions.keys().copied().collect());
    let metadata = client.topic(topic, false).await?;
    let indexes = Vec::from_iter(chosen(&metadata, named)?);
    let starts = client.offsets(topic, &indexes, EARLIEST).await?;
    let ends = client.offsets(topic, &indexes, LATEST).await?;
    let found = match positions.values().next() {
        Some(Position::Time(time)) => &client.offsets(topic, &indexes, *time).await?,
        _ => &starts,
    };
    let each = positions.iter().filter_map(|(index, position)| {
        let (start, end) = (*starts.get(index)?, *ends.get(index)?);
        let after = position.resolve(*found.get(index)?, end);
        Some((
            *index,
            Planned {
                topic_id: metadata.id,
                after,
                start,
                end,
            },
        ))
    });
    Ok(each.collect())
}

/// Returns a name for what a request would do. Fails if the client expects another one.
pub fn check_preview(
    effects: impl Iterator<Item = impl Debug>,
    expected: Option<&str>,
) -> Result<String, ApiError> {
    let hash = effects.fold(Sha256::new(), |all, it| all.chain_update(format!("{it:?}")));
    let id = BASE64_URL_SAFE_NO_PAD.encode(&hash.finalize()[..15]);
    if expected.is_some_and(|it| it != id) {
        let why = "the preview is out of date, so nothing was changed";
        return Err(ApiError::new(ApiError::OUTDATED, why));
    }
    Ok(id)
}

/// [`Position::check`] for the offsets that a client has given. Partitions with the same offset count together.
pub fn check_offsets(
    topic: &str,
    positions: &Positions,
    planned: &BTreeMap<i32, Planned>,
) -> Result<(), ApiError> {
    let mut ends = BTreeMap::<_, Vec<_>>::new();
    for (index, it) in planned {
        if let Position::Offset(offset) = positions[index] {
            ends.entry(offset).or_default().push(it.end);
        }
    }
    let checked = ends
        .into_iter()
        .try_for_each(|(offset, ends)| Position::Offset(offset).check(ends));
    checked.map_err(|it| ApiError::invalid(format!("topic {topic}: {it}")))
}
