//! The messages for SCRAM credentials (KIP-554): DescribeUserScramCredentials and AlterUserScramCredentials.

use bytes::Bytes;

use super::cluster::Named;
use crate::codec::OWN_TAG;
use crate::error_code::ErrorCode;
use crate::schema;

/// Unless the cluster has an authorizer mode or a superuser: makes the request's users superusers, and enforces ACLs.
/// Otherwise the request changes nothing, and its response has no results.
pub const BOOTSTRAP_ONCE: i8 = 1;
/// The same, but a cluster that has either keeps its mode, and gets the credentials and the superusers.
pub const BOOTSTRAP_RESET: i8 = 2;

schema! {
    /// DescribeUserScramCredentials.
    pub struct DescribeUserScramCredentialsRequest {
        /// Null or empty for all.
        users: Option<Vec<Named>>;
    }

    /// The response to DescribeUserScramCredentials.
    pub struct DescribeUserScramCredentialsResponse {
        unused throttle_time_ms: i32;
        /// The outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// Each user once.
        users: Vec<DescribedUser>, kafka("results");
    }

    /// The outcome for one user.
    pub struct DescribedUser {
        /// The name.
        user: String;
        /// The outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// One for each mechanism that the user has.
        credentials: Vec<Credential>, kafka("credential_infos");
    }

    /// How a password is kept.
    pub struct Credential {
        /// See [`crate::sasl::ScramHash::code`].
        mechanism: i8;
        /// The iterations of PBKDF2.
        iterations: i32;
    }
}

schema! {
    /// AlterUserScramCredentials. The changes of one user take effect together.
    pub struct AlterUserScramCredentialsRequest {
        /// The credentials to delete.
        deletions: Vec<CredentialDeletion>;
        /// The credentials to create or replace.
        upsertions: Vec<CredentialUpsertion>;
        /// [`BOOTSTRAP_ONCE`], [`BOOTSTRAP_RESET`] or 0. Only the broker itself may set it.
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
        /// Random bytes.
        salt: Bytes;
        /// See [`crate::sasl::ScramHash::salted_password`]. It is as good as the password for a SCRAM login.
        salted_password: Bytes;
    }

    /// The response to AlterUserScramCredentials.
    pub struct AlterUserScramCredentialsResponse {
        unused throttle_time_ms: i32;
        /// Each user once.
        results: Vec<UserAltered>;
    }

    /// The outcome for one user.
    pub struct UserAltered {
        /// The name.
        user: String;
        /// The outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
    }
}

impl AlterUserScramCredentialsRequest {
    /// The users that it names, each once.
    pub fn users(&self) -> std::collections::BTreeSet<&str> {
        let deleted = self.deletions.iter().map(|it| &it.name[..]);
        let upserted = self.upsertions.iter().map(|it| &it.name[..]);
        deleted.chain(upserted).collect()
    }
}
