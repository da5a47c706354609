//! The metrics of the schema registry.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use crate::metrics::page::Page;

/// The registry's state as this broker has last read it.
#[derive(Debug, Default)]
pub struct RegistryMetrics {
    /// A listener serves the registry.
    pub is_served: AtomicBool,
    pub bytes: AtomicU64,
    pub is_unreadable: AtomicBool,
}

impl RegistryMetrics {
    pub fn write(&self, page: &mut Page) -> fmt::Result {
        if !self.is_served.load(Relaxed) {
            return Ok(());
        }
        page.gauge(
            "seedlog_registry_bytes",
            "The size of the schema registry's state, as this broker has last read it",
            self.bytes.load(Relaxed),
        )?;
        page.gauge(
            "seedlog_registry_unreadable",
            "1 if this broker cannot read the schema registry's topic",
            u64::from(self.is_unreadable.load(Relaxed)),
        )
    }
}
