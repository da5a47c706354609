//! Lists, creates and deletes ACLs, and says which ACL decides a user's right.

use std::net::IpAddr;

use seedlog_client::access::names::{
    Advice, acl_warnings, check_acls, check_host, check_principal,
};
use seedlog_client::access::{acl_row, acls_in};
use seedlog_client::error::check_code;
use seedlog_client::response;
use seedlog_core::api::AclOperation::{Alter, Describe, DescribeConfigs};
use seedlog_core::api::*;
use seedlog_core::image::{AuthorizerMode, Image, Record};
use seedlog_core::principal::{Identity, Principal};
use serde::Deserialize;
use serde_json::{Value, json};

use super::requests::{self, ITEMS_MAX, authorizer, change, created, url};
use super::users;
use crate::error::{ApiError, needs_on_cluster};
use crate::http_request::HttpRequest;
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

const ADVICE: Advice = Advice {
    for_a_comma: "a comma does not separate names, so add an ACL for each",
    for_a_star: "'*' is a wildcard only by itself; for all names that begin alike, choose the pattern PREFIXED, without a '*'",
    for_an_unknown_user: "no user of this name has a password",
};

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

/// Finds the value of the enum `$type` that has the name `$text`, in any case. `$field` names it in an error.
macro_rules! named {
    ($type:ident, $field:expr, $text:expr) => {{
        let all = $type::VALUES.iter().copied();
        all.clone()
            .find(|it| it.name().eq_ignore_ascii_case(&$text))
            .ok_or_else(|| {
                let names = Vec::from_iter(all.map($type::name)).join(", ");
                ApiError::invalid(format!("{} must be one of {names}", $field))
            })
    }};
}

impl NewAcl {
    fn into_binding(self) -> Result<AclBinding, ApiError> {
        Ok(AclBinding {
            resource_type: named!(AclResourceType, "resource_type", self.resource_type)?.code(),
            pattern_type: named!(AclPatternType, "pattern_type", self.pattern_type)?.code(),
            operation: named!(AclOperation, "operation", self.operation)?.code(),
            permission_type: named!(AclPermission, "permission", self.permission)?.code(),
            resource_name: self.resource_name,
            principal: self.principal,
            host: self.host,
        })
    }
}

/// The URL of the filter that matches only this ACL.
fn acl_url(http: &HttpRequest, acl: &AclBinding) -> String {
    let query = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(FIELDS.into_iter().zip(acl_row(acl)))
        .finish();
    url(http, &format!("acls?{query}"))
}

fn acl_json(http: &HttpRequest, acl: &AclBinding) -> Value {
    let mut object = Value::from_iter(FIELDS.into_iter().zip(acl_row(acl)));
    object["kind"] = "KafkaAcl".into();
    object["metadata"] = json!({"self": acl_url(http, acl)});
    object["cluster_id"] = cluster_id(http).into();
    object
}

/// As in Confluent's proxy, an empty parameter counts as absent.
fn optional(http: &HttpRequest, name: &str) -> Result<Option<String>, ApiError> {
    let value = http.parameter::<String>(name, "text")?;
    Ok(value.filter(|it| !it.is_empty()))
}

fn required(http: &HttpRequest, name: &str) -> Result<String, ApiError> {
    optional(http, name)?
        .ok_or_else(|| ApiError::invalid(format!("the parameter {name} is missing")))
}

