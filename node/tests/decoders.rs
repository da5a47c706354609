//! Runs the node's fuzz targets over random bytes, the kept corpus, and damaged copies of the corpus.

#[path = "../../core/tests/decoders/damage.rs"]
mod damage;
#[path = "../../core/fuzz/src/meter.rs"]
mod meter;
#[path = "../fuzz/src/lib.rs"]
mod targets;

use targets::{TARGETS, security};

#[test]
fn random_bytes_are_decoded_or_refused() {
    damage::random(TARGETS);
}

#[test]
fn kept_inputs_whole_and_damaged_are_decoded_or_refused() {
    damage::kept(TARGETS);
}
