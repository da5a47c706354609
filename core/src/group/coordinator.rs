//! The group coordinator as a ledger: dispatches each request to its group, and names the records that the response
//! depends on.

use std::collections::BTreeMap;
use std::ops::Bound::{self, Excluded, Unbounded};
use std::sync::Arc;

use bytes::Bytes;

use super::deadlines::{Deadlines, GroupTimer, Schedule};
use super::entry::{Entry, Key};
use super::record::{Change, Record};
use super::routing::{group_of, offset_fetch_error, refusal};
use super::share::ShareRecord;
use super::state::{Groups, KEY_BYTES};
use super::step::Step;
use super::view::{GroupView, SoftState};
use crate::api::*;
use crate::batch::Marker;
use crate::codec::Wire;
use crate::contract::{QueueDatagram, QueueSave, ShardEvent};
use crate::error_code::ErrorCode;
use crate::ids::ProducerIdAndEpoch;
use crate::image::TRANSACTIONS_TOPIC;
use crate::ledger::{Context, Decision, Ledger, POLL_MS, Reads, Ticket};
use crate::seed::Stream;
use crate::time::{Instant, Now};
use crate::turn::Turn;

/// The approximate bytes of groups that one decision scans for expired offsets.
const SWEEP_BYTES: u64 = 1 << 20;

/// A request to the coordinator, from a client, a leader or a timer.
#[derive(Clone, Debug)]
pub enum Command {
    /// The part of a client's request that concerns the groups of this partition.
    Client(Arc<Request>),
    /// A group's timer is due.
    Timer(Arc<str>, GroupTimer),
    /// The expiry scan is due.
    Sweep,
    /// A leader's saves of queues.
    Save(Vec<QueueSave>),
}

/// The response to a [`Command`].
#[derive(Clone, Debug)]
pub enum Reply {
    Client(Response),
    Saved(Box<QueueDatagram>),
}

impl Command {
    /// Returns the producer whose transaction the command's records belong to.
    fn producer(&self) -> Option<ProducerIdAndEpoch> {
        let Command::Client(request) = self else {
            return None;
        };
        match &**request {
            Request::TxnOffsetCommit(it) => {
                Some(ProducerIdAndEpoch::new(it.producer_id, it.producer_epoch))
            }
            _ => None,
        }
    }
}

/// The progress of the scan for expired offsets and groups.
#[derive(Clone, Debug)]
struct Sweep {
    at: Instant,
    /// The group id at which the scan continues.
    from: Bound<Arc<str>>,
    /// The time at which the last scan ended. A forward jump of the wall clock since then is ignored for one scan.
    last: Now,
}

/// The soft state of the groups of one partition.
#[derive(Clone, Debug)]
pub struct Sessions {
    groups: BTreeMap<Arc<str>, (SoftState, Deadlines)>,
    bytes: u64,
    schedule: Schedule,
    sweep: Sweep,
    /// Whether the partition has any group. Without one there is no expiry scan, so an idle broker can sleep.
    has_groups: bool,
    draws: Stream,
    events: Vec<ShardEvent>,
}

impl Sessions {
    /// Takes the events of the decisions so far.
    pub fn take_events(&mut self) -> Vec<ShardEvent> {
        std::mem::take(&mut self.events)
    }

    /// Moves the schedule entries of postponed timers to their real deadlines, so that they cause no needless turn.
    /// Stops at the first entry that is exact, or that lies beyond the next reading of the clock.
    fn reschedule(&mut self, now: Instant) {
        let soon = now.plus_millis(POLL_MS);
        while let Some((scheduled_at, (id, timer))) =
            self.schedule.first().filter(|(at, _)| *at <= soon)
        {
            let Some((_, own)) = self.groups.get_mut(id) else {
                return;
            };
            let Some(at) = own.get(timer).filter(|at| at > scheduled_at) else {
                return;
            };
            let timer = timer.clone();
            own.put(&mut self.schedule, timer, at);
        }
    }
}

/// The rules of the ledger of groups.
#[derive(Clone, Debug)]
pub struct GroupCoordinator;

