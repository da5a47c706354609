//! The fuzz target for the records of the metadata log.

use bytes::Bytes;

use crate::image::{Image, decode_records, encode_records};

/// Fuzzes `decode_records`, and checks that the resulting image can be rebuilt from its own snapshot records.
pub fn metadata(input: &[u8]) {
    let Some(records) = decode_records(Bytes::copy_from_slice(input)) else {
        return;
    };
    assert_eq!(encode_records(&records), input, "records have one form");
    let mut image = Image::default();
    image.apply(&records, 0);
    let mut again = Image::default();
    let folded = image.records();
    again.apply(&folded, 0);
    assert_eq!(decode_records(encode_records(&folded)), Some(folded));
    if image.fault().is_none() {
        assert_eq!(again.fault(), None);
        assert_eq!(
            (&again.names(), again.partitions()),
            (&image.names(), image.partitions())
        );
    }
    let totals = |image: &Image| (image.topics().clone(), image.next_producer_id());
    assert_eq!(totals(&image), totals(&again));
}
