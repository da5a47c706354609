//! Parses the proofs of a client's identity: tokens, their issuer's keys, and certificates.
//!
//! `node/fuzz` compiles this module by itself, so it imports nothing else of the node.

pub mod certificate;
pub mod der;
pub mod jwk;
pub mod jwt;
pub mod principal_rules;
pub mod subject;
