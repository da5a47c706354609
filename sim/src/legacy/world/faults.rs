//! Faults as they strike.

use seedlog_core::batch::parse_header;
use seedlog_core::disk::{DiskError, DiskRequest, DiskResult};
use seedlog_core::log::journal::{FIRST_PAGE, PAGE};

use super::event::Event;
use super::paths::part_of;
use super::view::View;
use crate::choices::keyed;
use crate::disk::{Decayed, FileSystem, path_of};
use crate::draws::Draws;
use crate::kernel;
use crate::legacy::check::part::Part;
use crate::legacy::load::moment::SLOW_US;
use crate::legacy::plan::{Choices, Fault, FaultKind, Feature};

/// A broker's first look at what retention takes comes no earlier.
const RETENTION_US: u64 = 5_000_000;

impl View<'_> {
    /// Partitions begin to move. They are interrupted as often as the fault says.
    pub(super) fn resharding(&mut self) {
        self.mark("reshard");
        let (left, value) = self.node.cuts;
        if left > 0 {
            self.node.cuts.0 -= 1;
            let mut cut = Choices::new(value, "reshard-cut", left);
            let kinds = [FaultKind::Crash, FaultKind::PowerLoss];
            let fault = Fault {
                at_us: self.now_us + cut.below(60_000),
                kind: cut.pick(&kinds),
                value: cut.below(1 << 32),
            };
            self.at(fault.at_us, Event::Fault(fault));
        }
        self.node.process.moving = true;
    }

    /// Always another number, from 1 to 4. The fault has fired when partitions move, and says how often
    /// that is cut.
    fn want_other_shards(&mut self, value: u64) {
        self.node.cuts = (Choices::new(value, "cuts", 0).below(3), value);
        self.node.wanted_before = self.node.wanted;
        self.node.wanted = (self.node.wanted + (value % 3) as u16) % 4 + 1;
        self.stop_broker();
    }

    /// Partitions were moving: half of the time the next start wants as many shards as before.
    fn count_cut(&mut self) {
        if self.node.process.moving {
            self.mark("reshard-cut");
            let (left, value) = self.node.cuts;
            let mut back = Choices::new(value, "reshard-back", left);
            if back.chance(1, 2) {
                std::mem::swap(&mut self.node.wanted, &mut self.node.wanted_before);
            }
        }
    }

    /// The draws of one blow to the disk: whatever else is in the plan, it does the same.
    pub(super) fn draws_of(&self, site: &str, value: u64) -> Draws {
        Draws::new(keyed(self.plan.seed, site, value, 0).below(u64::MAX))
    }

    /// The disk answers nothing for so long. What it was given comes after that, in its order.
    pub(super) fn stall(&mut self, us: u64) {
        let until = self.node.stalled_until.max(self.now_us + us);
        self.node.stalled_until = until;
        for event in self.take_disk_events(until) {
            self.at(until, event);
        }
    }

    pub(super) fn fault(&mut self, fault: Fault) {
        if self.progress.audit.is_some() || self.progress.ending.has_begun() {
            return;
        }
        self.trace_fault(&fault);
        if fault.at_us >= RETENTION_US {
            self.mark("late-fault");
        }
        match fault.kind {
            FaultKind::Crash if self.node.is_up() => {
                self.mark("crash");
                self.count_cut();
                self.kill_broker(&mut self.draws_of("crash", fault.value));
            }
            FaultKind::PowerLoss if self.node.is_up() => {
                self.mark("power-loss");
                self.count_cut();
                let mut draws = self.draws_of("power-loss", fault.value);
                self.kill_broker(&mut draws);
                self.node.disk.power_loss(&mut draws);
                kernel::count_fired(self);
            }
            FaultKind::Crash | FaultKind::PowerLoss => {}
            FaultKind::BrokenFolder => self.break_folder(fault.value),
            FaultKind::ForeignSegment => self.place_foreign(fault.value),
            FaultKind::Reshard => self.want_other_shards(fault.value),
            FaultKind::CleanStop => self.ask_to_stop(),
            FaultKind::ClockJump => self.clock_jumps(fault.value),
            FaultKind::Pause => {
                self.mark("pause");
                self.pause_until(self.now_us + 20_000 + fault.value % 400_000);
            }
            FaultKind::Disconnect => {
                let client = fault.value as usize % self.clients.len();
                self.disconnect(client, fault.value);
            }
            FaultKind::DiskFull => self.fill_disk(fault),
            FaultKind::LongStall => {
                self.mark("long-stall");
                self.node.long_stall_until =
                    self.now_us + SLOW_US + 200_000 + fault.value % 1_500_000;
                self.stall_until(self.node.long_stall_until);
            }
            FaultKind::Stall => {
                self.mark("stall");
                let us = match (fault.value >> 20) % 6 {
                    0 => 600_000 + fault.value % 2_000_000,
                    _ => 10_000 + fault.value % 300_000,
                };
                self.stall_until(self.now_us + us);
            }
            FaultKind::SlowDisk => {
                self.mark("slow-disk");
                let until = self.now_us + 50_000 + fault.value % 800_000;
                self.goes_slowly(until, 10 + (fault.value >> 20) % 90);
            }
            FaultKind::LateReads => self.node.reads_late_until = self.now_us + 2_000_000,
            FaultKind::BitRot
            | FaultKind::LatentSector
            | FaultKind::SealRot
            | FaultKind::SealLost => self.decay(fault),
            kind => self.node.disk.arm(kind, fault.value),
        }
    }

    /// The files of one partition cannot be written for a while.
    fn break_folder(&mut self, value: u64) {
        self.node.disk.broken = self.node.disk.some_folder(value);
        let until = self.now_us + 200_000 + (value >> 8) % 1_500_000;
        self.node.troubles.no_writes(self.now_us, until);
        self.at(until, Event::FolderMended);
    }

    /// A file system has little or no room for a while.
    fn fill_disk(&mut self, fault: Fault) {
        let apart = self.plan.features.contains(&Feature::JournalDisk);
        self.node.disk.full = match (fault.value >> 20) % 2 {
            _ if !apart => FileSystem::All,
            0 => FileSystem::Journals,
            _ => FileSystem::Data,
        };
        let levels = [0, 0, 2_000, 10_000, 40_000];
        self.node.disk.room = Some(levels[(fault.value >> 24) as usize % levels.len()]);
        let until = self.now_us + 100_000 + fault.value % 700_000;
        self.node.troubles.no_writes(self.now_us, until);
        self.at(until, Event::DiskFreed);
    }

    /// A block at an earlier page than the one before it has wrapped the ring.
    fn count_ring(&mut self, shard: usize, request: &DiskRequest) {
        if !path_of(request).ends_with(".ring") {
            return;
        }
        match request {
            DiskRequest::Allocate { .. } => self.mark("ring-grown"),
            DiskRequest::Write { offset, .. } if *offset >= FIRST_PAGE * PAGE => {
                let before = self.node.process.heads.insert(shard, *offset).unwrap_or(0);
                if *offset < before {
                    self.mark("ring-wrapped");
                }
            }
            _ => {}
        }
    }

    /// A file that was durable is damaged.
    fn decay(&mut self, fault: Fault) {
        let decayed = match fault.kind {
            FaultKind::BitRot => self.node.disk.rot(".log", fault.value),
            FaultKind::SealRot => self.node.disk.rot(".seal", fault.value),
            FaultKind::SealLost => self.node.disk.lose_one(".seal", fault.value),
            _ => self.node.disk.spoil_sector(fault.value),
        };
        let Some(decayed) = decayed else {
            return;
        };
        let path = &decayed.path;
        self.trace_damage(path);
        self.node.misread.insert(path.to_string());
        if fault.kind != FaultKind::SealRot {
            self.node.changed.insert(path.to_string());
        }
        match batches_of(path, &decayed) {
            Some((part, batches)) => batches
                .into_iter()
                .for_each(|range| self.node.troubles.damage(part, range)),
            None => self.note_damage(path),
        }
        if fault.kind == FaultKind::SealLost {
            self.node.lost.insert(path.to_string());
        }
        // A sector counts when it is read.
        if fault.kind != FaultKind::LatentSector {
            self.mark(fault.kind.name());
        }
    }

    /// An operation ends. One that a fault made fail is remembered: its shard may halt for it.
    pub(super) fn disk_op(&mut self, shard: usize, request: &DiskRequest) -> DiskResult {
        let result = self.node.disk.run(request);
        if result.is_ok() {
            self.count_ring(shard, request);
        }
        let fired = std::mem::take(&mut self.node.disk.fired);
        if let DiskRequest::Read { file, .. } = request {
            let file = (!fired.is_empty()).then(|| file.to_string());
            self.node.misread.extend(file);
        }
        if result.is_err() {
            // A journal that finds no room to grow goes on as it is.
            let full = result == Err(DiskError::NoSpace);
            let grows =
                matches!(request, DiskRequest::Allocate { file, .. } if file.ends_with(".ring"));
            if !(fired.is_empty() || full && grows) {
                self.node.threads[shard].failed.push(request.clone());
            }
        }
        for name in fired {
            self.mark(name);
            self.reaches(name);
        }
        for path in std::mem::take(&mut self.node.disk.damaged) {
            self.trace_damage(&path);
            self.note_damage(&path);
            self.node.changed.insert(path);
        }
        self.note_rename(request);
        self.judge_removal(request);
        result
    }
}