/// One decision, which may be about several groups.
struct PendingDecision<'a> {
    hard: &'a Groups,
    soft: &'a mut Sessions,
    context: &'a Context<'a>,
    records: Vec<Entry>,
    replies: Vec<(Ticket, Response)>,
    reads: Vec<Key>,
}

impl<'a> PendingDecision<'a> {
    fn new(hard: &'a Groups, soft: &'a mut Sessions, context: &'a Context<'a>) -> Self {
        PendingDecision {
            hard,
            soft,
            context,
            records: Vec::new(),
            replies: Vec::new(),
            reads: Vec::new(),
        }
    }

    /// Runs `act` on a group. The response waits for the commit of its members, and of its offsets if `offsets` is set.
    fn with<T>(
        &mut self,
        id: &str,
        offsets: bool,
        act: impl FnOnce(&mut GroupView, &mut Step) -> T,
    ) -> T {
        let (soft, deadlines) = match self.soft.groups.get_mut(id) {
            Some(known) => known,
            None => self
                .soft
                .groups
                .entry(id.into())
                .or_insert_with_key(|id| (SoftState::default(), Deadlines::new(id.clone()))),
        };
        let id = deadlines.group().clone();
        let hard = self.hard.get(&id);
        let memory = |soft: &SoftState| match soft.memory() {
            0 => 0,
            bytes => bytes + id.len() as u64,
        };
        self.soft.bytes -= memory(soft);
        let mut step = Step {
            context: self.context,
            group: id.clone(),
            stored: hard.map_or(0, |it| it.bytes - it.offset_bytes),
            deadlines,
            schedule: &mut self.soft.schedule,
            draws: &mut self.soft.draws,
            records: &mut self.records,
            replies: &mut self.replies,
            events: &mut self.soft.events,
            cause: None,
        };
        let outcome = act(&mut GroupView { hard, soft }, &mut step);
        self.reads.push(Key::Members(id.clone()));
        if offsets {
            self.reads.extend([Key::Offsets(id.clone()), Key::Markers]);
        }
        if soft.prune() {
            self.soft.bytes += memory(soft);
        } else if deadlines.is_empty() {
            self.soft.groups.remove(&id);
        } else {
            *soft = SoftState::default();
        }
        assert!(
            self.soft.bytes == 0 || !self.soft.groups.is_empty(),
            "memory of no group"
        );
        outcome
    }

    /// Handles a request about one group.
    fn handle_single(&mut self, id: &str, request: &Request) {
        let offsets = matches!(request, Request::OffsetDelete(_));
        self.with(id, offsets, |group, step| {
            if let Some(response) = group.handle_share(step, request) {
                return step.respond(response);
            }
            let outcome = match request {
                // Kafka has always accepted an empty group id for offset commits.
                Request::OffsetCommit(it) => {
                    let response = group.commit(step, it);
                    return step.respond(Response::OffsetCommit(response));
                }
                Request::TxnOffsetCommit(it) => {
                    let response = group.commit_in_transaction(step, it);
                    return step.respond(Response::TxnOffsetCommit(response));
                }
                Request::ConsumerGroupHeartbeat(it) => {
                    if let Err((error, why)) = group.consumer_heartbeat(step, it) {
                        let response = ConsumerGroupHeartbeatResponse {
                            error,
                            error_message: Some(why.into()),
                            ..Default::default()
                        };
                        step.respond(Response::ConsumerGroupHeartbeat(response));
                    }
                    return;
                }
                _ if id.is_empty() => Err(ErrorCode::InvalidGroupId),
                Request::JoinGroup(it) => group.join(step, it),
                Request::SyncGroup(it) => group.sync(step, it),
                Request::Heartbeat(it) => group.heartbeat(step, it),
                Request::LeaveGroup(it) => group.leave(step, it),
                Request::OffsetDelete(it) => group.delete_offsets(step, it),
                _ => Err(ErrorCode::InvalidRequest),
            };
            if let Err(error) = outcome {
                step.respond(refusal(request, error));
            }
        });
    }

