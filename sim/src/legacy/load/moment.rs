//! When a request was open, and what explains its answer.

use crate::legacy::check::answers::{Api, Why};
use crate::legacy::check::part::Part;
use crate::legacy::check::troubles::Troubles;

/// The broker gives nobody up before this, whatever the request's timeout, microseconds.
pub(crate) const SLOW_US: u64 = 5_000_000;

/// What the world knows of the time a request was open.
#[derive(Clone, Copy, Debug)]
pub struct Moment<'a> {
    /// When it was sent, microseconds.
    pub sent_us: u64,
    /// When its answer came.
    pub now_us: u64,
    /// What the plan's faults reach.
    pub troubles: &'a Troubles,
}

impl Moment<'_> {
    pub(super) fn slow(&self, why: &mut Vec<Why>) {
        if self.troubles.waited_us(self.sent_us, self.now_us) >= SLOW_US {
            why.push(Why::Slow);
        }
    }

    pub(super) fn busy(&self, api: Api, why: &mut Vec<Why>) {
        let reads = api == Api::OffsetForTime;
        if self.troubles.held_up(self.sent_us, self.now_us, reads) {
            why.push(Why::Busy);
        }
    }

    pub(super) fn no_room(&self, why: &mut Vec<Why>) {
        if self.troubles.writes_since(self.sent_us, self.now_us) {
            why.push(Why::NoRoom);
        }
    }

    /// Reasons of an admin client's answer: what its model says, and what the disk does.
    pub fn whys(&self, model: Why, api: Api, part: Part) -> Vec<Why> {
        let mut why = vec![model];
        self.slow(&mut why);
        self.busy(api, &mut why);
        match api {
            Api::Produce => self.no_room(&mut why),
            Api::Fetch | Api::OffsetForTime
                if self.troubles.reads_since(part, -1, self.sent_us) =>
            {
                why.push(Why::Damaged);
            }
            _ => {}
        }
        why
    }
}
