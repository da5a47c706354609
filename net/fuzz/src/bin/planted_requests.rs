//! Proves that the fuzzer builds valid requests: this target panics only on a CreateTopics that parses to its end.
//! `.ci/fuzz/run --planted` runs it.
#![no_main]

use seedlog_core::api::Request;
use seedlog_net::decoders::request_of;

fn planted(request: &Request) {
    let Request::CreateTopics(request) = request else {
        return;
    };
    for topic in &request.topics {
        let planted = topic.partitions & 0xff == 0x5e && !topic.name.is_empty();
        assert!(!planted || !request.validate_only, "the planted bug");
    }
}

// The first byte would choose the API; the inputs are like those of the target "requests".
libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    seedlog_core_fuzz::with_variants(input, |input| {
        request_of(19, input.get(1..).unwrap_or(&[]), planted)
    })
});
