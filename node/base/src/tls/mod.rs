//! Makes rustls take the certificates and keys that Kafka's users have, and explains those that it refuses.

pub mod errors;
pub mod identity;
#[cfg(test)]
mod tests;
pub mod verifier;
