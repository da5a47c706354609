//! Opens, locks and formats the data directory.
//!
//! The stamp identifies the directory's cluster, node and format version, and is stored in two checksummed copies. An
//! unknown or unreadable stamp fails the start and is never overwritten. Only an empty directory is formatted.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use seedlog_base::logging::writer::log;
use seedlog_base::random::{self, RandomError};
use seedlog_core::format::frame::METADATA_DIR;
use seedlog_core::ids::{NodeId, Uuid};
use seedlog_core::shard::{LOCAL_STORE, shards_to_run};
use tracing::Level;

use crate::last_run::{self, RunState};

const MAGIC: &[u8; 8] = b"SEEDLOG\x01";
const LEN: usize = 8 + 4 + 16 + 16 + 4 + 4;
/// The files that hold the stamp.
pub const COPIES: [&str; 2] = ["stamp.a", "stamp.b"];
const LOCK: &str = "lock";
/// A new file system already contains this directory.
const LOST_FOUND: &str = "lost+found";
/// The node id of `seedlog dev`, which takes the directory of this node of any cluster.
const DEV_NODE: NodeId = NodeId(0);
/// The maximum number of shards. Each takes at least five threads.
pub const SHARDS_MAX: u16 = 256;

/// A cluster id and a node id.
pub type Owner = (Uuid, NodeId);

/// A data directory cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {source}")]
pub struct DataDirError {
    /// The directory, or the file in it that is at fault.
    path: PathBuf,
    source: Problem,
}

/// What is wrong with a data directory.
#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Random(#[from] RandomError),
    #[error("cannot create the data directory: {0}")]
    Create(#[source] io::Error),
    #[error("cannot lock the data directory: {0}")]
    Lock(#[source] Errno),
    #[error(
        "the data directory is in use by another process (its last broker had pid {pid}); stop that process, or \
         choose another directory"
    )]
    InUse { pid: String },
    #[error("not a Seedlog data directory")]
    NoStamp,
    #[error(
        "the directory holds no broker data; is its disk mounted? To start a new broker here, omit --must-exist"
    )]
    MustExist,
    #[error(
        "the directory is not empty (it contains {0}) and is not a Seedlog data directory; nothing was changed. \
         Choose an empty directory, or one with a broker's data"
    )]
    NotEmpty(String),
    #[error(
        "the data directory belongs to {}, not to {}; nothing was changed",
        describe_owner(*found), describe_owner(*wanted)
    )]
    OtherOwner {
        found: Option<Owner>,
        wanted: Option<Owner>,
    },
    #[error("{0}; nothing was changed")]
    Stamp(#[from] StampError),
    #[error("stamp.a and stamp.b disagree, so neither can be trusted")]
    StampsDisagree,
    #[error(
        "no journal found, although {evidence} shows that one existed; it is lost, or its disk is not mounted. The \
         broker does not create a new one"
    )]
    JournalsLost { evidence: &'static str },
    #[error("shard-{last}.ring exceeds the limit of {SHARDS_MAX} shards")]
    TooManyShards { last: u16 },
    #[error(
        "this path was removed, moved or unmounted while the broker ran; stopping, because further acknowledged \
         records would be lost"
    )]
    Removed,
    #[error(
        "the data directory or its lock file was removed while the broker ran; stopping, because further \
         acknowledged records would be lost"
    )]
    LockRemoved,
}

/// One copy of the stamp cannot be used.
#[derive(Debug, thiserror::Error)]
enum StampError {
    #[error("cannot read the stamp: {0}")]
    Read(#[from] io::Error),
    #[error("the stamp is not a file")]
    NotAFile,
    #[error("the stamp is damaged or was not written by Seedlog")]
    Foreign,
    #[error("format version {0} is unknown to this build")]
    UnknownVersion(u32),
    #[error("the stamp is damaged")]
    Damaged,
}

fn error_at(path: &Path, problem: impl Into<Problem>) -> DataDirError {
    DataDirError {
        path: path.into(),
        source: problem.into(),
    }
}

/// The format version of the data directory as a whole: see `docs/formats.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// The next start migrates the directory.
    Two = 2,
    Current = 3,
    /// The files of format 2 are being replaced. No older build knows this number, so none opens the directory.
    Migrating = 2003,
}

