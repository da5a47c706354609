//! Judges each response to any client, at the moment when it leaves its broker.
//!
//! The judge cannot see the moment at which a broker decides. So a response must fit the committed logs at some moment
//! between the arrival of its request and its own departure.

pub mod arrivals;
mod coordinators;
mod fetch;
mod groups;
mod offsets;
mod retriable;
mod served;
mod transactions;

pub use groups::group_of;

use seedlog_core::api::*;
use seedlog_core::contract::Effects;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{CallId, ConnId, PartitionId, Uuid};
use seedlog_core::metadata::Image;

use self::arrivals::{resolve, rows, Arrival};
use self::served::Served;
use crate::cluster::report::findings::{require, Verdict};
use crate::cluster::scenario::workload::FAR_OFFSET;
use crate::cluster::world::node::ShardAddress;
use crate::cluster::world::World;

impl World {
    pub fn note_request(
        &mut self,
        place: ShardAddress,
        key: (ConnId, CallId),
        request: &Request,
        held: u64,
    ) {
        if let Request::DeleteRecords(it) = request {
            for (topic, row) in rows(&it.topics) {
                let requested = self
                    .responses
                    .deletions
                    .entry((topic.name.clone(), row.index as u32))
                    .or_default();
                let offset = match row.offset {
                    -1 => i64::MAX,
                    FAR_OFFSET.. => 0,
                    offset => offset,
                };
                *requested = offset.max(*requested);
            }
        }
        if let Request::SyncGroup(it) = request {
            for sent in &it.assignments {
                let proposed = self
                    .groups
                    .proposed
                    .entry((it.group_id.clone(), it.generation_id));
                proposed.or_default().insert(sent.assignment.clone());
            }
        }
        if let Some(group) = groups::deletes_offsets_of(request) {
            *self.groups.deletions.entry(group.into()).or_default() += 1;
        }

        self.responses.open.insert(
            key,
            Arrival {
                request: request.clone(),
                place,
                since_us: self.now_us,
                broker_offset: self.monitor.applied_by(place),
                shard_offset: self.nodes[place.node].shards[place.shard]
                    .image()
                    .map_or(-1, Image::offset),
                held,
            },
        );
    }

    pub fn check_responses(&mut self, place: ShardAddress, out: &Effects) -> Verdict {
        let released = out
            .replies
            .iter()
            .filter_map(|(conn, call, _)| self.responses.open.get(&(*conn, *call)));
        let released: u64 = released.map(|it| it.held).sum();
        for (conn, call, response) in &out.replies {
            let Some(arrival) = self
                .responses
                .open
                .remove(&(*conn, *call))
                .filter(|_| *response != Response::Nothing)
            else {
                continue;
            };
            self.check_retriable(&arrival, response, released)?;
            if self.options.clients_only {
                continue;
            }
            let is_produce = |it: &Arrival| matches!(it.request, Request::Produce(_));
            let mut earlier = self
                .responses
                .open
                .range((*conn, CallId(0))..(*conn, *call));
            let api = arrival.request.api().name;
            require!(
                !self.connections.contains_key(conn)
                    || earlier.all(|(_, it)| is_produce(it) && is_produce(&arrival)),
                "overtaken-request",
                "n{} answers {api} before an earlier request of its connection",
                place.node
            );
            self.check_response(&arrival, response)
                .map_err(|(rule, text)| {
                    (
                        rule,
                        format!("{text}, in n{}'s response to {api}", place.node),
                    )
                })?;
        }
        Ok(())
    }

    /// Checks that a shard that stops cleanly has answered its earlier requests, unless their clients do not read.
    pub fn check_all_answered(&self, place: ShardAddress) -> Verdict {
        let node = &self.nodes[place.node];
        let requested_us = node.stopping_since.unwrap_or(0);
        for ((conn, _), it) in self
            .responses
            .open
            .iter()
            .filter(|(_, it)| it.place == place && it.since_us < requested_us)
        {
            let reads = self.connections.get(conn).is_some_and(|it| !it.is_cut)
                && node
                    .links
                    .get(conn)
                    .is_some_and(|it| !it.is_full() && !it.reads_nothing(requested_us));
            require!(
                !reads,
                "clean-stop",
                "n{} stops without a response to {}",
                place.node,
                it.request.api().name
            );
        }
        Ok(())
    }

