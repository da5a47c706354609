//! The fuzz target for what a remote store holds, and for the pointers into it.

use bytes::Bytes;

use crate::format::archive::{Index, Key, Page, Table, sealed};
use crate::image::Pointer;

/// Gives the input to every decoder, with a right checksum so that it gets past that.
pub fn archive(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    assert!(Key::parse(&text).is_none_or(|it| it.to_string() == text));
    if let Some(pointer) = Pointer::parse(&text) {
        assert_eq!(Pointer::parse(&pointer.to_string()), Some(pointer));
    }
    for bytes in [Bytes::copy_from_slice(bytes), sealed(bytes)] {
        if let Ok(index) = Index::decode(&bytes) {
            assert!(index.start <= index.end() && index.bytes() < u64::MAX);
            assert_eq!(Index::decode(&index.encode()), Ok(index));
        }
        if let Ok(page) = Page::decode(&bytes) {
            let entry = page.entry(Default::default());
            assert_eq!(page.objects_of(&entry), Ok(page.entries));
        }
        if let Ok(table) = Table::decode(&bytes) {
            assert!(table.chunks.is_sorted_by_key(|it| it.end));
        }
    }
}
