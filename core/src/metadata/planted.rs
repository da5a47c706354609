//! Code that only planted bugs run.

use crate::ids::NodeId;
use crate::image::Image;

/// `FenceOnlyLastBroker`: whether `node` is fenced, and no broker was fenced after it.
pub fn was_fenced_last(image: &Image, node: NodeId) -> bool {
    let last = image.members().values().max_by_key(|it| it.fenced_at);
    image.unfenced(node).is_none() && last.is_none_or(|last| last.node == node)
}
