//! The records of the metadata log for users, quotas and the authorizer. An ACL's record is [`crate::api::AclBinding`].

use crate::api::QuotaEntity;
use crate::sasl::ScramCredential;
use crate::schema;
use crate::secret::Secret;

/// The feature level from which the metadata may hold users, ACLs, quotas and an authorizer mode.
pub const SECURITY_SINCE: i16 = 4;

schema! {
    /// A user has a new password for one mechanism.
    pub struct CredentialRecord {
        /// The user's name.
        user: String;
        /// See [`crate::sasl::ScramHash::code`].
        mechanism: i8;
        /// The metadata offset at which the user was created. It tells the user from a deleted one of the same name.
        created_at: i64;
        /// What is kept of the password.
        credential: ScramCredential;
    }

    /// A user has lost the password for one mechanism. A user without any is deleted.
    pub struct RemoveCredentialRecord {
        /// The user's name.
        user: String;
        /// See [`crate::sasl::ScramHash::code`].
        mechanism: i8;
    }

    /// The key from which all brokers derive the same salt for an unknown user. It comes with the first user, and goes
    /// with the last.
    pub struct SaltKeyRecord {
        /// Random bytes.
        key: Secret;
    }

    /// An entity has other quotas. A rate of 0 is no quota.
    pub struct QuotaRecord {
        /// Sorted by type.
        entity: Vec<QuotaEntity>;
        /// `producer_byte_rate`.
        produce_rate: u64;
        /// `consumer_byte_rate`.
        fetch_rate: u64;
        /// `connection_creation_rate`.
        connection_rate: u64;
    }

    /// The authorizer has another mode or other superusers. The default is a cluster without this record.
    pub struct AuthorizerRecord {
        /// The position of the mode in [`super::AuthorizerMode::ALL`].
        mode: i8;
        /// The principals that have every right, sorted.
        super_users: Vec<String>;
    }
}
