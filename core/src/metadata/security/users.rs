//! Changes and describes the SCRAM credentials of users (Kafka's `ScramControlManager.java`).

use std::collections::BTreeMap;

use super::authorizer;
use crate::api::*;
use crate::config::Config;
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::image::security::credential_bytes;
use crate::image::{
    AuthorizerRecord, CredentialRecord, Image, Record, RemoveCredentialRecord, SaltKeyRecord,
    Security,
};
use crate::metadata::space::{Budget, Refusal, doubled, split};
use crate::principal::{Principal, USER_NAME_MAX};
use crate::sasl::{ITERATIONS, SALT_BYTES, ScramCredential, ScramHash};
use crate::secret::Secret;

/// One change of a user: a mechanism's code, and its new credential unless that is deleted.
type Change<'a> = (i8, Option<&'a CredentialUpsertion>);

fn unacceptable(why: String) -> Refusal {
    (ErrorCode::UnacceptableCredential, why)
}

fn checked_credential(
    hash: ScramHash,
    new: &CredentialUpsertion,
) -> Result<ScramCredential, Refusal> {
    if !ITERATIONS.contains(&new.iterations) {
        let (least, most) = ITERATIONS.into_inner();
        return Err(unacceptable(format!(
            "a credential has {least} to {most} iterations"
        )));
    }
    if !SALT_BYTES.contains(&new.salt.len()) || new.salted_password.len() != hash.output_len() {
        let most = SALT_BYTES.end();
        let exact = hash.output_len();
        return Err(unacceptable(format!(
            "a salt has 1 to {most} bytes, and the salted password {exact}"
        )));
    }
    Ok(ScramCredential::new(
        hash,
        &new.salt,
        new.iterations,
        &new.salted_password,
    ))
}

/// Validates all changes of one user, and returns their records.
fn alter_user(
    budget: &mut Budget,
    image: &Image,
    user: &str,
    changes: &[Change],
) -> Result<Vec<Record>, Refusal> {
    let security = image.security();
    if Principal::user(user).is_none() {
        return Err(unacceptable(format!(
            "a user's name has 1 to {USER_NAME_MAX} bytes, and is neither ANONYMOUS nor *"
        )));
    }
    if !doubled(changes.iter().map(|it| it.0)).is_empty() {
        let why = "a credential is named twice";
        return Err((ErrorCode::DuplicateResource, why.into()));
    }
    let mut records = Vec::new();
    let mut before = 0;
    let mut after = 0;
    for &(mechanism, new) in changes {
        let Some(hash) = ScramHash::from_code(mechanism) else {
            let why = "the SCRAM mechanism is unknown";
            return Err((ErrorCode::UnsupportedSaslMechanism, why.into()));
        };
        let old = security.credential(user, hash).map(credential_bytes);
        before += old.unwrap_or(0);
        records.push(match (new, old) {
            (Some(new), _) => {
                let record = CredentialRecord {
                    user: user.into(),
                    mechanism,
                    created_at: security.created_at(user).unwrap_or(image.offset()),
                    credential: checked_credential(hash, new)?,
                };
                after += credential_bytes(&record);
                Record::Credential(record)
            }
            (None, Some(bytes)) => {
                after += bytes;
                Record::RemoveCredential(RemoveCredentialRecord {
                    user: user.into(),
                    mechanism,
                })
            }
            (None, None) => {
                let why = "the user has no such credential";
                return Err((ErrorCode::ResourceNotFound, why.into()));
            }
        });
    }
    budget.change(before, after)?;
    Ok(records)
}

pub fn alter(
    budget: &mut Budget,
    image: &Image,
    config: &Config,
    request: &AlterUserScramCredentialsRequest,
    random: &mut dyn FnMut() -> Uuid,
    records: &mut Vec<Record>,
) -> Result<AlterUserScramCredentialsResponse, Refusal> {
    let security = image.security();
    let mut results = Vec::new();
    if request.bootstrap == BOOTSTRAP_ONCE && *security.authorizer() != AuthorizerRecord::default()
    {
        return Ok(AlterUserScramCredentialsResponse { results });
    }
    let mut users = BTreeMap::<&str, Vec<Change>>::new();
    for it in &request.upsertions {
        let changes = users.entry(&it.name).or_default();
        changes.push((it.mechanism, Some(it)));
    }
    for it in &request.deletions {
        let changes = users.entry(&it.name).or_default();
        changes.push((it.mechanism, None));
    }
    for (user, changes) in users {
        let outcome = alter_user(budget, image, user, &changes).map(|it| records.extend(it));
        // A cluster must not enforce ACLs with a superuser who cannot log in.
        if request.bootstrap != 0 {
            outcome.clone()?;
        }
        let (error, error_message) = split(outcome);
        results.push(UserAltered {
            user: user.into(),
            error,
            error_message,
        });
    }
    // Deletions come last, because deleting the last user also deletes the salt key.
    records.sort_by_key(|it| matches!(it, Record::RemoveCredential(_)));
    if security.users().is_empty() && !records.is_empty() {
        let key = Secret::new(&[random().0, random().0].concat());
        records.insert(0, Record::SaltKey(SaltKeyRecord { key }));
    }
    if request.bootstrap != 0 {
        records.push(authorizer::bootstrapped(image, config, request.users())?);
    }
    Ok(AlterUserScramCredentialsResponse { results })
}

pub fn describe(
    security: &Security,
    request: &DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let mut named = BTreeMap::<&str, usize>::new();
    for it in request.users.iter().flatten() {
        *named.entry(&it.name).or_default() += 1;
    }
    if named.is_empty() {
        named.extend(security.users().keys().map(|it| (&it[..], 1)));
    }
    let users = named.into_iter().map(|(user, times)| {
        let known = security.users().get(user).filter(|_| times == 1);
        let (error, error_message) = split(match (known, times) {
            (Some(_), _) => Ok(()),
            (None, 1) => Err((ErrorCode::ResourceNotFound, "there is no such user".into())),
            (None, _) => Err((
                ErrorCode::DuplicateResource,
                "the user is named twice".into(),
            )),
        });
        let credentials = known
            .into_iter()
            .flat_map(|it| it.values())
            .map(|it| Credential {
                mechanism: it.mechanism,
                iterations: it.credential.iterations,
            });
        DescribedUser {
            user: user.into(),
            error,
            error_message,
            credentials: credentials.collect(),
        }
    });
    DescribeUserScramCredentialsResponse {
        users: users.collect(),
        ..Default::default()
    }
}
