//! `seedlog inspect`: prints the contents of a segment or a journal. It only reads the file, so a broker may be
//! running.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use seedlog_offline::inspect::{journal, segment};

use crate::error::CommandError;

#[derive(Debug, Subcommand)]
pub enum Inspect {
    /// Show a segment's batches and verify their checksums. The newest batches may still be only in the journal.
    Segment {
        /// A file such as seedlog-data/topics/clicks-0.ID/00000000000000000000.log
        file: PathBuf,
        /// Also show the records. Those of __consumer_offsets are decoded.
        #[arg(long)]
        records: bool,
    },
    /// Show the blocks of a journal, and the frames in them.
    Journal {
        /// A file such as seedlog-data/journal/shard-0.ring
        file: PathBuf,
        /// Also show blocks that are no longer needed but not yet overwritten.
        #[arg(long)]
        all: bool,
    },
}

/// Runs an `inspect` subcommand.
pub fn run(command: &Inspect) -> Result<(), CommandError> {
    let (Inspect::Segment { file: path, .. } | Inspect::Journal { file: path, .. }) = command;
    let file = File::open(path).map_err(|error| unreadable(path, error))?;
    let damaged = match command {
        Inspect::Segment { records, .. } => segment::show(&file, path, *records),
        Inspect::Journal { all, .. } => journal::show(&file, *all),
    };
    match damaged {
        Ok(0) => Ok(()),
        Ok(count) => Err(CommandError::failed(format!(
            "{}: damaged or partly written in {count} places; run `seedlog check` on the data directory to see what \
             a start would do",
            path.display()
        ))),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(CommandError::output(error)),
        Err(error) => Err(unreadable(path, error)),
    }
}

fn unreadable(path: &Path, error: io::Error) -> CommandError {
    CommandError::io(path.display(), error)
}
