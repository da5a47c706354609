//! Runs the core's fuzz targets over random bytes, the kept corpus, and damaged copies of the corpus.

mod damage;

use seedlog_core::decoders::TARGETS;

#[test]
fn random_bytes_are_decoded_or_refused() {
    damage::random(TARGETS);
}

#[test]
fn kept_inputs_whole_and_damaged_are_decoded_or_refused() {
    damage::kept(TARGETS);
}
