//! Proves that the fuzzer gets past recovery's checksums: this target panics only on a valid journal with a certain
//! record. `.ci/fuzz/run --planted` runs it.
#![no_main]

use seedlog_core::decoders::recovery_of;
use seedlog_core::format::frame::JournalRecord;
use seedlog_core::format::ring_scan::Recovery;

libfuzzer_sys::fuzz_target!(|input: &[u8]| recovery_of(input, |found| {
    let Recovery::Journal(journal) = found else {
        return;
    };
    for (seq, frame) in &journal.frames() {
        let planted = matches!(frame.fact, JournalRecord::LogStart(0x5e));
        assert!(!planted || *seq < 2, "the planted bug");
    }
}));
