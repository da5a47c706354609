//! The atlas: which bytes of which replicas are damaged, and how much more the cluster is bound to survive.
//!
//! The budget is one for damaged, wiped and lagging copies together: every damaged range keeps one good, durable copy
//! (`failures.md` 2.6). That allows all that a budget of f does, and more.

use std::ops::Range;

use bytes::Bytes;
use seedlog_core::disk::Path;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::log::rows::{decode_rows, Owner, Row, ROW_LEN};
use seedlog_core::log::Log;
use seedlog_core::metadata::METADATA;

use super::node::Node;
use super::world::World;
use crate::choices::Choices;
use crate::disk::SECTOR;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    /// A bit of a batch's offset or epoch, which its own checksum does not cover.
    FlipPlace,
    FlipBatch,
    FlipRow,
    BadSector,
    LoseSegment,
    LoseRows,
}

/// Damage to one file.
#[derive(Clone)]
pub struct Wound {
    pub node: usize,
    pub id: PartitionId,
    pub file: Path,
    harm: Harm,
    /// What stood there, and where.
    before: Bytes,
    at: usize,
    /// The offsets that cannot be read for sure, and those that may not.
    pub offsets: Range<i64>,
    reach: Range<i64>,
    /// Who had the log then.
    replicas: Vec<NodeId>,
    /// It will be undone, so its copy counts as good.
    pub is_passing: bool,
}

impl std::fmt::Debug for Wound {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "n{} {:?} {:?} {} {:?}",
            self.node, self.harm, self.id, self.file, self.offsets
        )
    }
}

fn overlap<T: Ord>(one: &Range<T>, other: &Range<T>) -> bool {
    one.start < other.end && other.start < one.end
}

/// A node's log, if it runs and has read its journals.
pub fn log_of(node: &Node, id: PartitionId) -> Option<&Log> {
    node.replicas()
        .map(|it| it.log())
        .find(|it| it.id() == id)
        .filter(|_| has_recovered(node))
}

fn has_recovered(node: &Node) -> bool {
    node.is_up() && node.shards.iter().all(|it| it.has_recovered())
}

impl Wound {
    /// One that is not inflicted yet, at the batch of this offset if that is in a segment.
    pub fn at(
        node: &Node,
        (id, offset): (PartitionId, i64),
        harm: Harm,
        draw: &mut Choices,
    ) -> Option<Wound> {
        let log = log_of(node, id).filter(|it| it.start() <= offset)?;
        let segment = log.segment_at(offset)?;
        let (data, side) = (
            log.segment_path(segment.name()),
            log.rows_path(segment.name()),
        );
        let rows = decode_rows(
            Owner::of(log.cluster(), id),
            &node.disk.bytes(&side)?,
            false,
        );
        let rows: Vec<Row> = rows
            .into_iter()
            .take(segment.row_count as usize)
            .collect::<Option<_>>()?;
        let span = |it: &Row| it.position as usize..(it.position + u64::from(it.size)) as usize;
        let index = rows.iter().position(|it| it.next > offset)?;
        let (row, size) = (rows[index], segment.size as usize);
        let (one, all) = (row.base..row.next, segment.base..segment.end);
        let (any, byte) = (
            span(&row).start + draw.below(row.size.into()) as usize,
            |at| at..at + 1,
        );
        let (file, bytes, offsets) = match harm {
            Harm::FlipPlace => (data, byte(span(&row).start + draw.pick(&[7, 15])), one),
            Harm::FlipBatch => (data, byte(any), one),
            Harm::FlipRow => (side, byte(index * ROW_LEN + any % ROW_LEN), one),
            Harm::LoseSegment => (data, 0..size, all),
            Harm::LoseRows => (side, 0..rows.len() * ROW_LEN, all),
            Harm::BadSector => {
                // A read that ends where the sector begins touches it.
                let sector = (any / SECTOR * SECTOR).saturating_sub(1)..(any / SECTOR + 1) * SECTOR;
                let hit = Vec::from_iter(rows.iter().filter(|it| overlap(&span(it), &sector)));
                let is_listed = sector.end <= size || log.job().is_none();
                (
                    data,
                    byte(any),
                    hit.first().filter(|_| is_listed)?.base..hit.last()?.next,
                )
            }
        };
        let page = segment.pages_from(offset).next()?.range();
        Some(Wound {
            node: node.id.0 as usize,
            id,
            before: node
                .disk
                .peek(&file, bytes.clone())
                .filter(|it| it.len() == bytes.len())?,
            file,
            harm,
            at: bytes.start,
            reach: if harm == Harm::FlipRow {
                page.from..page.to
            } else {
                offsets.clone()
            },
            offsets,
            replicas: Vec::new(),
            is_passing: false,
        })
    }

