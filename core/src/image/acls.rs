//! The ACLs of a cluster, indexed so that a lookup visits only those that name its principal and its resource.

use core::net::IpAddr;
use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use crate::api::{AclBinding, AclFilter, AclPatternType, AclResourceType};

/// The principal that stands for everybody, anonymous clients included.
pub const EVERYBODY: &str = "User:*";
/// The literal name that stands for every resource, and the host that stands for every address.
pub const WILDCARD: &str = "*";

/// The addresses that an ACL applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hosts {
    All,
    /// The addresses that equal this one, except in the given number of trailing bits.
    Range(IpAddr, u32),
}

fn bits_of(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(it) => it.to_bits().into(),
        IpAddr::V6(it) => it.to_bits(),
    }
}

impl Hosts {
    /// Parses `*`, an IP address or a CIDR range.
    pub fn parse(text: &str) -> Option<Hosts> {
        if text == WILDCARD {
            return Some(Hosts::All);
        }
        let (address, length) = text
            .split_once('/')
            .map_or((text, None), |it| (it.0, Some(it.1)));
        let address: IpAddr = address.parse().ok()?;
        let all: u32 = if address.is_ipv4() { 32 } else { 128 };
        let free = all.checked_sub(length.map_or(Ok(all), str::parse).ok()?)?;
        // Clients' addresses are canonical, so a range of IPv4-mapped addresses must be too.
        Some(if free <= 32 {
            Hosts::Range(address.to_canonical(), free)
        } else {
            Hosts::Range(address, free)
        })
    }

    pub fn contains(self, address: Option<IpAddr>) -> bool {
        match (self, address) {
            (Hosts::All, _) => true,
            (Hosts::Range(first, free), Some(address)) if first.is_ipv4() == address.is_ipv4() => {
                (bits_of(first) ^ bits_of(address)).unbounded_shr(free) == 0
            }
            (Hosts::Range(..), _) => false,
        }
    }
}

/// The ACLs of one principal and one resource pattern, each with its parsed host; `None` if that cannot be parsed.
pub type Rules = BTreeMap<AclBinding, Option<Hosts>>;
/// The ACLs of one principal, by the name or the prefix of their resources.
pub type Names = BTreeMap<String, Rules>;

/// All ACLs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Acls {
    /// The ACLs by principal, and then by resource type and pattern type.
    index: BTreeMap<String, BTreeMap<(i8, i8), Names>>,
    bytes: u64,
}

/// Returns the approximate bytes of an ACL's record in a batch.
pub fn acl_bytes(acl: &AclBinding) -> u64 {
    (30 + acl.resource_name.len() + acl.principal.len() + acl.host.len()) as u64
}

impl Acls {
    pub const NONE: Acls = Acls {
        index: BTreeMap::new(),
        bytes: 0,
    };

    pub fn insert(&mut self, acl: &AclBinding) {
        let patterns = self.index.entry(acl.principal.clone()).or_default();
        let names = patterns
            .entry((acl.resource_type, acl.pattern_type))
            .or_default();
        let rules = names.entry(acl.resource_name.clone()).or_default();
        if rules.insert(acl.clone(), Hosts::parse(&acl.host)).is_none() {
            self.bytes += acl_bytes(acl);
        }
    }

    pub fn remove(&mut self, acl: &AclBinding) -> Option<()> {
        let kind = (acl.resource_type, acl.pattern_type);
        let patterns = self.index.get_mut(&acl.principal)?;
        let names = patterns.get_mut(&kind)?;
        let rules = names.get_mut(&acl.resource_name)?;
        rules.remove(acl)?;
        if rules.is_empty() {
            names.remove(&acl.resource_name);
        }
        if names.is_empty() {
            patterns.remove(&kind);
        }
        if patterns.is_empty() {
            self.index.remove(&acl.principal);
        }
        self.bytes -= acl_bytes(acl);
        Some(())
    }

    pub fn contains(&self, acl: &AclBinding) -> bool {
        let patterns = self.index.get(&acl.principal);
        let names = patterns.and_then(|it| it.get(&(acl.resource_type, acl.pattern_type)));
        let rules = names.and_then(|it| it.get(&acl.resource_name));
        rules.is_some_and(|it| it.contains_key(acl))
    }