/// The result of reading both copies of the stamp.
struct Stamped {
    stamp: Stamp,
    format: Format,
    /// The copy that is damaged, missing or outdated.
    bad: Option<&'static str>,
}

/// The identity of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The cluster id.
    pub cluster: Uuid,
    /// The directory id, drawn when the directory was formatted.
    pub directory: Uuid,
    /// The node id.
    pub node: NodeId,
}

impl Stamp {
    /// The cluster id and node id, or `None` for node 0.
    pub fn owner(&self) -> Option<Owner> {
        (self.node != DEV_NODE).then_some((self.cluster, self.node))
    }
}

fn describe_owner(owner: Option<Owner>) -> String {
    match owner {
        Some((cluster, node)) => format!("broker {} of cluster {}", node.0, cluster.to_base64()),
        None => "node 0".into(),
    }
}

/// Reads the stamp of a directory, if it has one, without taking the lock.
pub fn stamp_of(path: &Path) -> Result<Option<Stamp>, DataDirError> {
    Ok(read_stamp(path)?.map(|it| it.stamp))
}

/// An open data directory. The lock is held until this is dropped.
#[derive(Debug)]
pub struct DataDir {
    /// The path, as the user gave it.
    pub path: PathBuf,
    /// The directory's identity.
    pub stamp: Stamp,
    /// The format in which it was found.
    pub format: Format,
    lock: File,
}

/// The files and directories that [`DataDir::check_present`] has seen, by name. They are held open, because some file
/// systems keep inode numbers stable only for open files.
#[derive(Debug, Default)]
pub struct WatchedFiles(BTreeMap<String, File>);

/// Whether the path still leads to the open file. An error other than "not found" counts as yes.
fn leads_to(path: &Path, held: &File) -> bool {
    let found = match fs::metadata(path) {
        Ok(found) => found,
        Err(e) => return e.kind() != ErrorKind::NotFound,
    };
    let same = |held: fs::Metadata| (found.dev(), found.ino()) == (held.dev(), held.ino());
    held.metadata().map_or(true, same)
}

impl DataDir {
    /// Checks that the lock, the topics directory and the journals of `shards` shards were not removed or replaced.
    ///
    /// An open file outlives its name. The broker would acknowledge records that no later start finds, and without the
    /// lock file a second broker could start.
    pub fn check_present(
        &self,
        watched: &mut WatchedFiles,
        shards: u16,
    ) -> Result<(), DataDirError> {
        self.check_lock_present()?;
        let quorum = (shards > 0).then(|| "metadata".to_string());
        let owners = (0..shards)
            .map(|shard| format!("shard-{shard}"))
            .chain(quorum);
        let files = owners.flat_map(|owner| {
            ["ring", "checkpoints0", "checkpoints1"].map(|kind| format!("journal/{owner}.{kind}"))
        });
        for name in ["journal", "topics", METADATA_DIR, LOCAL_STORE]
            .map(String::from)
            .into_iter()
            .chain(files)
        {
            let path = self.path.join(&name);
            match watched.0.get(&name) {
                Some(held) if !leads_to(&path, held) => {
                    return Err(error_at(&path, Problem::Removed));
                }
                Some(_) => {}
                None => watched
                    .0
                    .extend(File::open(&path).ok().map(|held| (name, held))),
            }
        }
        Ok(())
    }

    /// How the last broker on this directory has ended, until this one records its own run.
    pub fn last_run(&self) -> Option<RunState> {
        last_run::read(&self.lock)
    }

    /// Records how far this run has come.
    pub fn record_run(&self, state: &RunState) {
        last_run::write(&self.lock, Some(state));
        // After a power cut, an earlier clean stop must not be taken for this run's.
        if *state == RunState::Running {
            let _ = self.lock.sync_data();
        }
    }

    fn check_lock_present(&self) -> Result<(), DataDirError> {
        if leads_to(&self.path.join(LOCK), &self.lock) {
            Ok(())
        } else {
            Err(error_at(&self.path, Problem::LockRemoved))
        }
    }

    /// Checks that a directory without journals never had any. The shards check the local store too, but only after
    /// they have created new journals. Those would hide the old ones of a disk that is merely not mounted.
    fn check_never_had_journals(&self) -> Result<(), DataDirError> {
        for name in [LOCAL_STORE, "topics"] {
            let path = self.path.join(name);
            match fs::symlink_metadata(&path) {
                Err(e) if e.kind() == ErrorKind::NotFound => {}
                Err(e) => return Err(error_at(&path, e)),
                Ok(_) => {
                    return Err(error_at(
                        &self.path.join("journal"),
                        Problem::JournalsLost { evidence: name },
                    ));
                }
            }
        }
        Ok(())
    }

