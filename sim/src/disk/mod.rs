//! A broker's simulated disk, with a page cache, a device, and the effects of power loss.
//! `store.rs` carries out the operations, and this module injects faults into them.

mod damage;
#[cfg(test)]
mod extents;
pub(crate) mod faults;
mod file;
mod journals;
mod pages;
mod store;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use seedlog_core::disk::{DiskDone, DiskError, DiskRequest, DiskResult};
use seedlog_core::log::SegmentName;

use crate::disk::faults::FaultKind;
pub use damage::Decayed;
pub use file::SECTOR;
use store::Store;

/// The most bytes in the name of a file or a directory (`NAME_MAX` of Linux).
const NAME_MAX: usize = 255;

/// A set of files that share their free space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum FileSystem {
    /// A single file system that holds all files.
    #[default]
    All,
    /// A separate file system mounted at `journal/`.
    Journals,
    /// The file system that holds everything outside `journal/`.
    Data,
}

impl FileSystem {
    fn holds(self, path: &str) -> bool {
        self == FileSystem::All || (self == FileSystem::Journals) == path.starts_with("journal/")
    }
}

/// A simulated disk with its pending faults. A clone shares all data that neither side changes.
#[derive(Clone, Debug, Default, Hash)]
pub struct SimDisk {
    store: Store,
    /// The pending faults. Each strikes the next matching operation on a path with this suffix.
    armed: Vec<(FaultKind, &'static str)>,
    /// The pending faults that wait for an operation on a segment that compaction creates.
    armed_for_compacted: Vec<FaultKind>,
    /// The directory below which all writes fail.
    pub broken: Option<String>,
    /// The free space in bytes; `None` for unlimited.
    pub room: Option<u64>,
    /// The file system to which `room` applies.
    pub full: FileSystem,
    /// The names of the faults that have struck since the caller last took this list.
    pub fired: Vec<&'static str>,
    /// The files that misdirected writes have damaged since the caller last took this list.
    pub damaged: Vec<String>,
    /// The files in which a power loss has left garbage.
    pub garbage: BTreeSet<String>,
}

/// Returns the suffix of the paths that a fault of this kind strikes. `value` chooses among the possible ones.
fn reach(kind: FaultKind, value: u64) -> &'static str {
    let endings: &[&str] = match kind {
        FaultKind::MisdirectedRead | FaultKind::MisdirectedWrite => &[".log"],
        FaultKind::BootReadError => &[".ring", ".ring", ".ring", ".checkpoints1", "local-store"],
        FaultKind::ReadError | FaultKind::ShortRead => &[".log", ".log", ".seal"],
        FaultKind::WriteError | FaultKind::ShortWrite | FaultKind::SyncError => {
            &["", ".ring", ".log", ".seal"]
        }
        _ => &[""],
    };
    endings[value as usize % endings.len()]
}

/// Whether the file belongs to a segment that compaction has created.
pub fn is_compacted(path: &str) -> bool {
    let name = path.rsplit('/').next().and_then(SegmentName::of_file);
    name.is_some_and(|it| it.cleaning > 0)
}

/// Returns the path that an operation works on. Operations on one path complete in submission order.
pub fn path_of(request: &DiskRequest) -> &str {
    match request {
        DiskRequest::List { dir }
        | DiskRequest::SyncDir { dir }
        | DiskRequest::RemoveDir { dir } => dir,
        DiskRequest::Read { file, .. }
        | DiskRequest::Write { file, .. }
        | DiskRequest::Sync { file }
        | DiskRequest::Allocate { file, .. }
        | DiskRequest::Truncate { file, .. }
        | DiskRequest::Unlink { file } => file,
        DiskRequest::Rename { from, .. } => from,
        // This needs no ordering: a shard submits it only after the writes to all its files have completed.
        DiskRequest::SyncMany { .. } => "",
    }
}

/// Whether an operation works on this file or directory, or syncs its parent.
/// A journal also matches under the temporary `.new` name that it has until it is complete.
pub fn concerns(request: &DiskRequest, name: &str) -> bool {
    let is = |path: &str| path.strip_suffix(".new").unwrap_or(path) == name;
    let holds = |dir: &str| dir == name || store::is_in(name, dir);
    match request {
        DiskRequest::SyncMany { files, dirs } => {
            files.iter().any(|file| is(file)) || dirs.iter().any(|dir| holds(dir))
        }
        DiskRequest::SyncDir { dir } => holds(dir),
        DiskRequest::Rename { from, to } => is(from) || is(to),
        request => is(path_of(request)),
    }
}

