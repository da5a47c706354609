//! Requests about users, ACLs, quotas and the authorizer.

pub mod lockout;
pub mod names;

use seedlog_base::random::{self, RandomError};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::{AUTHORIZER_MODE, AuthorizerMode, FEATURE, SUPER_USERS};
use seedlog_core::sasl::{Mechanism, ScramHash};
use seedlog_core::secret::Secret;
use serde_json::{Value, json};

use crate::call;
use crate::error::{ClientError, check_code, check_response};
use crate::routing::Client;

/// Describes one user, or all of them in the order of their names.
pub fn users(client: &mut Client, name: Option<&str>) -> Result<Vec<DescribedUser>, ClientError> {
    let users = name.map(|it| vec![Named { name: it.into() }]);
    let request = DescribeUserScramCredentialsRequest { users };
    users_in(call!(client, DescribeUserScramCredentials, request))
}

/// The users of a response, in the order of their names.
pub fn users_in(
    mut response: DescribeUserScramCredentialsResponse,
) -> Result<Vec<DescribedUser>, ClientError> {
    check_code(response.error, "users", response.error_message.as_deref())?;
    for it in &response.users {
        check_code(
            it.error,
            &format!("user {}", it.user),
            it.error_message.as_deref(),
        )?;
    }
    for it in &mut response.users {
        it.credentials.sort_by_key(|it| it.mechanism);
    }
    response.users.sort_by(|a, b| a.user.cmp(&b.user));
    Ok(response.users)
}

fn alter_once(
    client: &mut Client,
    deletions: &[CredentialDeletion],
    upsertions: &[CredentialUpsertion],
) -> Result<(), ClientError> {
    let request = AlterUserScramCredentialsRequest {
        deletions: deletions.into(),
        upsertions: upsertions.into(),
        ..Default::default()
    };
    let subject = format!("user {}", request.users().first().unwrap_or(&""));
    check_response(
        &client.call(&Request::AlterUserScramCredentials(request))?,
        &subject,
    )
}

/// Changes one user's credentials. Seedlog applies the changes together. Kafka takes only one in a request.
pub fn alter_credentials(
    client: &mut Client,
    deletions: &[CredentialDeletion],
    upsertions: &[CredentialUpsertion],
) -> Result<(), ClientError> {
    match alter_once(client, deletions, upsertions) {
        Err(error) if error.code() == ErrorCode::DuplicateResource => {
            deletions
                .chunks(1)
                .try_for_each(|it| alter_once(client, it, &[]))?;
            upsertions
                .chunks(1)
                .try_for_each(|it| alter_once(client, &[], it))
        }
        other => other,
    }
}

/// All ACLs, sorted.
pub fn acls(client: &mut Client) -> Result<Vec<AclBinding>, ClientError> {
    let filter = AclFilter::default();
    acls_in(&call!(client, DescribeAcls, DescribeAclsRequest { filter }))
}

/// The ACLs of a response, sorted.
pub fn acls_in(response: &DescribeAclsResponse) -> Result<Vec<AclBinding>, ClientError> {
    check_code(response.error, "ACLs", response.error_message.as_deref())?;
    let mut all = Vec::from_iter(response.bindings());
    all.sort();
    Ok(all)
}

/// Creates ACLs. Returns the outcome of each, in their order.
pub fn create_acls(
    client: &mut Client,
    acls: &[AclBinding],
) -> Result<Vec<Result<(), ClientError>>, ClientError> {
    let response = call!(
        client,
        CreateAcls,
        CreateAclsRequest {
            creations: acls.into()
        }
    );
    if response.results.len() != acls.len() {
        return Err(ClientError::unexpected(&Response::CreateAcls(response)));
    }
    let outcome = |it: &AclCreated| check_code(it.error, "ACLs", it.error_message.as_deref());
    Ok(response.results.iter().map(outcome).collect())
}

/// Deletes the matching ACLs. Returns each deleted ACL, and each refusal.
pub fn delete_acls(
    client: &mut Client,
    filters: Vec<AclFilter>,
) -> Result<Vec<Result<AclBinding, ClientError>>, ClientError> {
    let mut outcomes = Vec::new();
    for result in call!(client, DeleteAcls, DeleteAclsRequest { filters }).results {
        outcomes.extend(
            check_code(result.error, "ACLs", result.error_message.as_deref())
                .err()
                .map(Err),
        );
        for it in result.matching {
            outcomes
                .push(check_code(it.error, "ACLs", it.error_message.as_deref()).map(|()| it.acl));
        }
    }
    Ok(outcomes)
}

/// The authorizer's configs.
#[derive(Default)]
pub struct Authorizer {
    pub mode: String,
    pub super_users: Vec<String>,
}

/// Reads the authorizer's configs. Returns `None` from Kafka, which has no mode.
pub fn authorizer(client: &mut Client) -> Result<Option<Authorizer>, ClientError> {
    if client.level_of(FEATURE).is_none() {
        return Ok(None);
    }
    authorizer_in(call!(client, DescribeConfigs, authorizer_request())).map(Some)
}

/// Asks for the authorizer's configs.
pub fn authorizer_request() -> DescribeConfigsRequest {
    let query = ConfigQuery {
        resource_type: RESOURCE_BROKER,
        resource_name: String::new(),
        keys: Some(vec![AUTHORIZER_MODE.into(), SUPER_USERS.into()]),
    };
    DescribeConfigsRequest {
        resources: vec![query],
        ..Default::default()
    }
}

