//! Lists, creates and deletes ACLs, and says which ACL decides a user's right.

use std::net::IpAddr;

use hyper::StatusCode;
use seedlog_client::access::{
    acl_row, acls_in, authorizer_in, authorizer_request, check_principal, check_topic_pattern,
};
use seedlog_client::error::check_code;
use seedlog_client::response;
use seedlog_core::api::AclOperation::{Alter, Describe, DescribeConfigs};
use seedlog_core::api::*;
use seedlog_core::image::{AuthorizerMode, Image, Record};
use seedlog_core::principal::{Identity, Principal};
use serde::Deserialize;
use serde_json::{json, Value};

use super::requests::{self, change, url, ITEMS_MAX};
use crate::call::Call;
use crate::error::{needs_on_cluster, ApiError};
use crate::json::{List, Object};
use crate::reply::{self, Reply};
use crate::topics::cluster_id;

/// The names of an ACL's fields, in the order of [`acl_row`].
const FIELDS: [&str; 7] = [
    "permission",
    "principal",
    "operation",
    "resource_type",
    "pattern_type",
    "resource_name",
    "host",
];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewAcl {
    resource_type: String,
    resource_name: String,
    pattern_type: String,
    principal: String,
    host: String,
    operation: String,
    permission: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Batch {
    data: List<Object<NewAcl>, ITEMS_MAX>,
}

/// Finds the value of the enum `$type` that has the name `$text`. `$field` names it in an error.
macro_rules! named {
    ($type:ident, $field:expr, $text:expr) => {{
        let all = $type::VALUES.iter().copied();
        all.clone().find(|it| it.name() == $text).ok_or_else(|| {
            let names = Vec::from_iter(all.map($type::name)).join(", ");
            ApiError::invalid(format!("{} must be one of {names}", $field))
        })
    }};
}

impl NewAcl {
    fn into_binding(self) -> Result<AclBinding, ApiError> {
        let acl = AclBinding {
            resource_type: named!(AclResourceType, "resource_type", self.resource_type)?.code(),
            pattern_type: named!(AclPatternType, "pattern_type", self.pattern_type)?.code(),
            operation: named!(AclOperation, "operation", self.operation)?.code(),
            permission_type: named!(AclPermission, "permission", self.permission)?.code(),
            resource_name: self.resource_name,
            principal: self.principal,
            host: self.host,
        };
        check_principal(&acl.principal).map_err(ApiError::invalid)?;
        check_topic_pattern(&acl).map_err(|why| {
            ApiError::invalid(format!(
                "{why}; for all names that begin alike, choose the pattern PREFIXED, without a '*'"
            ))
        })?;
        Ok(acl)
    }
}

fn acl_json(call: &Call, acl: &AclBinding) -> Value {
    let fields = Vec::from_iter(FIELDS.into_iter().zip(acl_row(acl)));
    let query = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(&fields)
        .finish();
    let mut object = Value::from_iter(fields);
    object["kind"] = "KafkaAcl".into();
    object["metadata"] = json!({"self": url(call, &format!("acls?{query}"))});
    object["cluster_id"] = cluster_id(call).into();
    object
}

fn required(call: &Call, name: &str) -> Result<String, ApiError> {
    let value = call.parameter(name, "text")?;
    value.ok_or_else(|| ApiError::invalid(format!("the parameter {name} is missing")))
}

/// The filter in the query. A parameter that is absent matches everything.
fn filter(call: &Call) -> Result<AclFilter, ApiError> {
    let text = |name| call.parameter::<String>(name, "text");
    macro_rules! code {
        ($type:ident, $field:literal) => {
            match text($field)?.as_deref() {
                None | Some("ANY") => ACL_ANY,
                Some("MATCH") if $field == "pattern_type" => ACL_MATCH,
                Some(name) => named!($type, $field, name)?.code(),
            }
        };
    }
    Ok(AclFilter {
        resource_type: code!(AclResourceType, "resource_type"),
        pattern_type: code!(AclPatternType, "pattern_type"),
        operation: code!(AclOperation, "operation"),
        permission_type: code!(AclPermission, "permission"),
        resource_name: text("resource_name")?,
        principal: text("principal")?,
        host: text("host")?,
    })
}

async fn describe(call: &Call, filter: AclFilter) -> Result<Vec<AclBinding>, ApiError> {
    let response = call
        .client
        .call(Request::DescribeAcls(DescribeAclsRequest { filter }))
        .await?;
    let acls = acls_in(&response!(DescribeAcls, response)).map_err(ApiError::from);
    acls.map_err(needs_on_cluster(Describe))
}

pub async fn list(call: &Call) -> Result<Reply, ApiError> {
    let acls = describe(call, filter(call)?).await?;
    requests::list(
        call,
        "KafkaAclList",
        "acls",
        acls.iter().map(|it| acl_json(call, it)),
    )
}

async fn create(call: &Call, acls: impl Iterator<Item = NewAcl>) -> Result<Reply, ApiError> {
    let creations = acls.map(NewAcl::into_binding).collect::<Result<_, _>>()?;
    let created = change(
        call,
        Request::CreateAcls(CreateAclsRequest { creations }),
        "ACLs",
    )
    .await;
    created.map_err(needs_on_cluster(Alter))?;
    let mut reply = reply::no_content();
    *reply.status_mut() = StatusCode::CREATED;
    Ok(reply)
}

pub async fn create_one(call: &mut Call) -> Result<Reply, ApiError> {
    let acl = call.read_json().await?;
    create(call, [acl].into_iter()).await
}

pub async fn create_batch(call: &mut Call) -> Result<Reply, ApiError> {
    let Batch { data: List(acls) } = call.read_json().await?;
    create(call, acls.into_iter().map(|Object(it)| it)).await
}

pub async fn delete(call: &Call) -> Result<Reply, ApiError> {
    // A misspelt or forgotten parameter would widen the filter.
    call.check_parameters(&FIELDS)?;
    for name in ["resource_type", "pattern_type", "operation", "permission"] {
        required(call, name)?;
    }
    let request = Request::DeleteAcls(DeleteAclsRequest {
        filters: vec![filter(call)?],
    });
    let response = change(call, request, "ACLs")
        .await
        .map_err(needs_on_cluster(Alter))?;
    let mut deleted = Vec::new();
    for it in response!(DeleteAcls, response)
        .results
        .iter()
        .flat_map(|it| &it.matching)
    {
        check_code(it.error, "ACLs", it.error_message.as_deref())?;
        deleted.push(acl_json(call, &it.acl));
    }
    call.json(&json!({"data": deleted}))
}

fn identity_in_query(call: &Call) -> Result<Identity, ApiError> {
    let text = required(call, "principal")?;
    let principal = match text.strip_prefix("User:") {
        _ if text == Principal::ANONYMOUS.as_str() => Some(Principal::ANONYMOUS),
        name => name.and_then(Principal::user),
    };
    let address = call.parameter::<IpAddr>("host", "an IP address")?;
    Ok(Identity {
        principal: principal
            .ok_or_else(|| ApiError::invalid("principal must name one user, as in User:ann"))?,
        address: address.map(|it| it.to_canonical()),
    })
}

/// Has the core's authorizer judge the ACLs that the client may list.
pub async fn check(call: &Call) -> Result<Reply, ApiError> {
    let identity = identity_in_query(call)?;
    let operation = required(call, "operation")?;
    let operation = named!(AclOperation, "operation", operation)?;
    let resource = required(call, "resource_type")?;
    let resource = named!(AclResourceType, "resource_type", resource)?;
    let name = match resource {
        AclResourceType::Cluster => CLUSTER_RESOURCE.into(),
        _ => required(call, "resource_name")?,
    };
    let response = call
        .client
        .call(Request::DescribeConfigs(authorizer_request()))
        .await?;
    let authorizer = authorizer_in(response!(DescribeConfigs, response)).map_err(ApiError::from);
    let authorizer = authorizer.map_err(needs_on_cluster(DescribeConfigs))?;
    let verdict = |is_granted: bool, decided_by: &str, acl: Option<&AclBinding>| {
        call.json(&json!({
            "is_granted": is_granted,
            "is_enforced": authorizer.mode == AuthorizerMode::Enforce.name(),
            "decided_by": decided_by,
            "acl": acl.map(|it| acl_json(call, it)),
        }))
    };
    if authorizer.mode == AuthorizerMode::Off.name() {
        return verdict(true, "AUTHORIZER_OFF", None);
    }
    if authorizer
        .super_users
        .iter()
        .any(|it| it == identity.principal.as_str())
    {
        return verdict(true, "SUPER_USER", None);
    }
    let filter = AclFilter {
        resource_type: resource.code(),
        resource_name: Some(name.clone()),
        pattern_type: ACL_MATCH,
        ..AclFilter::default()
    };
    let records = Vec::from_iter(describe(call, filter).await?.into_iter().map(Record::Acl));
    let mut image = Image::default();
    image.apply(&records, 0);
    match image
        .security()
        .deciding_acl(&identity, operation, resource, &name)
    {
        Some(acl) => verdict(
            acl.permission_type == AclPermission::Allow.code(),
            "ACL",
            Some(&acl),
        ),
        None => verdict(false, "NO_ACL", None),
    }
}