    /// Makes the response wait for a commit, which a former coordinator cannot get.
    ///
    /// Within its lease a former coordinator could return an offset that its successor has replaced, and a
    /// transactional application would copy records twice. The record is a tombstone for a key that no offset has.
    fn confirm_leadership(&mut self) {
        let turn = self.context.turn;
        planted!(turn, FormerCoordinatorServesStableOffsets => return);
        if turn.image.named(TRANSACTIONS_TOPIC).is_some() && !turn.image.is_only_node(turn.config) {
            self.records.push(Entry::Plain(Record {
                group: "".into(),
                change: Change::Offset("".into(), 0, None),
            }));
        }
    }

    /// Handles a request about several groups, or about all.
    fn handle_multiple(&mut self, request: &Request) -> Response {
        match request {
            Request::OffsetFetch(it) => {
                if it.require_stable {
                    self.confirm_leadership();
                }
                let offsets = !planted!(self.context.turn, OffsetFetchSeesUncommitted);
                let groups = it.groups.iter().map(|query| {
                    match self.with(&query.group_id, offsets, |group, step| {
                        group.fetch(step, it, query)
                    }) {
                        Ok(topics) => GroupOffsets {
                            group_id: query.group_id.clone(),
                            topics,
                            error: ErrorCode::None,
                        },
                        Err(error) => offset_fetch_error(query, error),
                    }
                });
                Response::OffsetFetch(OffsetFetchResponse {
                    groups: groups.collect(),
                    ..Default::default()
                })
            }
            Request::DescribeGroups(it) => {
                let describe =
                    |id: &String| self.with(id, true, |group, step| group.describe(step, it));
                let groups = it.groups.iter().map(describe).collect();
                Response::DescribeGroups(DescribeGroupsResponse { groups })
            }
            Request::ConsumerGroupDescribe(it) => {
                let groups = it.groups.iter().map(|id| {
                    self.with(id, false, |group, step| group.describe_consumer(step, it))
                });
                Response::ConsumerGroupDescribe(ConsumerGroupDescribeResponse {
                    groups: groups.collect(),
                })
            }
            Request::DeleteGroups(it) => Response::DeleteGroups(self.delete(&it.groups)),
            Request::ListGroups(it) => Response::ListGroups(self.list(it)),
            Request::ShareGroupDescribe(it) => {
                let describe = |id: &String| {
                    self.with(id, false, |group, step| group.describe_share(step, it))
                };
                let groups = it.groups.iter().map(describe).collect();
                Response::ShareGroupDescribe(ShareGroupDescribeResponse { groups })
            }
            // The response is only a hint. It waits for no commit, so a partition that is stuck holds up no other.
            Request::DescribeShareGroupOffsets(it) if it.wants_dead_letters => {
                let image = self.context.turn.image;
                let all = self.hard.all().iter();
                let groups = all
                    .filter_map(|(id, it)| it.share.dead_letters(image, id))
                    .collect();
                Response::DescribeShareGroupOffsets(DescribeShareGroupOffsetsResponse { groups })
            }
            Request::DescribeShareGroupOffsets(it) => {
                let groups = it.groups.iter().map(|query| {
                    self.with(&query.group_id, true, |group, step| {
                        group.share_or_new().describe_queues(step, query)
                    })
                });
                let groups = groups.collect();
                Response::DescribeShareGroupOffsets(DescribeShareGroupOffsetsResponse { groups })
            }
            _ => Response::Nothing,
        }
    }

    fn list(&mut self, request: &ListGroupsRequest) -> ListGroupsResponse {
        let unsaved = self
            .soft
            .groups
            .iter()
            .filter(|(id, (soft, _))| soft.is_used() && self.hard.get(id).is_none())
            .map(|(id, _)| id);
        let ids = Vec::from_iter(self.hard.all().keys().chain(unsaved).cloned());
        let groups = ids
            .iter()
            .filter_map(|id| self.with(id, true, |group, _| group.listed(id, request)));
        ListGroupsResponse {
            error: ErrorCode::None,
            groups: groups.collect(),
        }
    }

