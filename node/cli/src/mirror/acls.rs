//! Makes the ACLs of some principals equal to the source's.

use std::collections::BTreeSet;

use seedlog_client::access::{acl_row, acls, create_acls, delete_acls};
use seedlog_client::error::ClientError;
use seedlog_core::api::{AclBinding, AclFilter, AclOperation, AclPermission, AclResourceType};

use super::cluster::Cluster;
use crate::topic::names::fits;

fn exactly(acl: AclBinding) -> AclFilter {
    AclFilter {
        resource_type: acl.resource_type,
        resource_name: Some(acl.resource_name),
        pattern_type: acl.pattern_type,
        principal: Some(acl.principal),
        host: Some(acl.host),
        operation: acl.operation,
        permission_type: acl.permission_type,
    }
}

pub struct AclChange {
    is_creation: bool,
    acl: AclBinding,
}

impl AclChange {
    pub fn in_words(&self) -> String {
        let verb = if self.is_creation { "add" } else { "delete" };
        format!("{verb} {}", acl_row(&self.acl).join(" "))
    }

    pub fn as_done(&self) -> String {
        let verb = if self.is_creation { "added" } else { "deleted" };
        format!("{verb} {}", acl_row(&self.acl).join(" "))
    }

    /// Whether the change takes a right away.
    pub fn restricts(&self) -> bool {
        self.is_creation == (self.acl.permission_type == AclPermission::Deny.code())
    }

    pub fn apply(&self, target: &mut Cluster) -> Result<(), ClientError> {
        if self.is_creation {
            let results = target.with(|it| create_acls(it, std::slice::from_ref(&self.acl)))?;
            return results.into_iter().collect();
        }
        let results = target.with(|it| delete_acls(it, vec![exactly(self.acl.clone())]))?;
        results.into_iter().try_for_each(|it| it.map(drop))
    }
}

/// Returns the changes, with those first that take rights away. Nobody thus gets a right that neither side gives.
///
/// ACLs on the cluster stay as they are: with CLUSTER_ACTION, a principal could write to mirror topics. So do all ACLs
/// of the principals that have this right, or the mirror would lock itself out.
pub fn changes(
    source: &mut Cluster,
    target: &mut Cluster,
    principals: &[String],
) -> Result<Vec<AclChange>, ClientError> {
    if principals.is_empty() {
        return Ok(Vec::new());
    }
    let (theirs, ours) = (source.with(acls)?, target.with(acls)?);
    let is_on_cluster = |it: &AclBinding| it.resource_type == AclResourceType::Cluster.code();
    let operations = [AclOperation::ClusterAction, AclOperation::All].map(AclOperation::code);
    let mirrors = ours.iter().filter(|it| {
        is_on_cluster(it)
            && it.permission_type == AclPermission::Allow.code()
            && operations.contains(&it.operation)
    });
    let mirrors = BTreeSet::from_iter(mirrors.map(|it| &it.principal));
    let is_copied = |it: &AclBinding| {
        let is_selected = principals
            .iter()
            .any(|pattern| fits(pattern, &it.principal));
        is_selected && !is_on_cluster(it) && !mirrors.contains(&it.principal)
    };
    let mut changes = Vec::new();
    for (is_creation, from, other) in [(true, &theirs, &ours), (false, &ours, &theirs)] {
        let missing = from
            .iter()
            .filter(|it| is_copied(it) && other.binary_search(it).is_err());
        changes.extend(missing.cloned().map(|acl| AclChange { is_creation, acl }));
    }
    changes.sort_by_key(|it| !it.restricts());
    Ok(changes)
}
