//! Judges the responses to Fetch, with and without a session (KIP-227).

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{CallId, ConnId};
use seedlog_net::records;

use super::arrivals::{Arrival, FetchSession, SessionRow};
use super::served::Served;
use crate::cluster::check::contents::Source;
use crate::cluster::history::metadata::rows;
use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::scenario::workload::FAR_OFFSET;
use crate::cluster::world::World;

fn update(session: &mut FetchSession, request: &FetchRequest) {
    for (topic, requested) in rows(&request.topics) {
        match session.iter_mut().find(|it| it.is(topic, requested.index)) {
            Some(row) => row.requested = *requested,
            None => session.push(SessionRow {
                topic: topic.clone(),
                requested: *requested,
                last_response: None,
            }),
        }
    }
    for ForgottenTopic { topic, partitions } in &request.forgotten {
        session.retain(|it| !partitions.iter().any(|index| it.is(topic, *index)));
    }
}

fn is_empty_result(row: &PartitionFetched) -> bool {
    row.error == ErrorCode::None
        && row.bytes() == 0
        && row.preferred_read_replica.0 < 0
        && row.diverging.is_none()
}

/// A partition of a fetch, with its result in this response or else in the last one that has named it.
struct Row {
    topic: TopicRef,
    requested: PartitionFetch,
    result: PartitionFetched,
    served: Option<Served>,
}

/// Returns the request and the response that a fetch would have without its session.
fn whole_fetch(request: &FetchRequest, all: &[Row]) -> (FetchRequest, FetchResponse) {
    let requested = all
        .iter()
        .map(|it| TopicFetch::new(it.topic.clone(), vec![it.requested]));
    let results = all.iter().map(|it| {
        let id = it.served.map_or(it.topic.id, |it| it.id.topic);
        TopicFetched::new(
            TopicRef {
                id,
                ..it.topic.clone()
            },
            vec![it.result.clone()],
        )
    });
    let request = FetchRequest {
        topics: requested.collect(),
        ..request.clone()
    };
    (
        request,
        FetchResponse {
            topics: results.collect(),
            ..FetchResponse::default()
        },
    )
}

impl World {
    pub(super) fn check_fetch(
        &mut self,
        arrival: &Arrival,
        call: (ConnId, CallId),
        request: &FetchRequest,
        response: &FetchResponse,
    ) -> Verdict {
        let sessions = &mut self.responses.sessions;
        let session = match request.session_epoch {
            1.. => sessions.remove(&(arrival.place, request.session_id)),
            _ => Some(FetchSession::new()),
        };
        let Some(mut session) = session.filter(|_| response.error == ErrorCode::None) else {
            return Ok(());
        };
        self.findings
            .count_if("throttled-fetch-judged", response.throttle_time_ms > 0);
        update(&mut session, request);
        let mut all = self.match_results(arrival, session, response)?;
        for Row {
            requested,
            result,
            served,
            ..
        } in &all
        {
            served.map_or(Ok(()), |it| {
                self.check_fetched(arrival, it, requested, result)
            })?;
        }
        self.check_empty_results(arrival, request, &all)?;
        if request.session_epoch > 0 {
            self.responses
                .whole_fetches
                .insert(call, whole_fetch(request, &all));
        }
        if response.session_id != 0 {
            // The partitions that have had records, or a read that has failed, go last.
            all.sort_by_key(|it| {
                it.result.bytes() > 0 || it.result.error == ErrorCode::KafkaStorageError
            });
            let session = all.into_iter().map(|it| SessionRow {
                topic: it.topic,
                requested: it.requested,
                last_response: (it.result.error == ErrorCode::None).then(|| PartitionFetched {
                    records: Vec::new(),
                    ..it.result
                }),
            });
            self.responses
                .sessions
                .insert((arrival.place, response.session_id), session.collect());
        }
        Ok(())
    }

    /// Finds the result of each partition of a session. One that the response omits has not changed, so its last result
    /// must still be true.
    fn match_results(
        &mut self,
        arrival: &Arrival,
        session: FetchSession,
        response: &FetchResponse,
    ) -> Result<Vec<Row>, Violation> {
        let (mut results, mut all) = (rows(&response.topics).peekable(), Vec::new());
        // The check of rights, and of topic ids, puts its refusals last.
        let is_refusal = |it: &PartitionFetched| {
            [
                ErrorCode::TopicAuthorizationFailed,
                ErrorCode::UnknownTopicId,
            ]
            .contains(&it.error)
        };
        let refusals = Vec::from_iter(rows(&response.topics).filter(|(_, it)| is_refusal(it)));
        for row in session {
            while results.next_if(|(_, it)| is_refusal(it)).is_some() {}
            let is_own = |(topic, it): &(&TopicRef, &PartitionFetched)| row.is(topic, it.index);
            let new = results
                .next_if(is_own)
                .or(refusals.iter().copied().find(is_own))
                .map(|(_, it)| it);
            self.findings.count_if("session-incremental", new.is_none());
            let Some(result) = new.or(row.last_response.as_ref()).cloned() else {
                let text = format!(
                    "{}/{} is missing or out of turn",
                    row.topic.name, row.requested.index
                );
                return Err(("session", text));
            };
            all.push(Row {
                served: self.served(arrival, &row.topic, row.requested.index),
                topic: row.topic,
                requested: row.requested,
                result,
            });
        }
        require!(
            results.all(|(_, it)| is_refusal(it)),
            "session",
            "a partition is not asked for, or is out of turn"
        );
        Ok(all)
    }

