//! A bug that only an input which recovery takes for a whole journal reaches: `.ci/fuzz/run --planted`.
#![no_main]

use seedlog_core::decoders::recovery_of;
use seedlog_core::log::frame::Fact;
use seedlog_core::log::recovery::Recovery;

libfuzzer_sys::fuzz_target!(|input: &[u8]| recovery_of(input, |found| {
    let Recovery::Journal(journal) = found else {
        return;
    };
    for (seq, frame) in &journal.frames() {
        let planted = matches!(frame.fact, Fact::LogStart(0x5e));
        assert!(!planted || *seq < 2, "the planted bug");
    }
}));
