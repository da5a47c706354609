//! Judges the responses to Fetch, with and without a session (KIP-227).

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::records;

use super::arrivals::{rows, Arrival, FetchSession, SessionRow};
use super::served::Served;
use crate::cluster::check::contents::Source;
use crate::cluster::report::findings::{require, Verdict};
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

impl World {
    pub(super) fn check_fetch(
        &mut self,
        arrival: &Arrival,
        request: &FetchRequest,
        response: &FetchResponse,
    ) -> Verdict {
        let sessions = &mut self.responses.sessions;
        let session = match request.session_epoch {
            1.. => sessions.remove(&(arrival.place, request.session_id)),
            _ => Some(FetchSession::new()),
        };
        // A throttled response is empty.
        let Some(mut session) =
            session.filter(|_| response.error == ErrorCode::None && response.throttle_time_ms == 0)
        else {
            return Ok(());
        };
        update(&mut session, request);
        let is_empty = rows(&response.topics).all(|(_, it)| is_empty_result(it));
        let mut results = rows(&response.topics).peekable();
        let mut waiting = Vec::new();
        let mut served_last = Vec::new();
        for mut row in session {
            let new = results
                .next_if(|(topic, it)| row.is(topic, it.index))
                .map(|(_, it)| it);
            self.findings.count_if("session-incremental", new.is_none());
            // An omitted partition has not changed, so the last response for it must still be true.
            let Some(result) = new.or(row.last_response.as_ref()).cloned() else {
                let name = &row.topic.name;
                let index = row.requested.index;
                let text = format!("{name}/{index} is missing or out of turn");
                return Err(("session", text));
            };
            if let Some(served) = self.served(arrival, &row.topic, row.requested.index) {
                self.check_fetched(arrival, served, &row.requested, &result)?;
                let id = served.id;
                let offset = row.requested.fetch_offset;
                require!(
                    !is_empty || offset >= *served.ends(request.isolation).start(),
                    "empty-fetch",
                    "{id:?} returns nothing for the committed offset {offset}"
                );
            }
            let has_records = result.bytes() > 0;
            row.last_response = (result.error == ErrorCode::None).then(|| PartitionFetched {
                records: Vec::new(),
                ..result
            });
            if has_records {
                served_last.push(row)
            } else {
                waiting.push(row)
            }
        }
        require!(
            results.next().is_none(),
            "session",
            "a partition is not asked for, or is out of turn"
        );
        if response.session_id != 0 {
            waiting.append(&mut served_last);
            self.responses
                .sessions
                .insert((arrival.place, response.session_id), waiting);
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
        let Served { id, then, now } = served;
        let offset = request.fetch_offset;
        if response.error == ErrorCode::OffsetOutOfRange {
            require!(
                offset < now.start || offset > then.watermark,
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
            (then.durable_start..FAR_OFFSET).contains(&offset),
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
        let source = Source::Fetch {
            place: arrival.place,
            since_us: arrival.since_us,
        };
        self.check_contents(id, offset..end, &batches, source)
    }
}
