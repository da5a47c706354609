//! A client that makes the first brokers create `__consumer_offsets`, which must then grow as the others register.

use seedlog_core::api::Response;

use super::context::{Context, Outgoing, Routes, Script};
use crate::cluster::history::Phase;
use crate::cluster::report::findings::Violation;

#[derive(Clone, Default)]
pub struct EarlyClient {
    has_coordinator: bool,
}

impl Script for EarlyClient {
    fn next_request(&mut self, _: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let asks = !self.has_coordinator && cx.history.phase == Phase::Chaos;
        asks.then(|| cx.find_coordinator("early"))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        if let Response::FindCoordinator(it) = &response {
            self.has_coordinator = cx.coordinator(it)?.is_some();
        }
        Ok(true)
    }

    fn is_early(&self) -> bool {
        true
    }

    /// Hurries until the topic exists.
    fn is_done(&self, phase: Phase) -> bool {
        self.has_coordinator || phase != Phase::Chaos
    }
}
