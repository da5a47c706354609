//! Puts the core's values into words for a failure card.

use seedlog_core::api::*;
use seedlog_core::batch::BatchHeader;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::metadata::PartitionState;
use seedlog_net::records::Record;

use crate::cluster::faults::damaged_files::FileDamage;
use crate::cluster::world::node::ShardAddress;

pub trait InWords {
    fn words(&self) -> String;
}

impl<T: InWords> InWords for &T {
    fn words(&self) -> String {
        T::words(self)
    }
}

impl<T: InWords> InWords for Option<T> {
    fn words(&self) -> String {
        self.as_ref().map_or("none".into(), T::words)
    }
}

impl<T: InWords> InWords for Vec<T> {
    fn words(&self) -> String {
        self.iter()
            .map(T::words)
            .reduce(|all, it| all + ", " + &it)
            .unwrap_or("none".into())
    }
}

macro_rules! in_words {
    ($($kind:ty, |$it:ident| $words:expr;)*) => {$(
        impl InWords for $kind {
            fn words(&self) -> String {
                let $it = self;
                $words
            }
        }
    )*};
}

in_words! {
    i32, |it| it.to_string();
    i64, |it| it.to_string();
    u64, |it| it.to_string();
    usize, |it| it.to_string();
    String, |it| it.clone();
    NodeId, |it| format!("n{}", it.0);
    // `Findings` replaces this form with the topic's name.
    PartitionId, |it| format!("{it:?}");
    ShardAddress, |it| format!("shard {} of n{}", it.shard, it.node);
    Record, |it| format!("the record at offset {}", it.offset);
    BatchHeader, |it| format!("the batch at {}..{} of leader epoch {}", it.base_offset, it.next_offset(), it.leader_epoch);
    AbortedTransaction, |it| format!("producer {} from offset {}", it.producer_id, it.first_offset);
    FileDamage, |it| format!("damage to the offsets {:?} of {:?} on n{}, in {}", it.offsets, it.id, it.node, it.file);
    PartitionState, |it| format!(
        "leader {}; replicas {}; ISR {}; ELR {}",
        it.leader.words(), it.replicas.words(), it.isr.words(), it.elr.words()
    );
}
