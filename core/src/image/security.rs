//! The part of the metadata that decides who a client is and what it may do: users, ACLs, quotas and the authorizer's
//! mode.

use std::collections::BTreeMap;

use super::acls::Acls;
use super::quotas::Quotas;
use super::record::Record;
use super::security_records::{
    AuthorizerRecord, CredentialRecord, QuotaRecord, RemoveCredentialRecord, SaltKeyRecord,
};
use crate::api::{AclBinding, AclFilter};
use crate::principal::Principal;
use crate::sasl::{ScramCredential, ScramHash};
use crate::secret::Secret;

/// The config of all brokers that sets the [`AuthorizerMode`].
pub const AUTHORIZER_MODE: &str = "authorizer.mode";
/// The config of all brokers that lists the principals with every right, separated by `;`.
pub const SUPER_USERS: &str = "super.users";

/// What the brokers do with ACLs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum AuthorizerMode {
    /// Every client may do everything, and requests about ACLs get SECURITY_DISABLED.
    #[default]
    Off,
    /// Every client may do everything, and the audit log has what [`AuthorizerMode::Enforce`] would deny.
    Log,
    /// A client may do only what ACLs allow.
    Enforce,
}

impl AuthorizerMode {
    /// All modes, the most permissive first.
    pub const ALL: [AuthorizerMode; 3] = [Self::Off, Self::Log, Self::Enforce];

    /// The value of [`AUTHORIZER_MODE`].
    pub fn name(self) -> &'static str {
        match self {
            AuthorizerMode::Off => "off",
            AuthorizerMode::Log => "log",
            AuthorizerMode::Enforce => "enforce",
        }
    }

    /// Reverses [`AuthorizerMode::name`].
    pub fn named(name: &str) -> Option<AuthorizerMode> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    /// Returns the mode of a record. An unknown mode counts as `Enforce`, because it must not open the cluster.
    pub(crate) fn of(record: &AuthorizerRecord) -> AuthorizerMode {
        let known = Self::ALL.get(record.mode as usize);
        known.copied().unwrap_or(AuthorizerMode::Enforce)
    }
}

/// The credentials of one user, by the code of their mechanism.
pub type Credentials = BTreeMap<i8, CredentialRecord>;

/// The users, ACLs, quotas and authorizer mode of a cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Security {
    authorizer: AuthorizerRecord,
    acls: Acls,
    users: BTreeMap<String, Credentials>,
    user_bytes: u64,
    salt_key: Option<Secret>,
    quotas: Quotas,
}

/// Returns an upper bound of the bytes of a credential's record in a batch.
pub(crate) fn credential_bytes(record: &CredentialRecord) -> u64 {
    (180 + record.user.len() + record.credential.salt.len()) as u64
}

/// Returns the approximate bytes of the authorizer's record in a batch. The default record is not stored.
pub(crate) fn authorizer_bytes(record: &AuthorizerRecord) -> u64 {
    let users = record.super_users.iter();
    users.map(|it| 4 + it.len() as u64).sum()
}

impl Security {
    /// The state of a cluster in which nothing is set.
    pub const NONE: Security = Security {
        authorizer: AuthorizerRecord {
            mode: 0,
            super_users: Vec::new(),
        },
        acls: Acls::NONE,
        users: BTreeMap::new(),
        user_bytes: 0,
        salt_key: None,
        quotas: Quotas::NONE,
    };

    /// Returns the authorizer's mode.
    pub fn mode(&self) -> AuthorizerMode {
        AuthorizerMode::of(&self.authorizer)
    }

    /// The mode and the superusers.
    pub fn authorizer(&self) -> &AuthorizerRecord {
        &self.authorizer
    }

    /// Whether this principal has every right.
    pub fn is_super_user(&self, principal: &Principal) -> bool {
        let users = &self.authorizer.super_users;
        *principal == Principal::BROKER
            || users
                .binary_search_by(|it| it[..].cmp(principal.as_str()))
                .is_ok()
    }

