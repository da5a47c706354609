//! `seedlog group resend`: sends the dead letters of a share group back to their topics.

use std::io;

use clap::Args;
use seedlog_base::logging::escape;
use seedlog_client::resend::{self, Summary, run_blocking};

use crate::error::CommandError;
use crate::group::name::find_group;
use crate::output::{Output, counted, print_json, print_line};
use crate::target::Target;

#[derive(Args, Debug)]
pub struct Resend {
    /// Group id.
    name: String,
    /// Write the records instead of only counting them. Every group that reads their topics gets them again.
    #[arg(long)]
    execute: bool,
    /// Also send the letters that cannot be verified, such as a copy whose record is no longer in its topic. Whoever may
    /// write to the dead letter topic could have forged them. Also replace a later value of a compacted key.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    target: Target,
}

/// Runs `group resend`.
pub fn resend(options: &Resend, output: Output) -> Result<(), CommandError> {
    let client = &mut options.target.connect()?;
    let name = find_group(client, &options.name)?;
    let resend = run_blocking(resend::Resend::new(client, &name, options.force))?;
    let summary = if options.execute {
        run_blocking(resend.run())?
    } else {
        run_blocking(resend.preview())?
    };
    if output == Output::Json {
        let mut object = summary.to_json();
        object["executed"] = options.execute.into();
        print_json(&object)?;
    } else {
        print_summary(&summary, options.execute)?;
    }
    if options.execute && !summary.is_complete() {
        return Err(CommandError::failed("some letters wait for a later resend"));
    }
    if options.execute && summary.has_lost_jobs() {
        return Err(CommandError::failed(
            "some jobs are no longer in their topics",
        ));
    }
    Ok(())
}

fn print_summary(summary: &Summary, is_executed: bool) -> Result<(), CommandError> {
    let verb = if is_executed {
        "resent"
    } else {
        "would resend"
    };
    let from = escape::name(&summary.dead_letter_topic);
    for (topic, records) in &summary.topics {
        let records = counted(records, "record", io::stdout());
        print_line(&format!(
            "{verb} {records} from {from} to {}",
            escape::name(topic)
        ))?;
    }
    if summary.topics.is_empty() && summary.is_complete() {
        print_line(&format!("no letter in {from} waits to be resent"))?;
    }
    summary
        .notes()
        .iter()
        .try_for_each(|it| print_line(&escape::line(it)))?;
    if !is_executed && !summary.topics.is_empty() {
        print_line("nothing was changed; --execute does it")?;
    }
    Ok(())
}