impl SimDisk {
    /// Makes the next matching operation fail or misbehave. `value` chooses the kind of file, or how many fail.
    pub fn arm(&mut self, kind: FaultKind, value: u64) {
        if kind == FaultKind::CompactedError {
            use FaultKind::{ReadError, ShortWrite, SyncError, WriteError};
            let kinds = [WriteError, ShortWrite, SyncError, ReadError];
            return self
                .armed_for_compacted
                .push(kinds[value as usize % kinds.len()]);
        }
        // A process with an open file in the directory blocks the removal for a while, so several attempts fail.
        let times = match kind {
            FaultKind::RemoveDirError => 1 + value % 4,
            _ => 1,
        };
        let armed = (kind, reach(kind, value));
        self.armed.extend((0..times).map(|_| armed));
    }

    /// Whether a fault of this kind is pending for any path.
    fn is_armed(&self, kind: FaultKind) -> bool {
        self.armed.iter().any(|(armed, _)| *armed == kind)
    }

    /// Consumes a pending fault of this kind that matches this path. Returns whether there was one.
    fn struck(&mut self, kind: FaultKind, path: &str) -> bool {
        let strikes =
            |(armed, ending): &(FaultKind, &str)| *armed == kind && path.ends_with(ending);
        let is_aimed = |armed: &FaultKind| *armed == kind && is_compacted(path);
        if let Some(at) = self.armed.iter().position(strikes) {
            self.armed.remove(at);
        } else if let Some(at) = self.armed_for_compacted.iter().position(is_aimed) {
            self.armed_for_compacted.remove(at);
            self.fired.push(FaultKind::CompactedError.name());
        } else {
            return false;
        }
        self.fired.push(kind.name());
        true
    }

    /// Carries out one operation, subject to the pending faults.
    pub fn run(&mut self, request: &DiskRequest) -> DiskResult {
        let fails = match request {
            DiskRequest::List { dir } => self.struck(FaultKind::ListError, dir),
            DiskRequest::SyncDir { dir } => self.struck(FaultKind::SyncDirError, dir),
            DiskRequest::RemoveDir { dir } => self.struck(FaultKind::RemoveDirError, dir),
            DiskRequest::Rename { to, .. } => self.struck(FaultKind::RenameError, to),
            DiskRequest::Unlink { file } => self.struck(FaultKind::UnlinkError, file),
            DiskRequest::Allocate { file, .. } => self.struck(FaultKind::GrowthError, file),
            _ => false,
        };
        if fails {
            return Err(DiskError::Io);
        }
        match request {
            DiskRequest::Read { file, .. } => self.read(file, request),
            DiskRequest::Write {
                file,
                offset,
                pieces,
                sync,
            } => {
                self.write(file, *offset as usize, Bytes::from(pieces.concat()))?;
                if *sync {
                    self.sync(file)?;
                }
                Ok(DiskDone::Done)
            }
            DiskRequest::Sync { file } => self.sync(file).map(|()| DiskDone::Done),
            DiskRequest::SyncMany { files, dirs } => {
                for file in files {
                    match self.sync(file) {
                        Err(DiskError::NotFound) | Ok(()) => {}
                        Err(error) => return Err(error),
                    }
                }
                for dir in dirs {
                    self.run(&DiskRequest::SyncDir { dir: dir.clone() })?;
                }
                Ok(DiskDone::Done)
            }
            DiskRequest::Allocate { file, len } => {
                self.take_room(file, *len as usize)
                    .map_err(|_| DiskError::NoSpace)?;
                self.store.apply(request)
            }
            DiskRequest::Unlink { file } => {
                if let Some(room) = self.room.as_mut().filter(|_| self.full.holds(file)) {
                    *room += self.store.len_of(file) as u64;
                }
                self.store.apply(request)
            }
            request => self.store.apply(request),
        }
    }

    /// Takes the free space that the file needs to grow to `end`. The error is the number of missing bytes.
    fn take_room(&mut self, name: &str, end: usize) -> Result<(), usize> {
        let Some(room) = self.room.as_mut().filter(|_| self.full.holds(name)) else {
            return Ok(());
        };
        let more = end.saturating_sub(self.store.len_of(name)) as u64;
        match room.checked_sub(more) {
            Some(left) => {
                *room = left;
                Ok(())
            }
            None => {
                self.fired.push("disk-full");
                Err((more - *room) as usize)
            }
        }
    }

