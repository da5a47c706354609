//! The superuser who secures the cluster, and then keeps changing the tenants' ACLs, passwords and quotas.

use seedlog_core::api::AclOperation::*;
use seedlog_core::api::AclResourceType::{Cluster, Group, Topic};
use seedlog_core::api::table::ApiRequest;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::sasl::ScramHash;

use super::context::{Context, Outgoing, Routes, Script};
use super::probes::{new_topic, probe, set_configs};
use crate::choices::Choices;
use crate::cluster::history::Phase;
use crate::cluster::history::tenancy::*;
use crate::cluster::report::findings::Violation;

/// The approximate limit on random ACLs. The more there are, the likelier the admin deletes one.
const ACLS_MAX: usize = 14;
const PREFIXES: [&str; 6] = [
    "acl-",
    "acl-",
    "acl-eu-",
    "acl-eu-pay-",
    "acl-us-",
    "acl-us-ads-",
];

#[derive(Clone, Default)]
pub struct SecurityAdmin {
    /// The number of acknowledged set-up steps.
    steps_done: usize,
    /// The random ACLs that the admin has created and not deleted.
    acls: Vec<AclBinding>,
    /// The last request, which is repeated until it is acknowledged.
    unacknowledged: Option<Request>,
    is_logging: bool,
    wakes_us: u64,
}

fn set_mode(mode: &str) -> Request {
    let super_users = format!("User:{}", ROOT.user());
    let configs = [("authorizer.mode", mode), ("super.users", &super_users)];
    set_configs(RESOURCE_BROKER, "", &configs)
}

fn set_password(user: &'static str, cx: &mut Context) -> Request {
    let salt = format!("{user}-{}", cx.draw.below(2));
    let tenancy = &mut cx.history.tenancy;
    let upsertions = ScramHash::ALL.map(|hash| {
        let salted = tenancy.salted_password(hash, salt.as_bytes());
        CredentialUpsertion {
            name: user.into(),
            mechanism: hash.code(),
            iterations: ITERATIONS,
            salt: salt.clone().into(),
            salted_password: salted.expose().to_vec().into(),
        }
    });
    tenancy.salts.insert(user, salt);
    Request::AlterUserScramCredentials(AlterUserScramCredentialsRequest {
        upsertions: upsertions.into(),
        ..Default::default()
    })
}

fn delete_user(user: &str) -> Request {
    let deletions = ScramHash::ALL.map(|it| CredentialDeletion {
        name: user.into(),
        mechanism: it.code(),
    });
    Request::AlterUserScramCredentials(AlterUserScramCredentialsRequest {
        deletions: deletions.into(),
        ..Default::default()
    })
}

/// Returns a random change of quotas. No entity matches the superuser, whose clients expect no throttling.
fn change_quota(draw: &mut Choices) -> Request {
    let part = |kind: &str, name: Option<&str>| QuotaEntity {
        entity_type: kind.into(),
        entity_name: name.map(String::from),
    };
    let user = part(ENTITY_USER, Some(draw.pick(&USERS)));
    let client = part(ENTITY_CLIENT_ID, Some(draw.pick(&CLIENT_IDS)));
    let entity = match draw.below(6) {
        0 => vec![user, client],
        1 => vec![user, part(ENTITY_CLIENT_ID, None)],
        2 => vec![part(ENTITY_USER, None), client],
        3 => vec![client],
        _ => vec![user],
    };
    let ops = ["producer_byte_rate", "consumer_byte_rate"].map(|key| QuotaChange {
        key: key.into(),
        value: f64::from(draw.pick(&[1_500, 3_000, 6_000])).to_bits(),
        remove: draw.chance(1, 3),
    });
    Request::AlterClientQuotas(AlterClientQuotasRequest {
        entries: vec![QuotaChanges {
            entity,
            ops: ops.into(),
        }],
        validate_only: false,
    })
}

