//! Tests the assignments that members receive in both group protocols, and the conversion between the protocols.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::group::embedded::{self, Assignment, PartitionsByName, Subscription};
use seedlog_core::ids::Uuid;
use seedlog_core::limits::Limits;
use seedlog_core::planted::Bug;

use super::broker::{Broker, ask};
use super::configs::set;
use super::expiry::commit_of;
use crate::driver::assert_finds;

/// Starts a broker with these settings, `__consumer_offsets`, and a topic `t` of four partitions.
pub fn coordinator(settings: &[(&str, &str)]) -> Broker {
    coordinator_within(settings, Limits::DEFAULT)
}

pub fn coordinator_within(settings: &[(&str, &str)], limits: Limits) -> Broker {
    let mut broker = Broker::with(settings, limits);
    broker.create("t", 4, &[]);
    let request = FindCoordinatorRequest {
        keys: vec!["g".into()],
        ..Default::default()
    };
    assert_eq!(
        ask!(broker, FindCoordinator, request).coordinators[0].error,
        ErrorCode::None
    );
    broker
}

/// Returns the type and state of the group `g`, or an empty string if it does not exist.
pub fn listed(broker: &mut Broker) -> String {
    let told = ask!(broker, ListGroups, ListGroupsRequest::default());
    assert_eq!(told.error, ErrorCode::None);
    let groups = told.groups.iter().filter(|it| it.group_id == "g");
    groups
        .map(|it| format!("{} {}", it.group_type, it.state))
        .collect()
}

/// A member of the consumer protocol that applies each assignment at once.
pub struct Consumer {
    request: ConsumerGroupHeartbeatRequest,
}

impl Consumer {
    /// Creates a member that subscribes to `regex`, or else to `t`.
    pub fn new(id: &str, regex: Option<&str>) -> Consumer {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: id.into(),
            rebalance_timeout_ms: 300_000,
            topic_names: regex.is_none().then(|| vec!["t".into()]),
            topic_regex: regex.map(Into::into),
            owned: Some(Vec::new()),
            names_itself: true,
            ..Default::default()
        };
        Consumer { request }
    }

    pub fn beat(&mut self, broker: &mut Broker) -> ErrorCode {
        let told = ask!(broker, ConsumerGroupHeartbeat, self.request.clone());
        if told.error == ErrorCode::None {
            self.request.member_epoch = told.member_epoch;
            self.request.owned = told
                .assignment
                .map(|it| it.topics)
                .or(self.request.owned.take());
        }
        told.error
    }

    /// Heartbeats for three seconds, and returns the partitions that the member then owns.
    pub fn settle(&mut self, broker: &mut Broker) -> Vec<(Uuid, i32)> {
        for _ in 0..3 {
            broker.pass(1_000);
            assert_eq!(self.beat(broker), ErrorCode::None);
        }
        let topics = self.request.owned.iter().flatten();
        let each = topics.flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index)));
        each.collect()
    }

    pub fn epoch(&self) -> i32 {
        self.request.member_epoch
    }

    pub fn leave(mut self, broker: &mut Broker) {
        self.request.member_epoch = LEAVES;
        assert_eq!(self.beat(broker), ErrorCode::None);
    }
}

/// An eager member of the classic protocol with a session of 30 s. As the leader, it assigns itself all of `t`.
#[derive(Default)]
pub struct Classic {
    pub id: String,
    pub generation: i32,
    pub instance: Option<String>,
}

impl Classic {
    /// Creates a static member.
    pub fn of_instance(instance: &str) -> Classic {
        Classic {
            instance: Some(instance.into()),
            ..Classic::default()
        }
    }

