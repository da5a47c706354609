//! Damage that the broker does not see happen: operations interrupted by a crash, power loss, and bit rot.
//! Random draws are keyed by file, so the fate of one file does not depend on any other.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use seedlog_core::disk::DiskRequest;

use super::file::{Change, File, SECTOR};
use super::pages::Pages;
use super::store::is_of_topic;
use super::{SimDisk, path_of};
use crate::choices::Choices;
use crate::draws::{Draws, number_of};

/// A damaged file: its path, its content before the damage, and the range of bytes that is lost.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the fields are what the line above says")]
pub struct Decayed {
    pub path: Arc<str>,
    pub before: Bytes,
    pub bytes: Range<usize>,
}

/// The outcome of an operation that was in flight when its process died.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Fate {
    /// The operation never reached the kernel.
    Nothing,
    /// A part of the operation took effect.
    Torn,
    /// The operation took effect, but was not synced.
    Unsynced,
    /// The operation completed.
    Done,
}

impl SimDisk {
    /// Decides the fate of the operations that a dead process had in flight. `requests` are in submission order.
    /// For each file, the first few complete, the next may take effect in part, and the rest do nothing.
    /// The page cache survives, so a block that was written but not synced is torn only if power is lost as well.
    pub fn abandon(&mut self, requests: &[DiskRequest], draws: &mut Draws) {
        let mut ended: BTreeSet<&str> = BTreeSet::new();
        for request in requests {
            let path = path_of(request);
            let reads = matches!(request, DiskRequest::Read { .. } | DiskRequest::List { .. });
            if reads || ended.contains(path) {
                continue;
            }
            let mut choices = draws.of("in-flight", number_of(path));
            let fate = match choices.below(5) {
                _ if !self.has_room(request) => Fate::Nothing,
                0 => Fate::Nothing,
                1 => Fate::Torn,
                2 => Fate::Unsynced,
                _ => Fate::Done,
            };
            let journals = matches!(request, DiskRequest::Write { .. }) && path.ends_with(".ring");
            self.happened(request, fate, &mut choices);
            self.fired.push(match fate {
                Fate::Nothing => "in-flight-nothing",
                Fate::Torn if journals => "in-flight-block-torn",
                Fate::Torn => "in-flight-torn",
                Fate::Unsynced => "in-flight-unsynced",
                Fate::Done => "in-flight-done",
            });
            if fate != Fate::Done {
                ended.insert(path);
            }
        }
    }

    /// Applies as much of an operation as its fate says. An indivisible operation takes effect fully or not at all.
    fn happened(&mut self, request: &DiskRequest, fate: Fate, choices: &mut Choices) {
        let part = |whole: usize, choices: &mut Choices| {
            let parts = whole.div_ceil(SECTOR) as u64;
            (choices.below(parts.max(1)) as usize * SECTOR).min(whole)
        };
        match (request, fate) {
            (_, Fate::Nothing) => {}
            (
                DiskRequest::Write {
                    file,
                    offset,
                    pieces,
                    ..
                },
                Fate::Torn | Fate::Unsynced,
            ) => {
                let data = Bytes::from(pieces.concat());
                let taken = match fate {
                    Fate::Torn => part(data.len(), choices),
                    _ => data.len(),
                };
                self.store
                    .write(file, *offset as usize, data.slice(..taken));
            }
            (DiskRequest::Allocate { file, len }, Fate::Torn) => {
                let before = self.store.len_of(file);
                let more = (*len as usize).saturating_sub(before);
                let taken = part(more, choices);
                self.store.made(file).grow(before + taken);
            }
            (DiskRequest::SyncMany { files, .. }, Fate::Torn) => {
                let some = choices.below(files.len() as u64 + 1) as usize;
                for file in &files[..some] {
                    let _ = self.store.sync(file);
                }
            }
            (DiskRequest::SyncMany { .. } | DiskRequest::SyncDir { .. }, Fate::Unsynced) => {}
            (DiskRequest::Sync { .. } | DiskRequest::SyncDir { .. }, Fate::Torn) => {}
            (DiskRequest::Sync { .. }, Fate::Unsynced) => {}
            // Errors are ignored, because no process is left to receive them.
            (request, _) => {
                let _ = self.store.apply(request);
            }
        }
    }