/// Returns an ACL for all users, hosts and operations. A name that ends in a hyphen is a prefix.
fn acl(resource: AclResourceType, name: &str, permission: AclPermission) -> AclBinding {
    let pattern = if name.ends_with('-') {
        AclPatternType::Prefixed
    } else {
        AclPatternType::Literal
    };
    AclBinding {
        resource_type: resource.code(),
        resource_name: name.into(),
        pattern_type: pattern.code(),
        principal: "User:*".into(),
        host: "*".into(),
        operation: All.code(),
        permission_type: permission.code(),
    }
}

fn draw_acl(draw: &mut Choices) -> AclBinding {
    let resource = draw.pick(&[
        Topic,
        Topic,
        Topic,
        Topic,
        Group,
        Group,
        AclResourceType::TransactionalId,
        AclResourceType::TransactionalId,
        Cluster,
    ]);
    let name = match (resource, draw.below(8)) {
        (Cluster, _) => CLUSTER_RESOURCE,
        (_, 0) => "*",
        (Topic, 1 | 2) => draw.pick(&TOPICS),
        (Group, 1 | 2) => draw.pick(&GROUPS),
        (_, 1 | 2) => draw.pick(&TRANSACTIONAL_IDS),
        _ => draw.pick(&PREFIXES),
    };
    let operation = match (resource, draw.chance(1, 2)) {
        (_, true) => All,
        (Topic, _) => draw.pick(&[
            Read,
            Read,
            Write,
            Write,
            Create,
            Delete,
            Alter,
            Describe,
            DescribeConfigs,
            AlterConfigs,
        ]),
        (Group, _) => draw.pick(&[Read, Delete, Describe]),
        (AclResourceType::TransactionalId, _) => draw.pick(&[Write, Describe]),
        _ => draw.pick(&[
            Create,
            Delete,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
        ]),
    };
    let permission = if draw.chance(1, 5) {
        AclPermission::Deny
    } else {
        AclPermission::Allow
    };
    AclBinding {
        principal: format!("User:{}", draw.pick(&[USERS[0], USERS[1], "*", "*"])),
        host: draw
            .pick(&["*", "*", "*", "*", "10.0.0.1", "10.0.1.0/24"])
            .into(),
        operation: operation.code(),
        ..acl(resource, name, permission)
    }
}

fn delete_acl(acl: AclBinding) -> Request {
    let filters = vec![AclFilter {
        resource_type: acl.resource_type,
        resource_name: Some(acl.resource_name),
        pattern_type: acl.pattern_type,
        principal: Some(acl.principal),
        host: Some(acl.host),
        operation: acl.operation,
        permission_type: acl.permission_type,
    }];
    Request::DeleteAcls(DeleteAclsRequest { filters })
}

/// Sometimes commits an offset of [`HIDDEN`] in a tenants' group, so that a list of its offsets has a name to leak.
fn commit_hidden_offset(cx: &mut Context) -> Option<Outgoing> {
    let is_due = cx.history.tenancy.is_set_up && cx.history.phase == Phase::Chaos;
    if !is_due || !cx.draw.chance(1, 8) {
        return None;
    }
    let id = cx.offsets_partition_of(GROUPS[0]);
    let leader = cx.history.metadata.partitions.get(&id)?.leader;
    let commit = probe(OffsetCommitRequest::API.key, HIDDEN, GROUPS[0], cx)?;
    (leader.0 >= 0).then_some((leader, commit))
}

