//! The supervisor's requests that change the members of the application's groups.

use std::collections::BTreeSet;
use std::thread;

use seedlog_client::error::{ClientError, check_response, with_retries};
use seedlog_client::routing::Client;
use seedlog_client::{groups, queues, response};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::group::embedded::{self, CONSUMER, Subscription};
use seedlog_core::message;

use crate::error::ChaosError;
use crate::scratch;

/// The assignors that need no data from a member. Another one, such as that of Streams, may fail without it.
const ASSIGNORS: [&str; 5] = [
    "range",
    "roundrobin",
    "sticky",
    "cooperative-sticky",
    "RoundRobinAssigner",
];
/// The session of a member that the supervisor has added. It ends that member if the supervisor cannot.
const SESSION_MS: i32 = 10_000;

/// A member of a group.
#[derive(Clone, Debug)]
pub struct Member {
    pub group: String,
    pub id: String,
    pub client: String,
    protocol: &'static str,
    /// The topics of which its group's members have partitions.
    topics: Vec<String>,
}

impl Member {
    pub fn is_classic(&self) -> bool {
        self.protocol == "classic"
    }
}

/// The members of these groups. Those of one group are in the order of their ids.
pub fn members(client: &mut Client, groups: &[String]) -> Result<Vec<Member>, ClientError> {
    let mut all = Vec::new();
    for group in groups {
        client.find_coordinator(group)?;
        let Some(mut described) = groups::describe_one(client, group, false)? else {
            continue;
        };
        described.members.sort_by(|a, b| a.id.cmp(&b.id));
        let owned = described.members.iter().flat_map(|it| &it.owned);
        let topics = Vec::from_iter(BTreeSet::from_iter(owned.map(|it| it.topic.clone())));
        all.extend(described.members.into_iter().map(|it| Member {
            group: group.clone(),
            id: it.id,
            client: it.client,
            protocol: described.protocol,
            topics: topics.clone(),
        }));
    }
    Ok(all)
}

/// Leaves the group in a member's name. To the member, that looks like the end of its session.
pub fn evict(client: &mut Client, member: &Member) -> Result<(), ClientError> {
    let (group_id, member_id) = (member.group.clone(), member.id.clone());
    client.find_coordinator(&group_id)?;
    let request = if member.is_classic() {
        let members = vec![LeavingMember {
            member_id,
            group_instance_id: None,
        }];
        Request::LeaveGroup(LeaveGroupRequest {
            group_id,
            members,
            ..Default::default()
        })
    } else if member.protocol == queues::SHARE {
        Request::ShareGroupHeartbeat(message!(ShareGroupHeartbeatRequest {
            group_id,
            member_id,
            member_epoch: LEAVES,
        }))
    } else {
        Request::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest {
            group_id,
            member_id,
            member_epoch: LEAVES,
            ..Default::default()
        })
    };
    let subject = format!("member {} of group {}", member.id, member.group);
    with_retries(|| check_response(&client.call_with_reconnect(&request)?, &subject))
}

/// Adds a member that subscribes to the topics of this one's group, and does nothing else. Returns the new member, with
/// the client id of the other.
pub fn join_beside(client: &mut Client, other: &Member) -> Result<Member, ChaosError> {
    let group = &other.group;
    if other.protocol == queues::SHARE || other.topics.is_empty() {
        let why = format!("no member of group {group} has a partition to give up");
        return Err(ChaosError::Failed(why));
    }
    client.find_coordinator(group)?;
    let id = if other.is_classic() {
        join_classic(client, other)?
    } else {
        let id = scratch::token()?;
        let request = Request::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest {
            group_id: group.clone(),
            member_id: id.clone(),
            rebalance_timeout_ms: SESSION_MS,
            topic_names: Some(other.topics.clone()),
            owned: Some(Vec::new()),
            names_itself: true,
            ..Default::default()
        });
        let subject = format!("group {group}");
        with_retries(|| check_response(&client.call_with_reconnect(&request)?, &subject))?;
        id
    };
    Ok(Member {
        id,
        ..other.clone()
    })
}

/// Returns the new member's id.
fn join_classic(client: &mut Client, other: &Member) -> Result<String, ChaosError> {
    let subscription = Subscription {
        topics: other.topics.clone(),
        ..Default::default()
    };
    let protocols = ASSIGNORS.map(|name| Protocol {
        name: name.into(),
        // librdkafka's cooperative assignor crashes on an older version.
        metadata: embedded::write(&subscription, 3),
    });
    let mut request = JoinGroupRequest {
        group_id: other.group.clone(),
        session_timeout_ms: SESSION_MS,
        rebalance_timeout_ms: SESSION_MS,
        protocol_type: CONSUMER.into(),
        protocols: protocols.into(),
        takes_member_id: true,
        ..Default::default()
    };
    let response = client.call_with_reconnect(&Request::JoinGroup(request.clone()))?;
    let response = response!(JoinGroup, response);
    if response.error != ErrorCode::MemberIdRequired {
        let (group, error) = (&other.group, response.error.name());
        return Err(ChaosError::Failed(format!(
            "group {group} takes no member with Kafka's usual assignors: {error}"
        )));
    }
    request.member_id.clone_from(&response.member_id);
    let mut own = Client::connect_quickly(&client.brokers()?.join(","), client.security())?;
    own.find_coordinator(&other.group)?;
    // The response waits for the other members, and at the latest for this one's leave.
    thread::spawn(move || own.call(&Request::JoinGroup(request)).map(drop));
    Ok(response.member_id)
}
