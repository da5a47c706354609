//! Migrates the saved format 2 data directories with a crash at every step, and with damage in every file.

use std::collections::BTreeMap;
use std::error::Error;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use seedlog_core::disk::DiskError;

use super::*;
use crate::reader::{Damage, SegmentReader};

/// The second was left by kill -9; `tests/binary/migration.rs` says what it holds.
const KEPT: [&str; 2] = ["2", "2-killed"];
const KEPT_0: &str = "topics/kept-0.37947e8c";

/// File contents by relative path.
type Files = BTreeMap<String, Vec<u8>>;

fn files_below(root: &Path, dir: &Path) -> Files {
    let mut files = Files::new();
    for entry in fs::read_dir(dir).expect("a folder") {
        let path = entry.expect("an entry").path();
        let name = path.strip_prefix(root).expect("below it").display();
        if path.is_dir() {
            files.extend(files_below(root, &path))
        } else {
            files.insert(name.to_string(), fs::read(&path).expect("read"));
        }
    }
    files.remove("lock");
    files
}

fn kept(name: &str) -> Files {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/folders");
    files_below(&root.join(name), &root.join(name))
}

/// A data directory that is removed when the test ends.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Scratch {
    fn with(files: &Files) -> Scratch {
        let name = format!("seedlog-migration-{:?}", random::uuid().expect("drawn").0);
        let dir = Scratch(std::env::temp_dir().join(name));
        for (name, bytes) in files {
            dir.file(name).write_all_at(bytes, 0).expect("written");
        }
        dir
    }

    fn file(&self, name: &str) -> fs::File {
        fs::create_dir_all(self.0.join(dir_of(name))).expect("made");
        let mut options = fs::File::options();
        let opened = options.write(true).create(true).open(self.0.join(name));
        opened.expect("opened")
    }

    fn files(&self) -> Files {
        files_below(&self.0, &self.0)
    }

    /// Executes a request without syncing. Renaming a file that a power cut has lost does nothing.
    fn apply(&self, request: &DiskRequest) {
        let path = |name: &str| self.0.join(name);
        let done = match request {
            DiskRequest::Write {
                file,
                offset,
                pieces,
                ..
            } => self.file(file).write_all_at(&pieces.concat(), *offset),
            DiskRequest::Allocate { file, len } => self.file(file).set_len(*len),
            DiskRequest::Rename { from, to } => fs::rename(path(from), path(to)),
            DiskRequest::Unlink { file } => fs::remove_file(path(file)),
            DiskRequest::RemoveDir { dir } => fs::remove_dir(path(dir)),
            DiskRequest::SyncDir { .. } | DiskRequest::SyncMany { .. } => Ok(()),
            other => panic!("{other:?}"),
        };
        assert!(done.is_ok() || done.is_err_and(|e| e.kind() == ErrorKind::NotFound));
    }

    /// Migrates as a start does, but fails request number `full_at` as a full disk would. Returns the requests.
    fn start_until(&self, full_at: usize) -> Result<Vec<DiskRequest>, Box<dyn Error>> {
        let dir = DataDir::open(&self.0, true, None)?;
        let migration = Migration {
            root: &self.0,
            stamp: dir.stamp,
            journal_bytes: 0,
            now_ms: 1_800_000_000_000,
            ring_id: 7,
        };
        let mut requests = Vec::new();
        if is_due(&dir) {
            migration.resume(dir.format, &mut |request| {
                requests.push(request.clone());
                let has_space = requests.len() - 1 != full_at;
                let full = MigrationError::Disk {
                    path: path_of(&request).into(),
                    error: DiskError::NoSpace,
                };
                has_space.then(|| self.apply(&request)).ok_or(full)
            })?;
        }
        Ok(requests)
    }

    fn start(&self) -> Result<Vec<DiskRequest>, Box<dyn Error>> {
        self.start_until(usize::MAX)
    }

    /// Returns everything that the format 2 reader finds, and whether it has reported a warning or damage.
    fn read(&self) -> Result<(String, bool), Box<dyn Error>> {
        let stamp = data_dir::stamp_of(&self.0)?.expect("a stamp");
        let old = reader::read(&self.0, &stamp, 0)?;
        let mut damage = Damage::default();
        for log in old.logs.values() {
            for segment in log.segments() {
                let mut reader = SegmentReader::open(&self.0, log, segment)?;
                while let Some(batch) = reader.next_batch()? {
                    damage.add(log, &batch);
                }
            }
        }
        let is_reported = !(old.warnings.is_empty() && damage.ranges.is_empty());
        Ok((format!("{:?}", (old.metadata, old.logs)), is_reported))
    }
}