    fn read(&mut self, name: &Arc<str>, request: &DiskRequest) -> DiskResult {
        if self.struck(FaultKind::ReadError, name) || self.struck(FaultKind::BootReadError, name) {
            return Err(DiskError::Io);
        }
        let mut request = request.clone();
        if let DiskRequest::Read { file, len, .. } = &mut request {
            if self.struck(FaultKind::ShortRead, name) {
                *len /= 2;
            }
            let armed = self.is_armed(FaultKind::MisdirectedRead);
            let other = armed.then(|| self.store.another_segment(name)).flatten();
            if let Some(other) = other.filter(|_| self.struck(FaultKind::MisdirectedRead, name)) {
                *file = other;
            }
        }
        let result = self.store.apply(&request);
        if result == Err(DiskError::Io) {
            self.fired.push("latent-sector-error");
        }
        result
    }

    fn write(&mut self, name: &str, offset: usize, data: Bytes) -> Result<(), DiskError> {
        if name.len() > NAME_MAX && name.split('/').any(|it| it.len() > NAME_MAX) {
            self.fired.push("name-too-long");
            return Err(DiskError::Io);
        }
        let broken = self.broken.as_deref();
        if broken.is_some_and(|folder| name.starts_with(folder)) {
            self.fired.push("broken-folder");
            return Err(DiskError::Io);
        }
        let len = data.len();
        if let Err(missing) = self.take_room(name, offset + len) {
            // The bytes that still fit are written.
            let taken = len.saturating_sub(missing);
            self.room = Some(0);
            self.store.write(name, offset, data.slice(..taken));
            return Err(DiskError::NoSpace);
        }
        if self.struck(FaultKind::WriteError, name) {
            self.store.write(name, offset, data.slice(..len / 3));
            return Err(DiskError::Io);
        }
        if self.struck(FaultKind::ShortWrite, name) {
            self.store.write(name, offset, data.slice(..len / 2));
            return Err(DiskError::Short(len as u64 / 2));
        }
        let armed = self.is_armed(FaultKind::MisdirectedWrite);
        let other = armed.then(|| self.store.other_segment(name)).flatten();
        let other = other.filter(|_| self.struck(FaultKind::MisdirectedWrite, name));
        if let Some(other) = &other {
            self.damaged.extend([name.to_string(), other.to_string()]);
            self.store.made(name);
        }
        self.store
            .write(other.as_deref().unwrap_or(name), offset, data);
        Ok(())
    }

    fn sync(&mut self, name: &str) -> Result<(), DiskError> {
        let fails = self.store.existing(name).is_ok() && self.struck(FaultKind::SyncError, name);
        let file = self.store.existing(name)?;
        if fails {
            // The pages count as clean from here on although the device never got them.
            file.unsynced.clear();
            return Err(DiskError::Io);
        }
        file.write_back();
        Ok(())
    }

    /// Cancels the pending faults that wait for a compaction.
    pub fn spare_compaction(&mut self) {
        self.armed_for_compacted.clear();
    }

    /// Cancels all pending and lasting faults. Damage that is already done stays.
    pub fn heal(&mut self) {
        self.armed.clear();
        self.spare_compaction();
        (self.room, self.broken) = (None, None);
    }

    /// Returns the names and sizes of the files directly in a directory.
    pub fn list(&self, dir: &str) -> Vec<(String, u64)> {
        self.store.list(dir)
    }

    /// Whether this file exists.
    pub fn has(&self, name: &str) -> bool {
        self.store.files.contains_key(name)
    }

