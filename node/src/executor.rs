//! The disk threads of a shard, and which of them an operation goes to. What a thread does is in `disk.rs`.
//!
//! One owns the journal, where a write and its sync are one job; one syncs what write-behind wrote, and writes
//! checkpoints; others share the rest by file, so that one file's operations complete in issue order.

use std::io;
use std::path::Path;
use std::sync::mpsc::{channel, Sender};
use std::thread;

use seedlog_core::disk::{DiskOp, DiskRequest};
use tokio::sync::mpsc::UnboundedSender;

use crate::disk::{path_of, Worker};
use crate::event::Event;
use crate::throttle::Throttle;

/// Threads beside the journal's that open segments and keep them open.
pub const BACKGROUND: usize = 2;
/// The journal's thread keeps its file open, and one that is being made; the one that syncs keeps the checkpoints.
const JOURNAL_FILES: usize = 2;

/// Where a shard sends its operations.
#[derive(Debug)]
pub struct Executor {
    journal: Sender<DiskOp>,
    syncs: Sender<DiskOp>,
    background: Vec<Sender<DiskOp>>,
}

impl Executor {
    /// Start the threads; completions go to `done`. Each background thread keeps `files` open at most
    /// (`limits.rs`).
    pub fn start(
        root: &Path,
        (shard, is_quorum): (u16, bool),
        files: usize,
        done: &UnboundedSender<Event>,
        throttle: &Throttle,
    ) -> io::Result<Executor> {
        let spawn = |name: String, files: usize| -> io::Result<Sender<DiskOp>> {
            let (send, receive) = channel();
            let done = done.clone();
            let (worker, throttle) = (Worker::new(root, files)?, throttle.clone());
            let run = move || worker.run(throttle, &receive, &done);
            thread::Builder::new().name(name).spawn(run)?;
            Ok(send)
        };

        let journal = spawn(format!("journal-{shard}"), JOURNAL_FILES)?;
        let syncs = spawn(format!("syncs-{shard}"), 1)?;
        let background = match is_quorum {
            // It has one small log.
            true => vec![syncs.clone()],
            false => (0..BACKGROUND)
                .map(|n| spawn(format!("disk-{shard}-{n}"), files))
                .collect::<io::Result<_>>()?,
        };
        Ok(Executor {
            journal,
            syncs,
            background,
        })
    }

    /// Hand out one operation.
    pub fn submit(&self, op: DiskOp) {
        let path = path_of(&op.request);
        let many = matches!(op.request, DiskRequest::SyncMany { .. });
        let lane = match path == "journal"
            || (path.starts_with("journal/") && path.contains(".ring"))
        {
            true => &self.journal,
            // A checkpoint follows the sync of its segments, and must not wait behind the next ones' writes.
            false if many || (path.starts_with("journal/") && path.contains(".checkpoints")) => {
                &self.syncs
            }
            false => {
                // The name without its ending, so that a segment and its rows share a thread.
                let stem = path.rsplit_once('.').map_or(path, |(stem, _)| stem);
                let sum = stem
                    .bytes()
                    .fold(0usize, |sum, byte| sum.wrapping_mul(31) + usize::from(byte));
                &self.background[sum % self.background.len()]
            }
        };
        // A worker ends only with the process.
        let _ = lane.send(op);
    }
}