    fn has_room(&self, request: &DiskRequest) -> bool {
        let (file, end) = match request {
            DiskRequest::Write {
                file,
                offset,
                pieces,
                ..
            } => {
                let len: usize = pieces.iter().map(Bytes::len).sum();
                (file, *offset as usize + len)
            }
            DiskRequest::Allocate { file, len } => (file, *len as usize),
            _ => return true,
        };
        let broken = self.broken.as_deref();
        let broken = broken.is_some_and(|folder| file.starts_with(folder));
        let more = end.saturating_sub(self.store.len_of(file)) as u64;
        !broken
            && self
                .room
                .is_none_or(|room| more <= room || !self.full.holds(file))
    }

    /// Cuts the power. Unsynced writes survive in part, in any order, and torn at sector boundaries.
    pub fn power_loss(&mut self, draws: &mut Draws) {
        self.names_lost(draws);
        let mut first_lost = u64::MAX;
        let mut last_kept = 0;
        for (path, file) in &mut self.store.files {
            let file = Arc::make_mut(file);
            for (number, change) in std::mem::take(&mut file.unsynced) {
                let mut choices = draws.of("cut", number_of(path));
                let fate = keep_in_part(&mut file.device, change, &mut choices);
                if fate == "torn-garbage" {
                    self.garbage.insert(path.to_string());
                }
                match fate {
                    "unsynced-lost" => first_lost = first_lost.min(number),
                    _ => last_kept = last_kept.max(number),
                }
                self.fired.push(fate);
            }
            file.cache = file.device.clone();
            file.named = true;
        }
        if first_lost < last_kept {
            self.fired.push("writes-reordered");
        }
    }

    /// Undoes some of the renames, removals and file creations that no directory sync has made durable.
    fn names_lost(&mut self, draws: &mut Draws) {
        let mut kept = |site, path: &str| draws.of(site, number_of(path)).chance(1, 2);
        let store = &mut self.store;
        for (from, to, before) in std::mem::take(&mut store.renamed).into_iter().rev() {
            if kept("rename", &to) {
                continue;
            }
            self.fired.push("rename-undone");
            if let Some(file) = store.files.remove(&to) {
                store.files.entry(from).or_insert(file);
            }
            store.files.extend(before.map(|file| (to, file)));
        }
        store.removed_dirs.clear();
        for (path, file) in std::mem::take(&mut store.removed) {
            if kept("entry-back", &path) {
                self.fired.push("entry-back");
                store.files.entry(path).or_insert(file);
            }
        }
        store.files.retain(|path, file| {
            let kept = file.named || kept("entry", path);
            if !kept {
                self.fired.push("entry-lost");
            }
            kept
        });
    }

    /// Syncs a file and then edits its bytes, without the broker's knowledge.
    pub fn change(&mut self, name: &str, change: &mut dyn FnMut(&mut [u8])) {
        if let Ok(file) = self.store.existing(name) {
            file.write_back();
            let mut bytes = file.device.all().to_vec();
            change(&mut bytes);
            file.device.write(0, &bytes);
            file.cache = file.device.clone();
        }
    }

    /// Returns this range of a file, cut at the file's end. `None` if the file is absent or the range is unreadable.
    pub fn peek(&self, name: &str, bytes: std::ops::Range<usize>) -> Option<Bytes> {
        let file = self.store.files.get(name)?;
        file.read(bytes.start as u64, bytes.len() as u64, false)
            .ok()
    }

    /// Overwrites bytes in the cache and on the device, and makes the sector at `at` readable. Syncs nothing else.
    pub fn patch(&mut self, name: &str, at: usize, bytes: &[u8]) {
        let file = self.store.made(name);
        file.device.write(at, bytes);
        file.cache.write(at, bytes);
        file.bad.remove(&(at / SECTOR));
        file.named = true;
    }

    /// Makes the sector that holds this byte unreadable.
    pub fn spoil(&mut self, name: &str, at: usize) {
        self.store.made(name).bad.insert(at / SECTOR);
    }