    /// The number of shards that must run when `wanted` are configured. It is higher if more journals exist.
    pub fn shards_to_run(&self, wanted: u16) -> Result<u16, DataDirError> {
        let path = self.path.join("journal");
        let names: Vec<String> = match fs::read_dir(&path) {
            Ok(entries) => entries
                .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
                .collect::<io::Result<_>>()
                .map_err(|e| error_at(&path, e))?,
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Vec::new(),
            Err(e) => return Err(error_at(&path, e)),
        };
        if !names.iter().any(|name| name.ends_with(".ring")) {
            self.check_never_had_journals()?;
        }
        let running = shards_to_run(wanted, names.iter().map(String::as_str));
        match running {
            0..=SHARDS_MAX => Ok(running),
            _ => Err(error_at(
                &path,
                Problem::TooManyShards { last: running - 1 },
            )),
        }
    }

    /// Takes a shared lock and reads the stamp, without writing anything. Also returns the name of a bad stamp copy.
    pub fn open_read_only(path: &Path) -> Result<(DataDir, Option<&'static str>), DataDirError> {
        let Stamped { stamp, format, bad } =
            read_stamp(path)?.ok_or_else(|| error_at(path, Problem::NoStamp))?;
        let lock = match File::open(path.join(LOCK)) {
            // A copy of the directory may lack the lock file.
            Err(e) if e.kind() == ErrorKind::NotFound => File::open(path),
            other => other,
        };
        let mut lock = lock.map_err(|e| error_at(path, e))?;
        // On NFS, a file that is open read-only can take only a shared lock.
        try_lock(&mut lock, path, FlockOperation::NonBlockingLockShared)?;
        let path = path.to_path_buf();
        Ok((
            DataDir {
                path,
                stamp,
                format,
                lock,
            },
            bad,
        ))
    }

    /// Locks the directory and reads its stamp. Unless `must_exist` is set, a missing directory is created and an empty
    /// one is formatted. `owner` is the expected cluster id and node id, or `None` for node 0 of any cluster.
    pub fn open(
        path: &Path,
        must_exist: bool,
        owner: Option<Owner>,
    ) -> Result<DataDir, DataDirError> {
        if must_exist && read_stamp(path)?.is_none() {
            return Err(error_at(path, Problem::MustExist));
        }
        make(path).map_err(|e| error_at(path, Problem::Create(e)))?;
        let lock = lock(path)?;
        let (stamp, format) = match read_stamp(path)? {
            Some(Stamped { stamp, format, bad }) => {
                if stamp.owner() != owner && owner != Some((stamp.cluster, stamp.node)) {
                    let (found, wanted) = (stamp.owner(), owner);
                    return Err(error_at(path, Problem::OtherOwner { found, wanted }));
                }
                if let Some(bad) = bad {
                    log(
                        Level::WARN,
                        &format!(
                            "{}: one copy of the stamp is bad; rewriting it from the other",
                            path.display()
                        ),
                    );
                    write_stamp(path, &encode(&stamp, format), &[bad])?;
                }
                (stamp, format)
            }
            None => (format(path, owner)?, Format::Current),
        };
        Ok(DataDir {
            path: path.to_path_buf(),
            stamp,
            format,
            lock,
        })
    }
}

/// Creates the directory if it is missing, accessible only to its owner.
fn make(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let new = path.ancestors().take_while(|dir| !dir.exists());
    let parents: Vec<&Path> = new.filter_map(Path::parent).collect();
    if let Some(parent) = path.parent().filter(|parent| *parent != Path::new("")) {
        fs::create_dir_all(parent)?;
    }
    DirBuilder::new().mode(0o700).create(path)?;
    // The new directory entries must survive a power cut, or the next start would format an empty directory.
    for parent in parents {
        let parent = if parent == Path::new("") {
            Path::new(".")
        } else {
            parent
        };
        File::open(parent)?.sync_all()?;
    }
    Ok(())
}

