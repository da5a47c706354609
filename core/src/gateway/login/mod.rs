//! Logins: who the client of a connection is, and for how long.

mod requests;
pub(super) mod state;
