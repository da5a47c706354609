//! Inspects a journal on the simulated disk, for the story tests.

use seedlog_core::config::Config;
use seedlog_core::log::frame::Fact;
use seedlog_core::log::journal::Owner;
use seedlog_core::log::pieces::Pieces;
use seedlog_core::log::recovery::{Recovery, recover};

use super::SimDisk;

impl SimDisk {
    /// Whether recovery would find an extent in this broker's first journal.
    pub(crate) fn has_an_extent(&self, config: &Config) -> bool {
        let mut file = Pieces::default();
        file.push(self.bytes("journal/shard-0.ring").expect("a ring"));
        let owner = Owner {
            cluster: config.cluster_id,
            directory: config.directory_id,
            shard: 0,
        };
        let Recovery::Journal(found) = recover(&file, owner, Default::default()) else {
            panic!("it is damaged");
        };
        let frames = found.frames();
        frames
            .iter()
            .any(|it| matches!(it.1.fact, Fact::Extent { .. }))
    }
}
