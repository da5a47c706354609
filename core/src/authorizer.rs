//! Decides whether the ACLs give a client a right, by the rules of Kafka's `StandardAuthorizer`.
//!
//! A superuser has every right. Otherwise a matching denial wins, and a client without a matching ACL has no right.

use crate::api::{AclBinding, AclOperation, AclPatternType, AclPermission, AclResourceType};
use crate::image::acls::{EVERYBODY, Rules, WILDCARD, matching_prefixes};
use crate::image::{AuthorizerMode, Security};
use crate::planted::Knobs;
use crate::principal::Identity;

/// The rights of one client.
#[derive(Clone, Copy)]
pub struct Authorizer<'a> {
    security: &'a Security,
    identity: &'a Identity,
    knobs: &'a Knobs,
    is_open: bool,
}

/// Whether an ACL speaks of `wanted`. An allowed operation implies describing, and a denied one implies nothing.
fn covers(acl: &AclBinding, wanted: AclOperation) -> bool {
    use AclOperation::*;
    let implying: &[AclOperation] = match wanted {
        _ if is_denial(acl) => &[],
        Describe => &[Read, Write, Delete, Alter],
        DescribeConfigs => &[AlterConfigs],
        _ => &[],
    };
    let mut operations = [All, wanted].into_iter().chain(implying.iter().copied());
    operations.any(|it| it.code() == acl.operation)
}

fn is_denial(acl: &AclBinding) -> bool {
    acl.permission_type != AclPermission::Allow.code()
}

impl Security {
    /// Returns the ACL that decides a client's right: a matching denial, or else an ACL that allows it. It ignores the
    /// mode and the superusers.
    pub fn deciding_acl(
        &self,
        identity: &Identity,
        operation: AclOperation,
        resource: AclResourceType,
        name: &str,
    ) -> Option<AclBinding> {
        let knobs = Knobs::default();
        let authorizer = Authorizer::new(self, identity, &knobs);
        authorizer.deciding_acl(operation, resource, name).cloned()
    }
}

impl<'a> Authorizer<'a> {
    pub fn new(security: &'a Security, identity: &'a Identity, knobs: &'a Knobs) -> Self {
        let is_off = security.mode() == AuthorizerMode::Off;
        Authorizer {
            security,
            identity,
            knobs,
            is_open: is_off || security.is_super_user(&identity.principal),
        }
    }

    pub fn knobs(&self) -> &Knobs {
        self.knobs
    }

    /// Whether the client has every right: the mode is `off`, or it is a superuser.
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// Whether the mode is `enforce`.
    pub fn is_enforcing(&self) -> bool {
        self.security.mode() == AuthorizerMode::Enforce
    }

    /// Whether a missing right stops this client.
    pub fn is_enforced(&self) -> bool {
        !self.is_open && self.is_enforcing()
    }

    /// Whether the client may go on, given the mode.
    pub fn permits(&self, operation: AclOperation, resource: AclResourceType, name: &str) -> bool {
        !self.is_enforced() || self.decide(operation, resource, name).is_ok()
    }

