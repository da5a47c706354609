//! The users, ACLs and quotas at each metadata offset, as flat lists.
//!
//! The model replays the committed records itself and matches naively. It shares no code with the broker's authorizer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use seedlog_core::api::AclOperation::{self, *};
use seedlog_core::api::{AclBinding, AclPatternType, AclPermission, AclResourceType};
use seedlog_core::api::{ENTITY_CLIENT_ID, ENTITY_USER};
use seedlog_core::ids::Uuid;
use seedlog_core::image::{AuthorizerMode, QuotaRecord, Record, decode_records};

use crate::cluster::check::commits::Commits;
use crate::cluster::history::records_in;
use crate::cluster::history::tenancy::{Peer, TAG, is_tenant_topic};
use crate::cluster::report::findings::Verdict;

/// A range of metadata offsets. The broker was at one of them when it decided a request.
pub type Offsets = RangeInclusive<i64>;

/// An operation on a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Right {
    On(AclOperation, AclResourceType, String),
    /// WRITE on some topic, which need not exist.
    WriteAnyTopic,
}

/// A quota for produce or fetch: the clients that share it, and its rate in bytes per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Quota {
    pub is_for_produce: bool,
    pub user: Option<&'static str>,
    pub client_id: Option<&'static str>,
    pub rate: u64,
}

/// The authorizer's mode, the ACLs, the users and the quotas at one metadata offset.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Policy {
    pub mode: AuthorizerMode,
    super_users: Vec<String>,
    pub acls: Vec<AclBinding>,
    /// The salt of each user's password.
    pub users: BTreeMap<String, Bytes>,
    quotas: Vec<QuotaRecord>,
}

fn host_matches(host: &str, address: [u8; 4]) -> bool {
    let (network, bits) = host.split_once('/').unwrap_or((host, "32"));
    match (network.parse::<Ipv4Addr>(), bits.parse::<u32>()) {
        (Ok(network), Ok(bits)) => {
            (network.to_bits() ^ u32::from_be_bytes(address)).leading_zeros() >= bits
        }
        _ => host == "*",
    }
}

fn is_prefixed(acl: &AclBinding) -> bool {
    acl.pattern_type == AclPatternType::Prefixed.code()
}

impl Policy {
    /// Whether the ACLs grant this right. The mode is ignored, except that `off` grants every right.
    pub fn gives(&self, peer: &Peer, right: &Right) -> bool {
        let principal = format!("User:{}", peer.user());
        if self.mode == AuthorizerMode::Off || self.super_users.contains(&principal) {
            return true;
        }
        let Right::On(operation, resource, name) = right else {
            // Each ACL gives one name to try: its own, or one that only its prefix or wildcard matches.
            return self.acls.iter().any(|acl| {
                let is_open = is_prefixed(acl) || acl.resource_name == "*";
                let name = acl.resource_name.clone() + if is_open { "~" } else { "" };
                self.gives(peer, &Right::On(Write, AclResourceType::Topic, name))
            });
        };
        let has = |permission: AclPermission, operations: &[AclOperation]| {
            self.acls.iter().any(|acl| {
                let names_it = if is_prefixed(acl) {
                    name.starts_with(&acl.resource_name)
                } else {
                    acl.resource_name == *name || acl.resource_name == "*"
                };
                names_it
                    && acl.resource_type == resource.code()
                    && (acl.principal == principal || acl.principal == "User:*")
                    && host_matches(&acl.host, peer.address)
                    && acl.permission_type == permission.code()
                    && operations.iter().any(|it| it.code() == acl.operation)
            })
        };
        let is_allowed = has(AclPermission::Allow, &[All, *operation])
            || (*operation == Describe && has(AclPermission::Allow, &[Read, Write, Delete, Alter]))
            || (*operation == DescribeConfigs && has(AclPermission::Allow, &[AlterConfigs]));
        is_allowed && !has(AclPermission::Deny, &[All, *operation])
    }

    /// Whether a request that needs this right may run.
    pub fn permits(&self, peer: &Peer, right: &Right) -> bool {
        self.mode != AuthorizerMode::Enforce || self.gives(peer, right)
    }

