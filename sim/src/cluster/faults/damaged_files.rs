//! The damage on a cluster's disks, and the brokers' reports of it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use seedlog_core::disk::Path;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::log::rows::{Owner, ROW_LEN, Row, decode_rows};
use seedlog_core::log::{Log, SET_ASIDE, Segment};

use crate::choices::Choices;
use crate::cluster::world::node::{Node, ShardAddress};
use crate::disk::{SECTOR, SimDisk};
use crate::kernel::paths::dir_of;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageKind {
    /// A flipped bit in a batch's base offset or leader epoch, which the batch's CRC does not cover.
    FlipPlace,
    FlipBatch,
    FlipRow,
    /// A write that was meant for another segment has landed on a batch.
    Overwritten,
    /// The write of a batch has landed elsewhere, and left zeros.
    Unwritten,
    BadSector,
    LoseSegment,
    LoseRows,
}

impl DamageKind {
    pub fn draw(draw: &mut Choices) -> DamageKind {
        use DamageKind::*;
        let lost = draw.pick(&[LoseSegment, LoseRows]);
        let misdirected = draw.pick(&[Overwritten, Overwritten, Unwritten]);
        draw.pick(&[FlipPlace, FlipBatch, FlipRow, BadSector, lost, misdirected])
    }
}

/// Damage to one file.
#[derive(Clone)]
pub struct FileDamage {
    pub node: usize,
    pub id: PartitionId,
    pub file: Path,
    pub damage_kind: DamageKind,
    /// The original bytes. `at` is their position in the file.
    pub before: Bytes,
    pub at: usize,
    /// The offsets that are certainly unreadable. `reach` has those that may be unreadable.
    pub offsets: Range<i64>,
    pub reach: Range<i64>,
    /// The log's replicas when the damage was done.
    pub replicas: Vec<NodeId>,
    /// The metadata offset when the damage was done.
    pub metadata_offset: i64,
    /// Whether the damage will be undone, so that this copy counts as good.
    pub is_passing: bool,
}

impl std::fmt::Debug for FileDamage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "n{} {:?} {:?} {} {:?}",
            self.node, self.damage_kind, self.id, self.file, self.offsets
        )
    }
}

pub fn overlap<T: Ord>(one: &Range<T>, other: &Range<T>) -> bool {
    one.start < other.end && other.start < one.end
}

/// Returns a node's log, if the node is up and has recovered its journals.
pub fn log_of(node: &Node, id: PartitionId) -> Option<&Log> {
    node.logs().find(|it| it.id() == id && has_recovered(node))
}

pub fn has_recovered(node: &Node) -> bool {
    node.is_up() && node.shards.iter().all(|it| it.has_recovered())
}

/// Decodes the index file `side`, unless an entry is damaged. With `is_last`, adds the written-through batches.
fn rows_in(log: &Log, segment: &Segment, is_last: bool, side: &[u8]) -> Option<Vec<Row>> {
    let listed = decode_rows(Owner::of(log.cluster(), log.id()), side, false);
    let through = log.tail().iter().map(|it| it.row);
    let through = through.take_while(|it| is_last && it.next <= log.through_end());
    let listed = listed.into_iter().take(segment.row_count as usize);
    listed.chain(through.map(Some)).collect()
}

