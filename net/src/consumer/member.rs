//! The member's side of the consumer protocol (KIP-848).

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::time::Instant;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subscription {
    Topics(Vec<String>),
    Pattern(String),
}

/// Whether the error means that the group no longer includes this member.
pub fn is_fenced(error: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(
        error,
        UnknownMemberId | FencedMemberEpoch | StaleMemberEpoch | GroupIdNotFound
    )
}

#[derive(Clone, Debug)]
pub struct Member {
    pub id: String,
    /// The member epoch, which is 0 until the member has joined.
    pub epoch: i32,
    pub subscription: Subscription,
    /// The time of the next heartbeat.
    pub due: Instant,
    /// An assignment whose topic names the driver has yet to look up. The coordinator may send it only once.
    pub(super) offered: Option<Vec<PartitionsById>>,
    rebalance_timeout_ms: i32,
    /// Whether the subscription has been replaced, so that the coordinator may know a former pattern.
    has_resubscribed: bool,
}

impl Member {
    /// Creates a member that joins with its first heartbeat.
    pub fn new(id: String, subscription: Subscription, rebalance_timeout_ms: i32) -> Member {
        Member {
            id,
            epoch: 0,
            subscription,
            due: Instant(0),
            offered: None,
            rebalance_timeout_ms,
            has_resubscribed: false,
        }
    }

    /// Replaces the subscription, and returns the former one.
    pub fn subscribe(&mut self, subscription: Subscription) -> Subscription {
        self.heartbeat_at_once();
        self.has_resubscribed = true;
        std::mem::replace(&mut self.subscription, subscription)
    }

    pub fn heartbeat_at_once(&mut self) {
        self.due = Instant(0);
    }

    /// Builds a full heartbeat, which is safe to resend if its response is lost.
    pub(super) fn heartbeat(&self, group: &str, owned: Vec<PartitionsById>) -> Request {
        // A null field means "unchanged", so a former subscription of the other kind needs an empty one.
        let (names, regex) = match &self.subscription {
            Subscription::Topics(names) => (names.clone(), self.has_resubscribed.then(String::new)),
            Subscription::Pattern(regex) => (Vec::new(), Some(regex.clone())),
        };
        Request::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            topic_names: Some(names),
            topic_regex: regex,
            owned: Some(owned),
            names_itself: true,
            ..ConsumerGroupHeartbeatRequest::default()
        })
    }
}
