//! The authorizer, and the users, ACLs and quotas.

use seedlog_client::access::{self, acls_json, quota_json, user_json};
use seedlog_core::api::*;
use serde_json::{Value, json};

use super::survey::{Survey, ask};
use crate::error::ApiError;

async fn authorizer(survey: &Survey<'_>) -> Result<Value, ApiError> {
    let it = access::authorizer_in(ask!(survey, DescribeConfigs, access::authorizer_request()))?;
    Ok(json!({"mode": it.mode, "super_users": it.super_users}))
}

async fn users(survey: &Survey<'_>) -> Result<Value, ApiError> {
    let request = DescribeUserScramCredentialsRequest { users: None };
    let users = access::users_in(ask!(survey, DescribeUserScramCredentials, request))?;
    Ok(users.iter().map(user_json).collect())
}

async fn acls(survey: &Survey<'_>) -> Result<Value, ApiError> {
    let filter = AclFilter::default();
    let response = ask!(survey, DescribeAcls, DescribeAclsRequest { filter });
    Ok(acls_json(&access::acls_in(&response)?))
}

async fn quotas(survey: &Survey<'_>) -> Result<Value, ApiError> {
    let entries = access::quotas_in(ask!(survey, DescribeClientQuotas, Default::default()))?;
    Ok(entries.iter().flat_map(quota_json).collect())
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
