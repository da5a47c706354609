//! The ways in which `seedlog check` fails.

use std::io;
use std::path::PathBuf;

use seedlog_core::api::Response;
use seedlog_core::contract::HaltCause;
use seedlog_disk::data_dir::DataDirError;
use seedlog_disk::handle::IoFailure;
use seedlog_format2::reader::ReadError;

/// The data directory is damaged, or could not be checked.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error("{0}: the migration from format 2 was interrupted; start the broker to finish it")]
    Migrating(PathBuf),
    #[error("a broker would refuse to start: {0}")]
    Refused(#[from] Refusal),
    #[error("{path}: {damaged} of {partitions} partitions are damaged")]
    Damaged {
        path: PathBuf,
        damaged: usize,
        partitions: usize,
    },
    #[error("cannot write the output: {0}")]
    Output(#[source] io::Error),
}

/// The reason why a broker could not start on the data directory, or could not serve it.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error(transparent)]
    Halted(#[from] HaltCause),
    #[error(transparent)]
    OldFormat(#[from] ReadError),
    #[error("{0:?}")]
    ListJournals(IoFailure),
    #[error("recovery makes no progress: {stages}")]
    Stuck { stages: String },
    #[error("unexpected response: {0:?}")]
    UnexpectedResponse(Box<Response>),
    #[error("the broker returned an empty response")]
    EmptyResponse,
}
