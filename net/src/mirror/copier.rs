//! Finds the partitions' leaders on both sides, and gathers their steps into one request for each connection.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId, Uuid};
use seedlog_core::planted::Knobs;
use seedlog_core::time::Instant;

use super::batches::Codecs;
use super::calls::{self, Channel, Lane, Part};
use super::comparison::{Difference, Side};
use super::partition::{Outcome, Partition, Progress, Read, Rules, Totals, Trouble};
use crate::consumer::{TopicPartition, metadata_request};

/// A former leader may go on serving, so metadata is also refreshed without an error.
const METADATA_MAX_AGE_MS: u64 = 5_000;
const METADATA_PAUSE_MS: u64 = 100;
/// The wait of a Fetch, and that of one which leaves out partitions that will soon want records.
const FETCH_WAIT_MS: i32 = 500;
const PARTIAL_FETCH_WAIT_MS: i32 = 10;
/// The bytes of one partition in a comparison's Fetch. It needs only the last few records.
const COMPARED_BYTES: usize = 64 << 10;
/// Under a rate, one Fetch takes the bytes of this time.
const BURST_MS: u64 = 250;

/// The bounds of a [`Copier`].
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The bytes of one partition in a request or a response.
    pub partition_bytes: usize,
    /// The bytes of a whole request or response. Four times as many may wait for the target.
    pub request_bytes: usize,
    pub bytes_per_second: Option<u64>,
    /// For how long a source must be shorter than its copy before the topic stops.
    pub shorter_ms: u64,
}

/// A topic and its copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirroredTopic {
    /// Its id is zero if the source has no topic ids.
    pub source: TopicRef,
    pub target: TopicRef,
    pub partitions: u32,
    /// Whether either side is compacted.
    pub compacts: bool,
}

/// Why a topic is not copied any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The copy is no mirror topic any more.
    Promoted,
    /// The source's topic has another id.
    Recreated,
    /// This partition of the source ends at this offset, below its copy.
    Shorter(u32, i64),
    Differs(u32, Difference),
}

impl fmt::Display for Stop {
    fn fmt(&self, to: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Stop::Promoted => write!(to, "the topic is promoted"),
            Stop::Recreated => write!(to, "the source's topic was deleted and created again"),
            Stop::Shorter(index, end) => {
                write!(to, "in partition {index}, {}", Trouble::Shorter(*end))
            }
            Stop::Differs(index, difference) => write!(to, "in partition {index}, {difference}"),
        }
    }
}

/// Something that the operator should know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The source has deleted these offsets of a partition before they were copied.
    Overtaken(TopicPartition, Range<i64>),
}

#[derive(Clone, Debug, Default)]
struct Slot {
    partition: Partition,
    /// The leader and its epoch on each side.
    leaders: [Option<(NodeId, i32)>; 2],
    is_reading: bool,
    is_appending: bool,
    /// When it last had records in a Fetch and in a Produce. The partition that has waited longest goes first.
    turns: [u64; 2],
}

#[derive(Clone, Debug)]
struct Topic {
    named: MirroredTopic,
    slots: Vec<Slot>,
    stop: Option<Stop>,
}

impl Topic {
    fn on(&self, side: Side) -> &TopicRef {
        [&self.named.source, &self.named.target][side as usize]
    }
}

/// A partition that waits for a request: its turn, its id on the target, and its read. Without a read it appends.
type Waiting = (u64, PartitionId, Option<Read>);

/// See the [module](super).
#[derive(Clone, Debug)]
pub struct Copier {
    limits: Limits,
    codecs: Codecs,
    knobs: Knobs,
    /// By their ids on the target.
    topics: BTreeMap<Uuid, Topic>,
    /// The partitions of each request in flight, with their generations.
    in_flight: BTreeMap<Channel, BTreeMap<PartitionId, u32>>,
    /// When each side's metadata was last requested, and whether it is doubted since.
    metadata: [(Option<Instant>, bool); 2],
    /// The rate allows no Fetch before this time.
    fetch_at: Instant,
    turn: u64,
    totals: Totals,
    events: Vec<Event>,
}

