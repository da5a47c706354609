//! Parses the proofs of a client's identity: tokens, their issuer's keys, and the subjects of certificates.
//!
//! `node/fuzz` compiles this module by itself, so it imports nothing else of the node.

pub mod jwk;
pub mod jwt;
pub mod principal_rules;
pub mod subject;