impl SecurityAdmin {
    /// Returns the next set-up request. The steps follow the guide for securing a running cluster.
    fn set_up(&mut self, cx: &mut Context) -> Option<Request> {
        Some(match self.steps_done {
            0 => set_mode("log"),
            step @ (1 | 2) => set_password(USERS[step - 1], cx),
            3 => {
                let has_broad = cx.draw.chance(1, 2);
                self.acls = Vec::from_iter((0..ACLS_MAX / 2).map(|_| draw_acl(&mut cx.draw)));
                // A request that needs rights on several resources would seldom have them all by chance.
                let broad = [Topic, Group, AclResourceType::TransactionalId].map(|it| AclBinding {
                    principal: format!("User:{}", USERS[0]),
                    ..acl(it, "acl-", AclPermission::Allow)
                });
                self.acls.extend(broad.into_iter().filter(|_| has_broad));
                let mut creations = self.acls.clone();
                // No random ACL has this prefix, so this one is never deleted.
                creations.push(acl(Topic, "acl-hidden-", AclPermission::Deny));
                Request::CreateAcls(CreateAclsRequest { creations })
            }
            4 => set_mode("enforce"),
            step => new_topic(TOPICS.get(step - 5)?, false),
        })
    }

    fn change(&mut self, cx: &mut Context) -> Request {
        let user = cx.draw.pick(&USERS);
        let draw = &mut cx.draw;
        let is_deleted = !cx.history.tenancy.salts.contains_key(user);
        match draw.below(100) {
            _ if self.is_logging => {
                self.is_logging = false;
                set_mode("enforce")
            }
            0 => {
                self.is_logging = true;
                set_mode("log")
            }
            1..=3 => {
                cx.history.tenancy.salts.remove(user);
                delete_user(user)
            }
            choice if is_deleted || choice < 8 => set_password(user, cx),
            8..=19 => change_quota(draw),
            20..=24 => Request::DescribeAcls(DescribeAclsRequest::default()),
            _ if draw.below(ACLS_MAX as u64) + 3 < self.acls.len() as u64 => {
                let index = draw.below(self.acls.len() as u64) as usize;
                delete_acl(self.acls.swap_remove(index))
            }
            _ => {
                let creations = vec![draw_acl(draw)];
                self.acls.extend(creations.clone());
                Request::CreateAcls(CreateAclsRequest { creations })
            }
        }
    }
}

impl Script for SecurityAdmin {
    fn next_request(&mut self, _: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if self.unacknowledged.is_none() {
            if let Some(commit) = commit_hidden_offset(cx) {
                return Some(commit);
            }
            let step = self.set_up(cx);
            cx.history.tenancy.is_set_up = step.is_none();
            let has_faults = matches!(cx.history.phase, Phase::Chaos | Phase::Minority);
            self.unacknowledged = step.or_else(|| has_faults.then(|| self.change(cx)));
        }
        let request = self.unacknowledged.clone()?;
        Some((cx.any_node(), request))
    }

    fn peer(&self) -> Option<Peer> {
        Some(ROOT)
    }

    fn on_no_response(&mut self, cx: &mut Context) {
        self.wakes_us = cx.findings.now_us + cx.draw.below(50_000);
    }

    fn wakes_us(&self) -> Option<u64> {
        Some(self.wakes_us)
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let mut errors = Vec::new();
        response.for_each_error(|it| errors.push(it));
        // An earlier attempt may have taken effect.
        errors.retain(|it| {
            ![ErrorCode::TopicAlreadyExists, ErrorCode::ResourceNotFound].contains(it)
        });
        let refusals = match response {
            // The broker may not know the new `authorizer.mode` yet.
            Response::DescribeAcls(_) => &[ErrorCode::SecurityDisabled][..],
            _ => &[],
        };
        for error in &errors {
            cx.allows(*error, refusals)?;
        }
        let is_set_up = cx.history.tenancy.is_set_up;
        let pause_us = if is_set_up { 200_000 } else { 5_000 };
        self.wakes_us = cx.findings.now_us + cx.draw.below(pause_us);
        if errors.is_empty() {
            self.unacknowledged = None;
            self.steps_done += usize::from(!is_set_up);
            cx.findings.count("security-changed");
        }
        Ok(true)
    }

    fn is_done(&self, _: Phase) -> bool {
        self.unacknowledged.is_none() && self.steps_done == 5 + TOPICS.len()
    }
}