impl Copier {
    pub fn new(limits: Limits, codecs: Codecs, knobs: Knobs) -> Copier {
        Copier {
            limits,
            codecs,
            knobs,
            topics: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            metadata: [(None, false); 2],
            fetch_at: Instant(0),
            turn: 0,
            totals: Totals::default(),
            events: Vec::new(),
        }
    }

    /// Replaces the topics to copy. One that it has had keeps its state.
    pub fn set_topics(&mut self, topics: impl IntoIterator<Item = MirroredTopic>) {
        let mut before = std::mem::take(&mut self.topics);
        for named in topics {
            let known = before.remove(&named.target.id);
            let (mut slots, stop) = known.map(|it| (it.slots, it.stop)).unwrap_or_default();
            if slots.len() < named.partitions as usize {
                slots.resize_with(named.partitions as usize, Slot::default);
                self.metadata.iter_mut().for_each(|it| it.1 = true);
            }
            self.topics
                .insert(named.target.id, Topic { named, slots, stop });
        }
        // A topic may return before its response does.
        for parts in self.in_flight.values_mut() {
            parts.retain(|id, _| !before.contains_key(&id.topic));
        }
    }

    /// Stops the topic that has this id on the target.
    pub fn stop(&mut self, topic: Uuid, stop: Stop) {
        if let Some(topic) = self.topics.get_mut(&topic).filter(|it| it.stop.is_none()) {
            topic.slots.iter_mut().for_each(|it| it.partition.restart());
            topic.stop = Some(stop);
        }
    }

    /// Why the topic that has this id on the target has stopped, if it has.
    pub fn stop_of(&self, topic: Uuid) -> Option<&Stop> {
        self.topics.get(&topic)?.stop.as_ref()
    }

    /// The progress of each partition of the topic that has this id on the target.
    pub fn progress(&self, topic: Uuid) -> impl Iterator<Item = &Progress> {
        let slots = self.topics.get(&topic).into_iter().flat_map(|it| &it.slots);
        slots.map(|it| &it.partition.progress)
    }

    pub fn totals(&self) -> Totals {
        self.totals
    }

    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    fn running(&self) -> impl Iterator<Item = &Topic> {
        self.topics.values().filter(|it| it.stop.is_none())
    }

    /// Returns the requests to send. Call it after each result, and every few milliseconds.
    pub fn poll(&mut self, now: Instant) -> Vec<(Channel, Request)> {
        let mut requests = Vec::from_iter(
            Side::BOTH
                .into_iter()
                .filter_map(|it| self.poll_metadata(now, it)),
        );
        let slots = self.running().flat_map(|it| &it.slots);
        let bytes: usize = slots.map(|it| it.partition.bytes()).sum();
        let may_fetch = bytes < 4 * self.limits.request_bytes && self.fetch_at <= now;
        let mut waiting = BTreeMap::<Channel, Vec<Waiting>>::new();
        let mut is_partial = false;
        for topic in self.running() {
            for (index, slot) in (0..).zip(&topic.slots) {
                let id = PartitionId {
                    topic: topic.named.target.id,
                    index,
                };
                let mut wait = |side: Side, lane, read| {
                    let leader = slot.leaders[side as usize];
                    let channel = leader.map(|(node, _)| Channel { side, node, lane });
                    if let Some(channel) = channel.filter(|it| !self.in_flight.contains_key(it)) {
                        waiting.entry(channel).or_default().push((
                            slot.turns[side as usize],
                            id,
                            read,
                        ));
                    }
                };
                let is_full = slot.partition.bytes() > self.limits.partition_bytes;
                match slot.partition.next_read(now).filter(|_| !slot.is_reading) {
                    Some(Read::Copied(_)) if is_full || !may_fetch => is_partial = true,
                    Some(read @ Read::Copied(_)) => wait(Side::Source, Lane::Records, Some(read)),
                    Some(read) => wait(read.side(), Lane::Lookups, Some(read)),
                    None => {}
                }
                is_partial |=
                    !slot.partition.is_copying() && slot.partition.progress.trouble.is_none();
                if !slot.is_appending && slot.partition.has_append() {
                    wait(Side::Target, Lane::Records, None);
                }
            }
        }
        for (channel, mut waiting) in waiting {
            waiting.sort_by_key(|it| it.0);
            let request = match (channel.side, channel.lane) {
                (Side::Target, Lane::Records) => self.append_request(&mut waiting),
                (_, Lane::Lookups) => self.read_request(&mut waiting, 0),
                _ if is_partial => self.read_request(&mut waiting, PARTIAL_FETCH_WAIT_MS),
                _ => self.read_request(&mut waiting, FETCH_WAIT_MS),
            };
            self.sent(channel, &waiting);
            requests.push((channel, request));
        }
        requests
    }

