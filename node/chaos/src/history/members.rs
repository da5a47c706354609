//! Tracks which process of the command each member of a group belongs to.

use std::collections::BTreeMap;

use seedlog_core::api::Request;

use super::timeline::{Origin, Timeline};

pub(super) const MEMBERS_MAX: usize = 10_000;
/// A longer member id is not tracked.
pub(super) const ID_BYTES_MAX: usize = 1_000;

/// The latest request that has named each member, by member id.
#[derive(Clone, Debug, Default)]
pub struct Members(BTreeMap<String, Origin>);

fn member_of(request: &Request) -> Option<&String> {
    match request {
        Request::JoinGroup(it) => Some(&it.member_id),
        Request::SyncGroup(it) => Some(&it.member_id),
        Request::ConsumerGroupHeartbeat(it) => Some(&it.member_id),
        Request::ShareGroupHeartbeat(it) => Some(&it.member_id),
        _ => None,
    }
}

impl Members {
    pub(super) fn note_request(&mut self, timeline: &Timeline, origin: &Origin, request: &Request) {
        let Some(id) = member_of(request).filter(|it| it.len() <= ID_BYTES_MAX) else {
            return;
        };
        if self.0.len() == MEMBERS_MAX {
            self.0.retain(|_, it| timeline.is_current(it));
        }
        if self.0.len() < MEMBERS_MAX {
            self.0.insert(id.clone(), origin.clone());
        }
    }

    /// Whether this member's process has ended, and its instance has been started again.
    pub fn is_dead(&self, timeline: &Timeline, id: &str) -> bool {
        self.0.get(id).is_some_and(|it| !timeline.is_current(it))
    }

    /// The ids of the members that the other instances have now.
    pub fn of_others(&self, timeline: &Timeline, instance: usize) -> Vec<String> {
        let all = self.0.iter();
        let of_others = all.filter(|(_, it)| it.instance != instance && timeline.is_current(it));
        of_others.map(|(id, _)| id.clone()).collect()
    }
}
