//! Decides rights for a driver's own APIs, such as the schema registry, with the ACLs and the audit log of Kafka's.

use super::{Shard, turn};
use crate::access::Rights;
use crate::api::{AclOperation, AclResourceType};
use crate::contract::{Audit, Effects, Origin, ShardEvent};
use crate::ids::ConnId;
use crate::principal::Identity;
use crate::time::Now;

impl Shard {
    /// Whether a client has a right. Nothing is audited, so this suits the filter of a listing. A shard without metadata
    /// permits nothing.
    pub fn permits(
        &self,
        identity: &Identity,
        operation: AclOperation,
        resource: AclResourceType,
        name: &str,
    ) -> bool {
        let rights = self
            .image
            .as_ref()
            .map(|it| Rights::by(it, &self.config, identity));
        rights.is_some_and(|it| it.authorizer().permits(operation, resource, name))
    }

    /// Like [`Shard::permits`], for a right that a request of `api` needs. A denial is audited, even in the mode `log`.
    pub fn authorize(
        &mut self,
        now: Now,
        identity: &Identity,
        api: &'static str,
        (operation, resource, name): (AclOperation, AclResourceType, &str),
        out: &mut Effects,
    ) -> bool {
        let has_metadata = self.image.is_some();
        let turn = turn!(self, now, out);
        let mut rights = Rights::new(turn, identity);
        let is_permitted = rights.require(operation, resource, name).is_ok();
        if let Some(event) = rights.into_audit(api) {
            turn.note(ShardEvent::Audit(Box::new(Audit {
                conn: ConnId(0),
                listener: Origin::PROXIED,
                identity: identity.clone(),
                event,
            })));
        }
        has_metadata && is_permitted
    }
}
