//! The reader of the compacted topic: from the beginning to the end, again and again, until it has only last values.

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::batch::HEAD_LEN;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::records::{self, Record};

use super::scene::{KEYED, Next, Scene};
use super::writer::{time_at, value_at};
use crate::legacy::check::groups::Broken;
use crate::legacy::check::keyed::Scan;
use crate::legacy::load::ops::fetch_request;

#[derive(Clone, Debug, Default)]
pub struct Reader {
    scan: Scan,
    /// When the scan began, and the broker's life then.
    begun: (u64, u64),
    /// Records that were acknowledged when it sent its last request.
    acked: usize,
    next_us: u64,
    is_done: bool,
}

fn is_altered(record: &Record) -> bool {
    let is_other = |value: &Bytes| *value != value_at(record.offset);
    record.timestamp != time_at(record.offset) || record.value.as_ref().is_some_and(is_other)
}

impl Reader {
    pub fn next(&mut self, scene: &mut Scene) -> Next {
        let now_us = scene.at.now_us;
        if self.is_done {
            return Next::Done;
        }
        if !scene.history.keyed.is_ready || now_us < self.next_us {
            return Next::Wait(self.next_us.max(now_us + 50_000));
        }
        if self.scan.next == 0 {
            self.begun = (now_us, scene.history.life);
        }
        self.acked = scene.history.keyed.acked;
        let mut request = fetch_request((KEYED, 0), self.scan.next, 0);
        request.topics[0].partitions[0].max_bytes = scene.choice.between(1, 8_000) as i32;
        Next::Send(Request::Fetch(request), Some((1, 12)))
    }

    pub fn answered(&mut self, response: &Response, scene: &mut Scene) {
        let Response::Fetch(told) = response else {
            return scene.unexpected("Fetch", ErrorCode::UnknownServerError);
        };
        let told = &told.topics[0].partitions[0];
        match told.error {
            ErrorCode::KafkaStorageError
                if scene
                    .at
                    .troubles
                    .reads_since((KEYED, 0), -1, scene.at.sent_us) =>
            {
                self.scan.is_dirty = true;
                return self.end_scan(scene);
            }
            _ => {
                // A crash may undo a pass: how quickly the reader came here says nothing then.
                let is_one_life = self.begun.1 == scene.history.life;
                let verdict = self.take(told, (self.acked, is_one_life), scene);
                scene.judge(verdict);
            }
        }
        if self.scan.next >= told.high_watermark || scene.is_overdue() {
            self.end_scan(scene);
        }
    }

    /// The offset that it reads next.
    pub(super) fn offset(&self) -> i64 {
        self.scan.next
    }

    /// The answer to a fetch that was sent when so many records were acknowledged.
    pub(super) fn take(
        &mut self,
        told: &PartitionFetched,
        (acked, is_one_life): (usize, bool),
        scene: &mut Scene,
    ) -> Result<(), Broken> {
        if told.error != ErrorCode::None {
            return Err(("unexpected-error", format!("the compacted topic: {told:?}")));
        }
        if told.high_watermark < acked as i64 || told.log_start_offset != 0 {
            return Err((
                "compacted-lost",
                format!("{acked} were acknowledged: {told:?}"),
            ));
        }
        let bytes = Bytes::from(told.records.concat());
        let wrong = |text| ("compacted-wrong", text);
        let is_timed = !scene.history.clock.was_set();
        let interval = (
            if is_one_life { scene.at.sent_us } else { 0 },
            scene.at.now_us,
        );
        let mut follows_records = false;
        for (head, batch) in records::batches(bytes).map_err(|it| wrong(format!("{it:?}")))? {
            let found = records::read(&head, batch.slice(HEAD_LEN..))
                .map_err(|it| wrong(format!("{it:?}")))?;
            let keyed = &scene.history.keyed;
            // An answer leaves out empty batches only at its beginning, and behind another empty one.
            let is_left_out = |last: &i64| *last < head.base_offset && follows_records;
            let owed = keyed.next_producer_head(self.scan.next, scene.at.now_us);
            if let Some(last) = owed.filter(is_left_out) {
                return Err((
                    "producer-head",
                    format!("the batch that ends at {last} is its producer's last, and is gone"),
                ));
            }
            follows_records = head.record_count > 0;
            let mut gone = false;
            while self.scan.next < head.next_offset() {
                let record = found.iter().find(|it| it.offset == self.scan.next);
                if let Some(record) = record.filter(|it| is_altered(it)) {
                    return Err(wrong(format!("{record:?}")));
                }
                let seen = record.map(|it| {
                    (
                        it.key.as_ref().map_or(u8::MAX, |key| key[0]),
                        it.value.is_none(),
                    )
                });
                gone |= keyed.judge(&mut self.scan, seen, interval, is_timed)?;
            }
            if gone {
                scene.history.mark("compacted-read");
            }
        }
        Ok(())
    }

    /// Once the writer is done `max.compaction.lag.ms` leaves nothing but last values, if the broker can read the
    /// partition and is sure of the time.
    fn end_scan(&mut self, scene: &mut Scene) {
        let scan = std::mem::take(&mut self.scan);
        let is_last = scene
            .history
            .keyed
            .done_us
            .is_some_and(|it| it < self.begun.0);
        let is_excused = scene.history.clock.is_in_doubt(scene.history.now_ms)
            || scene.at.troubles.is_damaged((KEYED, 0), -1);
        let is_clean = !scan.is_dirty && scan.next >= scene.history.keyed.acked as i64;
        self.next_us = scene.at.now_us
            + if is_last {
                2_000_000
            } else {
                scene.choice.below(400_000)
            };
        self.is_done = (is_last && (is_clean || is_excused)) || scene.is_overdue();
        if is_last && is_clean {
            scene.history.mark("compacted-whole");
        } else if self.is_done && !is_excused {
            scene.history.violate("not-compacted", format!("{scan:?}"));
        }
    }
}
