//! The metrics of certificates, logins, ACLs and the audit log.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use rustls::pki_types::CertificateDer;
use seedlog_base::logging::audit_file;
use seedlog_base::security::certificate;
use seedlog_core::contract::AuditEvent;
use tokio::sync::watch;

use crate::metrics::page::Page;

/// The figures of one broker.
#[derive(Debug, Default)]
pub struct SecurityMetrics {
    /// When each listener's certificate expires, in seconds since 1970.
    expiries: watch::Sender<BTreeMap<String, Option<u64>>>,
    failed_logins: AtomicU64,
    denied: AtomicU64,
    would_deny: AtomicU64,
}

fn expiry(der: &[u8]) -> Option<u64> {
    let not_after = certificate::parse(der)?.validity.not_after;
    not_after.timestamp().try_into().ok()
}

impl SecurityMetrics {
    /// Records the chain that a listener serves. Clients refuse it once any of its certificates has expired.
    pub fn set_certificates(&self, listener: &str, chain: &[CertificateDer<'_>]) {
        let earliest = chain.iter().filter_map(|it| expiry(it)).min();
        self.expiries
            .send_modify(|all| _ = all.insert(listener.into(), earliest));
    }

    /// Counts a failed login or a denial.
    pub fn count(&self, event: &AuditEvent) {
        let counter = match event {
            AuditEvent::LoginFailed { .. } => &self.failed_logins,
            AuditEvent::Denied {
                is_enforced: true, ..
            } => &self.denied,
            AuditEvent::Denied { .. } => &self.would_deny,
            _ => return,
        };
        counter.fetch_add(1, Relaxed);
    }

    /// Writes the metrics.
    pub fn write(&self, page: &mut Page) -> fmt::Result {
        let expiries = self.expiries.borrow();
        page.gauges(
            "seedlog_tls_certificate_expiry_time_seconds",
            "The earliest expiry in the listener's certificate chain, since 1970",
            expiries
                .iter()
                .filter_map(|(name, time)| Some(([("listener", name)], (*time)?))),
        )?;
        page.counter(
            "seedlog_failed_logins",
            "SASL logins that have failed",
            self.failed_logins.load(Relaxed),
        )?;
        let verdicts = [("denied", &self.denied), ("would_deny", &self.would_deny)];
        page.counters(
            "seedlog_denied_requests",
            "Requests that lacked a right",
            verdicts.map(|(verdict, count)| ([("verdict", verdict)], count.load(Relaxed))),
        )?;
        page.counter(
            "seedlog_audit_lost_lines",
            "Lines that the file of --audit-log did not take",
            audit_file::lost_lines(),
        )
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn a_chain_expires_with_its_earliest_certificate_in_either_time_format() {
        let chain = [2050, 2049, 1999].map(|year| {
            let mut params = CertificateParams::default();
            params.not_after = date_time_ymd(year, 2, 3) + std::time::Duration::from_secs(14_706);
            let signed = params.self_signed(&KeyPair::generate().expect("a key"));
            signed.expect("signed").der().clone()
        });
        let metrics = SecurityMetrics::default();
        for (length, expected) in [(1, 2_527_473_906), (2, 2_495_937_906), (3, 918_014_706)] {
            metrics.set_certificates("a", &chain[..length]);
            assert_eq!(metrics.expiries.borrow()["a"], Some(expected));
        }
    }
}