    fn poll_metadata(&mut self, now: Instant, side: Side) -> Option<(Channel, Request)> {
        let (node, lane) = (NodeId::NONE, Lane::Lookups);
        let channel = Channel { side, node, lane };
        let (asked_at, is_doubted) = self.metadata[side as usize];
        let age_ms = if is_doubted {
            METADATA_PAUSE_MS
        } else {
            METADATA_MAX_AGE_MS
        };
        let is_due = asked_at.is_none_or(|it| it.plus_millis(age_ms) <= now);
        if !is_due || self.in_flight.contains_key(&channel) || self.running().next().is_none() {
            return None;
        }
        let request = metadata_request(self.running().map(|it| &it.on(side).name[..]));
        self.metadata[side as usize] = (Some(now), false);
        self.in_flight.insert(channel, BTreeMap::new());
        Some((channel, Request::Metadata(request)))
    }

    /// Builds a ListOffsets or a Fetch. It keeps the partitions that go into it.
    fn read_request(&self, waiting: &mut Vec<Waiting>, max_wait_ms: i32) -> Request {
        let (mut lookups, mut fetches) = (Vec::new(), Vec::new());
        let is_lookup = |it: &Waiting| matches!(it.2, Some(Read::Offset(..)));
        let has_lookup = waiting.iter().any(is_lookup);
        waiting.retain(|it| is_lookup(it) == has_lookup);
        if has_lookup {
            waiting.sort_by_key(|it| it.1);
        }
        let burst = self
            .limits
            .bytes_per_second
            .map(|it| it / (1_000 / BURST_MS) + 1);
        let max_bytes = self
            .limits
            .request_bytes
            .min(burst.map_or(usize::MAX, |it| it as usize));
        for (id, read) in waiting.iter().filter_map(|it| Some((it.1, it.2?))) {
            let (topic, index) = (&self.topics[&id.topic], id.index as i32);
            let leader = topic.slots[id.index as usize].leaders[read.side() as usize];
            let current_leader_epoch = leader.map_or(-1, |it| it.1);
            let topic = topic.on(read.side());
            let partition_bytes = match read {
                Read::Compared(..) => self.limits.partition_bytes.min(COMPARED_BYTES),
                _ => self.limits.partition_bytes,
            };
            match read {
                Read::Offset(_, timestamp) => lookups.push((
                    topic,
                    PartitionOffsetQuery {
                        index,
                        current_leader_epoch,
                        timestamp,
                    },
                )),
                Read::Compared(_, fetch_offset) | Read::Copied(fetch_offset) => fetches.push((
                    topic,
                    PartitionFetch {
                        index,
                        current_leader_epoch,
                        fetch_offset,
                        max_bytes: partition_bytes as i32,
                        ..PartitionFetch::default()
                    },
                )),
            }
        }
        if has_lookup {
            calls::offsets_request(lookups)
        } else {
            calls::committed_fetch_request(fetches, max_wait_ms, max_bytes)
        }
    }

    /// Builds a Produce. It keeps the partitions that go into it.
    fn append_request(&self, waiting: &mut Vec<Waiting>) -> Request {
        let (mut parts, mut left) = (BTreeMap::new(), self.limits.request_bytes);
        waiting.retain(|(_, id, _)| {
            let partition = &self.topics[&id.topic].slots[id.index as usize].partition;
            let bytes_max = left.min(self.limits.partition_bytes);
            let records = (left > 0).then(|| partition.next_append(id.topic, bytes_max));
            records.flatten().is_some_and(|records| {
                left = left.saturating_sub(records.len());
                parts.insert(*id, records).is_none()
            })
        });
        calls::append_request(parts.into_iter().map(|(id, records)| {
            (
                &self.topics[&id.topic].named.target,
                id.index as i32,
                records,
            )
        }))
    }

