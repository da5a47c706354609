//! A consumer with a fetch session (KIP-227), at the ends of partitions that others write to and trim. What an answer
//! leaves out has not changed: so what the consumer was last told is never older than its last request.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;

use super::scene::{Next, Scene};
use crate::legacy::check::part::Part;
use crate::legacy::load::ops::{fetch_request, named};

/// A partition in the session.
#[derive(Clone, Copy, Debug, Default)]
struct Told {
    /// Where the broker has it read from.
    offset: i64,
    /// Log start and high watermark. `None` until they are told, and after an error.
    bounds: Option<(i64, i64)>,
    /// The same as others knew them when the request was sent.
    known: (i64, i64),
    /// When it was added or last had records, counted in requests and answers.
    served: u64,
    /// So many more requests leave it where it is: at an offset that it does not have, or before its end.
    stays: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Session {
    id: i32,
    epoch: i32,
    parts: BTreeMap<Part, Told>,
    /// The broker need not know the session any more.
    may_be_gone: bool,
    /// Its last request named a wrong epoch on purpose.
    is_wrong: bool,
    /// Requests and answers so far.
    steps: u64,
}

impl Session {
    pub fn next(&mut self, scene: &mut Scene) -> Next {
        if scene.is_calm() {
            return Next::Done;
        }
        let mut request = fetch_request((0, 0), 0, scene.choice.below(3) as i32 * 40);
        self.is_wrong = self.id != 0 && scene.choice.chance(1, 60);
        (request.session_id, request.session_epoch) =
            (self.id, self.epoch + i32::from(self.is_wrong));
        request.topics.clear();
        self.steps += 1;
        // The third topic may lose what it has acknowledged.
        let all = Vec::from_iter(
            scene
                .history
                .partitions
                .keys()
                .copied()
                .filter(|it| it.0 < 2),
        );
        let toggled = scene.choice.pick(&all);
        if self.id != 0
            && self.parts.len() > 1
            && scene.choice.chance(1, 8)
            && self.parts.remove(&toggled).is_some()
        {
            request.forgotten.push(ForgottenTopic {
                topic: named(toggled.0),
                partitions: vec![toggled.1],
            });
        } else {
            self.parts.entry(toggled).or_insert(Told {
                offset: -1,
                served: self.steps,
                ..Told::default()
            });
        }
        for (part, told) in &mut self.parts {
            let known = scene.history.part(*part);
            told.known = (known.started.0, known.max_end);
            let end = told.bounds.map_or(known.max_end.max(0), |it| it.1);
            told.stays = told.stays.saturating_sub(1);
            let offset = match scene.choice.below(200) {
                _ if told.stays > 0 => told.offset,
                n @ (0 | 1) => {
                    told.stays = 3;
                    [1 << 40, (end - 1).max(0)][n as usize]
                }
                _ => end,
            };
            if std::mem::replace(&mut told.offset, offset) != offset || self.id == 0 {
                request
                    .topics
                    .extend(fetch_request(*part, offset, 0).topics);
            }
        }
        Next::Send(Request::Fetch(request), Some((1, 12)))
    }

    pub fn answered(&mut self, response: &Response, scene: &mut Scene) {
        let Response::Fetch(response) = response else {
            return scene.unexpected("Fetch", ErrorCode::UnknownServerError);
        };
        match response.error {
            ErrorCode::None if !self.is_wrong => {}
            ErrorCode::InvalidFetchSessionEpoch if self.is_wrong => {
                return *self = Session::default();
            }
            ErrorCode::FetchSessionIdNotFound if self.may_be_gone => {
                return *self = Session::default();
            }
            error => return scene.unexpected(&format!("{self:?}"), error),
        }
        let (mut failed, mut order) = (Vec::new(), Vec::new());
        self.steps += 1;
        for topic in &response.topics {
            for row in &topic.partitions {
                let is_it =
                    |part: &Part| part.1 == row.index && named(part.0).name == topic.topic.name;
                let Some((part, told)) = self.parts.iter_mut().find(|(part, _)| is_it(part)) else {
                    return scene
                        .history
                        .violate("session", format!("{row:?} is not in {self:?}"));
                };
                told.bounds = (row.error == ErrorCode::None)
                    .then_some((row.log_start_offset, row.high_watermark));
                failed.extend(told.bounds.is_none().then_some(*part));
                order.push(told.served);
                if !row.records.iter().all(|it| it.is_empty())
                    || row.error == ErrorCode::KafkaStorageError
                {
                    told.served = self.steps;
                }
            }
        }
        // Who was served goes last, or a full answer would leave out the same partitions each time.
        if self.id != 0 && !order.is_sorted() {
            let text = format!("partitions that were served at {order:?}, in this order");
            scene.history.violate("session", text);
        }
        let is_stale = |(part, told): &(&Part, &Told)| match told.bounds {
            Some((start, end)) => start < told.known.0 || end < told.known.1,
            None => !failed.contains(part),
        };
        if let Some(stale) = self.parts.iter().find(is_stale) {
            scene
                .history
                .violate("session", format!("{stale:?} is out of date"));
        }
        self.judge_backlog(response, scene);
        if response
            .topics
            .iter()
            .map(|it| it.partitions.len())
            .sum::<usize>()
            < self.parts.len()
        {
            scene.history.mark("session-incremental");
        }
        // A new session has them in the order of its request.
        if self.id == 0 {
            let earlier = self.parts.values_mut().filter(|it| it.served < self.steps);
            earlier.for_each(|it| it.served = 0);
        }
        self.id = response.session_id;
        (self.epoch, self.may_be_gone) = (if self.id == 0 { 0 } else { self.epoch + 1 }, false);
    }

    /// Who is behind is given records, of one partition at least, though nothing has changed.
    fn judge_backlog(&self, response: &FetchResponse, scene: &mut Scene) {
        let mut rows = response.topics.iter().flat_map(|it| &it.partitions);
        let is_served = rows.any(|it| it.error != ErrorCode::None || !it.records.is_empty());
        let behind = self.parts.iter().find(|(_, it)| it.offset < it.known.1);
        match behind {
            Some(_) if is_served => scene.history.mark("session-backlog"),
            Some(behind) => scene
                .history
                .violate("session", format!("{behind:?} is given nothing")),
            None => {}
        }
    }

    pub fn disconnected(&mut self, was_waiting: bool) {
        self.may_be_gone = true;
        if was_waiting {
            *self = Session::default();
        }
    }
}
