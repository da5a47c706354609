//! Prints ACLs.

use seedlog_client::access::{ACL_HEADINGS, acl_row, acls_json};
use seedlog_core::api::*;

use crate::error::CommandError;
use crate::output::{Output, print_json, print_rows};

/// Prints one row for each ACL.
pub fn print_acls(acls: &[AclBinding], output: Output) -> Result<(), CommandError> {
    match output {
        Output::Json => print_json(&acls_json(acls)),
        _ => print_rows(output, ACL_HEADINGS, acls.iter().map(acl_row)),
    }
}