fn lock(path: &Path) -> Result<File, DataDirError> {
    let file = path.join(LOCK);
    let open = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(&file);
    let mut lock = open.map_err(|e| error_at(&file, e))?;
    try_lock(&mut lock, path, FlockOperation::NonBlockingLockExclusive)?;
    // `seedlog format` may run before every start, and must keep the record of the last run.
    last_run::write(&lock, last_run::read(&lock).as_ref());
    Ok(lock)
}

/// Locks the file without blocking. The lock is held until the file is closed.
fn try_lock(lock: &mut File, path: &Path, operation: FlockOperation) -> Result<(), DataDirError> {
    match flock(&*lock, operation) {
        Ok(()) => Ok(()),
        Err(Errno::WOULDBLOCK) => {
            let pid = last_run::pid(lock);
            // `seedlog check` does not write its pid, so this is the pid of the last broker.
            Err(error_at(path, Problem::InUse { pid }))
        }
        Err(error) => Err(error_at(path, Problem::Lock(error))),
    }
}

/// Reads the stamp. Returns `None` if neither copy exists.
fn read_stamp(path: &Path) -> Result<Option<Stamped>, DataDirError> {
    let found = |(stamp, format), bad| Ok(Some(Stamped { stamp, format, bad }));
    match COPIES.map(|copy| read_copy(&path.join(copy))) {
        [Ok(Some(a)), Ok(Some(b))] if a.0 != b.0 => Err(error_at(path, Problem::StampsDisagree)),
        [Ok(Some(a)), Ok(Some(b))] if a == b => found(a, None),
        // A migration replaces no file before both copies say `Migrating`, and every file before one says `Current`.
        [Ok(Some(a)), Ok(Some(b))] if a.1 == Format::Migrating || b.1 == Format::Current => {
            found(b, Some(COPIES[0]))
        }
        [Ok(Some(a)), _] => found(a, Some(COPIES[1])),
        [_, Ok(Some(b))] => found(b, Some(COPIES[0])),
        [Ok(None), Ok(None)] => Ok(None),
        [Err(reason), _] | [_, Err(reason)] => Err(error_at(path, reason)),
    }
}

fn read_copy(path: &Path) -> Result<Option<(Stamp, Format)>, StampError> {
    // A pipe or a device could block the read, or never end.
    let kind = match fs::metadata(path) {
        Ok(metadata) => metadata.file_type(),
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(e.into()),
    };
    if !kind.is_file() {
        return Err(StampError::NotAFile);
    }
    let mut bytes = Vec::with_capacity(LEN + 1);
    File::open(path).and_then(|file| file.take(LEN as u64 + 1).read_to_end(&mut bytes))?;
    if bytes.len() < 12 || &bytes[..8] != MAGIC {
        return Err(StampError::Foreign);
    }
    let word =
        |at: usize| u32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
    let known = [Format::Two, Format::Current, Format::Migrating];
    let format = known.into_iter().find(|it| *it as u32 == word(8));
    let format = format.ok_or(StampError::UnknownVersion(word(8)))?;
    if bytes.len() != LEN || word(LEN - 4) != crc32c::crc32c(&bytes[..LEN - 4]) {
        return Err(StampError::Damaged);
    }
    let id = |at: usize| {
        let mut id = [0; 16];
        id.copy_from_slice(&bytes[at..at + 16]);
        Uuid(id)
    };
    let stamp = Stamp {
        cluster: id(12),
        directory: id(28),
        node: NodeId(word(44) as i32),
    };
    Ok(Some((stamp, format)))
}

/// Encodes one copy of the stamp.
pub fn encode(stamp: &Stamp, format: Format) -> Vec<u8> {
    let mut out = Vec::with_capacity(LEN);
    out.extend_from_slice(MAGIC);
    out.extend_from_slice(&(format as u32).to_be_bytes());
    out.extend_from_slice(&stamp.cluster.0);
    out.extend_from_slice(&stamp.directory.0);
    out.extend_from_slice(&stamp.node.0.to_be_bytes());
    out.extend_from_slice(&crc32c::crc32c(&out).to_be_bytes());
    out
}

/// Whether the entry is an empty `journal` directory. An operator may create it before the first start, to set
/// attributes (`chattr +C`) or to mount a separate disk.
fn is_blank_journal(entry: &fs::DirEntry) -> bool {
    let is_own = |inside: io::Result<fs::DirEntry>| {
        inside.is_ok_and(|inside| inside.file_name() == LOST_FOUND)
    };
    entry.file_name() == "journal"
        && fs::read_dir(entry.path()).is_ok_and(|mut entries| entries.all(is_own))
}

