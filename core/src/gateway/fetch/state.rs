//! The state of an in-flight fetch, and the cutting of the shards' results to the client's limits.

use bytes::Bytes;

use super::shards::FetchShards;
use crate::api::{PartitionFetch, PartitionFetched, TopicRef};
use crate::batch::headers_in;
use crate::contract::{PartitionRequest, PartitionResult};
use crate::error_code::ErrorCode;
use crate::gateway::fanout::partial::{PartialResponse, Parts};
use crate::ids::{NodeId, PartitionId};
use crate::image::Image;
use crate::turn::Turn;

/// A partition of a session that has changed, and that the fetch has not requested.
pub struct Changed<'a> {
    /// The topic's name, if the client names topics so.
    pub name: Option<&'a str>,
    pub id: PartitionId,
    pub fetch: PartitionFetch,
}

/// An in-flight fetch.
#[derive(Clone, Debug)]
pub struct FetchState {
    pub(in crate::gateway) partial: PartialResponse,
    /// In the order in which they may fill the response.
    pub(in crate::gateway) parts: Parts,
    /// In a session, the rank of each slot of the response.
    pub(in crate::gateway) ranks: Option<Vec<u32>>,
    /// The sum of the partitions' limits.
    pub(in crate::gateway) wanted: usize,
    pub(in crate::gateway) min_bytes: usize,
    /// The client's limit.
    pub(in crate::gateway) max_bytes: usize,
    /// The bytes that this round may return, and the bytes that it has reserved in the pool.
    pub(in crate::gateway) granted: usize,
    pub(in crate::gateway) reserved: u64,
    pub(in crate::gateway) shards: FetchShards,
    /// A shard woke the fetch during the current round.
    pub(in crate::gateway) woken: bool,
    /// The wait is over, so this round responds with what there is.
    pub(in crate::gateway) last: bool,
    /// The client hung up.
    pub(in crate::gateway) gone: bool,
    /// A client without a rack may not follow a preferred replica, so it gets an error in its place.
    pub(in crate::gateway) has_rack: bool,
}

impl FetchState {
    /// The bytes that all shards had in the last round.
    pub fn available(&self) -> u64 {
        self.shards.all().iter().map(|it| it.available).sum()
    }

    /// Records the bytes that each shard had in the round that has ended.
    pub fn count_available(&mut self, turn: &Turn) {
        let each = self.parts.iter().filter_map(|(slot, id, _)| {
            let bytes = self.partial.slot(*slot)?.counted_bytes();
            (bytes > 0).then_some((*id, bytes))
        });
        self.shards.set_available(turn, each);
    }

    /// The parts to send. In a session, the shards know them by their ranks.
    pub fn parts_to_send(&self) -> Parts {
        let mut parts = self.parts.clone();
        if let Some(ranks) = &self.ranks {
            parts
                .iter_mut()
                .for_each(|(slot, ..)| *slot = ranks[*slot as usize]);
        }
        parts
    }

    /// Stores a shard's results. A partition that the shard has added for a session stays a part of the fetch.
    pub fn put_all<'a>(
        &mut self,
        image: &Image,
        mut results: Vec<(u32, PartitionResult)>,
        changed: impl Fn(u32) -> Option<Changed<'a>>,
    ) {
        for (_, result) in results.iter_mut().filter(|_| !self.has_rack) {
            if let PartitionResult::Fetched(part) = result
                && part.preferred_read_replica != NodeId::NONE
            {
                *part = PartitionFetched::failed(part.index, ErrorCode::NotLeaderOrFollower);
            }
        }
        let Some(ranks) = &mut self.ranks else {
            return self.partial.put_all(results);
        };
        let known = self.parts.len();
        for (rank, result) in results {
            let parts = &self.parts[..known];
            if let Ok(nth) = parts.binary_search_by_key(&rank, |(slot, ..)| ranks[*slot as usize]) {
                let (slot, ..) = parts[nth];
                self.partial.put(slot, result);
            } else if let Some(changed) = changed(rank) {
                let part = PartitionRequest::Fetch(changed.fetch);
                self.parts.push((ranks.len() as u32, changed.id, part));
                ranks.push(rank);
                self.partial.push(image, changed, result);
            }
        }
        if self.parts.len() > known {
            self.parts.sort_by_key(|(slot, ..)| ranks[*slot as usize]);
        }
    }

    /// The bytes that the fetch waits for. With a grant below the client's limit, half the grant is enough, since a
    /// read ends at a batch boundary.
    pub fn wanted_least(&self) -> usize {
        if self.granted < self.max_bytes {
            self.min_bytes.min((self.granted / 2).max(1))
        } else {
            self.min_bytes
        }
    }
}

/// The partition's limit.
pub fn wanted_bytes(fetch: &PartitionFetch) -> u64 {
    u64::try_from(fetch.max_bytes).unwrap_or(0).max(1)
}

impl PartialResponse {
    /// Adds a slot with its result.
    fn push(&mut self, image: &Image, changed: Changed, mut result: PartitionResult) {
        let id = changed.id.topic;
        let index = changed.fetch.index;
        let name = changed
            .name
            .or_else(|| Some(image.topics().get(&id)?.name()));
        // The records of a deleted topic cannot be authorized without its name.
        if name.is_none() {
            result = PartitionResult::Fetched(PartitionFetched::failed(
                index,
                ErrorCode::UnknownTopicId,
            ));
        }
        match self.topics.last_mut() {
            Some((last, count)) if last.id == id => *count += 1,
            _ => {
                let name = name.unwrap_or_default().into();
                self.topics.push((TopicRef { name, id }, 1));
            }
        }
        self.slots.push((index, Some(result)));
    }

