//! A connection's cache of granted topic rights, so that its later requests need not search the ACLs.

use crate::api::AclOperation;

/// The most rights in the cache, and the longest topic name in it. Any other right is looked up in the ACLs each time.
const RIGHTS_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 249;

/// The cache holds no denials, because the audit log needs the rule that denied. The connection's principal must not
/// change once a right is cached.
#[derive(Clone, Debug, Default)]
pub struct Granted {
    /// The metadata offset at which the rights are valid.
    offset: i64,
    rights: Vec<(AclOperation, Box<str>)>,
}

impl Granted {
    /// Forgets all rights if the metadata has changed.
    pub(super) fn move_to(&mut self, offset: i64) {
        if std::mem::replace(&mut self.offset, offset) != offset {
            self.rights.clear();
        }
    }

    pub(super) fn contains(&self, operation: AclOperation, topic: &str) -> bool {
        let mut rights = self.rights.iter();
        rights.any(|it| it.0 == operation && *it.1 == *topic)
    }

    pub(super) fn insert(&mut self, operation: AclOperation, topic: &str) {
        if self.rights.len() < RIGHTS_MAX && topic.len() <= NAME_BYTES_MAX {
            self.rights.push((operation, topic.into()));
        }
    }
}
