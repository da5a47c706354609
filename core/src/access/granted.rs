//! The rights on topics that one connection has been given, so that its next requests need not search the ACLs.

use crate::api::AclOperation;

/// A connection remembers so many rights, of names so long. The ACLs are searched for any other.
const RIGHTS_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 249;

/// Denials are not kept, because the audit log needs their rule. The connection's principal must not change once it has
/// been given a right.
#[derive(Clone, Debug, Default)]
pub struct Granted {
    /// The metadata offset at which the rights hold.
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