    /// Checks that each partition with committed records returns some, unless the limits of the fetch leave no room.
    fn check_empty_results(
        &mut self,
        arrival: &Arrival,
        request: &FetchRequest,
        all: &[Row],
    ) -> Verdict {
        let next_bytes = |row: &Row| {
            let commits = &self.monitor.commits[&row.served?.id];
            let offset = row.requested.fetch_offset.clamp(0, commits.end);
            // Compaction may have removed any batch, so that the next is a later one.
            let candidates = if self.monitor.compacts(row.served?.id) {
                usize::MAX
            } else {
                1
            };
            Some(
                commits
                    .overlapping(offset..commits.end)
                    .take(candidates)
                    .map(|(it, _)| it.size as i64)
                    .max()
                    .unwrap_or(0),
            )
        };
        // A shard may read a partition's limit or its first batch, although the response cannot have it.
        let most = |row: &Row| {
            next_bytes(row)
                .unwrap_or(0)
                .max(row.requested.max_bytes.into())
        };
        let most: i64 = all.iter().map(most).sum();
        let is_empty = all.iter().all(|it| is_empty_result(&it.result));
        let pool = self.nodes[arrival.place.node].shards[arrival.place.shard]
            .pools()
            .fetches;
        for row in all.iter().filter(|it| is_empty_result(&it.result)) {
            let offset = row.requested.fetch_offset;
            let Some(served) = row
                .served
                .filter(|it| offset < *it.ends(request.isolation).start())
            else {
                continue;
            };
            let has_room = most <= request.max_bytes.into()
                && next_bytes(row) <= Some(row.requested.max_bytes.into());
            // A fetch gets a third of the spare pool, which is above a sixteenth unless the pool is nearly full.
            let is_pool_small =
                pool.max() < 48 * most as u64 || self.responses.was_short_of_memory(arrival);
            require!(
                !is_empty && (!has_room || self.findings.excuses(Excuse::PoolFull, is_pool_small)),
                "empty-fetch",
                "{:?} returns nothing for the committed offset {offset}",
                served.id
            );
        }
        Ok(())
    }

    fn check_fetched(
        &mut self,
        arrival: &Arrival,
        served: Served,
        request: &PartitionFetch,
        response: &PartitionFetched,
    ) -> Verdict {
        let Served { id, then, .. } = served;
        let offset = request.fetch_offset;
        if response.error == ErrorCode::OffsetOutOfRange {
            require!(
                offset < *served.starts().end() || offset > then.watermark,
                "lost",
                "{id:?}: offset {offset} is out of range"
            );
        }
        let state = self.monitor.newest().partition(id);
        let newest = state.map_or(i32::MAX, |it| it.leader_epoch);
        require!(
            response.leader.as_ref().is_none_or(|it| it.epoch <= newest),
            "leader-epoch",
            "{id:?} is said to have an epoch that has not begun"
        );
        if response.error != ErrorCode::None {
            return Ok(());
        }
        served.check_epoch(request.current_leader_epoch)?;
        served.check_start(response.log_start_offset)?;
        served.check_end(0, response.high_watermark)?;
        served.check_end(1, response.last_stable_offset)?;
        // Clients name only the epochs of committed batches.
        require!(
            response.diverging.is_none() || offset > then.watermark,
            "diverging",
            "{id:?} diverges before the committed offset {offset}"
        );
        require!(
            (*served.starts().start()..FAR_OFFSET).contains(&offset),
            "undeleted",
            "{id:?} serves offset {offset}, which is out of range"
        );
        let batches = records::batches(response.records.concat().into())
            .map_err(|it| ("garbled", it.0.to_string()))?;
        let Some(end) = batches.last().map(|(header, _)| header.next_offset()) else {
            return Ok(());
        };
        require!(
            end <= response.high_watermark,
            "implausible",
            "{id:?} returns records beyond its high watermark"
        );
        if offset < then.durable_start {
            self.findings.count("archive-read");
            self.findings.count_if(
                "archive-read-when-sound",
                self.history.is_sound_since(arrival.since_us),
            );
        }
        let source = Source::Fetch {
            place: arrival.place,
            since_us: arrival.since_us,
        };
        self.check_contents(id, offset..end, &batches, source)
    }
}
