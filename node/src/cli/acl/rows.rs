//! Prints ACLs.

use seedlog_core::api::*;
use serde_json::Value;

use crate::cli::error::CommandError;
use crate::cli::output::{print_json, print_rows, Output};

/// In lower case, these are also the keys in JSON.
const HEADINGS: [&str; 7] = [
    "PERMISSION",
    "PRINCIPAL",
    "OPERATION",
    "RESOURCE",
    "PATTERN",
    "NAME",
    "HOST",
];

fn row(acl: &AclBinding) -> [String; 7] {
    let cells = [
        AclPermission::from_code(acl.permission_type).map(AclPermission::name),
        Some(&acl.principal[..]),
        AclOperation::from_code(acl.operation).map(AclOperation::name),
        AclResourceType::from_code(acl.resource_type).map(AclResourceType::name),
        AclPatternType::from_code(acl.pattern_type).map(AclPatternType::name),
        Some(&acl.resource_name[..]),
        Some(&acl.host[..]),
    ];
    cells.map(|it| it.unwrap_or("UNKNOWN").into())
}

/// The ACLs as a JSON array.
pub fn acls_json(acls: &[AclBinding]) -> Value {
    let object = |it| Value::from_iter(HEADINGS.map(str::to_lowercase).into_iter().zip(row(it)));
    acls.iter().map(object).collect()
}

/// Prints one row for each ACL.
pub fn print_acls(acls: &[AclBinding], output: Output) -> Result<(), CommandError> {
    match output {
        Output::Json => print_json(&acls_json(acls)),
        _ => print_rows(output, HEADINGS, acls.iter().map(row)),
    }
}
