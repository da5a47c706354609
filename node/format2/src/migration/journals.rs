//! Builds each shard's new checkpoint log, and a journal whose only block holds that log's checksum.

use seedlog_core::codec::{Form, Reader};
use seedlog_core::format::checkpoint::{CHECKPOINT_HEADER, Entry, Manifest, Tombstone};
use seedlog_core::format::ring::{
    BlockSpec, Extent, FIRST_PAGE, Owner, PAGE, Proof, Ring, file_header,
};
use seedlog_core::ids::PartitionId;
use seedlog_core::log::Log;
use seedlog_core::metadata::{METADATA, shard_of};
use seedlog_disk::data_dir::Stamp;

use super::error::MigrationError;
use super::staging::{FIRST_BLOCK, Stage};

/// The number of a shard's first checkpoint file.
const CHECKPOINT_FILE: u32 = 1;
/// The smallest ring that the broker creates.
const PAGES_MIN: u64 = 16;

pub struct Journals {
    stamp: Stamp,
    shards: u16,
    /// The checkpoint log of each shard, and last that of the metadata.
    checkpoints: Vec<Vec<u8>>,
}

impl Journals {
    pub fn new(stamp: Stamp, shards: u16) -> Journals {
        Journals {
            stamp,
            shards,
            checkpoints: vec![CHECKPOINT_HEADER.to_vec(); usize::from(shards) + 1],
        }
    }

    /// Adds a log's manifest to the checkpoints of its shard.
    ///
    /// Fails if recovery would refuse the manifest. That must be detected while the old files are still in place.
    pub fn list(&mut self, id: PartitionId, manifest: Manifest) -> Result<(), MigrationError> {
        let dir = manifest.dir.clone();
        let mut log = Log::empty(id, self.stamp.cluster, String::new());
        log.adopt_manifest(manifest.clone(), CHECKPOINT_FILE);
        let entry = Entry::Manifest(Box::new(manifest)).encode(id);
        let read = Entry::read(&mut Reader::new(entry.clone(), 0, Form::Stored));
        if let Some(fault) = read
            .err()
            .map(|it| it.0.to_string())
            .or(log.find_inconsistency())
        {
            return Err(MigrationError::Invalid {
                path: dir.to_string(),
                fault,
            });
        }
        self.checkpoints_of(id).extend_from_slice(&entry);
        Ok(())
    }

    /// Adds a tombstone, so that the broker removes the directory of a deleted partition.
    pub fn list_deleted(&mut self, id: PartitionId, dir: &str) {
        let entry = Entry::Tombstone(Tombstone {
            since: FIRST_BLOCK,
            dir: dir.into(),
        });
        self.checkpoints_of(id).extend_from_slice(&entry.encode(id));
    }

    fn checkpoints_of(&mut self, id: PartitionId) -> &mut Vec<u8> {
        let shard = match id {
            METADATA => self.shards,
            _ => shard_of(id, self.shards),
        };
        &mut self.checkpoints[usize::from(shard)]
    }

    /// Stages all checkpoint logs, and rings of `ring_bytes` with ids from `ring_id` on.
    pub fn write(
        self,
        stage: &mut Stage,
        ring_bytes: u64,
        ring_id: u64,
        now_ms: i64,
    ) -> Result<(), MigrationError> {
        let pages = (ring_bytes / PAGE).max(PAGES_MIN);
        for (mut checkpoints, shard) in self.checkpoints.into_iter().zip(0..) {
            let (name, shard) = if shard == self.shards {
                ("journal/metadata".to_string(), u16::MAX)
            } else {
                (format!("journal/shard-{shard}"), shard)
            };
            checkpoints.resize(checkpoints.len().next_multiple_of(PAGE as usize), 0);
            let proof = Proof {
                file: CHECKPOINT_FILE,
                older: Extent::default(),
                newer: Extent {
                    len: checkpoints.len() as u64,
                    crc: crc32c::crc32c(&checkpoints),
                },
            };
            let file = stage.create(&format!("{name}.checkpoints{CHECKPOINT_FILE}"))?;
            stage.write(&file, 0, vec![checkpoints.into()])?;

            let mut ring = Ring::fresh(ring_id.wrapping_add(shard.into()), pages);
            let owner = Owner {
                cluster: self.stamp.cluster,
                directory: self.stamp.directory,
                shard,
            };
            let spec = BlockSpec {
                tail: FIRST_BLOCK,
                proof,
                written_ms: now_ms,
                ..BlockSpec::default()
            };
            let mut pieces = vec![file_header(ring.id(), pages, &owner); FIRST_PAGE as usize];
            pieces.extend(ring.next_block(FIRST_PAGE, Vec::new(), spec).1);
            let file = stage.create(&format!("{name}.ring"))?;
            stage.allocate(&file, pages * PAGE)?;
            stage.write(&file, 0, pieces)?;
        }
        Ok(())
    }
}
