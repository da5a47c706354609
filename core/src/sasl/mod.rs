//! The SASL mechanisms: their messages and their arithmetic, for both the broker and a client.
//!
//! `gateway/login/` holds the state of a connection's login. All cryptography comes from RustCrypto.

mod client;
mod mechanism;
pub(crate) mod messages;
mod scram;

pub use client::{ClientLogin, SaslClient};
pub use mechanism::{Mechanism, ScramHash};
pub(crate) use scram::ScramServer;
pub use scram::{ITERATIONS, SALT_BYTES, ScramCredential};