    /// Joins and syncs. Returns the assigned partitions.
    pub fn join(&mut self, broker: &mut Broker) -> Vec<i32> {
        let subscription = Subscription {
            topics: vec!["t".into()],
            ..Default::default()
        };
        let request = JoinGroupRequest {
            group_id: "g".into(),
            session_timeout_ms: 30_000,
            rebalance_timeout_ms: 60_000,
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
            protocol_type: embedded::CONSUMER.into(),
            protocols: vec![Protocol {
                name: "range".into(),
                metadata: embedded::write(&subscription, 3),
            }],
            ..Default::default()
        };
        let joined = ask!(broker, JoinGroup, request);
        assert_eq!(joined.error, ErrorCode::None);
        (self.id, self.generation) = (joined.member_id, joined.generation_id);
        let all = Assignment {
            topics: vec![PartitionsByName {
                topic: "t".into(),
                partitions: vec![0, 1, 2, 3],
            }],
            user_data: None,
        };
        let own = MemberAssignment {
            member_id: self.id.clone(),
            assignment: embedded::write(&all, 0),
        };
        let request = SyncGroupRequest {
            group_id: "g".into(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            assignments: Vec::from_iter((joined.leader == self.id).then_some(own)),
            ..Default::default()
        };
        let synced = ask!(broker, SyncGroup, request);
        assert_eq!(synced.error, ErrorCode::None);
        let given: Assignment = embedded::read(&synced.assignment).expect("an assignment");
        given
            .topics
            .into_iter()
            .flat_map(|it| it.partitions)
            .collect()
    }

    pub fn beat(&self, broker: &mut Broker) -> ErrorCode {
        let request = HeartbeatRequest {
            group_id: "g".into(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            group_instance_id: self.instance.clone(),
        };
        ask!(broker, Heartbeat, request).error
    }
}

#[test]
fn a_classic_group_becomes_a_consumer_group_and_a_classic_one_again_while_its_member_stays() {
    for restarts in [false, true] {
        let mut broker = coordinator(&[]);
        let is_listed = |broker: &mut Broker, wanted: &str| {
            if restarts {
                broker.restart();
            }
            assert_eq!(listed(broker), wanted);
        };
        let mut old = Classic::default();
        let mut new = Consumer::new("new", None);
        assert_eq!(old.join(&mut broker), [0, 1, 2, 3]);
        let id = old.id.clone();
        is_listed(&mut broker, "classic Stable");
        assert_eq!(
            new.settle(&mut broker),
            [],
            "the other has given up nothing"
        );
        is_listed(&mut broker, "consumer Reconciling");
        assert_eq!(old.beat(&mut broker), ErrorCode::RebalanceInProgress);
        let mut all = old.join(&mut broker);
        assert_eq!(all.len(), 2);
        all.extend(new.settle(&mut broker).iter().map(|it| it.1));
        all.sort();
        assert_eq!(all, [0, 1, 2, 3]);
        is_listed(&mut broker, "consumer Stable");
        assert_eq!(old.beat(&mut broker), ErrorCode::None);
        new.leave(&mut broker);
        is_listed(&mut broker, "classic PreparingRebalance");
        assert_eq!(old.beat(&mut broker), ErrorCode::RebalanceInProgress);
        assert_eq!((old.join(&mut broker), old.id), (vec![0, 1, 2, 3], id));
        is_listed(&mut broker, "classic Stable");
    }
}

#[test]
fn an_expression_follows_the_topics_that_come_and_go() {
    let mut broker = coordinator(&[]);
    let first = broker.create("log-a", 1, &[]);
    broker.create("no-log-a", 1, &[]);
    let mut member = Consumer::new("m", Some("log-.*"));
    assert_eq!(member.settle(&mut broker), [(first, 0)]);
    let second = broker.create("log-b", 1, &[]);
    let mut both = [(first, 0), (second, 0)];
    both.sort();
    assert_eq!(member.settle(&mut broker), both);
    let epoch = member.request.member_epoch;
    broker.restart();
    assert_eq!(member.settle(&mut broker), both);
    assert_eq!(member.request.member_epoch, epoch, "a load is no rebalance");
    broker.remove("log-a");
    assert_eq!(member.settle(&mut broker), [(second, 0)]);
    let error = Consumer::new("other", Some("log-(")).beat(&mut broker);
    assert_eq!(error, ErrorCode::InvalidRegularExpression);
}

#[test]
fn a_session_lasts_as_long_as_the_config_of_its_group_says() {
    let mut broker = coordinator(&[]);
    set(
        &mut broker,
        (RESOURCE_GROUP, "g"),
        "consumer.session.timeout.ms",
        "55000",
    );
    let mut member = Consumer::new("m", None);
    member.settle(&mut broker);
    broker.pass(54_000);
    assert_eq!(listed(&mut broker), "consumer Stable");
    broker.pass(2_000);
    assert_eq!(member.beat(&mut broker), ErrorCode::UnknownMemberId);
}

#[test]
fn an_expression_with_dozens_of_capturing_brackets_is_invalid() {
    let mut broker = coordinator(&[]);
    for (brackets, error) in [
        (30, ErrorCode::None),
        (33, ErrorCode::InvalidRegularExpression),
    ] {
        let regex = "()".repeat(brackets) + "t";
        assert_eq!(Consumer::new("m", Some(&regex)).beat(&mut broker), error);
    }
}

#[test]
fn a_member_that_says_all_of_itself_is_told_its_assignment_again() {
    let mut broker = coordinator(&[]);
    let mut member = Consumer::new("m", None);
    member.settle(&mut broker);
    let brief = ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: -1,
        topic_names: None,
        ..member.request.clone()
    };
    for (request, wanted) in [
        (brief, None),
        (member.request.clone(), member.request.owned),
    ] {
        let told = ask!(broker, ConsumerGroupHeartbeat, request);
        assert_eq!(
            (told.error, told.assignment.map(|it| it.topics)),
            (ErrorCode::None, wanted)
        );
    }
}

#[test]
fn a_member_that_gives_up_nothing_is_removed_in_its_time_also_after_a_restart() {
    assert_finds(Bug::NoRevokeTimeoutAfterLoad, || {
        let mut broker = coordinator(&[]);
        let mut slow = Consumer::new("slow", None);
        let mut other = Consumer::new("other", None);
        slow.request.rebalance_timeout_ms = 5_000;
        assert_eq!(slow.settle(&mut broker).len(), 4);
        assert_eq!(other.settle(&mut broker), []);
        let told = ask!(broker, ConsumerGroupHeartbeat, slow.request.clone());
        assert_eq!(
            told.assignment.map(|it| it.topics[0].partitions.len()),
            Some(2)
        );
        broker.restart();
        assert_eq!(other.settle(&mut broker), []);
        broker.pass(3_000);
        assert_eq!(other.settle(&mut broker).len(), 4);
        assert_eq!(slow.beat(&mut broker), ErrorCode::UnknownMemberId);
    });
}

#[test]
fn an_older_epoch_commits_only_partitions_that_the_member_had_then() {
    let mut broker = coordinator(&[]);
    let mut member = Consumer::new("m", Some("[tu]"));
    member.settle(&mut broker);
    let epoch = member.request.member_epoch;
    broker.create("u", 1, &[]);
    assert_eq!(member.settle(&mut broker).len(), 5);
    for (topic, epoch, error) in [
        ("t", epoch, ErrorCode::None),
        ("u", epoch, ErrorCode::StaleMemberEpoch),
        ("u", member.request.member_epoch, ErrorCode::None),
    ] {
        let request = OffsetCommitRequest {
            epoch,
            member_id: "m".into(),
            knows_epochs: true,
            ..commit_of(topic, None)
        };
        let told = ask!(broker, OffsetCommit, request);
        assert_eq!(told.topics[0].partitions[0].error, error, "{topic}");
    }
}

#[test]
fn a_heartbeat_that_names_no_partitions_gives_up_none() {
    let mut broker = coordinator(&[]);
    let mut first = Consumer::new("first", None);
    let mut second = Consumer::new("second", None);
    assert_eq!(first.settle(&mut broker).len(), 4);
    assert_eq!(second.settle(&mut broker), []);
    // The first heartbeat tells the member what to revoke. It sends the second while it is still revoking.
    for _ in 0..2 {
        let request = ConsumerGroupHeartbeatRequest {
            owned: None,
            ..first.request.clone()
        };
        let told = ask!(broker, ConsumerGroupHeartbeat, request);
        assert_eq!(told.error, ErrorCode::None);
        assert_eq!(second.settle(&mut broker), []);
    }
    assert_eq!(first.settle(&mut broker).len(), 2);
    assert_eq!(second.settle(&mut broker).len(), 2);
}

#[test]
fn a_member_that_has_given_up_partitions_in_time_stays() {
    let mut broker = coordinator(&[]);
    let mut first = Consumer::new("first", None);
    let mut second = Consumer::new("second", None);
    first.request.rebalance_timeout_ms = 5_000;
    assert_eq!(first.settle(&mut broker).len(), 4);
    assert_eq!(second.settle(&mut broker), []);
    assert_eq!(first.settle(&mut broker).len(), 2);
    broker.pass(6_000);
    assert_eq!(first.beat(&mut broker), ErrorCode::None);
}

#[test]
fn a_static_member_keeps_its_instance_id_when_its_group_becomes_a_classic_one_again() {
    let mut broker = coordinator(&[]);
    let mut old = Classic::of_instance("i");
    let mut new = Consumer::new("new", None);
    old.join(&mut broker);
    new.settle(&mut broker);
    new.leave(&mut broker);
    assert_eq!(old.beat(&mut broker), ErrorCode::RebalanceInProgress);
    assert_eq!(old.join(&mut broker), [0, 1, 2, 3]);
}

#[test]
fn a_classic_member_is_told_to_join_again_once_what_it_waits_for_is_given_up() {
    let mut broker = coordinator(&[]);
    let mut old = Classic::default();
    let mut new = Consumer::new("new", None);
    assert_eq!(new.settle(&mut broker).len(), 4);
    assert_eq!(old.join(&mut broker), [0; 0]);
    assert_eq!(old.beat(&mut broker), ErrorCode::None);
    assert_eq!(new.settle(&mut broker).len(), 2);
    assert_eq!(old.beat(&mut broker), ErrorCode::RebalanceInProgress);
    assert_eq!(old.join(&mut broker).len(), 2);
}
