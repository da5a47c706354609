//! Frees the space of large files in steps.
//!
//! A file system frees a deleted file's blocks all at once, and may discard them on the device. With gigabytes, syncs
//! then wait for hundreds of milliseconds. So the name goes at once, and a thread truncates the open file bit by bit.
//! If the process ends meanwhile, the system frees the rest.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Instant;

use seedlog_core::disk::Path as DiskPath;

use crate::pacing::Pacer;
use crate::planted::planted;
use crate::syncs::Syncs;

/// One truncation frees so many bytes.
const STEP_BYTES: u64 = 4 << 20;

/// Deletes files. The disk threads of all shards share it, and its thread starts with the first large file.
#[derive(Clone, Debug, Default)]
pub struct Deleter {
    waiting_max: usize,
    queue: Arc<OnceLock<Option<SyncSender<Unlinked>>>>,
}

#[derive(Debug)]
struct Unlinked {
    file: File,
    dir: DiskPath,
}

impl Deleter {
    /// Each waiting file takes a descriptor, so those beyond `waiting_max` are freed at once.
    pub fn new(waiting_max: usize) -> Deleter {
        Deleter {
            waiting_max,
            queue: Arc::default(),
        }
    }

    /// Removes the file `name` below `root`. Its space may become free later.
    pub(crate) fn unlink(&self, root: &Path, name: &str, pacer: &Pacer) -> io::Result<()> {
        let path = root.join(name);
        let is_large = fs::symlink_metadata(&path).is_ok_and(|it| it.len() > STEP_BYTES);
        let file = is_large.then(|| File::options().write(true).open(&path));
        fs::remove_file(&path)?;
        if let Some(Ok(file)) = file {
            let dir = name.rsplit_once('/').map_or("", |it| it.0).into();
            let start = || start(root, self.waiting_max, pacer.clone()).ok();
            if let Some(queue) = self.queue.get_or_init(start) {
                let _ = queue.try_send(Unlinked { file, dir });
            }
        }
        Ok(())
    }
}

fn start(root: &Path, waiting_max: usize, pacer: Pacer) -> io::Result<SyncSender<Unlinked>> {
    let ((queue, waiting), syncs) = (sync_channel::<Unlinked>(waiting_max), Syncs::of(root)?);
    // After an error, closing the file frees the rest.
    let run = move || waiting.iter().for_each(|it| drop(it.free(&syncs, &pacer)));
    thread::Builder::new().name("deletion".into()).spawn(run)?;
    Ok(queue)
}

impl Unlinked {
    fn free(&self, syncs: &Syncs, pacer: &Pacer) -> io::Result<()> {
        let meta = self.file.metadata()?;
        // A backup may have a hard link to it.
        if meta.nlink() > 0 && !planted!(TruncateLinkedFile) {
            return Ok(());
        }
        // Otherwise a power cut could bring the name back, with a part of the bytes.
        syncs.many(&[], std::slice::from_ref(&self.dir))?;
        for steps in (0..meta.len().div_ceil(STEP_BYTES)).rev() {
            self.file.set_len(steps * STEP_BYTES)?;
            thread::sleep(pacer.pause_after_freeing(STEP_BYTES, Instant::now()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::time::Duration;

    use super::*;

    const LARGE: u64 = 2 * STEP_BYTES + 1;

    struct Folder(PathBuf, Deleter);

    impl Drop for Folder {
        fn drop(&mut self) {
            fs::remove_dir_all(&self.0).expect("removed");
        }
    }

    impl Folder {
        fn new(name: &str) -> Folder {
            let root = std::env::temp_dir().join(format!("seedlog-{name}-{}", std::process::id()));
            fs::create_dir_all(&root).expect("made");
            Folder(root, Deleter::new(2))
        }

        fn create(&self, name: &str, len: u64) -> File {
            let file = File::create(self.0.join(name)).expect("made");
            file.set_len(len).expect("grown");
            file
        }

        fn unlink(&self, name: &str) {
            let done = self.1.unlink(&self.0, name, &Pacer::never_idle());
            assert!(done.is_ok() && !self.0.join(name).exists(), "{name}");
        }

        /// Deletes one more file, and waits until it is empty. The thread has then handled all earlier ones.
        fn drain(&self) {
            let last = self.create("last", LARGE);
            self.unlink("last");
            assert!((0..6_000).any(|_| {
                thread::sleep(Duration::from_millis(10));
                len_of(&last) == 0
            }));
        }
    }

    fn len_of(file: &File) -> u64 {
        file.metadata().expect("open").len()
    }

    #[test]
    fn a_file_with_another_name_keeps_its_bytes() {
        let folder = Folder::new("hard-link");
        let file = folder.create("0.log", LARGE);
        fs::hard_link(folder.0.join("0.log"), folder.0.join("backup")).expect("linked");
        folder.unlink("0.log");
        folder.drain();
        assert_eq!(len_of(&file), LARGE);
    }

    #[test]
    fn the_target_of_a_symbolic_link_keeps_its_bytes() {
        let folder = Folder::new("symbolic-link");
        let file = folder.create("elsewhere", LARGE);
        std::os::unix::fs::symlink("elsewhere", folder.0.join("0.log")).expect("linked");
        folder.unlink("0.log");
        folder.drain();
        assert_eq!(len_of(&file), LARGE);
    }

    #[test]
    fn a_new_file_of_the_same_name_keeps_its_bytes() {
        let folder = Folder::new("same-name");
        let old = folder.create("0.log", LARGE);
        folder.unlink("0.log");
        let new = folder.create("0.log", LARGE);
        folder.drain();
        assert_eq!([len_of(&old), len_of(&new)], [0, LARGE]);
    }

    #[test]
    fn a_small_file_starts_no_thread() {
        let folder = Folder::new("small-file");
        folder.create("0.log", STEP_BYTES);
        folder.unlink("0.log");
        assert!(folder.1.queue.get().is_none());
    }

    #[test]
    fn a_full_queue_holds_up_no_unlink() {
        let folder = Folder::new("full-queue");
        let (queue, waiting) = sync_channel(1);
        folder.1.queue.set(Some(queue)).expect("unset");
        for name in ["0.log", "1.log"] {
            folder.create(name, LARGE);
            folder.unlink(name);
        }
        assert_eq!(waiting.try_iter().count(), 1);
    }
}
