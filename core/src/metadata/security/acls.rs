//! Creates, deletes and describes ACLs (Kafka's `AclControlManager.java`).

use std::collections::{BTreeMap, BTreeSet};

use crate::api::*;
use crate::error_code::ErrorCode;
use crate::image::acls::{Hosts, acl_bytes};
use crate::image::quote::Quote;
use crate::image::{Record, Security};
use crate::metadata::space::{Budget, Refusal, invalid_request, split};

/// The most ACLs that one request creates or deletes, as in Kafka.
const CHANGED_MAX: usize = 10_000;
/// The most bytes of the ACLs that one deletion matches. Its response lists them, and must fit a peer's frame.
const MATCHED_BYTES_MAX: u64 = 2 << 20;
/// The most comparisons of a filter with an ACL in one deletion, because the same thread must respond to heartbeats.
const COMPARISONS_MAX: usize = 20_000_000;
/// The most bytes of an ACL's principal, and of its resource's name.
const TEXT_MAX: usize = 2_048;

fn validate(acl: &AclBinding) -> Result<(), Refusal> {
    let resource = AclResourceType::from_code(acl.resource_type);
    let is_known = resource.is_some()
        && AclPatternType::from_code(acl.pattern_type).is_some()
        && AclOperation::from_code(acl.operation).is_some()
        && AclPermission::from_code(acl.permission_type).is_some();
    let why = if !is_known {
        "an ACL needs a specific resource type, pattern type, operation and permission".into()
    } else if acl.resource_name.is_empty() {
        "the resource's name is empty".into()
    } else if resource == Some(AclResourceType::Cluster) && acl.resource_name != CLUSTER_RESOURCE {
        format!("the cluster's name in an ACL is {CLUSTER_RESOURCE}")
    } else if acl.resource_name.len().max(acl.principal.len()) > TEXT_MAX {
        format!("a principal or a resource's name has at most {TEXT_MAX} bytes")
    } else if !acl.principal.contains(':') {
        format!(
            "principal '{}' has no type: write User:NAME",
            Quote(&acl.principal)
        )
    } else if acl.host.len() > TEXT_MAX || Hosts::parse(&acl.host).is_none() {
        format!(
            "host '{}' is not an IP address, a CIDR range or *",
            Quote(&acl.host)
        )
    } else {
        return Ok(());
    };
    Err(invalid_request(why))
}

fn validate_filter(filter: &AclFilter) -> Result<(), Refusal> {
    if !filter.is_valid() {
        return Err(invalid_request("the filter has an unknown code"));
    }
    Ok(())
}

fn too_many() -> Refusal {
    let why = format!(
        "a request may change {CHANGED_MAX} ACLs, or fewer if they are long or its filters many"
    );
    (ErrorCode::PolicyViolation, why)
}

pub fn create(
    budget: &mut Budget,
    security: &Security,
    request: &CreateAclsRequest,
    records: &mut Vec<Record>,
) -> Result<CreateAclsResponse, Refusal> {
    if request.creations.len() > CHANGED_MAX {
        return Err(too_many());
    }
    let mut created = BTreeSet::new();
    let results = request.creations.iter().map(|acl| {
        let (error, error_message) = split(validate(acl).and_then(|()| {
            if !security.acls().contains(acl) && !created.contains(acl) {
                budget.change(0, acl_bytes(acl))?;
                created.insert(acl);
            }
            Ok(())
        }));
        AclCreated {
            error,
            error_message,
        }
    });
    let results = results.collect();
    records.extend(created.into_iter().cloned().map(Record::Acl));
    Ok(CreateAclsResponse { results })
}

pub fn delete(
    budget: &mut Budget,
    security: &Security,
    request: &DeleteAclsRequest,
    records: &mut Vec<Record>,
) -> Result<DeleteAclsResponse, Refusal> {
    let mut deleted = BTreeSet::new();
    let mut results = Vec::new();
    let mut comparisons = 0;
    let mut bytes = 0;
    for filter in &request.filters {
        let (error, error_message) = split(validate_filter(filter));
        let mut matching = Vec::new();
        let candidates = security.acls().candidates(filter);
        for acl in candidates.take_while(|_| error == ErrorCode::None) {
            comparisons += 1;
            if filter.matches(acl) {
                bytes += acl_bytes(acl);
                deleted.insert(acl);
                matching.push(AclDeleted {
                    acl: acl.clone(),
                    ..AclDeleted::default()
                });
            }
            if comparisons > COMPARISONS_MAX
                || bytes > MATCHED_BYTES_MAX
                || deleted.len() > CHANGED_MAX
            {
                return Err(too_many());
            }
        }
        results.push(AclsDeleted {
            error,
            error_message,
            matching,
        });
    }
    budget.append(deleted.iter().copied().map(acl_bytes).sum())?;
    records.extend(deleted.into_iter().cloned().map(Record::RemoveAcl));
    Ok(DeleteAclsResponse { results })
}

pub fn describe(security: &Security, filter: &AclFilter) -> Result<DescribeAclsResponse, Refusal> {
    validate_filter(filter)?;
    let mut resources = BTreeMap::<_, Vec<Acl>>::new();
    for it in security.acls_of(filter) {
        let resource = (it.resource_type, &it.resource_name, it.pattern_type);
        resources.entry(resource).or_default().push(Acl {
            principal: it.principal.clone(),
            host: it.host.clone(),
            operation: it.operation,
            permission_type: it.permission_type,
        });
    }
    let resources =
        resources.into_iter().map(
            |((resource_type, name, pattern_type), acls)| GuardedResource {
                resource_type,
                resource_name: name.clone(),
                pattern_type,
                acls,
            },
        );
    Ok(DescribeAclsResponse {
        resources: resources.collect(),
        ..DescribeAclsResponse::default()
    })
}
