//! A client that sends batches without waiting for an answer, and closes its connection behind them. What the
//! broker has taken it must write all the same (`acks=0` is not "at most once, and never if you leave").

use super::Role;
use super::client::Client;
use super::ops::{Op, WHOLE};
use crate::legacy::check::history::History;

/// So many batches, all compressed: each is looked into first, and the last ones wait for that when the
/// connection closes.
const BATCHES: u64 = 8;

impl Client {
    /// Now and then such batches, where nothing fails: else nobody knows whether they arrived.
    pub(super) fn leave(
        &mut self,
        topics: &[u32],
        history: &mut History,
        wall_ms: i64,
    ) -> Option<Vec<Op>> {
        let produces = self.role == Role::Producer { idempotent: false };
        // An answer that meets a closed connection resets it, and what is on its way is lost.
        let quiet = self.is_calm && self.hello.is_none() && !self.silent.is_some_and(|it| it.bad);
        let may = produces && quiet && topics.len() > WHOLE.0;
        if !may || !self.draw("leave").chance(1, 20) {
            return None;
        }
        history.mark("left-batches");
        self.leaves = true;
        let batches = (0..BATCHES.min(self.left)).map(|_| {
            // Each eighth value begins a compressed batch.
            self.next_value = self.next_value.next_multiple_of(8);
            Op::Produce {
                acks: 0,
                by_id: false,
                sent: vec![self.batch(WHOLE, None, history, wall_ms)],
            }
        });
        Some(batches.collect())
    }
}
