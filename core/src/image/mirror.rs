//! The mark of a mirror topic, which takes only the appends of `seedlog mirror` until it is promoted.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};

use super::quote::Quote;
use crate::ids::Uuid;

/// In CreateTopics, this config makes a mirror topic. Its value is a [`MirrorSource`], and deleting it promotes the
/// topic. DescribeConfigs shows it only to a client that names it, so no tool copies it or deletes it by accident.
pub const MIRROR_SOURCE: &str = "seedlog.mirror.source";
/// The member id of a mirror's offset commits. The coordinator takes those only for mirror topics.
pub const MIRROR_MEMBER_ID: &str = "seedlog-mirror";
/// The level from which a topic may be a mirror.
pub const MIRROR_SINCE: i16 = 9;
/// The entry in [`super::record::USED_FEATURES`] of a cluster that has had a mirror topic.
pub(crate) const MIRROR_FEATURE: &str = "mirror";

const CLUSTER_ID_BYTES_MAX: usize = 128;

/// The topic that a mirror topic copies, written as `CLUSTER_ID/TOPIC_ID`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MirrorSource {
    /// The id of the source cluster.
    pub cluster: String,
    /// The id of the topic. It is zero for Kafka before 2.8.
    pub topic: Uuid,
}

impl MirrorSource {
    /// Parses the value of [`MIRROR_SOURCE`].
    ///
    /// # Errors
    /// A text for the client.
    pub fn parse(value: &str) -> Result<MirrorSource, String> {
        let parsed = value.rsplit_once('/').and_then(|(cluster, topic)| {
            let is_id = (1..=CLUSTER_ID_BYTES_MAX).contains(&cluster.len())
                && !cluster.contains(char::is_control);
            let topic = Uuid(BASE64_URL_SAFE_NO_PAD.decode(topic).ok()?.try_into().ok()?);
            let cluster = cluster.into();
            is_id.then_some(MirrorSource { cluster, topic })
        });
        parsed.ok_or_else(|| {
            let value = Quote(value);
            format!("{MIRROR_SOURCE} is CLUSTER_ID/TOPIC_ID, not '{value}'")
        })
    }
}

impl std::fmt::Display for MirrorSource {
    fn fmt(&self, to: &mut std::fmt::Formatter) -> std::fmt::Result {
        write!(to, "{}/{}", self.cluster, self.topic.to_base64())
    }
}