    fn slot(&mut self, id: PartitionId) -> Option<&mut Slot> {
        self.topics
            .get_mut(&id.topic)?
            .slots
            .get_mut(id.index as usize)
    }

    fn sent(&mut self, channel: Channel, waiting: &[Waiting]) {
        let mut parts = BTreeMap::new();
        for (_, id, read) in waiting {
            if let Some(slot) = self.slot(*id) {
                *(if read.is_some() {
                    &mut slot.is_reading
                } else {
                    &mut slot.is_appending
                }) = true;
                parts.insert(*id, slot.partition.generation);
            }
        }
        self.in_flight.insert(channel, parts);
    }

    /// Takes the response to a channel's request, or the reason why none has come.
    pub fn receive(&mut self, now: Instant, channel: Channel, result: Result<Response, String>) {
        let (side, mut parts) = (
            channel.side,
            self.in_flight.remove(&channel).unwrap_or_default(),
        );
        if channel.node == NodeId::NONE {
            return self.receive_metadata(now, side, result);
        }
        self.turn += 1;
        let is_append = (side, channel.lane) == (Side::Target, Lane::Records);
        parts.retain(|id, generation| {
            self.slot(*id).is_some_and(|slot| {
                *(if is_append {
                    &mut slot.is_appending
                } else {
                    &mut slot.is_reading
                }) = false;
                slot.partition.generation == *generation
            })
        });
        if result.as_ref().is_ok_and(calls::is_throttled) {
            return;
        }
        let split = result.map_err(|why| Trouble::Unanswered(side, why));
        let split =
            split.and_then(|it| calls::split(it).map_err(|it| Trouble::Refused(side, it, None)));
        let trouble = match split {
            Ok(topics) => {
                let known = self.by_name_and_id(side);
                let mut all = topics.iter().flat_map(|it| &it.1);
                let has_records = all.any(|it| it.1.has_records());
                for (topic, results) in topics {
                    let by_id = known.get(&(None, topic.id));
                    let id = by_id.or(known.get(&(Some(topic.name), Uuid::ZERO)));
                    for (index, part) in results {
                        let id = id.map(|&topic| PartitionId {
                            topic,
                            index: index as u32,
                        });
                        if let Some(id) = id.filter(|it| parts.remove(it).is_some()) {
                            let is_crowded = has_records && !part.has_records();
                            self.receive_part(now, side, id, part, is_crowded);
                        }
                    }
                }
                Trouble::Unanswered(side, "its response lacks the partition".into())
            }
            Err(trouble) => trouble,
        };
        parts
            .into_keys()
            .for_each(|id| self.fail(now, id, trouble.clone()));
    }

    /// The topics' ids on the target, by the name or by the id that a response of this side has.
    fn by_name_and_id(&self, side: Side) -> BTreeMap<(Option<String>, Uuid), Uuid> {
        let mut known = BTreeMap::new();
        for (id, topic) in &self.topics {
            let topic = topic.on(side);
            known.insert((Some(topic.name.clone()), Uuid::ZERO), *id);
            known.extend((!topic.id.is_zero()).then_some(((None, topic.id), *id)));
        }
        known
    }

