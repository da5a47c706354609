//! Prints ACLs.

use seedlog_client::access::{acl_row, acls_json, ACL_HEADINGS};
use seedlog_core::api::*;

use crate::error::CommandError;
use crate::output::{print_json, print_rows, Output};

/// Prints one row for each ACL.
pub fn print_acls(acls: &[AclBinding], output: Output) -> Result<(), CommandError> {
    match output {
        Output::Json => print_json(&acls_json(acls)),
        _ => print_rows(output, ACL_HEADINGS, acls.iter().map(acl_row)),
    }
}