/// Reads the response to [`authorizer_request`].
pub fn authorizer_in(response: DescribeConfigsResponse) -> Result<Authorizer, ClientError> {
    let mut configs = Vec::new();
    for it in response.results {
        check_code(it.error, "the authorizer", it.error_message.as_deref())?;
        configs.extend(it.configs);
    }
    let value = |name| configs.iter().find(|it| it.name == name)?.value.as_deref();
    let users = value(SUPER_USERS).unwrap_or_default().split_terminator(';');
    // The broker leaves out a config that has its default.
    let mode = value(AUTHORIZER_MODE).unwrap_or(AuthorizerMode::Off.name());
    Ok(Authorizer {
        mode: mode.into(),
        super_users: users.map(String::from).collect(),
    })
}

/// The quotas of the entities that have all these parts, sorted. With `strict`, they must have no other part.
pub fn quotas(
    client: &mut Client,
    entity: &[QuotaEntity],
    strict: bool,
) -> Result<Vec<QuotaEntry>, ClientError> {
    let filter = |it: &QuotaEntity| QuotaFilter {
        entity_type: it.entity_type.clone(),
        match_type: it
            .entity_name
            .as_ref()
            .map_or(MATCH_DEFAULT, |_| MATCH_EXACT),
        name: it.entity_name.clone(),
    };
    let components = entity.iter().map(filter).collect();
    let request = DescribeClientQuotasRequest { components, strict };
    quotas_in(call!(client, DescribeClientQuotas, request))
}

/// The quotas of a response, sorted.
pub fn quotas_in(response: DescribeClientQuotasResponse) -> Result<Vec<QuotaEntry>, ClientError> {
    check_code(response.error, "quotas", response.error_message.as_deref())?;
    let mut entries = response.entries.unwrap_or_default();
    for entry in &mut entries {
        // This puts the user before the client id.
        entry.entity.sort_by(|a, b| b.cmp(a));
        entry.values.sort_by(|a, b| a.key.cmp(&b.key));
    }
    entries.sort_by(|a, b| a.entity.cmp(&b.entity));
    Ok(entries)
}

/// Changes the quotas of one entity.
pub fn alter_quotas(client: &mut Client, changes: QuotaChanges) -> Result<(), ClientError> {
    let request = AlterClientQuotasRequest {
        entries: vec![changes],
        validate_only: false,
    };
    check_response(
        &client.call(&Request::AlterClientQuotas(request))?,
        "quotas",
    )
}

/// Builds a user's new credential, with a random salt.
pub fn upsertion(
    name: &str,
    password: &Secret,
    hash: ScramHash,
    iterations: i32,
) -> Result<CredentialUpsertion, RandomError> {
    let mut salt = vec![0; 32];
    random::fill(&mut salt)?;
    let salted = hash.salted_password(password.expose(), &salt, iterations.unsigned_abs());
    Ok(CredentialUpsertion {
        name: name.into(),
        mechanism: hash.code(),
        iterations,
        salt: salt.into(),
        salted_password: salted.expose().to_vec().into(),
    })
}

/// The fields of an ACL. In lower case, these are also the keys in JSON.
pub const ACL_HEADINGS: [&str; 7] = [
    "PERMISSION",
    "PRINCIPAL",
    "OPERATION",
    "RESOURCE",
    "PATTERN",
    "NAME",
    "HOST",
];

/// The fields of an ACL, as text.
pub fn acl_row(acl: &AclBinding) -> [String; 7] {
    let cells = [
        AclPermission::from_code(acl.permission_type).map(AclPermission::name),
        Some(&acl.principal[..]),
        AclOperation::from_code(acl.operation).map(AclOperation::name),
        AclResourceType::from_code(acl.resource_type).map(AclResourceType::name),
        AclPatternType::from_code(acl.pattern_type).map(AclPatternType::name),
        Some(&acl.resource_name[..]),
        Some(&acl.host[..]),
    ];
    cells.map(|it| it.unwrap_or("UNKNOWN").into())
}

/// The ACLs as a JSON array.
pub fn acls_json(acls: &[AclBinding]) -> Value {
    let object = |it| {
        Value::from_iter(
            ACL_HEADINGS
                .map(str::to_lowercase)
                .into_iter()
                .zip(acl_row(it)),
        )
    };
    acls.iter().map(object).collect()
}

/// The name of a credential's mechanism.
pub fn mechanism_name(code: i8) -> &'static str {
    ScramHash::from_code(code).map_or("UNKNOWN", |it| Mechanism::Scram(it).name())
}

/// A user with the names of its mechanisms.
pub fn user_json(user: &DescribedUser) -> Value {
    let mechanisms = user
        .credentials
        .iter()
        .map(|it| mechanism_name(it.mechanism));
    json!({"name": user.user, "mechanisms": Value::from_iter(mechanisms)})
}

/// One object for each quota of an entity.
pub fn quota_json(entry: &QuotaEntry) -> impl Iterator<Item = Value> + '_ {
    entry.values.iter().map(|it| {
        json!({"entity": entity_json(&entry.entity), "name": it.key, "value": quota_number(it.value)})
    })
}

/// A quota's entity as a JSON object. A default's name is null.
pub fn entity_json(entity: &[QuotaEntity]) -> Value {
    entity
        .iter()
        .map(|it| (&it.entity_type, it.entity_name.clone()))
        .collect()
}

/// A quota as a JSON number. Kafka also has quotas that are not whole numbers, such as `request_percentage`.
pub fn quota_number(bits: u64) -> Value {
    quota_rate(bits).map_or_else(|| f64::from_bits(bits).into(), Value::from)
}

#[cfg(test)]
mod tests {
    use super::quota_number;

    #[test]
    fn any_double_is_printed() {
        for (value, text) in [(1e7, "10000000"), (12.5, "12.5"), (0.0, "0.0")] {
            assert_eq!(quota_number(f64::to_bits(value)).to_string(), text);
        }
    }
}
