//! `seedlog mirror`: copies topics from Kafka or another Seedlog at the same offsets, and promotes the copies.
//!
//! `seedlog_net::mirror` decides how records are copied, and `copying.rs` drives it. Everything else happens in
//! rounds, on the main thread of `run.rs`.

mod acls;
mod cluster;
mod configs;
mod copying;
mod dry_run;
mod flags;
mod groups;
mod metrics;
mod notices;
mod progress;
mod promote;
mod reporter;
mod round;
mod run;
mod status;
mod topics;
mod verify;

use clap::Subcommand;

use crate::error::CommandError;
use crate::output::Output;
use crate::target::Target;

#[derive(Debug, Subcommand)]
pub enum Mirror {
    /// Copy topics with their configs and groups' offsets, until it is stopped. It writes nothing to the source, keeps
    /// no file, and may be killed at any time.
    Run(Box<flags::Run>),
    /// Show how far each mirror topic is copied. Needs no source. Exits with 1 if a topic has stopped.
    Status(flags::Status),
    /// Read the source and its copy, and compare all records. Exits with 1 if they differ.
    Verify(flags::Verify),
    /// Make mirror topics ordinary ones, which take records from producers. This cannot be undone.
    Promote(flags::Promote),
}

pub fn run(command: &Mirror, target: &Target, output: Output) -> Result<(), CommandError> {
    match command {
        Mirror::Run(flags) if flags.dry_run => dry_run::dry_run(flags, target, output),
        Mirror::Run(flags) => run::run(flags, target, output),
        Mirror::Status(flags) => status::status(flags, target, output),
        Mirror::Verify(flags) => verify::verify(flags, target, output),
        Mirror::Promote(flags) => promote::promote(flags, target, output),
    }
}
