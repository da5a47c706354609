//! Lists users, sets their passwords and deletes them.

use seedlog_base::config::bootstrap_user::{parse_password, user_name};
use seedlog_client::access::lockout::{Login, check_deletions};
use seedlog_client::access::names::check_new_user;
use seedlog_client::access::{upsertion, user_json, users_in};
use seedlog_client::response;
use seedlog_core::api::AclOperation::{Alter, Describe};
use seedlog_core::api::*;
use seedlog_core::sasl::{ITERATIONS, Mechanism, ScramHash};
use serde::Deserialize;

use super::requests::{self, authorizer, change};
use crate::error::{ApiError, needs_on_cluster};
use crate::http_request::HttpRequest;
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
    force: Option<bool>,
}

/// Describes one user, or all.
pub async fn describe(
    http: &HttpRequest,
    name: Option<&str>,
) -> Result<Vec<DescribedUser>, ApiError> {
    let users = name.map(|it| vec![Named { name: it.into() }]);
    let request =
        Request::DescribeUserScramCredentials(DescribeUserScramCredentialsRequest { users });
    let response = http.client.call(request).await?;
    Ok(users_in(response!(DescribeUserScramCredentials, response))?)
}

async fn check_lockout(
    http: &HttpRequest,
    deletions: &[CredentialDeletion],
) -> Result<(), ApiError> {
    let login = match http.session.mechanism() {
        Some(Mechanism::Plain) => Login::Password(Mechanism::Plain),
        _ => Login::Passwordless(&http.client.identity.principal),
    };
    let super_users = match authorizer(&http.client).await {
        // The core refuses this client's deletion too, and logs that denial.
        Err(error) if error.code == ApiError::FORBIDDEN => return Ok(()),
        other => other?.super_users,
    };
    let users = describe(http, None).await?;
    check_deletions(deletions, &super_users, &users, login).map_err(|why| {
        let why = format!("{why}; first give another superuser a password, or force the deletion");
        ApiError::new(ApiError::WRONG_STATE, why)
    })
}

async fn send(
    http: &HttpRequest,
    name: &str,
    request: AlterUserScramCredentialsRequest,
) -> Result<Reply, ApiError> {
    let request = Request::AlterUserScramCredentials(request);
    let altered = change(http, request, &format!("user {name}")).await;
    altered.map_err(needs_on_cluster(Alter))?;
    Ok(reply::no_content())
}

pub async fn list(http: &HttpRequest) -> Result<Reply, ApiError> {
    let users = describe(http, None)
        .await
        .map_err(needs_on_cluster(Describe))?;
    requests::list(http, "KafkaUserList", "users", users.iter().map(user_json))
}

/// Sets the password for both mechanisms.
pub async fn alter(http: &mut HttpRequest) -> Result<Reply, ApiError> {
    let body: AlterBody = http.read_json().await?;
    let name = user_name(&body.name).map_err(ApiError::invalid)?;
    let password = parse_password(body.password.as_bytes());
    let password = password.map_err(|it| ApiError::invalid(it.to_string()))?;
    // Salting takes milliseconds, which a client without any right on the cluster must not be able to spend.
    let is_known = describe(http, Some(&name)).await;
    match is_known {
        Err(denied) if denied.code == ApiError::FORBIDDEN => {
            return Err(needs_on_cluster(Alter)(denied));
        }
        Err(_) => check_new_user(&name).map_err(ApiError::invalid)?,
        Ok(_) => {}
    }
    let salt = move |hash| upsertion(&body.name, &password, hash, *ITERATIONS.start());
    let salted = workers::run(usize::MAX, move || ScramHash::ALL.map(salt)).await;
    let upsertions = salted.into_iter().collect::<Result<_, _>>();
    let request = AlterUserScramCredentialsRequest {
        upsertions: upsertions.map_err(|it| ApiError::unavailable(it.to_string()))?,
        ..Default::default()
    };
    send(http, &name, request).await
}

pub async fn delete(http: &mut HttpRequest) -> Result<Reply, ApiError> {
    let DeleteBody { name, force } = http.read_json().await?;
    let users = describe(http, Some(&name))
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
    if force != Some(true) {
        check_lockout(http, &request.deletions).await?;
    }
    send(http, &name, request).await
}
