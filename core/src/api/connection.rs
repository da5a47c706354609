//! What a connection answers without the core: ApiVersions, SaslHandshake and SaslAuthenticate.

use bytes::Bytes;

use crate::error_code::ErrorCode;
use crate::schema;

schema! {
    /// ApiVersions.
    pub struct ApiVersionsRequest {
        /// The client says what it is (KIP-511).
        is_named: bool, implied_since(3);
        /// Its library.
        client_software_name: String, since(3);
        /// That library's version.
        client_software_version: String, since(3);
    }

    /// Answer to ApiVersions.
    pub struct ApiVersionsResponse {
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What is served.
        apis: Vec<ApiRange>, kafka("api_keys");
        unused throttle_time_ms: i32, since(1);
    }

    /// The versions at which an API is served.
    #[derive(Copy)]
    pub struct ApiRange {
        /// The API.
        key: i16, kafka("api_key");
        /// The lowest.
        min: i16, kafka("min_version");
        /// The highest.
        max: i16, kafka("max_version");
    }
}

schema! {
    /// SaslHandshake.
    pub struct SaslHandshakeRequest {
        /// How the client wants to prove who it is.
        mechanism: String;
    }

    /// Answer to SaslHandshake.
    pub struct SaslHandshakeResponse {
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What this listener offers.
        mechanisms: Vec<String>;
    }

    /// SaslAuthenticate.
    pub struct SaslAuthenticateRequest {
        /// The client's next step of the mechanism.
        auth_bytes: Bytes;
    }

    /// Answer to SaslAuthenticate.
    pub struct SaslAuthenticateResponse {
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// The broker's next step.
        auth_bytes: Bytes;
        unused session_lifetime_ms: i64, since(1);
    }
}