    /// Stores queues. The saves that no longer fit into one batch get no response, and their leader repeats them.
    fn save(&mut self, saves: &[QueueSave]) -> QueueDatagram {
        let config = self.context.turn.config;
        let (mut bytes_left, mut saved) = (config.batch_bytes_max() / 4, Vec::new());
        let mut is_refused = false;
        for save in saves {
            let response = self.with(&save.group, true, |group, step| {
                is_refused |= group.share_or_new().lacks_capacity_for(step, save.id);
                group.share_or_new().save(step, save)
            });
            bytes_left = bytes_left.saturating_sub(save.bytes() + response.heap_bytes());
            saved.push(response);
            if bytes_left == 0 {
                break;
            }
        }
        QueueDatagram {
            saved,
            is_full: is_refused || self.context.bytes + KEY_BYTES >= config.limits.group_bytes,
            ..Default::default()
        }
    }

    /// Deletes groups. Those that no longer fit into one batch get a retriable error.
    fn delete(&mut self, ids: &[String]) -> DeleteGroupsResponse {
        let mut bytes_left = self.context.turn.config.batch_bytes_max() / 2;
        let groups = ids.iter().map(|id| {
            let outcome = self.with(id, true, |group, step| match bytes_left {
                0 => Err(ErrorCode::CoordinatorLoadInProgress),
                _ => group.delete(step).map(|()| {
                    bytes_left = bytes_left.saturating_sub(group.hard.map_or(0, |it| it.bytes))
                }),
            });
            GroupDeleted {
                group_id: id.clone(),
                error: outcome.err().unwrap_or_default(),
            }
        });
        DeleteGroupsResponse {
            groups: groups.collect(),
        }
    }

    fn sweep(&mut self) {
        let turn = self.context.turn;
        let last = self.soft.sweep.last;
        let now_ms = planted!(turn, OffsetsExpireOnClockJump => turn.now.wall_ms, else turn.now.wall_ms_believed_since(last));
        let mut left = SWEEP_BYTES.min(turn.config.batch_bytes_max() / 2);
        let from = std::mem::replace(&mut self.soft.sweep.from, Unbounded);
        for (id, group) in self.hard.all().range((from, Unbounded)) {
            self.with(id, false, |group, step| group.expire(step, now_ms));
            left = left.saturating_sub(group.bytes);
            if left == 0 {
                self.soft.sweep.from = Excluded(id.clone());
                self.soft.sweep.at = self.context.now.plus_millis(1);
                return;
            }
        }
        let interval_ms = turn.config.settings.offsets_check_ms;
        self.soft.sweep.at = self.context.now.plus_millis(interval_ms);
        self.soft.sweep.last = turn.now;
    }
}

impl Ledger for GroupCoordinator {
    type Hard = Groups;
    type Soft = Sessions;
    type Record = Entry;
    type Key = Key;
    type Request = Command;
    type Reply = Reply;

    fn encode(entry: &Entry) -> (Option<Bytes>, Option<Bytes>) {
        let (key, value) = match entry {
            Entry::Share(it) => Some(it.encode()),
            other => other.record().map(Record::encode),
        }
        .unzip();
        (key, value.flatten())
    }

    fn decode(key: Option<&[u8]>, value: Option<&[u8]>) -> Option<Entry> {
        let key = key?;
        let share = |_| ShareRecord::decode(key, value).map(Entry::Share);
        Record::decode(key, value)
            .map(Entry::Plain)
            .or_else(share)
            .ok()
    }

    fn in_transaction(entry: Entry, producer: ProducerIdAndEpoch) -> Option<Entry> {
        Some(Entry::Pending(entry.record()?.clone(), producer))
    }

    fn producer(entry: &Entry) -> Option<ProducerIdAndEpoch> {
        match entry {
            Entry::Pending(_, producer) => Some(*producer),
            _ => None,
        }
    }

    fn marker(marker: Marker) -> Option<Entry> {
        Some(Entry::Marker(marker))
    }

    fn key(entry: &Entry) -> Key {
        entry.key()
    }

    fn apply(groups: &mut Groups, _offset: i64, entry: &Entry) {
        entry.apply(groups);
    }