/// Whether one of the `later` requests makes this request's change durable.
fn is_synced(request: &DiskRequest, later: &[DiskRequest]) -> bool {
    let (name, needs_data) = match request {
        DiskRequest::Write { file, sync, .. } => (file, !sync),
        DiskRequest::Allocate { file, .. } | DiskRequest::Unlink { file } => (file, false),
        DiskRequest::Rename { to, .. } => (to, false),
        _ => return true,
    };
    // The sync of a directory covers its parents.
    let covers = |dir: &str| Path::new(dir).starts_with(dir_of(name));
    later.iter().any(|it| match it {
        DiskRequest::SyncDir { dir } => !needs_data && covers(dir),
        DiskRequest::SyncMany { files, dirs } => {
            (!needs_data || files.contains(name)) && dirs.iter().any(|it| covers(it))
        }
        _ => false,
    })
}

#[test]
fn a_migration_that_is_interrupted_at_any_step_ends_with_the_same_files() {
    let [older, mut killed] = KEPT.map(kept);
    // This orphan file has the name that the segment for the journal's records will get.
    let orphan = format!("{KEPT_0}/00000000000000000200.log");
    killed.insert(orphan, b"other records".into());
    for old in [older, killed] {
        let whole = Scratch::with(&old);
        let (steps, wanted) = (whole.start().expect("migrated"), whole.files());
        assert_eq!(
            whole.start().ok(),
            Some(Vec::new()),
            "nothing is left to do"
        );
        let is_left_over = |name: &&String| name.contains(".format-") || name.contains("founded");
        assert_eq!(wanted.keys().find(is_left_over), None);
        for done in 0..=steps.len() {
            let done = &steps[..done];
            let is_unsynced = |at: &usize| !is_synced(&done[*at], &done[at + 1..]);
            let unsynced = Vec::from_iter((0..done.len()).filter(is_unsynced));
            // A kill loses nothing. A loss of power takes all that is not synced, or any one write or rename of that.
            let mut losses = vec![&unsynced[..0], &unsynced[..]];
            let next = steps.get(done.len());
            if let Some(DiskRequest::SyncDir { .. } | DiskRequest::SyncMany { .. }) = next {
                let single = unsynced.chunks(1);
                losses
                    .extend(single.filter(|it| !matches!(done[it[0]], DiskRequest::Unlink { .. })));
            }
            for lost in losses {
                let dir = Scratch::with(&old);
                let kept = (0..done.len()).filter(|at| !lost.contains(at));
                kept.for_each(|at| dir.apply(&done[at]));
                let case = format!("after {} steps, without {lost:?}", done.len());
                dir.start().expect(&case);
                assert!(dir.files() == wanted, "{case}");
            }
        }
    }
}

#[test]
fn no_old_file_changes_before_both_stamps_do_and_none_goes_before_the_last_stamp() {
    let old = kept("2-killed");
    let steps = Scratch::with(&old).start().expect("migrated");
    let dir = Scratch::with(&old);
    for step in &steps {
        dir.apply(step);
        let now = dir.files();
        let formats = data_dir::COPIES.map(|it| now[it][11]);
        for (name, bytes) in old.iter().filter(|it| !it.0.starts_with("stamp")) {
            let is_in_place = now.get(name) == Some(bytes);
            let is_kept = is_in_place || now.get(&format!("{name}{REPLACED}")) == Some(bytes);
            assert!(is_in_place || !formats.contains(&2), "{name} at {step:?}");
            assert!(is_kept || formats == [3, 3], "{name} at {step:?}");
        }
    }
}

#[test]
fn a_disk_that_fills_during_staging_gets_its_space_back() {
    let old = kept("2-killed");
    let steps = Scratch::with(&old).start().expect("migrated");
    let is_plan =
        |it: &DiskRequest| matches!(it, DiskRequest::Write { file, .. } if &**file == PLAN);
    for full_at in 0..=steps.iter().position(is_plan).expect("a plan") {
        let dir = Scratch::with(&old);
        let refusal = dir
            .start_until(full_at)
            .expect_err("it is full")
            .to_string();
        assert!(refusal.contains("stays at format 2"), "{refusal}");
        assert!(dir.files() == old, "full at {full_at}");
    }
}

