//! `seedlog consume --group --exec`: commits each record once its command has succeeded, and stops at a failure.

use std::slice;

use seedlog_base::logging::escape;
use seedlog_base::logging::writer::report_error;
use seedlog_client::routing::Client;

use super::exec::{self, Job};
use super::fetch::{fetch, skip_deleted};
use super::member::GroupMember;
use super::reader::{Printed, Reader};
use super::selection::Selection;
use crate::error::CommandError;

pub struct Execution<'a> {
    pub client: &'a mut Client,
    pub member: &'a mut GroupMember,
    pub command: &'a str,
    /// Whether a signal has come.
    pub is_stopped: &'a dyn Fn() -> bool,
}

impl Execution<'_> {
    /// Fetches once, and runs the command for each record.
    pub fn run_more(
        &mut self,
        reader: &mut Reader,
        printed: &mut Printed,
    ) -> Result<(), CommandError> {
        let fetched = fetch(self.client, slice::from_mut(reader))?.remove(0);
        skip_deleted(self.client, reader, &fetched.out_of_range)?;
        self.member.advance(reader.next.clone());
        for part in fetched.partitions {
            let index = part.index;
            let mut selection = Selection::of(reader, index, printed);
            // A rebalance between two commands may take the partition away, and another member may move it on.
            let mut expected = selection.position;
            let outcome = selection.hand_on(part, |record, schemas| {
                if (self.is_stopped)() || !self.member.is_at(index, expected) {
                    return Ok(false);
                }
                let job = Job::of(reader, index, record, schemas)?;
                if !self.run(job)? {
                    return Ok(false);
                }
                expected = record.offset + 1;
                self.member.advance([(index, expected)]);
                self.member.poll(self.client)?;
                Ok(true)
            });
            if self.member.is_at(index, expected) {
                (self.member).advance([(index, selection.position.max(expected))]);
            }
            outcome?;
        }
        fetched.error.map_or(Ok(()), |it| Err(it.into()))
    }

    /// Returns false if a signal has interrupted the command.
    fn run(&mut self, job: Job) -> Result<bool, CommandError> {
        let name = job.to_string();
        let group = escape::name(self.member.group());
        let skipping = format!(
            "seedlog group reset {group} --topic {} -p {} --to {} --execute",
            job.topic,
            job.partition,
            job.offset + 1
        );
        let mut is_member = true;
        let status = exec::run(self.command, job, || {
            // The next commit meets the same error, and handles it.
            is_member = is_member && self.member.keep_membership(self.client).is_ok();
        })?;
        if status.success() {
            return Ok(true);
        }
        if exec::is_interrupted(status, self.is_stopped) {
            report_error(&format!(
                "{name} was interrupted ({status}), and is not committed"
            ));
            return Ok(false);
        }
        Err(CommandError::failed(if exec::has_not_run(status) {
            format!("the command of --exec could not run ({status}); {name} is not committed")
        } else {
            format!(
                "{name} has failed ({status}); the next run begins with it, unless `{skipping}` skips it"
            )
        }))
    }
}
