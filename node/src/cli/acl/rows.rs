//! Prints ACLs.

use seedlog_core::api::*;

use crate::cli::error::CommandError;
use crate::cli::output::{print_json, print_rows, Output};
use crate::client::access::{acl_row, acls_json, ACL_HEADINGS};

/// Prints one row for each ACL.
pub fn print_acls(acls: &[AclBinding], output: Output) -> Result<(), CommandError> {
    match output {
        Output::Json => print_json(&acls_json(acls)),
        _ => print_rows(output, ACL_HEADINGS, acls.iter().map(acl_row)),
    }
}
