//! Finds the producer and the marker of a record that a failure is about, in the committed log.

use seedlog_core::ids::PartitionId;

use super::event::name_of;
use super::transactions::outcome;
use crate::cluster::report::facts::Fact;
use crate::cluster::world::World;

#[derive(Clone, Debug)]
pub struct Disputed {
    pub text: String,
    /// The fact that the record's marker is committed, if it has a marker.
    pub marker: Option<Fact>,
}

impl Disputed {
    /// Describes the record at this offset. Returns `None` unless the committed log has a transactional record there.
    pub fn at(world: &World, id: PartitionId, offset: i64) -> Option<Disputed> {
        let batches = &world.monitor.commits.get(&id)?.batches;
        let (_, (header, _)) = batches.range(..=offset).next_back()?;
        if !header.is_transactional() || header.last_offset() < offset {
            return None;
        }
        let marker = world.transactions.fold(id)?.marker_of(header);
        let end = marker.map_or("no marker has ended its transaction".into(), |it| {
            let outcome = outcome(it.is_commit);
            format!("its {outcome} marker is at offset {}", it.offset)
        });
        let owner = world.history.outcomes.ids.get(&header.producer_id);
        Some(Disputed {
            text: format!(
                "{} offset {offset} is from producer {}{} in epoch {}; {end}",
                name_of(id, &world.monitor.names),
                header.producer_id,
                owner.map_or(String::new(), |it| format!(" ({it})")),
                header.producer_epoch
            ),
            marker: marker.map(|it| Fact::Committed(id, it.offset..it.offset + 1)),
        })
    }
}