    /// Returns the ACLs that `filter` can match: those of its principal, or all if it names none.
    pub fn candidates<'a>(
        &'a self,
        filter: &AclFilter,
    ) -> impl Iterator<Item = &'a AclBinding> + use<'a> {
        let bound = filter.principal.as_deref().map_or(Unbounded, Included);
        let patterns = self.index.range::<str, _>((bound, bound));
        let names = patterns.flat_map(|(_, it)| it.values());
        names.flat_map(Names::values).flat_map(Rules::keys)
    }

    /// The ACLs that name exactly this principal, for one type of resource and pattern.
    pub fn names(
        &self,
        principal: &str,
        resource: AclResourceType,
        pattern: AclPatternType,
    ) -> Option<&Names> {
        let patterns = self.index.get(principal)?;
        patterns.get(&(resource.code(), pattern.code()))
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

/// Returns the rules of every key of `prefixes` with which `name` starts, the longest key first.
pub fn matching_prefixes<'a: 'b, 'b>(
    prefixes: &'a Names,
    name: &'b str,
) -> impl Iterator<Item = &'a Rules> + 'b {
    // Every remaining match is a prefix of `rest`, and so sorts no later than it.
    let mut rest = Some(name);
    std::iter::from_fn(move || {
        loop {
            let name = rest?;
            let (key, rules) = prefixes
                .range::<str, _>((Unbounded, Included(name)))
                .next_back()?;
            if name.starts_with(key) {
                rest = key
                    .char_indices()
                    .next_back()
                    .map(|(last, _)| &name[..last]);
                return Some(rules);
            }
            let shared = name.chars().zip(key.chars()).take_while(|(a, b)| a == b);
            rest = Some(&name[..shared.map(|it| it.0.len_utf8()).sum()]);
        }
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_host_is_an_address_a_range_or_everything() {
        let has =
            |host, address: &str| Hosts::parse(host).map(|it| it.contains(address.parse().ok()));
        for (host, address, wanted) in [
            ("*", "", Some(true)),
            ("10.0.0.1", "10.0.0.1", Some(true)),
            ("10.0.0.1", "10.0.0.2", Some(false)),
            ("10.0.0.1", "", Some(false)),
            ("10.1.2.3/16", "10.1.255.0", Some(true)),
            ("10.1.2.3/16", "10.2.0.0", Some(false)),
            ("0.0.0.0/0", "::1", Some(false)),
            ("::/0", "ff::1", Some(true)),
            ("0:0:0:0:0:0:0:1", "::1", Some(true)),
            ("::ffff:10.0.0.0/120", "10.0.0.9", Some(true)),
            ("10.0.0.0/33", "10.0.0.0", None),
            ("localhost", "127.0.0.1", None),
        ] {
            assert_eq!(has(host, address), wanted, "{host} {address}");
        }
    }

    proptest! {
        #[test]
        fn every_prefix_of_a_name_is_found(keys in prop::collection::vec("[aéè]{0,4}", 0..12), name in "[aéè]{0,5}") {
            let mut acls = Acls::default();
            let all = keys.iter().map(|key| AclBinding {
                resource_type: 2,
                pattern_type: 4,
                resource_name: key.clone(),
                ..AclBinding::default()
            });
            all.clone().for_each(|it| acls.insert(&it));
            let names = acls.names("", AclResourceType::Topic, AclPatternType::Prefixed);
            let found = names.into_iter().flat_map(|it| matching_prefixes(it, &name)).flat_map(Rules::keys);
            let found = Vec::from_iter(found.map(|it| &it.resource_name));
            let wanted = std::collections::BTreeSet::from_iter(keys.iter().filter(|it| name.starts_with(*it)));
            prop_assert_eq!(found, Vec::from_iter(wanted.into_iter().rev()));
            all.for_each(|it| _ = acls.remove(&it));
            prop_assert_eq!(acls, Acls::NONE);
        }
    }
}