#[test]
fn a_flipped_bit_is_refused_or_reported_unless_nothing_needs_that_place() {
    for old in KEPT.map(kept) {
        let dir = Scratch::with(&old);
        let (whole, is_reported) = dir.read().expect("it is whole");
        assert!(!is_reported);
        let mut refused = 0;
        for (name, bytes) in old.iter().filter(|it| it.0.ends_with(".ring")) {
            // A block's header, and its first frame.
            for at in (0..bytes.len())
                .step_by(4096)
                .flat_map(|it| [it + 13, it + 80])
            {
                let file = dir.file(name);
                let put = |byte| file.write_all_at(&[byte], at as u64).expect("written");
                put(bytes[at] ^ 1);
                match dir.read() {
                    Ok((found, is_reported)) => {
                        assert!(found == whole || is_reported, "{name} {at}")
                    }
                    Err(why) => {
                        assert!(why.to_string().contains(name), "{why}");
                        refused += 1;
                    }
                }
                put(bytes[at]);
            }
        }
        assert!(refused > 10, "{refused}");
    }
}

#[test]
fn a_lost_or_damaged_file_refuses_the_migration_and_nothing_is_changed() {
    let segment = |ending| format!("{KEPT_0}/00000000000000000090.{ending}");
    let rings = ["journal/shard-0.ring", "journal/shard-1.ring"].map(String::from);
    let old = kept("2-killed");
    for name in [&rings[..], &[segment("log"), segment("seal")]].concat() {
        let bytes = &old[&name];
        let mut harms = vec![
            None,
            Some(Vec::new()),
            Some(bytes[..bytes.len() - 1].to_vec()),
        ];
        if !name.ends_with(".log") {
            harms.push(Some(vec![0; bytes.len()]));
        }
        if name.ends_with(".ring") {
            // Its blocks are gone, or it is the other shard's.
            harms.push(Some(
                [&bytes[..8192], &vec![0; bytes.len() - 8192]].concat(),
            ));
            harms.push(
                rings
                    .iter()
                    .find(|it| **it != name)
                    .map(|it| old[it].clone()),
            );
        }
        for harm in harms {
            let mut harmed = old.clone();
            harmed.remove(&name);
            harmed.extend(harm.map(|it| (name.clone(), it)));
            let dir = Scratch::with(&harmed);
            let refusal = dir.start().expect_err(&name).to_string();
            assert!(refusal.starts_with(&name), "{refusal}");
            assert!(dir.files() == harmed, "{refusal}");
        }
    }
}

#[test]
fn segments_of_a_partition_that_no_journal_lists_refuse_the_migration() {
    let mut files = kept("2-killed");
    let name = "topics/kept-2.37947e8c/00000000000000000000.log";
    files.insert(name.into(), b"records".into());
    let refusal = Scratch::with(&files)
        .start()
        .expect_err("refused")
        .to_string();
    assert!(refusal.starts_with(dir_of(name)), "{refusal}");
}

#[test]
fn an_unlisted_segment_is_set_aside_unless_the_journal_has_its_records() {
    let old = kept("2-killed");
    let whole = Scratch::with(&old);
    whole.start().expect("migrated");
    let migrated = whole.files();
    let is_tail = |it: &&String| it.starts_with(KEPT_0) && !old.contains_key(*it);
    let tail = migrated.keys().find(is_tail).expect("a new segment");
    for (orphan, is_copy) in [(&migrated[tail][..100], true), (b"other records", false)] {
        let mut files = old.clone();
        files.insert(tail.clone(), orphan.into());
        let dir = Scratch::with(&files);
        dir.start().expect("migrated");
        let mut wanted = migrated.clone();
        wanted.extend((!is_copy).then(|| (format!("{tail}.unlisted"), orphan.into())));
        assert!(dir.files() == wanted, "{:?}", dir.files().keys());
    }
}

#[test]
fn a_migration_does_not_finish_while_the_disk_of_the_topics_is_away() {
    let old = kept("2-killed");
    let steps = Scratch::with(&old).start().expect("migrated");
    let is_stamp =
        |it: &DiskRequest| matches!(it, DiskRequest::Rename { to, .. } if &**to == "stamp.b");
    let dir = Scratch::with(&old);
    let stamped = steps.iter().position(is_stamp).expect("a stamp");
    steps[..=stamped].iter().for_each(|it| dir.apply(it));
    let (topics, away) = (dir.0.join("topics"), dir.0.join("away"));
    fs::rename(&topics, &away).expect("moved");
    let refusal = dir.start().expect_err("refused").to_string();
    assert!(refusal.contains("is its disk mounted?"), "{refusal}");
    fs::rename(&away, &topics).expect("moved");
    dir.start().expect("migrated");
}
