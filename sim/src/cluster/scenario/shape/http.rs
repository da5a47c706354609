//! Adds the HTTP API's producer to the plan of a seed.

use crate::choices::Choices;
use crate::cluster::scenario::plan::Plan;
use crate::cluster::scenario::workload::HttpPlan;

impl Plan {
    pub(super) fn add_http(&mut self, draw: &mut Choices) {
        self.workload.http = Some(HttpPlan {
            clients: draw.pick(&[2, 3, 3, 5]),
            connections: draw.pick(&[4, 8, 8]),
            timeout_ms: draw.pick(&[400, 1_000, 1_000, 3_000]),
            restart_ms: draw.pick(&[0, 2_000, 5_000]),
        });
        // Only `sim 3` has a line for this workload.
        self.is_sim_3 = true;
        // The producer's connections poll for work so often that they would nap most of the time.
        self.nap_ms = 0;
        self.pace_ms = self.pace_ms.min(200);
    }
}