    fn check_response(&mut self, arrival: &Arrival, response: &Response) -> Verdict {
        self.check_known(arrival, response)?;
        match (&arrival.request, response) {
            (Request::Fetch(request), Response::Fetch(returned)) => {
                self.check_fetch(arrival, request, returned)
            }
            (Request::Produce(request), Response::Produce(returned)) => self.check_rows(
                arrival,
                &request.topics,
                &returned.topics,
                |it| it.index,
                |served, request, returned| self.check_produced(arrival, served, request, returned),
            ),
            (Request::ListOffsets(list), Response::ListOffsets(returned)) => self.check_rows(
                arrival,
                &list.topics,
                &returned.topics,
                |it| it.index,
                |served, request, returned| {
                    self.check_listed(arrival, served, list.isolation, request, returned)
                },
            ),
            (Request::OffsetForLeaderEpoch(request), Response::OffsetForLeaderEpoch(returned)) => {
                self.check_rows(
                    arrival,
                    &request.topics,
                    &returned.topics,
                    |it| it.index,
                    |served, request, returned| self.check_epoch_end(served, request, returned),
                )
            }
            (Request::DeleteRecords(request), Response::DeleteRecords(returned)) => self
                .check_rows(
                    arrival,
                    &request.topics,
                    &returned.topics,
                    |it| it.index,
                    offsets::check_deleted,
                ),
            (Request::CreateTopics(request), Response::CreateTopics(returned)) => {
                self.check_created(&request.topics[0], returned.topics[0].id)
            }
            _ => self.check_coordinator(arrival, response),
        }
    }

    fn check_created(&self, requested: &NewTopic, id: Uuid) -> Verdict {
        let Some(topic) = self.monitor.topics.get(&id) else {
            return Ok(());
        };
        for NewConfig { name, .. } in &requested.configs {
            require!(
                topic.configs().iter().any(|it| it.key == *name),
                "topic-change",
                "{} is created without {name}",
                requested.name
            );
        }
        Ok(())
    }

    /// Checks that a Produce gets no unknown-partition error for a partition that the connection's shard knew.
    fn check_known(&self, arrival: &Arrival, response: &Response) -> Verdict {
        let (Response::Produce(returned), Some(then)) =
            (response, self.monitor.images.get(&arrival.shard_offset))
        else {
            return Ok(());
        };
        let is_sole_leader = self.plan.brokers == 1 && self.nodes[0].serves();
        for (topic, row) in rows(&returned.topics) {
            let is_unknown = matches!(
                row.error,
                ErrorCode::UnknownTopicId | ErrorCode::UnknownTopicOrPartition
            ) || (is_sole_leader && row.error == ErrorCode::NotLeaderOrFollower);
            let exists = |id: &PartitionId| {
                [then, self.monitor.newest()]
                    .iter()
                    .all(|it| it.partition(*id).is_some())
            };
            if let Some(id) = resolve(then, topic, row.index).filter(|it| is_unknown && exists(it))
            {
                return Err((
                    "implausible",
                    format!("{id:?} is known, and gets {}", row.error.name()),
                ));
            }
        }
        Ok(())
    }

    fn check_rows<A: PerTopic, T: PerTopic>(
        &self,
        arrival: &Arrival,
        requested: &[A],
        returned: &[T],
        index: impl Fn(&A::Partition) -> i32,
        check: impl Fn(Served, &A::Partition, &T::Partition) -> Verdict,
    ) -> Verdict {
        require!(
            rows(requested).count() == rows(returned).count(),
            "answer-shape",
            "a partition is missing or added"
        );
        for ((topic, requested), (_, returned)) in rows(requested).zip(rows(returned)) {
            if let Some(served) = self.served(arrival, topic, index(requested)) {
                check(served, requested, returned)?;
            }
        }
        Ok(())
    }

    /// Returns the serving replica's offsets, or `None` if the name's topic or the replica was replaced meanwhile.
    fn served(&self, arrival: &Arrival, topic: &TopicRef, index: i32) -> Option<Served> {
        let id = resolve(
            self.monitor.images.get(&arrival.broker_offset)?,
            topic,
            index,
        )?;
        let offsets = self
            .monitor
            .commits
            .get(&id)?
            .offsets
            .get(&arrival.place.node)?;
        let served = Served {
            id,
            then: *offsets.before(arrival.since_us)?,
            now: *offsets.last()?,
        };
        let is_same = served.then.life == arrival.place.life
            && resolve(self.monitor.newest(), topic, index) == Some(id);
        (is_same && !self.monitor.lossy.contains(&id)).then_some(served)
    }
}