/// The batches of a segment that its decay has reached, by offsets. The others can be read: each row says
/// where its batch stands. `None` if the file is no segment, or was damaged before.
fn batches_of(path: &str, decayed: &Decayed) -> Option<(Part, Vec<(i64, i64)>)> {
    let part = part_of(path)?;
    let name = path.rsplit_once('/')?.1.strip_suffix(".log")?;
    let (mut next, mut at): (i64, usize) = (name.parse().ok()?, 0);
    let mut reached = Vec::new();
    while at < decayed.before.len() {
        let head = parse_header(&decayed.before[at..]).ok()?;
        if head.base_offset != next {
            return None;
        }
        let end = at + head.size;
        next = head.next_offset();
        if at < decayed.bytes.end && decayed.bytes.start < end {
            reached.push((head.base_offset, next));
        }
        at = end;
    }
    Some((part, reached))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::records::record;
    use seedlog_net::records;

    #[test]
    fn decay_reaches_the_batches_that_stand_there_and_no_others() {
        let path = "topics/topic-1-2.00/00000000000000000005.log";
        let (mut before, mut next, mut ends) = (Vec::new(), 5_i64, Vec::new());
        for count in [1, 3, 2] {
            let all: Vec<_> = (0..count).map(|n| record(n, 1, 100)).collect();
            let mut batch = records::build(&all, None).to_vec();
            batch[..8].copy_from_slice(&next.to_be_bytes());
            before.extend(batch);
            next += count as i64;
            ends.push(before.len());
        }
        let reached = |path: &str, before: &[u8], bytes| {
            let decayed = Decayed {
                path: path.into(),
                before: before.to_vec().into(),
                bytes,
            };
            batches_of(path, &decayed)
        };
        let of = |batches: &[(i64, i64)]| Some(((1, 2), batches.to_vec()));
        assert_eq!(reached(path, &before, 0..1), of(&[(5, 6)]));
        assert_eq!(reached(path, &before, ends[0]..ends[1]), of(&[(6, 9)]));
        assert_eq!(
            reached(path, &before, ends[1] - 1..ends[1] + 1),
            of(&[(6, 9), (9, 11)])
        );
        // Who stands behind what was damaged before cannot be told, and a side file has rows of all.
        let mut worse = before.clone();
        worse[ends[0] + 7] ^= 1;
        assert_eq!(reached(path, &worse, 0..1), None);
        assert_eq!(reached(&path.replace("log", "seal"), &before, 0..1), None);
    }
}