impl FileDamage {
    /// Plans damage to the batch at this offset, if a segment holds it. The damage may reach written-through batches.
    pub fn at(
        node: &Node,
        id: PartitionId,
        offset: i64,
        damage_kind: DamageKind,
        draw: &mut Choices,
    ) -> Option<FileDamage> {
        let log = log_of(node, id).filter(|it| it.start() <= offset)?;
        let segment = log.segment_at(offset)?;
        let data = log.segment_path(segment.name());
        let side = log.rows_path(segment.name());
        let is_last = log.segments().last().map(Segment::name) == Some(segment.name());
        let rows = rows_in(log, segment, is_last, &node.disk.bytes(&side)?)?;
        let span = |it: &Row| it.position as usize..(it.position + u64::from(it.size)) as usize;
        let index = rows.iter().position(|it| it.next > offset)?;
        let row = rows[index];
        let last = rows.last()?;
        let size = span(last).end;
        let one = row.base..row.next;
        let all = segment.base..last.next;
        // The file is still growing, so the extent of the damage is not known yet.
        let is_growing = is_last && log.is_writing_through();
        let any = span(&row).start + draw.below(row.size.into()) as usize;
        let byte = |at| at..at + 1;
        let (file, bytes, offsets) = match damage_kind {
            DamageKind::FlipPlace => (data, byte(span(&row).start + draw.pick(&[7, 15])), one),
            DamageKind::FlipBatch => (data, byte(any), one),
            DamageKind::Overwritten | DamageKind::Unwritten => (data, span(&row), one),
            DamageKind::FlipRow => (side, byte(index * ROW_LEN + any % ROW_LEN), one),
            DamageKind::LoseSegment | DamageKind::LoseRows if is_growing => return None,
            DamageKind::LoseSegment => (data, 0..size, all),
            DamageKind::LoseRows => (side, 0..rows.len() * ROW_LEN, all),
            DamageKind::BadSector => {
                // A read that ends where the sector begins touches it.
                let sector = (any / SECTOR * SECTOR).saturating_sub(1)..(any / SECTOR + 1) * SECTOR;
                let hit = Vec::from_iter(rows.iter().filter(|it| overlap(&span(it), &sector)));
                let is_listed = sector.end <= size || (log.job().is_none() && !is_growing);
                let first = hit.first().filter(|_| is_listed)?;
                (data, byte(any), first.base..hit.last()?.next)
            }
        };
        let page = segment.pages_from(offset).next()?.range();
        let before = node.disk.peek(&file, bytes.clone());
        Some(FileDamage {
            node: node.index,
            id,
            before: before.filter(|it| it.len() == bytes.len())?,
            file,
            damage_kind,
            at: bytes.start,
            reach: if damage_kind == DamageKind::FlipRow {
                page.from..page.to
            } else {
                offsets.clone()
            },
            offsets,
            replicas: Vec::new(),
            metadata_offset: 0,
            is_passing: false,
        })
    }

    pub fn apply(&self, disk: &mut SimDisk) {
        match self.damage_kind {
            DamageKind::FlipPlace | DamageKind::FlipBatch | DamageKind::FlipRow => {
                disk.patch(&self.file, self.at, &[self.before[0] ^ 1])
            }
            DamageKind::Overwritten | DamageKind::Unwritten => {
                let bytes = self.misdirected_bytes(disk);
                disk.patch(&self.file, self.at, &bytes);
            }
            DamageKind::BadSector => disk.spoil(&self.file, self.at),
            DamageKind::LoseSegment | DamageKind::LoseRows => disk.lose(&self.file),
        }
    }

    /// Returns the bytes that a misdirected write leaves. Bytes from another segment begin with a valid batch.
    fn misdirected_bytes(&self, disk: &SimDisk) -> Vec<u8> {
        let others = disk
            .paths()
            .filter(|it| it.ends_with(".log") && **it != *self.file);
        let mut starts = others.filter_map(|it| disk.peek(it, 0..self.before.len()));
        let other = starts.find(|it| !it.is_empty() && !self.before.starts_with(it));
        let other = other.filter(|_| self.damage_kind == DamageKind::Overwritten);
        let mut bytes = other.map_or(Vec::new(), |it| it.to_vec());
        bytes.resize(self.before.len(), 0);
        bytes
    }