    /// Deletes a file durably.
    pub fn lose(&mut self, name: &str) {
        self.store.files.remove(name);
    }

    /// Picks a nonempty, fully synced file outside `journal/` whose name has this suffix.
    fn synced(&self, ending: &str, choices: &mut Choices) -> Option<Arc<str>> {
        let synced = |(path, file): &(&Arc<str>, &Arc<File>)| {
            is_of_topic(path)
                && path.ends_with(ending)
                && file.unsynced.is_empty()
                && !file.device.is_empty()
        };
        let found = Vec::from_iter(self.store.files.iter().filter(synced));
        if found.is_empty() {
            return None;
        }
        let (path, _) = choices.pick(&found);
        Some(path.clone())
    }

    /// Makes one sector of a synced segment unreadable.
    pub fn spoil_sector(&mut self, value: u64) -> Option<Decayed> {
        let mut choices = Choices::new(value, "sector", 0);
        let path = self.synced(".log", &mut choices)?;
        let file = self.store.existing(&path).ok()?;
        let sector = choices.below(file.device.len() as u64) as usize / SECTOR;
        let before = file.cache.all();
        file.bad.insert(sector);
        // In this model, a read that ends exactly where the sector begins fails too.
        let bytes = (sector * SECTOR).saturating_sub(1)..(sector + 1) * SECTOR;
        Some(Decayed {
            path,
            before,
            bytes,
        })
    }

    /// Deletes a synced file whose name has this suffix.
    pub fn lose_one(&mut self, ending: &str, value: u64) -> Option<Decayed> {
        let mut choices = Choices::new(value, "lost", 0);
        let path = self.synced(ending, &mut choices)?;
        let before = self.bytes(&path)?;
        self.lose(&path);
        let bytes = 0..before.len();
        Some(Decayed {
            path,
            before,
            bytes,
        })
    }

    /// Flips a bit of a synced file whose name has this suffix.
    pub fn rot(&mut self, ending: &str, value: u64) -> Option<Decayed> {
        let mut choices = Choices::new(value, "rot", 0);
        let path = self.synced(ending, &mut choices)?;
        let file = self.store.existing(&path).ok()?;
        let at = choices.below(file.device.len() as u64) as usize;
        let bit = 1 << choices.below(8);
        let before = file.cache.all();
        file.device.flip(at, bit);
        file.cache.flip(at, bit);
        let bytes = at..at + 1;
        Some(Decayed {
            path,
            before,
            bytes,
        })
    }
}