fn format(path: &Path, owner: Option<Owner>) -> Result<Stamp, DataDirError> {
    let entries = fs::read_dir(path).map_err(|e| error_at(path, e))?;
    let foreign = entries.flatten().filter(|entry| {
        // A crash while formatting leaves half-written stamps, and nothing else.
        let file = entry.file_name();
        let is_known =
            file == LOCK || file == LOST_FOUND || file.to_string_lossy().ends_with(".new");
        !is_known && !is_blank_journal(entry)
    });
    if let Some(entry) = foreign.into_iter().next() {
        let name = entry.file_name().to_string_lossy().into_owned();
        return Err(error_at(path, Problem::NotEmpty(name)));
    }
    // Restrict the permissions, as for a new directory. A volume that another user owns stays unchanged.
    if let Some(own) = fs::metadata(path)
        .ok()
        .filter(|it| it.uid() == rustix::process::geteuid().as_raw())
    {
        // Some file systems have no modes.
        let _ = fs::set_permissions(path, fs::Permissions::from_mode(own.mode() & !0o077));
    }
    let draw_id = || random::uuid().map_err(|e| error_at(path, e));
    let (cluster, node) = match owner {
        Some(owner) => owner,
        None => (draw_id()?, DEV_NODE),
    };
    let stamp = Stamp {
        cluster,
        directory: draw_id()?,
        node,
    };
    write_stamp(path, &encode(&stamp, Format::Current), &COPIES)?;
    Ok(stamp)
}

