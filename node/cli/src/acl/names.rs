//! Finds the names in new ACLs that can match nothing. Such a denial would look like a protection, and give none.

use std::collections::BTreeSet;

use seedlog_client::access::{check_principal, check_topic_pattern, is_wildcard};
use seedlog_core::api::{AclBinding, DescribedUser};

/// Refuses a name that no principal or topic can have.
pub fn check(acl: &AclBinding) -> Result<(), String> {
    check_principal(&acl.principal)?;
    check_topic_pattern(acl).map_err(|why| match misspelling(&acl.resource_name) {
        Some(advice) => format!("{why}; {advice}"),
        None => why,
    })
}

const ONE_NAME: &str = "a comma does not separate names, so repeat the flag for each";

/// The advice for a resource's name that was probably meant as a pattern or a list.
fn misspelling(name: &str) -> Option<&'static str> {
    if name.contains('*') {
        return Some("'*' is a wildcard only by itself and without --prefixed, so give the start of the names with --prefixed");
    }
    name.contains(',').then_some(ONE_NAME)
}

fn doubt_about_user(name: &str, users: &[DescribedUser]) -> Option<&'static str> {
    if ["*", "ANONYMOUS"].contains(&name) || users.iter().any(|it| it.user == name) {
        None
    } else if name.contains('*') {
        Some("'*' is a wildcard only by itself")
    } else if name.contains('=') {
        name.contains(", ")
            .then_some("a certificate's subject has no space between its parts")
    } else if name.contains(',') {
        Some(ONE_NAME)
    } else {
        // In a cluster without passwords, all names come from certificates or tokens.
        (!users.is_empty())
            .then_some("no user of this name has a password; `seedlog user ls` lists those")
    }
}

/// The warnings about names that are possible, but probably mistyped.
pub fn doubts(acls: &[AclBinding], users: &[DescribedUser]) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for acl in acls {
        let user = acl.principal.strip_prefix("User:").unwrap_or_default();
        let about_resource = misspelling(&acl.resource_name).filter(|_| !is_wildcard(acl));
        for (name, doubt) in [
            (user, doubt_about_user(user, users)),
            (&acl.resource_name, about_resource),
        ] {
            all.extend(doubt.map(|it| format!("warning: '{name}': {it}")));
        }
    }
    all
}