/// Persists nothing, all, a prefix or random sectors of a change, or garbage in some sectors. Returns the case's name.
fn keep_in_part(device: &mut Pages, change: Change, choices: &mut Choices) -> &'static str {
    let shape = choices.below(5);
    let (at, data) = match change {
        Change::Write(at, data) => (at, data),
        Change::Truncate(_) if shape == 0 => return "unsynced-lost",
        Change::Truncate(len) => {
            device.resize(len.min(device.len()));
            return "unsynced-kept";
        }
    };
    let prefix = choices.below(data.len() as u64 + 1) as usize;
    for (index, sector) in data.chunks(SECTOR).enumerate() {
        let from = index * SECTOR;
        match shape {
            0 => break,
            1 => device.write(at + from, sector),
            2 if from < prefix => device.write(at + from, sector),
            3 if choices.chance(1, 2) => device.write(at + from, sector),
            4 if choices.chance(1, 2) => device.write(at + from, &vec![0xa5; sector.len()]),
            4 => device.write(at + from, sector),
            _ => {}
        }
    }
    [
        "unsynced-lost",
        "unsynced-kept",
        "torn-prefix",
        "torn-sectors",
        "torn-garbage",
    ][shape as usize]
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    const OLD: u8 = 1;
    const NEW: u8 = 2;

    fn write(file: &str, offset: u64, sectors: usize, byte: u8, sync: bool) -> DiskRequest {
        DiskRequest::Write {
            file: file.into(),
            offset,
            pieces: vec![Bytes::from(vec![byte; sectors * SECTOR])],
            sync,
        }
    }

    /// Returns a disk on which this file has a durable block of two sectors.
    fn disk(file: &str) -> SimDisk {
        let mut disk = SimDisk::default();
        disk.run(&write(file, 0, 2, OLD, true)).expect("written");
        let dir = "journal".into();
        disk.run(&DiskRequest::SyncDir { dir }).expect("named");
        disk
    }

    #[test]
    fn of_each_file_the_first_operations_happened() {
        let mut seen = BTreeMap::new();
        for seed in 0..300 {
            let mut disk = SimDisk::default();
            let ops = [
                write("d/f", 0, 2, NEW, false),
                write("d/g", 0, 1, NEW, false),
                write("d/f", 1024, 2, NEW, false),
                DiskRequest::Unlink { file: "d/f".into() },
            ];
            disk.abandon(&ops, &mut Draws::new(seed));
            let len = disk.bytes("d/f").map(|bytes| bytes.len());
            let gone = disk.store.removed.contains_key("d/f");
            *seen.entry((len, gone)).or_insert(0) += 1;
        }
        // The outcomes: no file, an empty file, one sector, the first write, one more sector, both writes, the unlink.
        for (len, gone) in [
            (None, false),
            (Some(0), false),
            (Some(512), false),
            (Some(1024), false),
            (Some(1536), false),
            (Some(2048), false),
            (None, true),
        ] {
            assert!(seen.contains_key(&(len, gone)), "{len:?} {gone}: {seen:?}");
        }
        assert_eq!(seen.len(), 7, "nothing else: {seen:?}");
    }

    #[test]
    fn a_block_under_way_is_torn_and_what_was_durable_is_not() {
        let file = "journal/shard-0.ring";
        let mut seen = BTreeMap::new();
        for seed in 0..2_000 {
            let mut disk = disk(file);
            let mut draws = Draws::new(seed);
            disk.abandon(&[write(file, 1024, 2, NEW, true)], &mut draws);
            disk.power_loss(&mut draws);
            let bytes = disk.bytes(file).expect("there");
            assert_eq!(bytes[..1024], [OLD; 1024]);
            let mut rest = bytes[1024..].to_vec();
            rest.resize(1024, 0);
            let sectors: Vec<u8> = rest.chunks(SECTOR).map(|sector| sector[0]).collect();
            assert!(
                rest.chunks(SECTOR)
                    .all(|sector| sector.iter().all(|b| *b == sector[0]))
            );
            *seen.entry(sectors).or_insert(0) += 1;
        }
        for whole in [vec![0, 0], vec![NEW, NEW], vec![NEW, 0], vec![0, NEW]] {
            assert!(
                seen.get(&whole).is_some_and(|n| *n > 3),
                "{whole:?}: {seen:?}"
            );
        }
    }

    #[test]
    fn a_fork_leaves_the_disk_as_it_is() {
        let file = "journal/shard-0.ring";
        let whole = disk(file);
        let mut fork = whole.clone();
        let mut draws = Draws::new(5);
        fork.run(&write(file, 0, 4, NEW, false)).expect("written");
        fork.power_loss(&mut draws);
        fork.lose(file);
        assert_eq!(whole.bytes(file), disk(file).bytes(file));
    }

    #[test]
    fn a_rename_that_was_not_made_durable_is_undone_or_stays() {
        let mut seen = BTreeMap::new();
        for seed in 0..100 {
            let mut disk = disk("journal/a");
            disk.run(&write("journal/b", 0, 1, NEW, true))
                .expect("written");
            let dir = "journal".into();
            disk.run(&DiskRequest::SyncDir { dir }).expect("named");
            let from = "journal/b".into();
            let to = "journal/a".into();
            disk.run(&DiskRequest::Rename { from, to })
                .expect("renamed");
            disk.power_loss(&mut Draws::new(seed));
            let len = |name| disk.bytes(name).map(|bytes| bytes.len());
            *seen
                .entry((len("journal/a"), len("journal/b")))
                .or_insert(0) += 1;
        }
        let both: Vec<_> = seen.keys().copied().collect();
        assert_eq!(both, [(Some(512), None), (Some(1024), Some(512))]);
    }
}