/// Writes these copies of the stamp. Each is renamed into place only once it is durable, so a power cut leaves either
/// the old or the new copy.
fn write_stamp(path: &Path, stamp: &[u8], copies: &[&str]) -> Result<(), DataDirError> {
    for copy in copies {
        let (file, fresh) = (path.join(copy), path.join(format!("{copy}.new")));
        let write = || -> io::Result<()> {
            // An existing entry of that name may be a link to somewhere else, or a pipe.
            match fs::remove_file(&fresh) {
                Err(e) if e.kind() != ErrorKind::NotFound => return Err(e),
                _ => {}
            }
            let mut out = File::create_new(&fresh)?;
            out.write_all(stamp)?;
            out.sync_all()?;
            fs::rename(&fresh, &file)
        };
        write().map_err(|e| error_at(&file, e))?;
    }
    let synced = File::open(path).and_then(|dir| dir.sync_all());
    synced.map_err(|e| error_at(path, e))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dir(name: &str) -> PathBuf {
        let path =
            std::env::temp_dir().join(format!("seedlog-folder-{}-{name}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        path
    }

    #[test]
    fn a_stamp_is_kept_and_one_bad_copy_is_mended() {
        let path = dir("kept");
        let stamp = DataDir::open(&path, false, None).expect("formatted").stamp;
        let mode = fs::metadata(&path).expect("there").mode();
        assert_eq!(mode & 0o777, 0o700, "others may look into it");
        fs::write(path.join("stamp.a"), b"junk").expect("written");
        assert_eq!(
            DataDir::open(&path, false, None).expect("mended").stamp,
            stamp
        );
        fs::write(path.join("stamp.b"), b"junk").expect("written");
        assert_eq!(
            DataDir::open(&path, false, None).expect("mended").stamp,
            stamp
        );
        fs::remove_dir_all(&path).expect("removed");
    }

    #[test]
    fn formatting_restricts_a_directory_to_its_owner() {
        let path = dir("mode");
        fs::create_dir(&path)
            .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o775)))
            .expect("made");
        DataDir::open(&path, false, None).expect("formatted");
        assert_eq!(fs::metadata(&path).expect("there").mode() & 0o777, 0o700);
        fs::remove_dir_all(&path).expect("removed");
    }

    #[test]
    fn an_unknown_stamp_or_foreign_directory_is_refused_unchanged() {
        let path = dir("refused");
        let stamp = DataDir::open(&path, false, None).expect("formatted").stamp;
        let mut newer = encode(&stamp, Format::Current);
        newer[11] = 9;
        for copy in COPIES {
            fs::write(path.join(copy), &newer).expect("written");
        }
        let refusal = DataDir::open(&path, false, None)
            .expect_err("unknown version")
            .to_string();
        assert!(refusal.contains("version 9"), "{refusal}");
        for copy in COPIES {
            assert_eq!(fs::read(path.join(copy)).expect("read"), newer);
            fs::remove_file(path.join(copy)).expect("removed");
        }
        fs::write(path.join("precious"), b"data").expect("written");
        let refusal = DataDir::open(&path, false, None)
            .expect_err("not empty")
            .to_string();
        assert!(refusal.contains("precious"), "{refusal}");
        fs::remove_dir_all(&path).expect("removed");
    }

    #[test]
    fn must_exist_creates_no_directory() {
        let path = dir("exists");
        let refusal = DataDir::open(&path, true, None)
            .expect_err("nothing is there")
            .to_string();
        assert!(refusal.contains("--must-exist"), "{refusal}");
        assert!(!path.exists());
        fs::create_dir_all(path.join("lost+found")).expect("made");
        DataDir::open(&path, true, None).expect_err("nothing is in it");
        let stamp = DataDir::open(&path, false, None).expect("formatted").stamp;
        assert_eq!(
            DataDir::open(&path, true, None).expect("there").stamp,
            stamp
        );
        fs::remove_dir_all(&path).expect("removed");
    }

    #[test]
    fn the_journal_directory_may_exist_before_the_first_start() {
        let path = dir("prepared");
        let journal = path.join("journal");
        fs::create_dir_all(journal.join("lost+found")).expect("made");
        let ring = journal.join("shard-0.ring");
        fs::write(&ring, b"").expect("written");
        let refusal = DataDir::open(&path, false, None)
            .expect_err("a journal without a stamp")
            .to_string();
        assert!(refusal.contains("(it contains journal)"), "{refusal}");
        fs::remove_file(&ring).expect("removed");
        let opened = DataDir::open(&path, false, None).expect("formatted");
        assert_eq!(opened.shards_to_run(2).ok(), Some(2));
        fs::remove_dir_all(&path).expect("removed");
    }

    #[test]
    fn a_data_directory_has_one_lock_holder() {
        let path = dir("owner");
        let first = DataDir::open(&path, false, None).expect("formatted");
        let refusal = DataDir::open(&path, false, None)
            .expect_err("locked")
            .to_string();
        assert!(
            refusal.contains(&std::process::id().to_string()),
            "{refusal}"
        );
        drop(first);
        DataDir::open(&path, false, None).expect("free again");
        fs::remove_dir_all(&path).expect("removed");
    }

    #[test]
    fn a_journal_that_is_gone_is_not_taken_for_one_that_never_was() {
        let path = dir("gone");
        let opened = DataDir::open(&path, false, None).expect("formatted");
        assert_eq!(opened.shards_to_run(2).ok(), Some(2), "a first start");
        for witness in [LOCAL_STORE, "topics"] {
            fs::write(path.join(witness), b"").expect("written");
            let refusal = opened.shards_to_run(2).expect_err("lost").to_string();
            assert!(refusal.contains("journal: no journal found"), "{refusal}");
            fs::create_dir_all(path.join("journal")).expect("made");
            assert!(opened.shards_to_run(2).is_err(), "nor an empty folder");
            fs::write(path.join("journal/shard-2.ring"), b"").expect("written");
            assert_eq!(opened.shards_to_run(2).ok(), Some(3));
            fs::remove_dir_all(path.join("journal")).expect("removed");
            fs::remove_file(path.join(witness)).expect("removed");
        }
        fs::remove_dir_all(&path).expect("removed");
    }

    #[test]
    fn a_mended_stamp_does_not_follow_links() {
        let path = dir("links");
        let stamp = DataDir::open(&path, false, None).expect("formatted").stamp;
        let (precious, fresh) = (path.join("precious"), path.join("stamp.a.new"));
        fs::write(&precious, b"data").expect("written");
        std::os::unix::fs::symlink(&precious, &fresh).expect("linked");
        fs::write(path.join("stamp.a"), b"junk").expect("written");
        assert_eq!(
            DataDir::open(&path, false, None).expect("mended").stamp,
            stamp
        );
        assert_eq!(fs::read(&precious).expect("read"), b"data");
        fs::remove_dir_all(&path).expect("removed");
    }
}