    /// Whether the log still uses the file, and the damage is still there. A start may rewrite a file from the journal.
    pub fn is_in(&self, log: &Log, node: &Node) -> bool {
        let segment = log.file_of(self.offsets.start);
        let is_listed = segment
            .is_some_and(|it| [log.segment_path(it), log.rows_path(it)].contains(&self.file));
        let found = node
            .disk
            .peek(&self.file, self.at..self.at + self.before.len());
        is_listed && found.is_none_or(|it| it.is_empty() || !self.before.starts_with(&it))
    }
}

/// A disk fault that lasts until the brokers have reacted to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskOutage {
    /// All copies of a batch are damaged, until each of their brokers has reported that.
    Ruin(PartitionId, i64),
    /// The node cannot write the repair of this log, until another node leads the log.
    Stuck(usize, PartitionId),
    /// The node's writes to this log's directory fail, until another node leads the log.
    Folder(usize, PartitionId),
    /// The node's disk is full, until other nodes lead its logs.
    Full(usize),
}

#[derive(Clone, Debug, Default)]
pub struct Damage {
    pub damaged_files: Vec<FileDamage>,
    pub outage: Option<DiskOutage>,
    /// The node's incarnation in which [`DiskOutage::Folder`] last failed a write.
    pub blocked_life: Option<u64>,
    /// The time at which the last outage ended.
    pub relieved_us: u64,
    /// The directories that each node has reported as beyond repair.
    pub refused: BTreeSet<(usize, String)>,
    /// The compacted segments whose records a start has only in its journal, by node and new path.
    pub of_unlisted: BTreeSet<(usize, String)>,
    /// The directories whose listing has failed, by node.
    pub failed_scans: BTreeSet<(usize, String)>,
    /// The foreign segments that a fault has placed, by node and path.
    pub foreign: BTreeMap<(usize, String), Bytes>,
    /// The files that were damaged, or whose reads or writes a fault has spoilt, by node and incarnation.
    pub struck: BTreeSet<(usize, u64, String)>,
    /// The shards with a full disk, and the end times of each shard's last two scrubs, by node, incarnation and shard.
    pub full: BTreeSet<(usize, u64, usize)>,
    pub scrubbed_us: BTreeMap<(usize, u64, usize), [u64; 2]>,
}

impl Damage {
    /// Returns the damage to this node's replica.
    pub fn of_replica(&self, node: usize, id: PartitionId) -> impl Iterator<Item = &FileDamage> {
        let all = self.damaged_files.iter();
        all.filter(move |it| it.node == node && it.id == id)
    }

    pub fn strike_file(&mut self, place: ShardAddress, path: &str) {
        self.struck.insert((place.node, place.life, path.into()));
    }

    /// Marks the node's remaining damage as known for a new incarnation, which may find it too.
    pub fn inherit_damage(&mut self, ShardAddress { node, life, .. }: ShardAddress) {
        let own = self.damaged_files.iter().filter(|it| it.node == node);
        self.struck
            .extend(own.map(|it| (node, life, it.file.to_string())));
    }

    /// Whether a fault explains this incarnation's complaint about the file or directory that `text` begins with.
    pub fn explains(&self, place: ShardAddress, text: &str) -> bool {
        self.struck.iter().any(|(node, life, file)| {
            *node == place.node && *life == place.life && text.starts_with(dir_of(file))
        })
    }

    /// Whether this is a foreign segment, under its original name or set aside.
    pub fn is_foreign(&self, node: usize, path: &str) -> bool {
        let mut placed = self.foreign.keys();
        placed.any(|(on, file)| *on == node && path.starts_with(file))
    }

    /// Whether a start may set this file aside. Beside damage it keeps a crash's leftovers, which may be the good copy.
    pub fn may_be_set_aside(&self, node: usize, path: &str) -> bool {
        let is_beside = |it: &(usize, u64, String)| it.0 == node && dir_of(&it.2) == dir_of(path);
        let is_damaged = self.struck.iter().any(is_beside);
        (path.contains(SET_ASIDE) && is_damaged) || self.of_unlisted.contains(&(node, path.into()))
    }
}
