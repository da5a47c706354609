//! Judges each response to any client, at the moment when it leaves its broker.
//!
//! The judge cannot see the moment at which a broker decides. So a response must fit the committed logs at some moment
//! between the arrival of its request and its own departure.

pub mod arrivals;
mod coordinators;
mod deletions;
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

use self::arrivals::{Arrival, resolve};
use self::served::Served;
use crate::cluster::check::group_requests::claim_in;
use crate::cluster::clients::errors::{first_error, is_retriable};
use crate::cluster::history::metadata::rows;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::world::World;
use crate::cluster::world::node::ShardAddress;

impl World {
    pub fn note_request(
        &mut self,
        place: ShardAddress,
        key: (ConnId, CallId),
        request: &Request,
        held: u64,
    ) {
        if let Request::DeleteRecords(it) = request {
            self.note_deletion(place, key, it);
        }
        if let Request::SyncGroup(it) = request {
            for sent in &it.assignments {
                let generation = (it.group_id.clone(), it.generation_id);
                let proposed = self.groups.proposed.entry(generation).or_default();
                proposed.insert(sent.assignment.clone());
            }
        }
        if let Some((group, instance, _)) = claim_in(request) {
            let claims = &mut self.history.drills.claimed_us;
            claims.insert((group.clone(), instance.clone()), self.now_us);
        }
        let log_end = |group: &str| {
            let id = self.history.metadata.offsets_partition_of(group);
            let offsets = self.monitor.offsets_on(place.node, id);
            // A follower may yet truncate its log.
            let led = offsets.filter(|it| it.life == place.life && it.leads.is_some());
            led.map_or(0, |it| it.end)
        };
        self.groups
            .requests
            .note_request(key, (place.node, place.life), request, log_end);
        self.queues.requests.note_request(key, request, self.now_us);
        let shard = &self.nodes[place.node].shards[place.shard];
        let arrival = Arrival {
            request: request.clone(),
            place,
            since_us: self.now_us,
            broker_offset: self.monitor.applied_by(place),
            shard_offset: shard.image().map_or(-1, Image::offset),
            held,
        };
        self.responses.open.insert(key, arrival);
    }

    pub fn check_responses(&mut self, place: ShardAddress, out: &Effects) -> Verdict {
        self.responses.whole_fetches.clear();
        let released = out
            .replies
            .iter()
            .filter_map(|(conn, call, _)| self.responses.open.get(&(*conn, *call)));
        let released: u64 = released.map(|it| it.held).sum();
        for (conn, call, response) in &out.replies {
            let arrival = self.responses.open.remove(&(*conn, *call));
            let Some(arrival) = arrival.filter(|_| *response != Response::Nothing) else {
                continue;
            };
            self.queues
                .requests
                .note_response((*conn, *call), response, self.now_us);
            if let Response::DeleteRecords(it) = response {
                self.note_deleted((*conn, *call), it);
            }
            if groups::deletes_offsets_of(&arrival.request).is_some()
                && !is_retriable(arrival.request.api().key, first_error(response))
            {
                self.groups.requests.note_outcome((*conn, *call));
            }
            self.check_retriable(&arrival, response, released)?;
            if self.options.clients_only {
                continue;
            }
            let is_produce = |it: &Arrival| matches!(it.request, Request::Produce(_));
            let calls = (*conn, CallId(0))..(*conn, *call);
            let mut earlier = self.responses.open.range(calls);
            let api = arrival.request.api().name;
            require!(
                !self.connections.contains_key(conn)
                    || earlier.all(|(_, it)| is_produce(it) && is_produce(&arrival)),
                "overtaken-request",
                "n{} answers {api} before an earlier request of its connection",
                place.node
            );
            let node = place.node;
            let verdict = self
                .check_response(&arrival, (*conn, *call), response)
                .and_then(|()| self.check_queues(&arrival, *conn, response));
            verdict.map_err(|(rule, text)| {
                (rule, format!("{text}, in n{node}'s response to {api}"))
            })?;
        }
        Ok(())
    }

