//! The messages that set up a connection: ApiVersions, SaslHandshake and SaslAuthenticate.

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
        /// The levels of features that this build has (KIP-584).
        supported_features: Vec<SupportedFeature>, since(3), tag(0);
        /// Rises whenever the next field changes; -1 if that is unknown.
        finalized_features_epoch: i64 = -1, since(3), tag(1);
        /// The levels in force.
        finalized_features: Vec<FinalizedFeature>, since(3), tag(2);
    }

    /// The levels of a feature that a broker can run at.
    pub struct SupportedFeature {
        /// Such as `group.version`.
        name: String;
        /// The lowest.
        min_version: i16;
        /// The highest.
        max_version: i16;
    }

    /// The level of a feature in a cluster. Both numbers are the same since KIP-778.
    pub struct FinalizedFeature {
        /// Such as `group.version`.
        name: String;
        /// The level.
        max_version_level: i16;
        /// The level.
        min_version_level: i16;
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
        /// After so long the client must log in again (KIP-368); 0 if it never must.
        session_lifetime_ms: i64, since(1);
        /// The login has succeeded with this response.
        local is_logged_in: bool;
    }
}
