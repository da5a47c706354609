//! The messages that set up a connection: ApiVersions, SaslHandshake and SaslAuthenticate.

use bytes::Bytes;

use crate::error_code::ErrorCode;
use crate::schema;

schema! {
    /// The ApiVersions request.
    pub struct ApiVersionsRequest {
        /// Whether the request has the client's software name and version (KIP-511).
        is_named: bool, implied_since(3);
        /// The name of the client library.
        client_software_name: String, since(3);
        /// The version of the client library.
        client_software_version: String, since(3);
    }

    /// The response to ApiVersions.
    pub struct ApiVersionsResponse {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The APIs that the broker serves, with their versions.
        apis: Vec<ApiRange>, kafka("api_keys");
        unused throttle_time_ms: i32, since(1);
        /// The feature levels that this build supports (KIP-584).
        supported_features: Vec<SupportedFeature>, since(3), tag(0);
        /// An epoch that increases whenever `finalized_features` changes; -1 if unknown.
        finalized_features_epoch: i64 = -1, since(3), tag(1);
        /// The feature levels in force in the cluster.
        finalized_features: Vec<FinalizedFeature>, since(3), tag(2);
    }

    /// The levels of a feature that a broker can run at.
    pub struct SupportedFeature {
        /// The feature name, such as `group.version`.
        name: String;
        /// The lowest supported level.
        min_version: i16;
        /// The highest supported level.
        max_version: i16;
    }

    /// The level of a feature in a cluster. Both numbers are the same since KIP-778.
    pub struct FinalizedFeature {
        /// The feature name, such as `group.version`.
        name: String;
        /// The finalized level.
        max_version_level: i16;
        /// The finalized level, equal to `max_version_level`.
        min_version_level: i16;
    }

    /// The versions at which an API is served.
    #[derive(Copy)]
    pub struct ApiRange {
        /// The API key.
        key: i16, kafka("api_key");
        /// The lowest advertised version.
        min: i16, kafka("min_version");
        /// The highest advertised version.
        max: i16, kafka("max_version");
    }
}

schema! {
    /// The SaslHandshake request.
    pub struct SaslHandshakeRequest {
        /// The SASL mechanism that the client wants to use.
        mechanism: String;
    }

    /// The response to SaslHandshake.
    pub struct SaslHandshakeResponse {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The SASL mechanisms that this listener offers.
        mechanisms: Vec<String>;
    }

    /// The SaslAuthenticate request.
    pub struct SaslAuthenticateRequest {
        /// The client's next message of the SASL exchange.
        auth_bytes: Bytes;
    }

    /// The response to SaslAuthenticate.
    pub struct SaslAuthenticateResponse {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The broker's next message of the SASL exchange.
        auth_bytes: Bytes;
        /// The time after which the client must re-authenticate, in ms (KIP-368); 0 for never.
        session_lifetime_ms: i64, since(1);
        /// Whether this response completes a successful login.
        local is_logged_in: bool;
    }
}
