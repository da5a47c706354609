//! Finds the names in new ACLs and quotas that can match nothing. Such a denial would look like a protection, and give
//! none. The command line and the HTTP API both check here, and the console shows what the API says.

use std::collections::BTreeSet;
use std::net::IpAddr;

use seedlog_base::config::bootstrap_user::user_name;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::metadata::decide_name;

use crate::error::ClientError;

/// The advice that names a flag on the command line, and a field in the HTTP API.
#[derive(Clone, Copy)]
pub struct Advice {
    pub for_a_comma: &'static str,
    pub for_a_star: &'static str,
    pub for_an_unknown_user: &'static str,
}

impl Advice {
    /// The advice for a resource's name that was probably meant as a pattern or a list.
    fn for_resource(self, name: &str) -> Option<&'static str> {
        if name.contains('*') {
            return Some(self.for_a_star);
        }
        name.contains(',').then_some(self.for_a_comma)
    }
}

/// Refuses a principal that no client can have.
pub fn check_principal(principal: &str) -> Result<(), String> {
    match principal.split_once(':') {
        Some(("User", "")) => Err("no client can be 'User:'; the name is empty".into()),
        Some(("User", _)) => Ok(()),
        Some((kind, user)) if kind.eq_ignore_ascii_case("user") => {
            Err(format!("no client can be '{principal}'; write User:{user}"))
        }
        _ => Err(format!(
            "no client can be '{principal}'; a user of that name is User:{principal}"
        )),
    }
}

/// Refuses a host from which no client can come, with the broker's code for it.
pub fn check_host(host: &str) -> Result<(), String> {
    let (address, length) = host.split_once('/').unwrap_or((host, "0"));
    let bits = address
        .parse()
        .map(|it: IpAddr| if it.is_ipv4() { 32 } else { 128 });
    match (bits, length.parse::<u32>()) {
        _ if host == "*" => Ok(()),
        (Ok(bits), Ok(length)) if length <= bits => Ok(()),
        _ => Err(invalid_request(&format!(
            "host '{host}' is not an IP address, a CIDR range or *"
        ))),
    }
}

fn invalid_request(why: &str) -> String {
    ClientError::broker(ErrorCode::InvalidRequest, "ACLs", Some(why)).to_string()
}

/// Whether an ACL applies to all resources of its type.
fn is_wildcard(acl: &AclBinding) -> bool {
    acl.resource_name == "*" && acl.pattern_type != AclPatternType::Prefixed.code()
}

fn check_resource(acl: &AclBinding, advice: Advice) -> Result<(), String> {
    let name = &acl.resource_name[..];
    let is_start_of_name =
        acl.pattern_type == AclPatternType::Prefixed.code() && [".", ".."].contains(&name);
    match AclResourceType::from_code(acl.resource_type) {
        Some(AclResourceType::Topic) if !is_wildcard(acl) && !is_start_of_name => decide_name(name)
            .map_err(|why| match advice.for_resource(name) {
                Some(advice) => format!("{why}; {advice}"),
                None => why,
            }),
        Some(AclResourceType::Cluster) if name != CLUSTER_RESOURCE => Err(invalid_request(
            &format!("the cluster's name in an ACL is {CLUSTER_RESOURCE}"),
        )),
        _ if name.is_empty() => Err(invalid_request("the resource's name is empty")),
        _ => Ok(()),
    }
}

/// Refuses all these ACLs if one can match nothing. A broker would create the others, such as a grant without its denial.
pub fn check_acls(acls: &[AclBinding], advice: Advice) -> Result<(), String> {
    acls.iter().try_for_each(|acl| {
        check_principal(&acl.principal)?;
        check_resource(acl, advice)?;
        check_host(&acl.host)
    })
}

/// Refuses a name for a new user that differs invisibly from the one that its owner will type.
pub fn check_new_user(name: &str) -> Result<(), String> {
    let is_invisible = |it: char| it.is_whitespace() || it.is_control() || it == '\u{feff}';
    if name.trim_matches(is_invisible) == name {
        return Ok(());
    }
    Err(format!(
        "{name:?}: the name of a user cannot begin or end with a space or a control character"
    ))
}

/// Refuses to set a quota for a user that is written as in an ACL. Such a quota can still be removed.
pub fn check_quotas(changes: &QuotaChanges) -> Result<(), String> {
    let mut parts = changes.entity.iter();
    let user = parts.find(|it| it.entity_type == ENTITY_USER);
    match user.and_then(|it| it.entity_name.as_deref()) {
        _ if changes.ops.iter().all(|it| it.remove) => Ok(()),
        Some("*") => Err("no user can be '*'; the default quota applies to all users".into()),
        Some("ANONYMOUS") | None => Ok(()),
        Some(name) => user_name(name).map(drop),
    }
}

/// The warning about a principal that is possible, but probably mistyped. `users` are those with a password.
pub fn principal_warning(
    principal: &str,
    users: &[DescribedUser],
    advice: Advice,
) -> Option<String> {
    let name = principal.strip_prefix("User:")?;
    let doubt = if ["*", "ANONYMOUS"].contains(&name) || users.iter().any(|it| it.user == name) {
        None
    } else if name.contains('*') {
        Some("'*' is a wildcard only by itself")
    } else if name.contains('=') {
        name.contains(", ")
            .then_some("a certificate's subject has no space between its parts")
    } else if name.contains(',') {
        Some(advice.for_a_comma)
    } else {
        // In a cluster without passwords, all names come from certificates or tokens.
        (!users.is_empty()).then_some(advice.for_an_unknown_user)
    };
    doubt.map(|it| format!("'{name}': {it}"))
}

/// The warnings about ACLs that are possible, but will probably never match.
pub fn acl_warnings(
    acls: &[AclBinding],
    users: &[DescribedUser],
    super_users: &[String],
    advice: Advice,
) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for acl in acls {
        let (principal, name) = (&acl.principal, &acl.resource_name);
        all.extend(principal_warning(principal, users, advice));
        if let Some(advice) = advice.for_resource(name).filter(|_| !is_wildcard(acl)) {
            all.insert(format!("'{name}': {advice}"));
        }
        if name.trim() != name {
            all.insert(format!("'{name}': the name begins or ends with a space"));
        }
        if acl.permission_type == AclPermission::Deny.code() && super_users.contains(principal) {
            all.insert(format!("'{principal}': no denial applies to a superuser"));
        }
    }
    all
}
