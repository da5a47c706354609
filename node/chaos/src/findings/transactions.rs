//! Finds the transactions that the application has left open.

use std::collections::BTreeMap;

use seedlog_client::error::{ClientError, with_retries};
use seedlog_client::routing::Client;
use seedlog_client::transactions::{Producer, open_in, partitions};

use super::finding::{Cause, Finding};
use crate::admin;
use crate::history::{Name, Strike};
use crate::kind::Kind;

/// Aborts the open transactions of an application that has ended, because they would hide later records from the last
/// read. Returns a finding for each. `clients` has the client of each transactional id.
pub fn abort_open(
    client: &mut Client,
    clients: &BTreeMap<Name, Name>,
    last_fault: Option<&Strike>,
) -> Result<Vec<Finding>, ClientError> {
    let mut findings = Vec::new();
    for transaction in admin::open_transactions(client)? {
        let id = &transaction.transactional_id;
        let remedy = "Commit or abort before the program ends. Keep one transactional.id for each instance, so that a \
                      restart aborts what its predecessor has left.";
        let mut finding = Finding::new(
            Kind::OpenTransaction,
            format!("the transaction of {id} is still open"),
            remedy,
        );
        finding.evidence = format!(
            "It holds up read_committed consumers until its timeout of {} ms.",
            transaction.timeout_ms
        );
        finding.client = clients.get(&id[..]).map(ToString::to_string);
        finding.fault = last_fault.map(Cause::from);
        for key in partitions(&transaction) {
            let open = with_retries(|| open_in(client, &key))?.into_iter();
            for it in open.filter(|it| it.producer_id == transaction.producer_id) {
                finding.add_offsets(
                    &key,
                    it.current_txn_start_offset..it.current_txn_start_offset + 1,
                );
            }
        }
        // In the other states the outcome is decided, and only its markers are missing.
        findings.extend((transaction.state == "Ongoing").then_some(finding));
        Producer::init(client, id, transaction.timeout_ms)?;
    }
    Ok(findings)
}