    /// Whether the client has a right. If not, the error is the ACL that denies it, or `None` if no ACL allows it.
    pub fn decide(
        &self,
        operation: AclOperation,
        resource: AclResourceType,
        name: &str,
    ) -> Result<(), Option<&'a AclBinding>> {
        if self.is_open {
            return Ok(());
        }
        match self.deciding_acl(operation, resource, name) {
            Some(acl) if !is_denial(acl) => Ok(()),
            other => Err(other),
        }
    }

    fn deciding_acl(
        &self,
        operation: AclOperation,
        resource: AclResourceType,
        name: &str,
    ) -> Option<&'a AclBinding> {
        let mut allowing = None;
        for acl in self.matching(operation, resource, Some(name), name) {
            if is_denial(acl) {
                return Some(acl);
            }
            allowing.get_or_insert(acl);
        }
        allowing
    }

    /// Whether some resource of this type could have a name on which the client has the right (KIP-679).
    pub fn has_on_any(&self, operation: AclOperation, resource: AclResourceType) -> bool {
        let patterns = AclPatternType::VALUES.iter();
        let names = patterns.flat_map(|pattern| {
            let names = move |it| self.security.acls().names(it, resource, *pattern);
            self.principals().into_iter().filter_map(names)
        });
        let rules = names.flat_map(|it| it.values());
        let mut acls = rules.flat_map(|it| self.applying(it, operation));
        self.is_open
            || acls.any(|acl| {
                let name = &acl.resource_name[..];
                let mut overriding = match name {
                    _ if acl.pattern_type == AclPatternType::Prefixed.code() => {
                        self.matching(operation, resource, None, name)
                    }
                    WILDCARD => self.matching(operation, resource, None, ""),
                    _ => self.matching(operation, resource, Some(name), name),
                };
                !is_denial(acl) && !overriding.any(is_denial)
            })
    }

    fn principals(&self) -> [&'a str; 2] {
        [self.identity.principal.as_str(), EVERYBODY]
    }

    /// The ACLs for this client and operation that name `*`, `literal`, or a prefix of `prefixed`.
    fn matching<'b>(
        &'b self,
        operation: AclOperation,
        resource: AclResourceType,
        literal: Option<&'b str>,
        prefixed: &'b str,
    ) -> impl Iterator<Item = &'a AclBinding> + 'b {
        let rules = self.principals().into_iter().flat_map(move |principal| {
            let of = |pattern| self.security.acls().names(principal, resource, pattern);
            let literals = of(AclPatternType::Literal);
            let prefixes = of(AclPatternType::Prefixed);
            let named = literal.into_iter().chain([WILDCARD]);
            let prefixes = prefixes
                .into_iter()
                .flat_map(move |it| matching_prefixes(it, prefixed));
            let most = planted!(self, LongerPrefixHidesShorter => 1, else usize::MAX);
            named
                .filter_map(move |it| literals?.get(it))
                .chain(prefixes.take(most))
        });
        rules.flat_map(move |it| self.applying(it, operation))
    }

    fn applying(
        &self,
        rules: &'a Rules,
        wanted: AclOperation,
    ) -> impl Iterator<Item = &'a AclBinding> + use<'a> {
        let address = self.identity.address;
        // An ACL with an unreadable host must not open anything.
        let rules = rules.iter().filter(move |(acl, hosts)| {
            covers(acl, wanted) && hosts.map_or(is_denial(acl), |it| it.contains(address))
        });
        rules.map(|(acl, _)| acl)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::{AuthorizerRecord, Image, Record};
    use crate::principal::Principal;
    use AclOperation::*;

    /// An ACL on topics: a permission, an operation, and a name that is a prefix if it ends in `-`.
    type Rule = (AclPermission, AclOperation, &'static str);

    fn with<T>(rules: &[Rule], ask: impl FnOnce(Authorizer) -> T) -> T {
        let acls = rules
            .iter()
            .map(|(permission, operation, name)| AclBinding {
                resource_type: AclResourceType::Topic.code(),
                resource_name: name.to_string(),
                pattern_type: 3 + i8::from(name.ends_with('-')),
                principal: match permission {
                    AclPermission::Allow => "User:a".into(),
                    AclPermission::Deny => EVERYBODY.into(),
                },
                host: WILDCARD.into(),
                operation: operation.code(),
                permission_type: permission.code(),
            });
        let mut records = Vec::from_iter(acls.map(Record::Acl));
        records.push(Record::Authorizer(AuthorizerRecord {
            mode: AuthorizerMode::Enforce as i8,
            super_users: Vec::new(),
        }));
        let mut image = Image::default();
        image.apply(&records, 1);
        let identity = Identity {
            principal: Principal::user("a").expect("a name"),
            address: None,
        };
        ask(Authorizer::new(
            image.security(),
            &identity,
            &Knobs::default(),
        ))
    }

    #[test]
    fn a_denial_wins_and_implies_nothing() {
        let rules = [
            (AclPermission::Allow, Read, "a-"),
            (AclPermission::Deny, Read, "a-b-"),
            (AclPermission::Allow, All, "a-b-c"),
        ];
        let permits = |operation, name| {
            with(&rules, |it| {
                it.permits(operation, AclResourceType::Topic, name)
            })
        };
        assert!(permits(Read, "a-c") && permits(Describe, "a-b-x") && permits(Write, "a-b-c"));
        assert!(!permits(Read, "a-b-c") && !permits(Write, "a-c") && !permits(Describe, "a"));
    }

    #[test]
    fn a_right_on_any_topic_needs_a_name_that_no_denial_covers() {
        for (allowed, denied, wanted) in [
            ("a", "b", true),
            ("a", "a", false),
            ("a-b", "a-", false),
            ("a-", "a-b-", true),
            ("a-b-", "a-", false),
            ("*", "a-", true),
            ("a-", "*", false),
        ] {
            let rules = [
                (AclPermission::Allow, Write, allowed),
                (AclPermission::Deny, All, denied),
            ];
            let has = with(&rules, |it| it.has_on_any(Write, AclResourceType::Topic));
            assert_eq!(has, wanted, "{allowed} {denied}");
        }
    }
}