/// The filter in the query. A parameter that is absent matches everything.
fn filter(http: &HttpRequest) -> Result<AclFilter, ApiError> {
    // A misspelt parameter would widen the filter.
    http.check_parameters(&FIELDS)?;
    let text = |name| optional(http, name);
    macro_rules! code {
        ($type:ident, $field:literal) => {
            match text($field)?.map(|it| it.to_ascii_uppercase()).as_deref() {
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

async fn describe(http: &HttpRequest, filter: AclFilter) -> Result<Vec<AclBinding>, ApiError> {
    let response = http
        .client
        .call(Request::DescribeAcls(DescribeAclsRequest { filter }))
        .await?;
    let acls = acls_in(&response!(DescribeAcls, response)).map_err(ApiError::from);
    acls.map_err(needs_on_cluster(Describe))
}

pub async fn list(http: &HttpRequest) -> Result<Reply, ApiError> {
    let acls = describe(http, filter(http)?).await?;
    requests::list(
        http,
        "KafkaAclList",
        "acls",
        acls.iter().map(|it| acl_json(http, it)),
    )
}

/// The response has a body only if there are warnings.
async fn create(http: &HttpRequest, acls: &[AclBinding]) -> Result<Reply, ApiError> {
    check_acls(acls, ADVICE).map_err(ApiError::invalid)?;
    let request = Request::CreateAcls(CreateAclsRequest {
        creations: acls.into(),
    });
    let changed = change(http, request, "ACLs").await;
    changed.map_err(needs_on_cluster(Alter))?;
    // The ACLs exist now, so a list that cannot be read only costs its warnings.
    let users = users::describe(http, None).await.unwrap_or_default();
    let super_users = authorizer(&http.client)
        .await
        .unwrap_or_default()
        .super_users;
    let warnings = acl_warnings(acls, &users, &super_users, ADVICE);
    if warnings.is_empty() {
        return Ok(reply::no_content());
    }
    http.json(&json!({"warnings": warnings}))
}

pub async fn create_one(http: &mut HttpRequest) -> Result<Reply, ApiError> {
    let acls = [http.read_json::<NewAcl>().await?.into_binding()?];
    let reply = create(http, &acls).await?;
    Ok(created(reply, Some(acl_url(http, &acls[0]))))
}

pub async fn create_batch(http: &mut HttpRequest) -> Result<Reply, ApiError> {
    let Batch { data: List(acls) } = http.read_json().await?;
    let acls = acls.into_iter().map(|Object(it)| it.into_binding());
    let reply = create(http, &acls.collect::<Result<Vec<_>, _>>()?).await?;
    Ok(created(reply, None))
}

/// A deletion guesses nothing. An empty parameter may be an unset variable of a script, and would match everything.
fn deletion_filter(http: &HttpRequest) -> Result<AclFilter, ApiError> {
    let filter = filter(http)?;
    for name in FIELDS {
        if http.parameter::<String>(name, "text")?.as_deref() == Some("") {
            return Err(ApiError::invalid(format!(
                "the parameter {name} is empty; to match all, leave out a name, a principal or a host, and give ANY for the others"
            )));
        }
    }
    for name in ["resource_type", "pattern_type", "operation", "permission"] {
        required(http, name)?;
    }
    Ok(filter)
}

pub async fn delete(http: &HttpRequest) -> Result<Reply, ApiError> {
    let filter = deletion_filter(http)?;
    let request = Request::DeleteAcls(DeleteAclsRequest {
        filters: vec![filter.clone()],
    });
    let response = change(http, request, "ACLs")
        .await
        .map_err(needs_on_cluster(Alter))?;
    let mut deleted = Vec::new();
    for it in response!(DeleteAcls, response)
        .results
        .iter()
        .flat_map(|it| &it.matching)
    {
        check_code(it.error, "ACLs", it.error_message.as_deref())?;
        deleted.push(acl_json(http, &it.acl));
    }
    // A Kafka client can store an ACL with an impossible principal, so such a filter is refused only now.
    if deleted.is_empty() {
        let principal = filter.principal.as_deref().map_or(Ok(()), check_principal);
        let host = filter.host.as_deref().map_or(Ok(()), check_host);
        (principal.and(host))
            .map_err(|why| ApiError::invalid(format!("nothing was deleted: {why}")))?;
    }
    http.json(&json!({"data": deleted}))
}

fn identity_in_query(http: &HttpRequest) -> Result<Identity, ApiError> {
    let text = required(http, "principal")?;
    let principal = match text.strip_prefix("User:") {
        _ if text == Principal::ANONYMOUS.as_str() => Some(Principal::ANONYMOUS),
        name => name.and_then(Principal::user),
    };
    let address = http.parameter::<IpAddr>("host", "an IP address")?;
    Ok(Identity {
        principal: principal
            .ok_or_else(|| ApiError::invalid("principal must name one user, as in User:ann"))?,
        address: address.map(|it| it.to_canonical()),
    })
}

/// Has the core's authorizer judge the ACLs that the client may list.
pub async fn check(http: &HttpRequest) -> Result<Reply, ApiError> {
    // A misspelt host would change the verdict.
    http.check_parameters(&[
        "principal",
        "host",
        "operation",
        "resource_type",
        "resource_name",
    ])?;
    let identity = identity_in_query(http)?;
    let operation = required(http, "operation")?;
    let operation = named!(AclOperation, "operation", operation)?;
    let resource = required(http, "resource_type")?;
    let resource = named!(AclResourceType, "resource_type", resource)?;
    let name = match resource {
        AclResourceType::Cluster => CLUSTER_RESOURCE.into(),
        _ => required(http, "resource_name")?,
    };
    let authorizer = authorizer(&http.client).await;
    let authorizer = authorizer.map_err(needs_on_cluster(DescribeConfigs))?;
    let verdict = |is_granted: bool, decided_by: &str, acl: Option<&AclBinding>| {
        http.json(&json!({
            "is_granted": is_granted,
            "is_enforced": authorizer.mode == AuthorizerMode::Enforce.name(),
            "decided_by": decided_by,
            "acl": acl.map(|it| acl_json(http, it)),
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
    let records = Vec::from_iter(describe(http, filter).await?.into_iter().map(Record::Acl));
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
