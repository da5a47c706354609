//! Writes the file of `--audit-log` on a thread of its own, so that a slow disk delays no shard.
//!
//! Lines wait in a bounded queue. The field `lost` of a line counts the earlier ones that the queue or the disk refused.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::time::{Duration, SystemTime};

use tracing::Level;

use crate::logging::line::Line;
use crate::logging::rate_limit::RateLimited;

const QUEUED_MAX: usize = 4_096;
/// How long a process that ends waits for the queue to drain.
const LAST_WAIT: Duration = Duration::from_secs(2);

enum Entry {
    Line(SystemTime, Line),
    /// The thread drops the sender once it has written the earlier lines.
    Flush(Sender<()>),
}

static QUEUE: OnceLock<SyncSender<Entry>> = OnceLock::new();
static LOST: AtomicU64 = AtomicU64::new(0);

/// The number of lines that this process has lost.
pub fn lost_lines() -> u64 {
    LOST.load(Relaxed)
}

fn opened(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .append(true)
        .create(true)
        .mode(0o640)
        .open(path)
}

/// Appends a line. If a rotation has moved the file, the line starts a new one.
fn append(file: &mut File, path: &Path, text: &str) -> io::Result<()> {
    let before = file.metadata()?;
    if !fs::metadata(path).is_ok_and(|it| (it.dev(), it.ino()) == (before.dev(), before.ino())) {
        *file = opened(path)?;
    }
    file.write_all(text.as_bytes())
}

fn run(mut file: File, path: PathBuf, entries: Receiver<Entry>) {
    let (mut failures, mut gap) = (RateLimited::every(Duration::from_secs(60)), "");
    let mut reported = 0;
    for entry in entries {
        let (time, line) = match entry {
            Entry::Line(time, line) => (humantime::format_rfc3339_micros(time), line),
            Entry::Flush(done) => {
                drop(done);
                continue;
            }
        };
        let lost = lost_lines() - reported;
        let json = line.with("lost", (lost > 0).then_some(lost)).json(time);
        let written = append(&mut file, &path, &format!("{gap}{json}"));
        // A failed write may have left half a line.
        gap = if written.is_ok() { "" } else { "\n" };
        if let Err(error) = written {
            LOST.fetch_add(1, Relaxed);
            let text = format!("{}: {error}; audit lines are lost", path.display());
            failures.log_line(Line::event(Level::ERROR, "audit_log_failed", text));
        } else {
            reported += lost;
        }
    }
}

/// Opens the file, and starts the thread.
pub fn open(path: &Path) -> io::Result<()> {
    let (file, path) = (opened(path)?, path.to_owned());
    let (queue, entries) = sync_channel(QUEUED_MAX);
    let thread = std::thread::Builder::new().name("audit".into());
    thread.spawn(move || run(file, path, entries))?;
    QUEUE.get_or_init(|| queue);
    Ok(())
}

/// Writes a line to the file if there is one, and otherwise to the broker's log.
pub fn write(line: Line) {
    match QUEUE.get() {
        Some(queue)
            if queue
                .try_send(Entry::Line(SystemTime::now(), line.clone()))
                .is_ok() => {}
        Some(_) => _ = LOST.fetch_add(1, Relaxed),
        None => line.log(),
    }
}

/// Writes a line to the broker's log, and also to the file if there is one.
pub fn write_to_both(line: Line) {
    if QUEUE.get().is_some() {
        write(line.clone());
    }
    line.log();
}

/// Waits for the queued lines. Call this before the process exits.
pub fn finish() {
    if let Some(queue) = QUEUE.get() {
        let (done, flushed) = channel();
        // If the queue is full, the unsent entry keeps the channel open, and the thread gets the whole wait.
        let _unsent = queue.try_send(Entry::Flush(done));
        let _ = flushed.recv_timeout(LAST_WAIT);
    }
}