    /// Checks that a shard that stops cleanly has answered its earlier requests, unless their clients do not read.
    pub fn check_all_answered(&self, place: ShardAddress) -> Verdict {
        let node = &self.nodes[place.node];
        let stopping_us = node.stopping_since.unwrap_or(0);
        let is_earlier = |it: &Arrival| it.place == place && it.since_us < stopping_us;
        for ((conn, _), it) in self.responses.open.iter().filter(|(_, it)| is_earlier(it)) {
            let link = node.links.get(conn);
            let reads = self.connections.get(conn).is_some_and(|it| !it.is_cut)
                && link.is_some_and(|it| !it.is_full() && !it.reads_nothing(stopping_us));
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

    fn check_response(
        &mut self,
        arrival: &Arrival,
        call: (ConnId, CallId),
        response: &Response,
    ) -> Verdict {
        self.check_known(arrival, response)?;
        self.check_fence(arrival, response)?;
        match (&arrival.request, response) {
            (Request::Fetch(request), Response::Fetch(response)) => {
                self.check_fetch(arrival, call, request, response)
            }
            (Request::Produce(request), Response::Produce(response)) => self.check_rows(
                arrival,
                &request.topics,
                &response.topics,
                |it| it.index,
                |served, request, response| self.check_produced(arrival, served, request, response),
            ),
            (Request::ListOffsets(list), Response::ListOffsets(response)) => self.check_rows(
                arrival,
                &list.topics,
                &response.topics,
                |it| it.index,
                |served, request, response| {
                    self.check_listed(arrival, served, list.isolation, request, response)
                },
            ),
            (Request::OffsetForLeaderEpoch(request), Response::OffsetForLeaderEpoch(response)) => {
                self.check_rows(
                    arrival,
                    &request.topics,
                    &response.topics,
                    |it| it.index,
                    |served, request, response| self.check_epoch_end(served, request, response),
                )
            }
            (Request::DeleteRecords(request), Response::DeleteRecords(response)) => self
                .check_rows(
                    arrival,
                    &request.topics,
                    &response.topics,
                    |it| it.index,
                    offsets::check_deleted,
                ),
            (Request::CreateTopics(request), Response::CreateTopics(response)) => {
                self.check_created(&request.topics[0], response.topics[0].id)
            }
            _ => self.check_coordinator(arrival, response),
        }
    }

    fn check_created(&self, request: &NewTopic, id: Uuid) -> Verdict {
        let Some(topic) = self.monitor.topics.get(&id) else {
            return Ok(());
        };
        for NewConfig { name, .. } in &request.configs {
            require!(
                topic.configs().iter().any(|it| it.key == *name),
                "topic-change",
                "{} is created without {name}",
                request.name
            );
        }
        Ok(())
    }

    /// Checks that a Produce gets no unknown-partition error for a partition that the connection's shard knew.
    fn check_known(&self, arrival: &Arrival, response: &Response) -> Verdict {
        let (Response::Produce(response), Some(then)) =
            (response, self.monitor.images.get(&arrival.shard_offset))
        else {
            return Ok(());
        };
        let is_sole_leader = self.plan.brokers == 1 && self.nodes[0].serves();
        for (topic, row) in rows(&response.topics) {
            let is_unknown = matches!(
                row.error,
                ErrorCode::UnknownTopicId | ErrorCode::UnknownTopicOrPartition
            ) || (is_sole_leader && row.error == ErrorCode::NotLeaderOrFollower);
            let images = [then, self.monitor.newest()];
            let exists = |id: &PartitionId| images.iter().all(|it| it.partition(*id).is_some());
            if let Some(id) = resolve(then, topic, row.index).filter(|it| is_unknown && exists(it))
            {
                let text = format!("{id:?} is known, and gets {}", row.error.name());
                return Err(("implausible", text));
            }
        }
        Ok(())
    }

    fn check_rows<A: PerTopic, T: PerTopic>(
        &self,
        arrival: &Arrival,
        request: &[A],
        response: &[T],
        index: impl Fn(&A::Partition) -> i32,
        check: impl Fn(Served, &A::Partition, &T::Partition) -> Verdict,
    ) -> Verdict {
        require!(
            rows(request).count() == rows(response).count(),
            "answer-shape",
            "a partition is missing or added"
        );
        for ((topic, request), (_, response)) in rows(request).zip(rows(response)) {
            if let Some(served) = self.served(arrival, topic, index(request)) {
                check(served, request, response)?;
            }
        }
        Ok(())
    }

    /// Returns the serving replica's offsets, or `None` if the name's topic or the replica was replaced meanwhile.
    fn served(&self, arrival: &Arrival, topic: &TopicRef, index: i32) -> Option<Served> {
        let image = self.monitor.images.get(&arrival.broker_offset)?;
        let id = resolve(image, topic, index)?;
        let commits = self.monitor.commits.get(&id)?;
        let offsets = commits.offsets.get(&arrival.place.node)?;
        let then = *offsets.before(arrival.since_us)?;
        let served = Served::new(id, then, offsets.since(arrival.since_us));
        let is_same = served.then.life == arrival.place.life
            && resolve(self.monitor.newest(), topic, index) == Some(id);
        (is_same && !self.monitor.lossy.contains(&id)).then_some(served)
    }
}