    /// Cuts the results to `max_bytes` and to each partition's limit, in request order. The first batch always stays.
    pub fn limit_bytes(&mut self, parts: &Parts, max_bytes: usize) {
        let mut total = 0;
        for (slot, _, part) in parts {
            let (Some(PartitionResult::Fetched(fetched)), PartitionRequest::Fetch(part)) =
                (self.part_mut(*slot), part)
            else {
                continue;
            };
            let size = fetched.bytes();
            let of_partition = usize::try_from(part.max_bytes).unwrap_or(0);
            let left = max_bytes.saturating_sub(total).min(of_partition);
            total += if size <= left || total == 0 {
                size
            } else {
                let kept = cut_at_batch(&mut fetched.records, left);
                cut_aborted(fetched);
                kept
            };
        }
    }

    /// Drops the records, and keeps the rest of each result.
    pub fn drop_records(&mut self) {
        for part in self.parts_mut() {
            if let PartitionResult::Fetched(fetched) = part {
                fetched.records.clear();
                fetched.aborted = None;
            }
        }
    }

    /// Whether a partition has more records than its read returned.
    pub fn any_ends_early(&self) -> bool {
        let early = |part: &PartitionResult| matches!(part, PartitionResult::Fetched(fetched) if fetched.ends_early);
        self.parts().any(early)
    }

    /// Whether a shard returned an error or a redirect, which must not wait. A partition that was refused before the
    /// split does not end the wait (`KafkaApis.handleFetchRequest`).
    pub fn has_news(&self, parts: &Parts) -> bool {
        let diverges = |part: &PartitionResult| matches!(part, PartitionResult::Fetched(part) if part.redirects());
        let mut parts = parts.iter().filter_map(|(slot, ..)| self.slot(*slot));
        parts.any(|part| part.error() != ErrorCode::None || diverges(part))
    }

    pub fn any_error(&self) -> bool {
        self.parts().any(|part| part.error() != ErrorCode::None)
    }
}

/// Drops the aborted transactions that begin after the records that are left.
fn cut_aborted(fetched: &mut PartitionFetched) {
    if let Some(aborted) = &mut fetched.aborted {
        let last = headers_in(&fetched.records).last();
        aborted.retain(|it| last.is_some_and(|last| it.first_offset <= last.base_offset));
        aborted.shrink_to_fit();
    }
}

/// Keeps the leading batches that fit in `max_bytes`, and returns their size. If they are the smaller part they are
/// copied, because they would keep the whole read buffer alive without a pool counting it.
fn cut_at_batch(pieces: &mut Vec<Bytes>, max_bytes: usize) -> usize {
    let mut kept = 0;
    let mut size = 0;
    while let Some(field) = pieces.get(kept).and_then(|piece| piece.get(8..12)) {
        let length = u32::from_be_bytes([field[0], field[1], field[2], field[3]]) as usize + 12;
        if size + length > max_bytes {
            break;
        }
        size += length;
        // A batch spans one piece or two.
        let mut seen = 0;
        while seen < length && kept < pieces.len() {
            seen += pieces[kept].len();
            kept += 1;
        }
    }
    let all: usize = pieces.iter().map(Bytes::len).sum();
    pieces.truncate(kept);
    if size * 2 < all {
        for piece in pieces {
            *piece = Bytes::copy_from_slice(piece);
        }
    }
    size
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchSpec, HEADER_LEN, build_batch};

    #[test]
    fn aborted_transactions_are_cut_with_their_batches() {
        let batch = build_batch(BatchSpec::plain(7), &[(None, b"some value")]);
        let (_, header, records) = crate::batch::place(&batch, 5, 0, None);
        let aborted = [2, 5, 6].map(|first_offset| crate::api::AbortedTransaction {
            producer_id: first_offset,
            first_offset,
        });
        for (records, left) in [(vec![batch, header, records], 2), (Vec::new(), 0)] {
            let mut fetched = PartitionFetched {
                records,
                aborted: Some(aborted.to_vec()),
                ..PartitionFetched::default()
            };
            cut_aborted(&mut fetched);
            assert_eq!(fetched.aborted.as_deref(), Some(&aborted[..left]));
        }
    }

    #[test]
    pub fn what_is_too_much_is_cut_at_a_batch() {
        let batch = build_batch(BatchSpec::plain(7), &[(None, b"some value")]);
        let size = batch.len();
        let halves = [batch.slice(..HEADER_LEN), batch.slice(HEADER_LEN..)];
        let pieces = [batch.clone(), halves[0].clone(), halves[1].clone(), batch];
        for (max_bytes, count) in [
            (0, 0),
            (size - 1, 0),
            (size, 1),
            (size * 2 - 1, 1),
            (size * 2, 3),
            (size * 9, 4),
        ] {
            let mut cut = pieces.to_vec();
            let left = cut_at_batch(&mut cut, max_bytes);
            assert_eq!(cut.len(), count, "{max_bytes}");
            assert_eq!(left, cut.iter().map(|piece| piece.len()).sum::<usize>());
            // The smaller part is a copy.
            let same = |(new, old): (&Bytes, &Bytes)| new.as_ptr() == old.as_ptr();
            let shared = cut.iter().zip(&pieces).all(same);
            assert_eq!(shared, count == 0 || left >= size * 3 / 2, "{max_bytes}");
        }
    }
}