    /// Returns the paths of all files.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.store.files.keys().map(|path| &**path)
    }

    /// Writes a durable file, as another program would.
    pub fn put(&mut self, name: &str, bytes: Bytes) {
        self.store.write(name, 0, bytes);
        let file = self.store.made(name);
        file.write_back();
        file.named = true;
    }

    /// Returns a file's content as the page cache holds it.
    pub fn bytes(&self, name: &str) -> Option<Bytes> {
        self.store.files.get(name).map(|file| file.cache.all())
    }

    /// Returns the directory of some partition that has a segment, with a trailing slash.
    pub fn some_folder(&self, value: u64) -> Option<String> {
        let paths = self.store.files.keys();
        let segments = paths.filter(|path| path.ends_with(".log"));
        let mut folders: Vec<&str> = segments
            .filter_map(|path| path.rsplit_once('/'))
            .map(|(folder, _)| folder)
            .collect();
        folders.dedup();
        let folder = folders.get(value as usize % folders.len().max(1))?;
        Some(format!("{folder}/"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::draws::Draws;

    fn write(disk: &mut SimDisk, data: &'static [u8], sync: bool) -> DiskResult {
        let pieces = vec![Bytes::from_static(data)];
        disk.run(&DiskRequest::Write {
            file: "d/f".into(),
            offset: 0,
            pieces,
            sync,
        })
    }

    fn read(disk: &mut SimDisk, past_cache: bool) -> DiskResult {
        disk.run(&DiskRequest::Read {
            file: "d/f".into(),
            offset: 0,
            len: 99,
            past_cache,
        })
    }

    #[test]
    fn only_what_was_synced_is_sure_to_survive() {
        let mut lost = 0;
        for seed in 0..50 {
            let mut disk = SimDisk::default();
            write(&mut disk, b"kept", true).expect("written");
            disk.run(&DiskRequest::SyncDir { dir: "d".into() })
                .expect("named");
            write(&mut disk, b"lost", false).expect("written");
            disk.power_loss(&mut Draws::new(seed));
            let Ok(DiskDone::Data(data)) = read(&mut disk, false) else {
                panic!("readable")
            };
            lost += usize::from(&data[..] == b"kept");
        }
        assert!(
            (5..50).contains(&lost),
            "{lost} of 50 lost the unsynced write"
        );
    }

    #[test]
    fn a_failed_sync_leaves_pages_that_only_look_written() {
        let mut disk = SimDisk::default();
        write(&mut disk, b"old!", true).expect("written");
        disk.arm(FaultKind::SyncError, 0);
        assert_eq!(write(&mut disk, b"new!", true), Err(DiskError::Io));
        assert_eq!(
            disk.run(&DiskRequest::Sync { file: "d/f".into() }),
            Ok(DiskDone::Done)
        );
        assert_eq!(
            read(&mut disk, false),
            Ok(DiskDone::Data(Bytes::from_static(b"new!")))
        );
        assert_eq!(
            read(&mut disk, true),
            Ok(DiskDone::Data(Bytes::from_static(b"old!")))
        );
    }

    #[test]
    fn a_name_that_was_not_synced_may_go() {
        let gone = (0..50).filter(|seed| {
            let mut disk = SimDisk::default();
            write(&mut disk, b"kept", true).expect("written");
            disk.power_loss(&mut Draws::new(*seed));
            read(&mut disk, false) == Err(DiskError::NotFound)
        });
        assert!((10..40).contains(&gone.count()));
    }

    fn write_to(file: &str, len: usize) -> DiskRequest {
        DiskRequest::Write {
            file: file.into(),
            offset: 0,
            pieces: vec![Bytes::from(vec![7; len])],
            sync: true,
        }
    }

    #[test]
    fn every_call_fails_as_often_as_armed_and_does_nothing_then() {
        let dir: Arc<str> = "d".into();
        let file: Arc<str> = "d/f".into();
        let to: Arc<str> = "d/g".into();
        let calls = [
            (FaultKind::ListError, DiskRequest::List { dir: dir.clone() }),
            (
                FaultKind::SyncDirError,
                DiskRequest::SyncDir { dir: dir.clone() },
            ),
            (
                FaultKind::RemoveDirError,
                DiskRequest::RemoveDir { dir: "e".into() },
            ),
            (
                FaultKind::UnlinkError,
                DiskRequest::Unlink { file: file.clone() },
            ),
            (
                FaultKind::GrowthError,
                DiskRequest::Allocate {
                    file: file.clone(),
                    len: 99,
                },
            ),
            (
                FaultKind::RenameError,
                DiskRequest::Rename {
                    from: file.clone(),
                    to,
                },
            ),
            (
                FaultKind::SyncDirError,
                DiskRequest::SyncMany {
                    files: vec![file.clone()],
                    dirs: vec![dir],
                },
            ),
        ];
        for (kind, call) in calls {
            let mut disk = SimDisk::default();
            disk.run(&write_to(&file, 10)).expect("written");
            disk.arm(kind, 5);
            for _ in 0..if kind == FaultKind::RemoveDirError {
                2
            } else {
                1
            } {
                assert_eq!(disk.run(&call), Err(DiskError::Io), "{}", kind.name());
                assert_eq!(std::mem::take(&mut disk.fired), [kind.name()]);
            }
            assert_eq!(disk.list("d"), [("f".to_string(), 10)]);
            assert!(disk.store.removed_dirs.is_empty() && !disk.store.files[&file].named);
            assert!(disk.run(&call).is_ok() && disk.fired.is_empty());
        }
    }

    #[test]
    fn a_fault_waits_for_a_file_in_its_reach() {
        let mut disk = SimDisk::default();
        disk.arm(FaultKind::WriteError, 2);
        disk.run(&write_to("journal/shard-0.ring", 9))
            .expect("a journal");
        disk.run(&write_to("t/0.seal", 9)).expect("a side file");
        assert_eq!(disk.run(&write_to("t/0.log", 9)), Err(DiskError::Io));
        disk.run(&write_to("t/0.log", 9)).expect("once");
    }

    #[test]
    fn a_full_disk_takes_what_fits() {
        let mut disk = SimDisk {
            room: Some(600),
            ..SimDisk::default()
        };
        assert_eq!(disk.run(&write_to("d/f", 1024)), Err(DiskError::NoSpace));
        assert_eq!(disk.list("d"), [("f".to_string(), 600)]);
        disk.run(&write_to("d/f", 500)).expect("it does not grow");
        assert_eq!(disk.run(&write_to("d/g", 1)), Err(DiskError::NoSpace));
        disk.run(&DiskRequest::Unlink { file: "d/f".into() })
            .expect("room again");
        disk.run(&write_to("d/g", 600)).expect("it fits");
    }

    #[test]
    fn one_file_system_is_full_and_the_other_has_room() {
        let ring = "journal/shard-0.ring";
        let segment = "topics/t/0.log";
        for (full, on_it, other) in [
            (FileSystem::Journals, ring, segment),
            (FileSystem::Data, segment, ring),
        ] {
            let mut disk = SimDisk {
                room: Some(0),
                full,
                ..SimDisk::default()
            };
            disk.run(&write_to(other, 99)).expect("it has room");
            disk.run(&DiskRequest::Unlink { file: other.into() })
                .expect("it is there");
            assert_eq!(disk.run(&write_to(on_it, 1)), Err(DiskError::NoSpace));
        }
    }

    #[test]
    fn a_side_file_rots_or_goes() {
        let mut disk = SimDisk::default();
        disk.run(&write_to("t/0.log", 900)).expect("a segment");
        disk.run(&write_to("t/0.seal", 90)).expect("its rows");
        assert_eq!(
            disk.rot(".seal", 3).map(|it| it.path).as_deref(),
            Some("t/0.seal")
        );
        let bytes = disk.bytes("t/0.seal").expect("there");
        let flipped: u32 = bytes.iter().map(|byte| (byte ^ 7).count_ones()).sum();
        assert_eq!(flipped, 1);
        assert_eq!(disk.bytes("t/0.log"), Some(Bytes::from(vec![7; 900])));
        assert_eq!(
            disk.lose_one(".seal", 3).map(|it| it.path).as_deref(),
            Some("t/0.seal")
        );
        assert_eq!(disk.list("t"), [("0.log".to_string(), 900)]);
        assert!(disk.lose_one(".seal", 3).is_none());
    }

    #[test]
    fn a_shard_may_name_only_what_failed() {
        let ring = "journal/shard-1.ring";
        let sync = |file: &str, dir: &str| DiskRequest::SyncMany {
            files: vec![file.into()],
            dirs: vec![dir.into()],
        };
        assert!(concerns(&write_to(ring, 1), ring));
        assert!(concerns(&write_to("journal/shard-1.ring.new", 1), ring));
        assert!(concerns(&sync("t/0.log", "journal"), ring));
        assert!(!concerns(&sync("t/0.log", "t"), ring));
        assert!(!concerns(&write_to("journal/shard-0.ring", 1), ring));
        assert!(!concerns(&write_to("t/0.log", 1), ring));
        let list = DiskRequest::List {
            dir: "journal".into(),
        };
        assert!(concerns(&list, "journal") && !concerns(&list, ring));
    }
}
