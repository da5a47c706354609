//! The Kafka requests that the HTTP API makes for its clients, on their way between brokers.
//!
//! Drivers send and serve these messages, from feature level [`PROXY_SINCE`] on. Shards ignore them.

use bytes::Bytes;

use crate::principal::Identity;
use crate::schema;

/// The first feature level at which all brokers know these messages. An older build closes the link when it gets one.
pub const PROXY_SINCE: i16 = 5;

schema! {
    /// A request of a client whom the sending broker has authenticated.
    pub struct Proxied {
        /// The request's id, which the response repeats.
        token: u64;
        /// See [`Proxied::identity`].
        principal: String;
        /// See [`Proxied::identity`].
        address: String;
        /// The response to this Fetch leaves out the records, because the sender only waits for them.
        omits_records: bool;
        /// A frame of Kafka's protocol, with its length.
        frame: Bytes;
    }

    /// The response to a [`Proxied`] request.
    pub struct ProxiedResponse {
        /// The request's token.
        token: u64;
        /// A frame of Kafka's protocol, with its length. It is empty if the broker has not run the request.
        frame: Vec<Bytes>;
    }
}

impl Proxied {
    /// A request that runs with the rights and quotas of `identity`.
    pub fn new(token: u64, identity: &Identity, frame: Bytes) -> Proxied {
        let (principal, address) = identity.to_texts();
        Proxied {
            token,
            principal,
            address,
            omits_records: false,
            frame,
        }
    }

    /// Returns the identity of the client.
    pub fn identity(&self) -> Identity {
        Identity::from_texts(&self.principal, &self.address)
    }
}
