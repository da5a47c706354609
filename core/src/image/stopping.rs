//! The brokers that are in a controlled shutdown.
//!
//! Such a broker is fenced, so that it leaves every ISR, but it still answers clients. Metadata goes on listing it, because
//! some clients retry at a partition's former leader, and fail if they cannot find that broker.

use super::Image;
use super::record::{ConfigEntry, ConfigsRecord, MemberRecord, Record, value_of};
use crate::ids::NodeId;

/// The name of a pseudo broker resource whose configs list those brokers, as node id and incarnation. No request can name
/// it, and builds of every feature level keep it without acting on it.
pub(crate) const STOPPING: &str = "stopping";

impl Image {
    /// The registered process of this broker, if it is in a controlled shutdown.
    pub(crate) fn stopping(&self, node: NodeId) -> Option<&MemberRecord> {
        let incarnation = value_of(self.broker_configs(STOPPING), &node.0.to_string())?;
        let member = self.members().get(&node);
        member.filter(|it| incarnation.parse() == Ok(it.incarnation))
    }

    /// Returns the record that lists exactly these members as stopping, unless the image does.
    pub(crate) fn set_stopping<'a>(
        &self,
        members: impl Iterator<Item = &'a MemberRecord>,
    ) -> Option<Record> {
        let configs = Vec::from_iter(members.map(|it| ConfigEntry {
            key: it.node.0.to_string(),
            value: it.incarnation.to_string(),
        }));
        (configs != self.broker_configs(STOPPING))
            .then(|| Record::Configs(ConfigsRecord::of_broker(STOPPING, configs)))
    }
}
