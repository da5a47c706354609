//! The messages for SCRAM credentials (KIP-554): DescribeUserScramCredentials and AlterUserScramCredentials.

use bytes::Bytes;

use super::cluster::Named;
use crate::codec::OWN_TAG;
use crate::error_code::ErrorCode;
use crate::schema;

/// The bootstrap that makes the request's users superusers, and enforces ACLs. If the cluster already has an authorizer
/// mode or a superuser, the request changes nothing, and its response has no results.
pub const BOOTSTRAP_ONCE: i8 = 1;
/// Like [`BOOTSTRAP_ONCE`], but an already bootstrapped cluster keeps its mode and gets the credentials and superusers.
pub const BOOTSTRAP_RESET: i8 = 2;

schema! {
    /// The DescribeUserScramCredentials request.
    pub struct DescribeUserScramCredentialsRequest {
        /// The users to describe; null or empty for all.
        users: Option<Vec<Named>>;
    }

    /// The response to DescribeUserScramCredentials.
    pub struct DescribeUserScramCredentialsResponse {
        unused throttle_time_ms: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// One entry per distinct user.
        users: Vec<DescribedUser>, kafka("results");
    }

    /// The outcome for one user.
    pub struct DescribedUser {
        /// The user name.
        user: String;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// One entry per SCRAM mechanism for which the user has a credential.
        credentials: Vec<Credential>, kafka("credential_infos");
    }

    /// The public parameters of a SCRAM credential.
    pub struct Credential {
        /// See [`crate::sasl::ScramHash::code`].
        mechanism: i8;
        /// The iterations of PBKDF2.
        iterations: i32;
    }
}

schema! {
    /// The AlterUserScramCredentials request. The changes of one user take effect together.
    pub struct AlterUserScramCredentialsRequest {
        /// The credentials to delete.
        deletions: Vec<CredentialDeletion>;
        /// The credentials to create or replace.
        upsertions: Vec<CredentialUpsertion>;
        /// [`BOOTSTRAP_ONCE`], [`BOOTSTRAP_RESET`] or 0. This is a Seedlog extension that only the broker may set.
        bootstrap: i8, tag(OWN_TAG);
    }

    /// A credential to delete.
    pub struct CredentialDeletion {
        /// The user.
        name: String;
        /// See [`crate::sasl::ScramHash::code`].
        mechanism: i8;
    }

    /// A credential to create or replace.
    pub struct CredentialUpsertion {
        /// The user.
        name: String;
        /// See [`crate::sasl::ScramHash::code`].
        mechanism: i8;
        /// The iterations of PBKDF2.
        iterations: i32;
        /// The random salt.
        salt: Bytes;
        /// See [`crate::sasl::ScramHash::salted_password`]. It is as good as the password for a SCRAM login.
        salted_password: Bytes;
    }

    /// The response to AlterUserScramCredentials.
    pub struct AlterUserScramCredentialsResponse {
        unused throttle_time_ms: i32;
        /// One entry per distinct user.
        results: Vec<UserAltered>;
    }

    /// The outcome for one user.
    pub struct UserAltered {
        /// The user name.
        user: String;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
    }
}

impl AlterUserScramCredentialsRequest {
    /// Returns the distinct users that the request names.
    pub fn users(&self) -> std::collections::BTreeSet<&str> {
        let deleted = self.deletions.iter().map(|it| &it.name[..]);
        let upserted = self.upsertions.iter().map(|it| &it.name[..]);
        deleted.chain(upserted).collect()
    }
}
