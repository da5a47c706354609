//! Starts a shard's disk threads, and routes each disk request to one of them. `worker/` executes the requests.
//!
//! | Thread | Executes |
//! |---|---|
//! | journal | Journal writes. A write and its sync are one job. |
//! | syncs | The syncs of write-behind, and checkpoints. |
//! | background | All other changes. A file always maps to the same thread, so its changes complete in order. |
//! | readers | Segment reads (`reads.rs`). |
//! | write-through | Synced segment writes, which acknowledgements wait for. |
//! | deletion | Frees the space of large unlinked files (`deletion.rs`). All shards share it. |
//!
//! A read may overtake appends, because it needs none of their bytes. An unlink, rename or truncation never overtakes a
//! read: the core knows files by name, and a replica that returns reuses the names. Write-through has its own threads
//! so that it never waits behind a paced append or a large unlink, and so that concurrent syncs share a device flush.
//!
//! io_uring would save the journal's thread some CPU time, but a kernel thread then waits for the disk, and a sync takes
//! longer. `RWF_DSYNC` is no faster than `fdatasync` on a device without FUA.

use std::cell::{Cell, OnceCell};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};
use std::thread;

use seedlog_core::disk::{DiskOp, DiskRequest};

use crate::completions::Completions;
use crate::planted::planted;
use crate::worker::{Device, Job, Worker, is_segment, path_of};

/// The number of background threads. They keep segment files open.
pub const BACKGROUND: usize = 2;
/// The number of write-through threads: enough for the segments and batch indexes of three logs at once.
pub const THROUGH: usize = 6;
/// The journal thread keeps two files open: the journal, and one that is being created.
const JOURNAL_FILES: usize = 2;

/// The queues of one shard's disk threads.
#[derive(Debug)]
pub struct Executor {
    journal: Sender<Job>,
    syncs: Sender<Job>,
    background: Vec<Sender<Job>>,
    /// One reader per background thread. It starts at the first read, because creating threads takes a third of
    /// startup. If it cannot start, the background thread reads.
    readers: [OnceCell<Option<Sender<Job>>>; BACKGROUND],
    /// These also start lazily. They are used round-robin, so a segment and its index are synced at once.
    through: [OnceCell<Option<Sender<Job>>>; THROUGH],
    next_through: Cell<usize>,
    shared: Shared,
}

/// The state that all disk threads of a shard share.
#[derive(Clone, Debug)]
struct Shared {
    root: PathBuf,
    shard: u16,
    done: Completions,
    device: Device,
}

impl Shared {
    /// Starts a worker that keeps up to `files` files open.
    fn spawn(&self, name: String, files: usize) -> io::Result<Sender<Job>> {
        let (send, receive) = channel();
        let (worker, it) = (Worker::new(&self.root, files)?, self.clone());
        let run = move || worker.run(it.device, &receive, &it.done);
        thread::Builder::new().name(name).spawn(run)?;
        Ok(send)
    }
}

impl Executor {
    /// Starts the threads, which send completions to `done`. Each background thread keeps up to `files` files open.
    pub fn start(
        root: &Path,
        shard: u16,
        is_quorum: bool,
        files: usize,
        done: Completions,
        device: &Device,
    ) -> io::Result<Executor> {
        let shared = Shared {
            root: root.into(),
            shard,
            done,
            device: device.clone(),
        };
        let journal = shared.spawn(format!("journal-{shard}"), JOURNAL_FILES)?;
        let syncs = shared.spawn(format!("syncs-{shard}"), 1)?;
        let background = if is_quorum {
            // The metadata shard has only one small log.
            vec![syncs.clone()]
        } else {
            (0..BACKGROUND)
                .map(|n| shared.spawn(format!("disk-{shard}-{n}"), files))
                .collect::<io::Result<_>>()?
        };
        Ok(Executor {
            journal,
            syncs,
            background,
            readers: Default::default(),
            through: Default::default(),
            next_through: Cell::new(0),
            shared,
        })
    }

    /// Chooses between the `nth` background thread and its reader. An unlink, rename or truncation first waits for the
    /// reader.
    fn segment_queue(&self, nth: usize, request: &DiskRequest) -> &Sender<Job> {
        let (writer, reader) = (&self.background[nth], &self.readers[nth]);
        match (request, reader.get()) {
            (
                DiskRequest::Read {
                    file,
                    past_cache: false,
                    ..
                },
                _,
            ) if is_segment(file) => {
                let begin = || {
                    self.shared
                        .spawn(format!("reads-{}-{nth}", self.shared.shard), 0)
                        .ok()
                };
                reader.get_or_init(begin).as_ref().unwrap_or(writer)
            }
            (
                DiskRequest::Unlink { .. }
                | DiskRequest::Rename { .. }
                | DiskRequest::Truncate { .. },
                Some(Some(reader)),
            ) => {
                let (signal, awaited) = channel();
                let _ = (
                    reader.send(Job::Signal(signal)),
                    writer.send(Job::Await(awaited)),
                );
                writer
            }
            _ => writer,
        }
    }