    /// The ACLs that `filter` selects.
    pub fn acls_of<'a>(&'a self, filter: &'a AclFilter) -> impl Iterator<Item = &'a AclBinding> {
        self.acls.candidates(filter).filter(|it| filter.matches(it))
    }

    /// The credentials of every user, by name and by the code of their mechanism.
    pub fn users(&self) -> &BTreeMap<String, Credentials> {
        &self.users
    }

    /// Every quota.
    pub fn quota_records(&self) -> impl Iterator<Item = &QuotaRecord> {
        self.quotas.all().values()
    }

    pub(crate) fn acls(&self) -> &Acls {
        &self.acls
    }

    pub(crate) fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    pub(crate) fn credential(&self, user: &str, hash: ScramHash) -> Option<&CredentialRecord> {
        self.users.get(user)?.get(&hash.code())
    }

    /// See [`CredentialRecord::created_at`].
    pub(crate) fn created_at(&self, user: &str) -> Option<i64> {
        Some(self.users.get(user)?.values().next()?.created_at)
    }

    /// See [`ScramCredential::fake`].
    pub(crate) fn fake_credential(&self, user: &str, hash: ScramHash) -> ScramCredential {
        // An unauthenticated client must not make the broker scan all users.
        let mut first = self.users.values().take(64);
        let model = first.find_map(|it| it.get(&hash.code()));
        let key = self.salt_key.clone().unwrap_or_default();
        ScramCredential::fake(hash, &key, user, model.map(|it| &it.credential))
    }

    /// Returns the approximate bytes of the security records in a snapshot.
    pub(crate) fn bytes(&self) -> u64 {
        authorizer_bytes(&self.authorizer)
            + self.acls.bytes()
            + self.user_bytes
            + self.quotas.bytes()
    }

    /// Applies a record of `security_records.rs`, or of an ACL. Ignores all other records.
    pub(super) fn apply(&mut self, record: &Record) {
        match record {
            Record::Credential(it) => {
                let credentials = self.users.entry(it.user.clone()).or_default();
                let before = credentials.insert(it.mechanism, it.clone());
                self.user_bytes += credential_bytes(it);
                self.user_bytes -= before.as_ref().map_or(0, credential_bytes);
            }
            Record::RemoveCredential(it) => self.remove_credential(it),
            Record::SaltKey(it) => self.salt_key = Some(it.key.clone()),
            Record::Acl(it) => self.acls.insert(it),
            Record::RemoveAcl(it) => _ = self.acls.remove(it),
            Record::Quota(it) => self.quotas.set(it),
            Record::Authorizer(it) => self.authorizer = it.clone(),
            _ => {}
        }
    }

    fn remove_credential(&mut self, record: &RemoveCredentialRecord) {
        let Some(credentials) = self.users.get_mut(&record.user) else {
            return;
        };
        let before = credentials.remove(&record.mechanism);
        self.user_bytes -= before.as_ref().map_or(0, credential_bytes);
        if credentials.is_empty() {
            self.users.remove(&record.user);
        }
        self.salt_key.take_if(|_| self.users.is_empty());
    }

    /// Returns the records that rebuild this state.
    pub(super) fn records(&self) -> Vec<Record> {
        let authorizer = Some(&self.authorizer).filter(|it| **it != AuthorizerRecord::default());
        let key = self.salt_key.clone().map(|key| SaltKeyRecord { key });
        let credentials = self.users.values().flat_map(Credentials::values);
        let mut records = Vec::from_iter(authorizer.cloned().map(Record::Authorizer));
        records.extend(key.map(Record::SaltKey));
        records.extend(credentials.cloned().map(Record::Credential));
        let all_acls = AclFilter::default();
        records.extend(self.acls_of(&all_acls).cloned().map(Record::Acl));
        records.extend(self.quota_records().cloned().map(Record::Quota));
        records
    }
}
