//! Limits a connection's requests before its login, and detects the bare tokens that follow SaslHandshake version 0.
//!
//! The core decides the login. This module only watches the core's responses, to keep earlier frames few and small.

use seedlog_core::api::table::{API_VERSIONS, ApiRequest};
use seedlog_core::api::{Response, SaslAuthenticateRequest, SaslHandshakeRequest};
use seedlog_core::error_code::ErrorCode;

/// The largest frame before a login. A token of a few kilobytes fits.
pub const FRAME_BYTES_MAX: usize = 64 << 10;
/// The most frames before a login. SCRAM needs five, with two ApiVersions.
const FRAMES_MAX: u8 = 8;

/// The progress of a connection's first login.
#[derive(Clone, Copy, Debug, Default)]
pub struct PendingLogin {
    frames: u8,
    /// Whether the frames are SASL tokens without a request header.
    is_bare: bool,
}

impl PendingLogin {
    pub fn is_bare(self) -> bool {
        self.is_bare
    }

    /// Counts a frame of this API. Returns the reason to close the connection, if the frame is not allowed.
    pub fn reason_to_close(&mut self, key: i16) -> Option<String> {
        self.frames = self.frames.saturating_add(1);
        let allowed = [
            API_VERSIONS,
            SaslHandshakeRequest::API.key,
            SaslAuthenticateRequest::API.key,
        ];
        if !allowed.contains(&key) {
            return Some(format!(
                "this listener needs a SASL login, and the client has sent API {key} without one"
            ));
        }
        (self.frames > FRAMES_MAX)
            .then(|| format!("the client has sent {FRAMES_MAX} requests without logging in"))
    }

    /// Returns the state after the core's response to a request of this version, or `None` after the login.
    pub fn after(self, response: &Response, version: i16) -> Option<PendingLogin> {
        match response {
            Response::SaslAuthenticate(it) if it.is_logged_in => None,
            Response::SaslHandshake(it) => Some(PendingLogin {
                is_bare: version == 0 && it.error == ErrorCode::None,
                ..self
            }),
            _ => Some(self),
        }
    }
}