    /// Returns the next write-through thread, or the sync thread if that one cannot start.
    fn write_through_queue(&self) -> &Sender<Job> {
        let nth = self.next_through.get();
        self.next_through.set((nth + 1) % THROUGH);
        let name = || format!("through-{}-{nth}", self.shared.shard);
        let queue = self.through[nth].get_or_init(|| self.shared.spawn(name(), 1).ok());
        queue.as_ref().unwrap_or(&self.syncs)
    }

    /// Queues one operation.
    pub fn submit(&self, op: DiskOp) {
        let path = path_of(&op.request);
        let many = matches!(op.request, DiskRequest::SyncMany { .. });
        let queue = match path == "journal"
            || (path.starts_with("journal/") && path.contains(".ring"))
        {
            true => &self.journal,
            false if op.request.is_write_through() && !planted!(WriteThroughSharesThread) => {
                self.write_through_queue()
            }
            // A checkpoint follows the sync of its segments, and must not wait behind the next ones' writes.
            false if many || (path.starts_with("journal/") && path.contains(".checkpoints")) => {
                &self.syncs
            }
            false => {
                // Hash the name without its extension, so that a segment and its batch index share a thread.
                let stem = path.rsplit_once('.').map_or(path, |(stem, _)| stem);
                let sum = stem
                    .bytes()
                    .fold(0usize, |sum, byte| sum.wrapping_mul(31) + usize::from(byte));
                self.segment_queue(sum % self.background.len(), &op.request)
            }
        };
        // A worker ends only with the process.
        let _ = queue.send(Job::Op(op));
    }
}

#[cfg(test)]
mod tests {
    use seedlog_core::contract::Input;
    use seedlog_core::ids::OpId;

    use super::*;

    #[test]
    fn a_read_overtakes_a_slow_append_and_no_unlink_overtakes_a_read() {
        const READS: u64 = 2_000;
        let root = std::env::temp_dir().join(format!("seedlog-lanes-{}", std::process::id()));
        std::fs::create_dir_all(&root).expect("made");
        let (done, mut events) = tokio::sync::mpsc::unbounded_channel();
        let executor = Executor::start(
            &root,
            0,
            false,
            1,
            Completions::to(done),
            &Device {
                slow_disk: crate::slow_disk::SlowDisk::new(Some(1)),
                ..Device::default()
            },
        )
        .expect("started");
        let submit = |op, request| {
            executor.submit(DiskOp {
                op: OpId(op),
                request,
            })
        };
        let read = || DiskRequest::Read {
            file: "0.log".into(),
            offset: 0,
            len: 4,
            past_cache: false,
        };
        let mut next = || match events.blocking_recv() {
            Some(Input::Disk { op, result: Ok(_) }) => op.0,
            other => panic!("{other:?}"),
        };
        std::fs::write(root.join("0.log"), "four").expect("written");
        (0..READS).for_each(|op| submit(op, read()));
        submit(
            READS,
            DiskRequest::Unlink {
                file: "0.log".into(),
            },
        );
        (0..=READS).for_each(|op| assert_eq!(next(), op));

        std::fs::write(root.join("0.log"), "four").expect("written");
        // It takes a second for each byte.
        let pieces = vec![vec![0; 300].into()];
        submit(
            0,
            DiskRequest::Write {
                file: "0.log".into(),
                offset: 4,
                pieces,
                sync: false,
            },
        );
        submit(1, read());
        assert_eq!(next(), 1);
        std::fs::remove_dir_all(&root).expect("removed");
    }

    #[test]
    fn write_through_waits_for_no_other_thread_and_keeps_no_file_open() {
        let root = std::env::temp_dir().join(format!("seedlog-through-{}", std::process::id()));
        std::fs::create_dir_all(&root).expect("made");
        let (done, mut events) = tokio::sync::mpsc::unbounded_channel();
        let executor = Executor::start(
            &root,
            0,
            false,
            1,
            Completions::to(done),
            &Device::default(),
        )
        .expect("started");
        // These threads stay blocked until the end of the test.
        let others = executor.background.iter().chain([&executor.syncs]);
        let held = Vec::from_iter(others.map(|queue| {
            let (signal, awaited) = channel();
            queue.send(Job::Await(awaited)).expect("it runs");
            signal
        }));
        for round in 0..=THROUGH as u8 {
            // Another thread has unlinked it, and a replica that came back has begun it anew.
            let _ = std::fs::remove_file(root.join("0.log"));
            std::fs::write(root.join("0.log"), "four").expect("written");
            let request = DiskRequest::Write {
                file: "0.log".into(),
                offset: 4,
                pieces: vec![vec![b'0' + round].into()],
                sync: true,
            };
            executor.submit(DiskOp {
                op: OpId(0),
                request,
            });
            assert!(
                executor.through[0].get().is_some(),
                "it would wait for ever"
            );
            let event = events.blocking_recv();
            let is_done = matches!(event, Some(Input::Disk { result: Ok(_), .. }));
            assert!(is_done, "{event:?}");
            let text = std::fs::read_to_string(root.join("0.log")).expect("read");
            assert_eq!(text, format!("four{round}"));
        }
        drop(held);
        std::fs::remove_dir_all(&root).expect("removed");
    }
}
