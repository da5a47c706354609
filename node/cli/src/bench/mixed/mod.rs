//! `seedlog bench mixed`: many idempotent producers send small batches to many partitions, and consumers read at the
//! tail.
//!
//! With `--rate`, latency counts from when a batch was due, as in `bench latency`. Without it, each connection keeps one
//! request in flight, and latency counts from the send.

mod consumer;
mod flags;
mod run;
mod schedule;
mod setup;

use seedlog_base::logging::writer::report_error;

use super::load::SIZE_MAX;
use crate::error::CommandError;
use crate::output::print_line;

pub use self::flags::Mixed;

/// Runs `bench mixed`.
pub fn measure(options: &Mixed) -> Result<(), CommandError> {
    if *options.batch_records.end() * options.writing.record_size as u64 > SIZE_MAX {
        return Err(CommandError::Flags(
            "--batch-records times --record-size must be at most 16MiB",
        ));
    }
    let (producers, fetchers) = setup::prepare(options)?;
    let run::Outcome {
        mut report,
        took,
        batches,
        unsent,
    } = run::run(options, producers, fetchers)?;
    let is_kept = unsent == 0 && took <= options.time_limit();
    report.set("batches", batches);
    if let Some(rate) = options.rate {
        report.set("rate", rate);
        report.set("rate_kept", is_kept);
    }
    let style = options.writing.common.format;
    print_line(&report.text(took.max(options.duration), style))?;
    report.draw(style)?;
    if let Some(rate) = options.rate.filter(|_| !is_kept) {
        let cause = match unsent {
            0 => format!(
                "the last acknowledgement came {:.2} s after the end",
                (took - options.duration).as_secs_f64()
            ),
            _ => format!(
                "{unsent} of {} batches were never sent, and the latencies leave them out",
                batches + unsent
            ),
        };
        report_error(&format!(
            "warning: the cluster did not keep the rate of {rate} records/s: {cause}"
        ));
    }
    Ok(())
}
