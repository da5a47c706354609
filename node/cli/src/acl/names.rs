//! Finds the names in new ACLs that can match nothing. Such a denial would look like a protection, and give none.

use std::collections::BTreeSet;

use seedlog_core::api::{AclBinding, AclPatternType, AclResourceType, DescribedUser};
use seedlog_core::metadata::decide_name;

/// Refuses a name that no principal or topic can have.
pub fn check(acl: &AclBinding) -> Result<(), String> {
    let AclBinding {
        principal,
        resource_name: name,
        ..
    } = acl;
    match principal.split_once(':') {
        Some(("User", _)) => {}
        Some((kind, user)) if kind.eq_ignore_ascii_case("user") => {
            return Err(format!("no client can be '{principal}'; write User:{user}"))
        }
        _ => {
            return Err(format!(
                "no client can be '{principal}'; a user of that name is User:{principal}"
            ))
        }
    }
    let is_start_of_name = is_prefixed(acl) && [".", ".."].contains(&&name[..]);
    if acl.resource_type != AclResourceType::Topic.code() || is_wildcard(acl) || is_start_of_name {
        return Ok(());
    }
    decide_name(name).map_err(|why| match misspelling(name) {
        Some(advice) => format!("{why}; {advice}"),
        None => why,
    })
}

fn is_prefixed(acl: &AclBinding) -> bool {
    acl.pattern_type == AclPatternType::Prefixed.code()
}

fn is_wildcard(acl: &AclBinding) -> bool {
    acl.resource_name == "*" && !is_prefixed(acl)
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
