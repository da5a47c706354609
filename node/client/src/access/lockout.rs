//! Refuses the changes after which no superuser may be able to log in. Only a restart with `--bootstrap-reset` would
//! then restore one.
//!
//! A superuser without a password may have a certificate or a token, or may be a typo. So it counts only if it has just
//! logged in.

use std::collections::BTreeSet;

use seedlog_core::api::{CredentialDeletion, DescribedUser};
use seedlog_core::principal::Principal;
use seedlog_core::sasl::Mechanism;

use crate::routing::Client;

/// How the client that wants a change has logged in.
#[derive(Clone, Copy)]
pub enum Login<'a> {
    /// With a password, by this mechanism.
    Password(Mechanism),
    /// With a certificate or a token, as this principal.
    Passwordless(&'a Principal),
    /// Not at all, or with a certificate whose principal only the broker knows.
    Unknown,
}

impl Login<'_> {
    /// The login of a command, which has no tokens.
    pub fn of(client: &Client) -> Login<'static> {
        let login = client.security().login.as_ref();
        login.map_or(Login::Unknown, |it| Login::Password(it.mechanism))
    }
}

/// The superusers' credentials, each as a user's name and a mechanism's code.
fn credentials<'a>(super_users: &[String], users: &'a [DescribedUser]) -> BTreeSet<(&'a str, i8)> {
    let names = BTreeSet::from_iter(super_users.iter().filter_map(|it| it.strip_prefix("User:")));
    let listed = users.iter().filter(|it| names.contains(&it.user[..]));
    listed
        .flat_map(|user| (user.credentials.iter()).map(|it| (&user.user[..], it.mechanism)))
        .collect()
}

/// Refuses to delete the last password with which a superuser can log in.
pub fn check_deletions(
    deletions: &[CredentialDeletion],
    super_users: &[String],
    users: &[DescribedUser],
    login: Login,
) -> Result<(), String> {
    // A listener offers the client's own mechanism, and perhaps no other.
    let is_offered = |code: i8| match login {
        Login::Password(Mechanism::Scram(hash)) => hash.code() == code,
        _ => true,
    };
    let is_deleted = |&(name, code): &(&str, i8)| {
        (deletions.iter()).any(|it| it.name == name && it.mechanism == code)
    };
    let (deleted, kept): (Vec<_>, Vec<_>) =
        (credentials(super_users, users).into_iter()).partition(is_deleted);
    let is_super_user = |it: &Principal| super_users.iter().any(|name| name == it.as_str());
    match (deleted.first(), login) {
        (None, _) => Ok(()),
        (_, Login::Passwordless(it)) if it.is_user() && is_super_user(it) => Ok(()),
        (Some((name, _)), _) if kept.is_empty() => Err(format!(
            "{name} is the last superuser with a password, so perhaps nobody could administer the cluster afterwards"
        )),
        (Some((name, _)), Login::Password(mechanism))
            if deleted.iter().any(|it| is_offered(it.1))
                && !kept.iter().any(|it| is_offered(it.1)) =>
        {
            Err(format!(
                "{name} is the last superuser with a password for {}, and the listeners may offer no other mechanism",
                mechanism.name()
            ))
        }
        _ => Ok(()),
    }
}

/// Refuses new superusers of whom none is known to have a login. It is for a cluster that enforces ACLs, where only a
/// superuser may make this change.
pub fn check_super_users(
    before: &[String],
    after: &[String],
    users: &[DescribedUser],
    login: Login,
) -> Result<(), String> {
    // A client without a password is one of the former superusers, and probably one that stays.
    let may_stay =
        !matches!(login, Login::Password(_)) && after.iter().any(|it| before.contains(it));
    if may_stay || !credentials(after, users).is_empty() {
        return Ok(());
    }
    Err("none of the new superusers has a password, so perhaps nobody could administer the cluster afterwards".into())
}

#[cfg(test)]
mod tests {
    use seedlog_core::api::Credential;
    use seedlog_core::sasl::ScramHash::{self, Sha256, Sha512};

    use super::*;

    const BOTH: &[ScramHash] = &[Sha256, Sha512];
    const PLAIN: Login = Login::Password(Mechanism::Plain);
    const SCRAM_512: Login = Login::Password(Mechanism::Scram(Sha512));

    fn principals(names: &str) -> Vec<String> {
        names.split(' ').map(|it| format!("User:{it}")).collect()
    }

    /// `old` has only SCRAM-SHA-256. The others have both mechanisms.
    fn users() -> [DescribedUser; 3] {
        [("admin", BOTH), ("ann", BOTH), ("old", &[Sha256])].map(|(name, hashes)| DescribedUser {
            user: name.into(),
            credentials: Vec::from_iter(hashes.iter().map(|it| Credential {
                mechanism: it.code(),
                iterations: 4096,
            })),
            ..Default::default()
        })
    }

    #[test]
    fn the_passwords_of_admin_go_only_if_a_superuser_keeps_a_login() {
        let certified = Principal::user("CN=ops").expect("a name");
        let anonymous = Principal::ANONYMOUS;
        for (super_users, hashes, login, is_allowed) in [
            ("ann", BOTH, PLAIN, true),
            ("admin", BOTH, PLAIN, false),
            ("admin ann", BOTH, SCRAM_512, true),
            ("admin typo CN=ops", BOTH, PLAIN, false),
            ("admin CN=ops", BOTH, Login::Unknown, false),
            ("admin CN=ops", BOTH, Login::Passwordless(&certified), true),
            ("admin", BOTH, Login::Passwordless(&certified), false),
            (
                "admin ANONYMOUS",
                BOTH,
                Login::Passwordless(&anonymous),
                false,
            ),
            ("admin", &[Sha256], SCRAM_512, true),
            ("admin", &[Sha512], SCRAM_512, false),
            ("admin", &[Sha512], PLAIN, true),
            ("admin old", BOTH, SCRAM_512, false),
            ("admin old", BOTH, PLAIN, true),
        ] {
            let deletions = Vec::from_iter(hashes.iter().map(|it| CredentialDeletion {
                name: "admin".into(),
                mechanism: it.code(),
            }));
            let verdict = check_deletions(&deletions, &principals(super_users), &users(), login);
            assert_eq!(verdict.is_ok(), is_allowed, "{super_users} {hashes:?}");
        }
    }

    #[test]
    fn new_superusers_need_one_who_can_log_in() {
        for (after, login, is_allowed) in [
            ("ann typo", PLAIN, true),
            ("admn", PLAIN, false),
            ("CN=ops", PLAIN, false),
            ("CN=ops CN=new", Login::Unknown, true),
            ("CN=new", Login::Unknown, false),
        ] {
            let before = principals("admin CN=ops");
            let verdict = check_super_users(&before, &principals(after), &users(), login);
            assert_eq!(verdict.is_ok(), is_allowed, "{after}");
        }
    }
}
