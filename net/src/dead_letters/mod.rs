//! The dead letters of share groups (KIP-1191), and their writer. This module is not part of the crate's API.
//!
//! A record that its group has given up stays open in its queue, and only a broker can acquire it. The broker that
//! coordinates the group does so, writes the letter, and then accepts the record. A letter is therefore written at least
//! once, whoever crashes.

mod letter;
mod writer;

pub use letter::{HEADER_PREFIX, Origin};
pub use writer::{Action, Token, Warning, Writer};