    /// Its file counts, and is not as it was. A start may have gone back to the journal's copy, and written that anew.
    fn is_in(&self, log: &Log, node: &Node) -> bool {
        let segment = log.segment_at(self.offsets.start);
        let is_listed = segment.is_some_and(|it| {
            [log.segment_path(it.name()), log.rows_path(it.name())].contains(&self.file)
        });
        let found = node
            .disk
            .peek(&self.file, self.at..self.at + self.before.len());
        is_listed && found.is_none_or(|it| it.is_empty() || !self.before.starts_with(&it))
    }
}

impl World<'_> {
    /// Those that a replica of this log would ask.
    pub fn holders(&self, id: PartitionId) -> Vec<NodeId> {
        match id {
            METADATA => (0..self.plan.brokers as i32).map(NodeId).collect(),
            _ => self
                .monitor
                .newest()
                .partition(id)
                .map_or(Vec::new(), |it| it.replicas.clone()),
        }
    }

    fn has_good_copy(&self, wound: &Wound, without: Option<usize>) -> bool {
        let is_good = |node: usize| {
            let held = self
                .monitor
                .commits
                .get(&wound.id)
                .and_then(|it| it.held.get(&node));
            let mut own = self
                .damage
                .wounds
                .iter()
                .filter(|it| (it.node, it.id) == (node, wound.id) && !it.is_passing);
            held.is_some_and(|it| it.marks.durable.min(it.marks.watermark) >= wound.reach.end)
                && !own.any(|it| overlap(&it.reach, &wound.reach))
        };
        self.holders(wound.id)
            .iter()
            .map(|it| it.0 as usize)
            .any(|it| Some(it) != without && is_good(it))
    }

    /// Every damaged range has a good copy, also `without` this node's folder.
    pub fn is_within_budget(&self, without: Option<usize>) -> bool {
        let mut wounds = self
            .damage
            .wounds
            .iter()
            .filter(|it| Some(it.node) != without);
        wounds.all(|it| self.has_good_copy(it, without))
    }

    /// Inflict it, if the budget allows that.
    pub fn inflict(&mut self, mut wound: Wound) -> bool {
        let mut own = self
            .damage
            .wounds
            .iter()
            .filter(|it| (it.node, it.id) == (wound.node, wound.id));
        let is_apart = !own.any(|it| overlap(&it.reach, &wound.reach));
        wound.replicas = self.holders(wound.id);
        self.damage.wounds.push(wound.clone());
        if !is_apart || !self.is_within_budget(None) {
            self.damage.wounds.pop();
            return false;
        }
        self.findings.count("wound");
        self.damage
            .files
            .insert((wound.node, wound.file.to_string()));
        self.findings.tell("fault", format_args!("{wound:?}"));
        let node = &mut self.nodes[wound.node];
        self.history.bad_disks.insert(node.id);
        self.damage
            .dirs
            .extend(log_of(node, wound.id).map(|it| (wound.node, it.dir().to_string())));
        match wound.harm {
            Harm::FlipPlace | Harm::FlipBatch | Harm::FlipRow => {
                node.disk
                    .patch(&wound.file, wound.at, &[wound.before[0] ^ 1])
            }
            Harm::BadSector => node.disk.spoil(&wound.file, wound.at),
            Harm::LoseSegment | Harm::LoseRows => node.disk.lose(&wound.file),
        }
        true
    }

    /// Forget the wounds that no start would find again, and undo those that nobody is bound to repair: below the log
    /// start, where the audit would stumble over them, and where an operator has taken the good copy away.
    pub fn review_wounds(&mut self) {
        for index in (0..self.damage.wounds.len()).rev() {
            let wound = &self.damage.wounds[index];
            let (node, is_due) = (
                &self.nodes[wound.node],
                wound.is_passing && self.damage.siege.is_none(),
            );
            let is_moved =
                self.holders(wound.id) != wound.replicas && !self.has_good_copy(wound, None);
            match log_of(node, wound.id) {
                _ if !has_recovered(node) => continue,
                Some(log) if wound.is_in(log, node) => {
                    if log.start() < wound.offsets.end && !is_due && !is_moved {
                        continue;
                    }
                    self.findings
                        .tell("fault", format_args!("undone: {wound:?}"));
                    self.nodes[wound.node]
                        .disk
                        .patch(&wound.file, wound.at, &wound.before);
                }
                Some(log) if log.has_unproved_swap() => continue,
                Some(_) | None => {}
            }
            self.damage.wounds.remove(index);
        }
    }
}
