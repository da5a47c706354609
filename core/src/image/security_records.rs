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
        /// The metadata offset at which the user was created. It distinguishes a deleted user of the same name.
        created_at: i64;
        /// The SCRAM credential that was derived from the password.
        credential: ScramCredential;
    }

    /// A user's password for one mechanism was deleted. A user without any password is deleted.
    pub struct RemoveCredentialRecord {
        /// The user's name.
        user: String;
        /// See [`crate::sasl::ScramHash::code`].
        mechanism: i8;
    }

    /// The key from which all brokers derive the same salt for an unknown user. It is created with the first user, and
    /// deleted with the last.
    pub struct SaltKeyRecord {
        /// Random bytes.
        key: Secret;
    }

    /// An entity's quotas have changed. A rate of 0 means no quota.
    pub struct QuotaRecord {
        /// The parts of the entity, sorted by type.
        entity: Vec<QuotaEntity>;
        /// `producer_byte_rate`.
        produce_rate: u64;
        /// `consumer_byte_rate`.
        fetch_rate: u64;
        /// `connection_creation_rate`.
        connection_rate: u64;
    }

    /// The authorizer's mode or its superusers have changed. A cluster without this record has the default values.
    pub struct AuthorizerRecord {
        /// The position of the mode in [`super::AuthorizerMode::ALL`].
        mode: i8;
        /// The principals that have every right, sorted.
        super_users: Vec<String>;
    }
}
