//! Lists users, sets their passwords and deletes them.

use seedlog_base::config::bootstrap_user::{parse_password, user_name};
use seedlog_client::access::{upsertion, user_json, users_in};
use seedlog_client::response;
use seedlog_core::api::AclOperation::{Alter, Describe};
use seedlog_core::api::*;
use seedlog_core::sasl::{ScramHash, ITERATIONS};
use serde::Deserialize;

use super::requests::{self, change};
use crate::call::Call;
use crate::error::{needs_on_cluster, ApiError};
use crate::reply::{self, Reply};
use crate::workers;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AlterBody {
    name: String,
    password: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DeleteBody {
    name: String,
}

/// Describes one user, or all.
async fn describe(call: &Call, name: Option<&str>) -> Result<Vec<DescribedUser>, ApiError> {
    let users = name.map(|it| vec![Named { name: it.into() }]);
    let request =
        Request::DescribeUserScramCredentials(DescribeUserScramCredentialsRequest { users });
    let response = call.client.call(request).await?;
    Ok(users_in(response!(DescribeUserScramCredentials, response))?)
}

async fn send(
    call: &Call,
    name: &str,
    request: AlterUserScramCredentialsRequest,
) -> Result<Reply, ApiError> {
    let request = Request::AlterUserScramCredentials(request);
    let altered = change(call, request, &format!("user {name}")).await;
    altered.map_err(needs_on_cluster(Alter))?;
    Ok(reply::no_content())
}

pub async fn list(call: &Call) -> Result<Reply, ApiError> {
    let users = describe(call, None)
        .await
        .map_err(needs_on_cluster(Describe))?;
    requests::list(call, "KafkaUserList", "users", users.iter().map(user_json))
}

/// Sets the password for both mechanisms.
pub async fn alter(call: &mut Call) -> Result<Reply, ApiError> {
    let body: AlterBody = call.read_json().await?;
    let name = user_name(&body.name).map_err(ApiError::invalid)?;
    let password = parse_password(body.password.as_bytes());
    let password = password.map_err(|it| ApiError::invalid(it.to_string()))?;
    // Salting takes milliseconds, which a client without any right on the cluster must not be able to spend.
    let is_known = describe(call, Some(&name)).await;
    if let Some(denied) = is_known.err().filter(|it| it.code == ApiError::FORBIDDEN) {
        return Err(needs_on_cluster(Alter)(denied));
    }
    let salt = move |hash| upsertion(&body.name, &password, hash, *ITERATIONS.start());
    let salted = workers::run(usize::MAX, move || ScramHash::ALL.map(salt)).await;
    let upsertions = salted.into_iter().collect::<Result<_, _>>();
    let request = AlterUserScramCredentialsRequest {
        upsertions: upsertions.map_err(|it| ApiError::unavailable(it.to_string()))?,
        ..Default::default()
    };
    send(call, &name, request).await
}

pub async fn delete(call: &mut Call) -> Result<Reply, ApiError> {
    let DeleteBody { name } = call.read_json().await?;
    let users = describe(call, Some(&name))
        .await
        .map_err(needs_on_cluster(Alter))?;
    let credentials = users.iter().flat_map(|it| &it.credentials);
    let deletions = credentials.map(|it| CredentialDeletion {
        name: name.clone(),
        mechanism: it.mechanism,
    });
    let request = AlterUserScramCredentialsRequest {
        deletions: deletions.collect(),
        ..Default::default()
    };
    send(call, &name, request).await
}
