//! Makes rustls take the certificates and keys that Kafka's users have, and explains those that it refuses.

pub(crate) mod chain;
#[cfg(test)]
mod chain_tests;
pub mod errors;
pub mod identity;
mod name_constraints;
#[cfg(test)]
mod tests;
pub mod verifier;
