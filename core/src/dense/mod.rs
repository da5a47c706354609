//! Ordered tables for keys that lie close together: the partitions of a topic, connections, and requests.
//!
//! Every component on a batch's way looks its partition up, on three brokers. These tables group adjacent keys into
//! pages, and index a page directly. Only the few pages are in a B-tree, so any key takes bounded memory.

mod key;
mod map;
mod set;
#[cfg(test)]
mod tests;

pub use map::DenseMap;
pub use set::PartitionSet;