    /// Returns the quota of the most specific entity that has one for this direction.
    pub fn quota(&self, peer: &Peer, is_for_produce: bool) -> Option<Quota> {
        // A named part of an entity takes precedence over a default part, and a default part over an absent one.
        let rank = |record: &QuotaRecord, kind: &str, own: &str| {
            let part = record.entity.iter().find(|it| it.entity_type == kind);
            match part.map(|it| it.entity_name.as_deref()) {
                Some(Some(name)) => (name == own).then_some(0),
                Some(None) => Some(1),
                None => Some(2),
            }
        };
        let matching = self.quotas.iter().filter_map(|record| {
            let rate = [record.fetch_rate, record.produce_rate][usize::from(is_for_produce)];
            let user = rank(record, ENTITY_USER, peer.user())?;
            let client = rank(record, ENTITY_CLIENT_ID, peer.client_id)?;
            (rate > 0).then_some((user, client, rate))
        });
        matching.min().map(|(user, client, rate)| Quota {
            is_for_produce,
            user: (user < 2).then_some(peer.user()),
            client_id: (client < 2).then_some(peer.client_id),
            rate,
        })
    }

    /// Applies a record. Applying it again changes nothing, because a snapshot repeats the records that are in effect.
    fn apply(&mut self, record: Record) {
        match record {
            Record::Acl(acl) if !self.acls.contains(&acl) => self.acls.push(acl),
            Record::RemoveAcl(acl) => self.acls.retain(|it| *it != acl),
            Record::Credential(it) => drop(self.users.insert(it.user, it.credential.salt)),
            Record::RemoveCredential(it) => drop(self.users.remove(&it.user)),
            Record::Quota(new) => match self.quotas.iter_mut().find(|it| it.entity == new.entity) {
                Some(old) => *old = new,
                None => self.quotas.push(new),
            },
            Record::Authorizer(it) => {
                self.mode = AuthorizerMode::ALL[it.mode as usize];
                self.super_users = it.super_users;
            }
            _ => {}
        }
    }
}

/// Every policy that the cluster has had, and the topics and tags from the metadata log.
#[derive(Clone, Debug)]
pub struct Model {
    /// The offset up to which the log is replayed.
    end: i64,
    /// Each policy, by the first offset at which an image has it.
    policies: BTreeMap<i64, Arc<Policy>>,
    /// The name of every topic that has ever existed, and the first offset at which an image has it.
    pub topics: BTreeMap<Uuid, (String, i64)>,
    /// Every value that [`TAG`] has had in a topic of the tenants.
    pub tags: BTreeSet<String>,
}

impl Default for Model {
    fn default() -> Model {
        Model {
            end: 0,
            policies: BTreeMap::from([(i64::MIN, Arc::default())]),
            topics: BTreeMap::new(),
            tags: BTreeSet::new(),
        }
    }
}

impl Model {
    /// Returns the high watermark of the metadata log.
    pub fn end(&self) -> i64 {
        self.end
    }

    /// Replays the batches that were committed since the last call.
    pub fn catch_up(&mut self, log: &Commits) -> Verdict {
        for (_, (header, body)) in log.batches.range(self.end..log.end.max(self.end)) {
            let mut policy = self.at(self.end).clone();
            let values = records_in(header, body)?.into_iter();
            for record in values.filter_map(|it| decode_records(it.value?)).flatten() {
                if let Record::Topic(topic) = &record {
                    let created = (topic.name.clone(), header.next_offset());
                    self.topics.entry(topic.id).or_insert(created);
                    let tags = topic.configs.iter();
                    let tags = tags.filter(|it| it.key == TAG && is_tenant_topic(&topic.name));
                    self.tags.extend(tags.map(|it| it.value.clone()));
                }
                policy.apply(record);
            }
            if policy != *self.at(self.end) {
                self.policies.insert(header.next_offset(), Arc::new(policy));
            }
            self.end = header.next_offset();
        }
        Ok(())
    }

    pub fn at(&self, offset: i64) -> &Policy {
        let earlier = self.policies.range(..=offset).next_back();
        earlier.expect("the first policy precedes every offset").1
    }

    /// Returns the policies at these offsets.
    pub fn during(&self, offsets: &Offsets) -> impl Iterator<Item = &Policy> + use<'_> {
        let first = *offsets.start();
        let last = *offsets.end();
        let later = self.policies.range(first + 1..);
        let later = later.take_while(move |it| *it.0 <= last).map(|it| &**it.1);
        [self.at(first)].into_iter().chain(later)
    }

    /// Whether the policy at any of these offsets permits this right.
    pub fn ever_permits(&self, offsets: &Offsets, peer: &Peer, right: &Right) -> bool {
        self.during(offsets).any(|it| it.permits(peer, right))
    }

    /// Whether the policies at all these offsets permit this right.
    pub fn always_permits(&self, offsets: &Offsets, peer: &Peer, right: &Right) -> bool {
        self.during(offsets).all(|it| it.permits(peer, right))
    }
}