    fn lead(hard: &Groups, turn: &Turn, draws: Stream) -> Sessions {
        let mut soft = Sessions {
            groups: BTreeMap::new(),
            bytes: 0,
            schedule: Schedule::default(),
            sweep: Sweep {
                at: turn.after_ms(turn.config.settings.offsets_check_ms),
                from: Unbounded,
                last: turn.now,
            },
            has_groups: !hard.all().is_empty(),
            draws,
            events: Vec::new(),
        };
        let context = Context {
            turn,
            now: turn.now.mono,
            ticket: Ticket(0),
            bytes: 0,
        };
        let mut pending = PendingDecision::new(hard, &mut soft, &context);
        for id in hard.all().keys() {
            pending.with(id, false, |group, step| group.load(step));
        }
        soft
    }

    fn decide(
        hard: &Groups,
        soft: &mut Sessions,
        context: &Context,
        command: Command,
    ) -> Decision<Self> {
        let mut pending = PendingDecision::new(hard, soft, context);
        let mut saved = None;
        match &command {
            Command::Client(request) => match group_of(request) {
                Some(id) => pending.handle_single(id, request),
                None => {
                    let response = pending.handle_multiple(request);
                    pending.replies.push((context.ticket, response));
                }
            },
            Command::Timer(id, timer) => {
                pending.with(id, false, |group, step| group.on_timer(step, timer.clone()))
            }
            Command::Sweep => pending.sweep(),
            Command::Save(saves) => {
                saved = Some((context.ticket, Reply::Saved(pending.save(saves).into())))
            }
        }
        let PendingDecision {
            records,
            replies,
            reads,
            ..
        } = pending;
        soft.reschedule(context.now);
        soft.has_groups = !hard.all().is_empty() || !records.is_empty();
        // ListGroups also depends on the groups that it does not list.
        let lists =
            matches!(&command, Command::Client(it) if matches!(**it, Request::ListGroups(_)));
        let producer = command.producer();
        let entries = records.into_iter().map(|entry| match (entry, producer) {
            (Entry::Plain(record), Some(producer)) => Entry::Pending(record, producer),
            (Entry::Plain(record), None) if planted!(context.turn, PendingOffsetWinsByMarker) => {
                Entry::BelowPending(record)
            }
            (entry, _) => entry,
        });
        let replies = replies.into_iter().map(|(to, it)| (to, Reply::Client(it)));
        Decision {
            records: entries.collect(),
            replies: replies.chain(saved).collect(),
            reads: if lists {
                Reads::All
            } else {
                Reads::Keys(reads)
            },
        }
    }

    /// Reloads from the hard state each group whose members the refused records would have changed.
    fn refused(
        hard: &Groups,
        soft: &mut Sessions,
        context: &Context,
        records: &[Entry],
    ) -> Vec<Ticket> {
        let changed = records.iter().filter_map(|it| match it.key() {
            Key::Members(id) if !planted!(context.turn, GroupNotRebuiltAfterRefusal) => Some(id),
            _ => None,
        });
        let mut ids = Vec::from_iter(changed);
        ids.dedup();
        let mut pending = PendingDecision::new(hard, soft, context);
        ids.into_iter()
            .flat_map(|id| pending.with(&id, false, |group, step| group.load(step)))
            .collect()
    }

    fn deadline(soft: &Sessions) -> Option<Instant> {
        let sweep_at = soft.has_groups.then_some(soft.sweep.at);
        soft.schedule.next().into_iter().chain(sweep_at).min()
    }

    fn timer(soft: &mut Sessions, now: Instant) -> Option<Command> {
        soft.reschedule(now);
        let first = Self::deadline(soft).filter(|at| *at <= now)?;
        let Some((id, timer)) = soft.schedule.pop_due(first) else {
            return Some(Command::Sweep);
        };
        let (_, own) = soft.groups.get_mut(&id)?;
        own.cancel(&mut soft.schedule, timer.clone());
        Some(Command::Timer(id, timer))
    }

    fn has_sessions(soft: &Sessions) -> bool {
        soft.schedule.next().is_some()
    }

    fn bytes(hard: &Groups, soft: &Sessions) -> u64 {
        hard.bytes() + soft.bytes
    }
}
