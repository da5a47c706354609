//! The content of the data directory's lock file: the id of the last process, and how the last broker has ended.
//!
//! Both are only for the operator. Writing them may fail on a full disk, and the broker may be needed to free space.

use std::fs::File;
use std::os::unix::fs::FileExt;

use seedlog_base::logging::escape;

/// The file is read and written up to this size, which fits in one block of any file system.
const BYTES_MAX: usize = 512;

/// How far a run of a broker has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunState {
    /// If a start finds this, the run had no chance to say how it ended.
    Running,
    Stopped,
    Failed(String),
}

fn line(lock: &File, nth: usize) -> Option<String> {
    let mut bytes = [0; BYTES_MAX];
    let size = lock.read_at(&mut bytes, 0).ok()?;
    String::from_utf8_lossy(&bytes[..size])
        .lines()
        .nth(nth)
        .map(String::from)
}

/// The id of the last process that wrote the file.
pub fn pid(lock: &File) -> String {
    line(lock, 0).unwrap_or_default()
}

/// The recorded state. Older builds record none.
pub fn read(lock: &File) -> Option<RunState> {
    match line(lock, 1)?.as_str() {
        "running" => Some(RunState::Running),
        "stopped" => Some(RunState::Stopped),
        other => Some(RunState::Failed(other.strip_prefix("failed: ")?.into())),
    }
}

/// Writes this process's id, and the state.
pub fn write(lock: &File, state: Option<&RunState>) {
    let state = match state {
        None => String::new(),
        Some(RunState::Running) => "running\n".into(),
        Some(RunState::Stopped) => "stopped\n".into(),
        Some(RunState::Failed(reason)) => format!("failed: {}\n", escape::line(reason)),
    };
    let text = format!("{}\n{state}", std::process::id());
    let bytes = &text.as_bytes()[..text.len().min(BYTES_MAX)];
    // Overwriting before truncating keeps the file's block.
    let _ = lock
        .write_all_at(bytes, 0)
        .and_then(|()| lock.set_len(bytes.len() as u64));
}
