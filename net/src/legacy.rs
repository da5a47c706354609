//! Keeps the released names of public items that have a new name. New code uses none of them.

use bytes::buf::Limit;
use bytes::{Bytes, BytesMut};
use seedlog_core::image::Image;

pub mod peer {
    pub use crate::peer::HEADER_LEN as HEAD_LEN;
}

pub mod server {
    pub use crate::server::DecodedRequest as Call;
}

#[doc(hidden)]
impl crate::server::Connection {
    pub fn tell_level(&mut self, image: &Image) {
        self.set_feature_level(image)
    }

    pub fn room(&mut self) -> Limit<&mut BytesMut> {
        self.read_buffer()
    }

    pub fn next_call(&mut self) -> Option<server::Call> {
        self.next_request()
    }

    pub fn pending_calls(&self) -> usize {
        self.pending_requests()
    }
}

#[doc(hidden)]
impl crate::client::Connection {
    pub fn ask_versions(&mut self) -> Bytes {
        self.request_versions()
    }

    pub fn ask_levels(&mut self) -> Bytes {
        self.request_levels()
    }
}
