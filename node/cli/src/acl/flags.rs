//! The flags that describe ACLs, and the ACLs or filters that they stand for.

use clap::Args;
use seedlog_base::logging::writer::report_error;
use seedlog_client::access::names::Advice;
use seedlog_core::api::AclOperation::{Create, Describe, Read, Write};
use seedlog_core::api::*;

pub const ADVICE: Advice = Advice {
    for_a_comma: "a comma does not separate names, so repeat the flag for each",
    for_a_star: "'*' is a wildcard only by itself and without --prefixed, so give the start of the names with --prefixed",
    for_an_unknown_user: "no user of this name has a password; `seedlog user ls` lists those",
};

/// Prints warnings about the names in flags.
pub fn warn(warnings: impl IntoIterator<Item = String>) {
    for it in warnings {
        report_error(&format!("warning: {it}"));
    }
}

#[derive(Args, Debug)]
pub struct AclFlags {
    /// Principal that is allowed, such as alice or User:alice, or '*' for everybody; may be repeated.
    #[arg(long, visible_alias = "allow-principal", value_name = "PRINCIPAL", value_parser = principal)]
    allow: Vec<String>,
    /// Principal that is denied; may be repeated. A denial wins.
    #[arg(long, visible_alias = "deny-principal", value_name = "PRINCIPAL", value_parser = principal)]
    deny: Vec<String>,
    /// Topic name, or '*' for all; may be repeated.
    #[arg(long)]
    topic: Vec<String>,
    /// Group name, or '*' for all; may be repeated.
    #[arg(long)]
    group: Vec<String>,
    /// The cluster itself.
    #[arg(long)]
    cluster: bool,
    /// Transactional id, or '*' for all; may be repeated.
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// The names are prefixes.
    #[arg(long)]
    prefixed: bool,
    /// Operation, such as read, write, describe-configs or all; may be repeated.
    #[arg(long, value_parser = operation, conflicts_with_all = ["producer", "consumer"])]
    operation: Vec<AclOperation>,
    /// IP address or CIDR range of the client; may be repeated. The default is every host.
    #[arg(long)]
    host: Vec<String>,
    /// Write, describe and create on the topics, and write and describe on the transactional ids.
    #[arg(long, requires = "topic", conflicts_with = "cluster")]
    producer: bool,
    /// Read and describe on the topics, and read on the groups.
    #[arg(long, requires_all = ["topic", "group"], conflicts_with = "cluster")]
    consumer: bool,
}

/// A bare name stands for `User:NAME`.
pub fn principal(text: &str) -> Result<String, &'static str> {
    match text.split_once(':') {
        None if !text.is_empty() => Ok(format!("User:{text}")),
        Some((kind, name)) if !kind.is_empty() && !name.is_empty() => Ok(text.into()),
        _ => Err("expected NAME or User:NAME"),
    }
}

fn operation(text: &str) -> Result<AclOperation, String> {
    let folded = |it: &str| it.replace(['-', '_'], "").to_lowercase();
    let mut all = AclOperation::VALUES.iter().copied();
    all.find(|it| folded(it.name()) == folded(text))
        .ok_or_else(|| {
            let names = AclOperation::VALUES
                .iter()
                .map(|it| it.name().replace('_', "-"));
            format!(
                "expected one of {}",
                Vec::from_iter(names).join(", ").to_lowercase()
            )
        })
}

/// One filter for each combination of a filter and a value. Without values, the filters stay as they are.
fn combined<T>(
    filters: Vec<AclFilter>,
    values: &[T],
    set: impl Fn(&mut AclFilter, &T),
) -> Vec<AclFilter> {
    if values.is_empty() {
        return filters;
    }
    let mut all = Vec::new();
    for filter in &filters {
        for value in values {
            let mut filter = filter.clone();
            set(&mut filter, value);
            all.push(filter);
        }
    }
    all
}

impl AclFlags {
    fn resources(&self) -> Vec<(AclResourceType, &str)> {
        let named = [
            (AclResourceType::Topic, &self.topic),
            (AclResourceType::Group, &self.group),
            (AclResourceType::TransactionalId, &self.transactional_id),
        ];
        let named = named
            .into_iter()
            .flat_map(|(kind, names)| names.iter().map(move |it| (kind, &it[..])));
        named
            .chain(
                self.cluster
                    .then_some((AclResourceType::Cluster, CLUSTER_RESOURCE)),
            )
            .collect()
    }

    fn operations(&self, kind: AclResourceType) -> Result<&[AclOperation], &'static str> {
        Ok(match (kind, self.producer, self.consumer) {
            (_, false, false) => &self.operation,
            (AclResourceType::Topic, true, true) => &[Read, Write, Create, Describe],
            (AclResourceType::Topic, true, false) => &[Write, Create, Describe],
            (AclResourceType::Topic, false, true) => &[Read, Describe],
            (AclResourceType::Group, _, true) => &[Read],
            (AclResourceType::TransactionalId, true, _) => &[Write, Describe],
            _ => {
                return Err("--group goes with --consumer, and --transactional-id with --producer");
            }
        })
    }

    /// The filters for these flags. A flag that is left out matches everything. `principals` match both permissions.
    pub fn filters(&self, principals: &[String]) -> Result<Vec<AclFilter>, &'static str> {
        let with_operations = |filter, operations| {
            combined(vec![filter], operations, |to, it: &AclOperation| {
                to.operation = it.code()
            })
        };
        let mut filters = Vec::new();
        for (kind, name) in self.resources() {
            let pattern = if self.prefixed && kind != AclResourceType::Cluster {
                AclPatternType::Prefixed
            } else {
                AclPatternType::Literal
            };
            let filter = AclFilter {
                resource_type: kind.code(),
                resource_name: Some(name.into()),
                pattern_type: pattern.code(),
                ..AclFilter::default()
            };
            filters.extend(with_operations(filter, self.operations(kind)?));
        }
        if filters.is_empty() {
            if self.prefixed {
                return Err("--prefixed needs --topic, --group or --transactional-id");
            }
            filters = with_operations(AclFilter::default(), &self.operation);
        }
        let allowed = self
            .allow
            .iter()
            .map(|it| (it, AclPermission::Allow.code()));
        let denied = self.deny.iter().map(|it| (it, AclPermission::Deny.code()));
        let either = principals.iter().map(|it| (it, ACL_ANY));
        let principals = Vec::from_iter(allowed.chain(denied).chain(either));
        let filters = combined(filters, &principals, |to, it| {
            (to.principal, to.permission_type) = (Some(it.0.clone()), it.1)
        });
        Ok(combined(filters, &self.host, |to, it| {
            to.host = Some(it.clone())
        }))
    }

    /// The ACLs to add.
    pub fn bindings(&self) -> Result<Vec<AclBinding>, &'static str> {
        let binding = |it: AclFilter| {
            Ok(AclBinding {
                principal: it
                    .principal
                    .ok_or("name a principal with --allow or --deny")?,
                resource_type: it.resource_type,
                resource_name: it.resource_name.ok_or(
                    "name a resource with --topic, --group, --cluster or --transactional-id",
                )?,
                pattern_type: it.pattern_type,
                host: it.host.unwrap_or("*".into()),
                operation: Some(it.operation)
                    .filter(|it| *it != ACL_ANY)
                    .ok_or("name the operations with --operation, --producer or --consumer")?,
                permission_type: it.permission_type,
            })
        };
        self.filters(&[])?.into_iter().map(binding).collect()
    }
}
