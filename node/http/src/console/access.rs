//! The authorizer, and the users, ACLs and quotas.

use seedlog_client::access::{self, acls_json, entity_json, mechanism_name, quota_number};
use seedlog_core::api::*;
use serde_json::{json, Value};

use super::survey::{ask, Survey};
use crate::error::ApiError;

async fn authorizer(survey: &Survey<'_>) -> Result<Value, ApiError> {
    let it = access::authorizer_in(ask!(survey, DescribeConfigs, access::authorizer_request()))?;
    Ok(json!({"mode": it.mode, "super_users": it.super_users}))
}

async fn users(survey: &Survey<'_>) -> Result<Value, ApiError> {
    let request = DescribeUserScramCredentialsRequest { users: None };
    let users = access::users_in(ask!(survey, DescribeUserScramCredentials, request))?;
    let each = users.iter().map(|user| {
        let mechanisms = user
            .credentials
            .iter()
            .map(|it| mechanism_name(it.mechanism));
        json!({"name": user.user, "mechanisms": Value::from_iter(mechanisms)})
    });
    Ok(each.collect())
}

async fn acls(survey: &Survey<'_>) -> Result<Value, ApiError> {
    let filter = AclFilter::default();
    let response = ask!(survey, DescribeAcls, DescribeAclsRequest { filter });
    Ok(acls_json(&access::acls_in(&response)?))
}

async fn quotas(survey: &Survey<'_>) -> Result<Value, ApiError> {
    let entries = access::quotas_in(ask!(survey, DescribeClientQuotas, Default::default()))?;
    let each = entries.iter().flat_map(|entry| {
        entry.values.iter().map(|it| {
            json!({"entity": entity_json(&entry.entity), "name": it.key, "value": quota_number(it.value)})
        })
    });
    Ok(each.collect())
}

pub async fn all(survey: &Survey<'_>) -> Value {
    let (authorizer, users, acls, quotas) = tokio::join!(
        authorizer(survey),
        users(survey),
        acls(survey),
        quotas(survey)
    );
    json!({
        "authorizer": survey.note("authorizer", authorizer),
        "users": survey.note("users", users),
        "acls": survey.note("acls", acls),
        "quotas": survey.note("quotas", quotas),
    })
}
