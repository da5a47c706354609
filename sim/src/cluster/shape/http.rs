//! The seeds in which the HTTP API's producer writes too.

use crate::choices::Choices;
use crate::cluster::plan::Plan;
use crate::cluster::workload::HttpPlan;

/// Lower seeds are without it, because tests and the searches for planted bugs use those.
const FIRST_SEED: u64 = 100_000;
/// One seed in so many has it. The secured seeds and those with transactions have other remainders of the same number.
const ONE_IN: u64 = 7;
const REMAINDER: u64 = 6;

pub fn has_http(seed: u64) -> bool {
    seed >= FIRST_SEED && seed % ONE_IN == REMAINDER
}

#[cfg(test)]
pub fn http_seeds() -> impl Iterator<Item = u64> {
    (FIRST_SEED..).filter(|it| has_http(*it))
}

impl Plan {
    pub(super) fn add_http(&mut self, draw: &mut Choices) {
        self.workload.http = Some(HttpPlan {
            clients: draw.pick(&[2, 3, 3, 5]),
            connections: draw.pick(&[4, 8, 8]),
            timeout_ms: draw.pick(&[400, 1_000, 1_000, 3_000]),
            restart_ms: draw.pick(&[0, 2_000, 5_000]),
        });
        // Only that language has the line.
        self.is_sim_3 = true;
        // These clients cost the most, and never meet the producer's records.
        (self.mixed_clients, self.sessions) = (0, 0);
        // The connections look for work so often that they would nap most of the time.
        self.nap_ms = 0;
        self.pace_ms = self.pace_ms.min(200);
    }
}
