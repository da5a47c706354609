//! The simulator's tokens for OAUTHBEARER. Each is a user and an expiry in plain text.

use seedlog_core::secret::Secret;

/// The prefix of every genuine token.
pub const PREFIX: &str = "token.";

/// Returns a genuine token.
pub fn issue(user: &str, expires_ms: i64) -> Secret {
    Secret::new(format!("{PREFIX}{user}.{expires_ms}").as_bytes())
}

/// Returns the user and the expiry of a genuine token.
pub fn read(token: &Secret) -> Option<(&str, i64)> {
    let text = std::str::from_utf8(token.expose()).ok()?;
    let (user, expiry) = text.strip_prefix(PREFIX)?.split_once('.')?;
    Some((user, expiry.parse().ok()?))
}