    fn receive_part(
        &mut self,
        now: Instant,
        side: Side,
        id: PartitionId,
        part: Part,
        is_crowded: bool,
    ) {
        let Some(topic) = self
            .topics
            .get_mut(&id.topic)
            .filter(|it| it.stop.is_none())
        else {
            return;
        };
        let (slot, compacts) = (&mut topic.slots[id.index as usize], topic.named.compacts);
        let (codecs, knobs) = (self.codecs, &self.knobs);
        let rules = Rules {
            codecs,
            compacts,
            is_crowded,
            knobs,
        };
        let outcome = match part {
            Part::Offset(offset) => slot.partition.looked_up(offset, rules),
            Part::Fetched(fetched) => {
                if fetched.bytes() > 0 {
                    slot.turns[side as usize] = self.turn;
                }
                let rate = self.limits.bytes_per_second;
                if let Some(rate) = rate.filter(|_| side == Side::Source) {
                    let nanos = fetched.bytes() as u128 * 1_000_000_000 / u128::from(rate.max(1));
                    let from = self.fetch_at.max(now.minus_millis(BURST_MS));
                    self.fetch_at = Instant(from.0 + nanos as u64);
                }
                slot.partition.fetched(side, &fetched, rules)
            }
            Part::Appended(end) => {
                slot.partition.appended(end, &mut self.totals);
                slot.turns[side as usize] = self.turn;
                Outcome::Advanced
            }
            Part::Refused(ErrorCode::PolicyViolation, _) if side == Side::Target => {
                return self.stop(id.topic, Stop::Promoted);
            }
            Part::Refused(code, why) => Outcome::Failed(Trouble::Refused(side, code, why)),
        };
        match outcome {
            Outcome::Advanced => {}
            Outcome::Failed(trouble) => self.fail(now, id, trouble),
            Outcome::Differs(it) => self.stop(id.topic, Stop::Differs(id.index, it)),
            // A new copy has lost nothing.
            Outcome::Overtaken(offsets) if offsets.start == 0 => {}
            Outcome::Overtaken(offsets) => {
                let partition = TopicPartition::new(&topic.named.source.name, id.index as i32);
                self.events.push(Event::Overtaken(partition, offsets));
            }
        }
    }

    fn fail(&mut self, now: Instant, id: PartitionId, trouble: Trouble) {
        let shorter_ms = self.limits.shorter_ms;
        let Some(Slot { partition, .. }) = self.slot(id) else {
            return;
        };
        if let Trouble::Shorter(end) = trouble {
            let before = &mut partition.progress.trouble;
            before.take_if(|(_, it)| !matches!(it, Trouble::Shorter(_)));
            if before
                .as_ref()
                .is_some_and(|(since, _)| since.plus_millis(shorter_ms) <= now)
            {
                return self.stop(id.topic, Stop::Shorter(id.index, end));
            }
        }
        partition.fail(now, trouble);
        self.metadata.iter_mut().for_each(|it| it.1 = true);
    }

    fn receive_metadata(&mut self, now: Instant, side: Side, result: Result<Response, String>) {
        let listed = match &result {
            Ok(Response::Metadata(it)) => &it.topics[..],
            _ => &[],
        };
        let listed = BTreeMap::from_iter(listed.iter().map(|it| (it.name(), it)));
        let mut recreated = Vec::new();
        for topic in self.topics.values_mut().filter(|it| it.stop.is_none()) {
            let own = topic.on(side);
            let Some(found) = listed.get(&own.name[..]) else {
                for slot in topic
                    .slots
                    .iter_mut()
                    .filter(|it| it.leaders[side as usize].is_none())
                {
                    if let Err(why) = &result {
                        slot.partition
                            .fail(now, Trouble::Unanswered(side, why.clone()));
                    }
                    self.metadata[side as usize].1 = true;
                }
                continue;
            };
            let is_other = !own.id.is_zero() && !found.id.is_zero() && own.id != found.id;
            recreated.extend((is_other && side == Side::Source).then_some(topic.named.target.id));
            let error = if is_other {
                ErrorCode::UnknownTopicId
            } else {
                found.error
            };
            let partitions = found
                .partitions
                .iter()
                .filter(|it| it.leader.0 >= 0 && !is_other);
            let leaders =
                BTreeMap::from_iter(partitions.map(|it| (it.index, (it.leader, it.leader_epoch))));
            for (index, slot) in (0..).zip(&mut topic.slots) {
                let leader = leaders.get(&index).copied();
                let before = std::mem::replace(&mut slot.leaders[side as usize], leader);

                if leader.is_none() {
                    let error = Some(error).filter(|it| *it != ErrorCode::None);
                    let error = error.unwrap_or(ErrorCode::LeaderNotAvailable);
                    slot.partition
                        .fail(now, Trouble::Refused(side, error, None));
                    self.metadata[side as usize].1 = true;
                } else if side == Side::Source && before != leader {
                    slot.partition.restart();
                    // A former leader may be shorter for as long as it is cut off. Only one that stays proves a loss.
                    let trouble = &mut slot.partition.progress.trouble;
                    trouble.take_if(|it| matches!(it.1, Trouble::Shorter(_)));
                }
            }
        }
        recreated
            .into_iter()
            .for_each(|it| self.stop(it, Stop::Recreated));
    }
}
