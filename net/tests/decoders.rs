//! Runs net's fuzz targets over random bytes, the kept corpus, and damaged copies of the corpus.

#[path = "../../core/tests/decoders/damage.rs"]
mod damage;

use seedlog_net::decoders::TARGETS;

#[test]
fn random_bytes_are_decoded_or_refused() {
    damage::random(TARGETS);
}

#[test]
fn kept_inputs_whole_and_damaged_are_decoded_or_refused() {
    damage::kept(TARGETS);
}

#[test]
fn records_of_a_fetch_that_are_null_or_empty_are_no_piece() {
    // The response has version 4: throttle time, a topic "a", partition 0 without error, offsets, no aborted
    // transactions, and then records of length -1 or 0.
    use seedlog_core::api::{FetchRequest, Request, Response};
    for length in [-1i32, 0] {
        let mut client = seedlog_net::client::Connection::new("");
        client.set_version(1, 4);
        let (correlation, _) = client.request(&Request::Fetch(FetchRequest::default()));
        let head: [&[u8]; 5] = [
            &[0; 4],
            &[0, 0, 0, 1],
            &[0, 1, b'a'],
            &[0, 0, 0, 1],
            &[0; 6],
        ];
        let body = [&head.concat()[..], &[0; 16], &[0; 4], &length.to_be_bytes()].concat();
        let size = 4 + body.len() as i32;
        let frame = [&size.to_be_bytes()[..], &correlation.to_be_bytes(), &body].concat();
        let answers = client.receive(frame.into()).expect("a response");
        let [(_, Response::Fetch(fetched))] = &answers[..] else {
            panic!("{answers:?}");
        };
        assert!(
            fetched.topics[0].partitions[0].records.is_empty(),
            "{length}"
        );
    }
}
