//! `seedlog mirror run --dry-run`: lists what would be copied, changed or refused. The target validates each change.

use std::io::stdout;

use seedlog_client::error::with_retries;
use seedlog_net::consumer::{EARLIEST, Isolation, LATEST, Offsets};
use seedlog_net::mirror::Stop;
use serde_json::json;

use super::cluster::Cluster;
use super::flags::{Run, UNMATCHED};
use super::groups::{self, Listed};
use super::progress::{self, Summaries, summaries};
use super::topics::{Change, ORDINARY, SURPLUS, Standing, standings};
use super::{acls, configs};
use crate::error::CommandError;
use crate::output::{Output, counted};
use crate::target::Target;

struct Lines {
    output: Output,
    refused: usize,
    reported: Summaries,
}

impl Lines {
    /// `action` is `copy`, `change`, `skip` or `refuse`.
    fn print(&mut self, action: &str, subject: &str, text: &str) -> Result<(), CommandError> {
        self.refused += usize::from(action == "refuse");
        let json = json!({"action": action, "subject": subject, "message": text});
        self.output
            .print_line(&format!("{action:<7} {subject}: {text}"), json)
    }

    /// Returns whether the target would take all changes.
    fn validate(
        &mut self,
        target: &mut Cluster,
        name: &str,
        changes: &[Change],
    ) -> Result<bool, CommandError> {
        let (subject, before) = (format!("topic {name}"), self.refused);
        for change in changes {
            match change.apply(target, name, true) {
                Ok(()) => self.print("change", &subject, &change.in_words())?,
                Err(error) if error.is_unreachable() => return Err(error.into()),
                Err(error) => self.print("refuse", &subject, &error.to_string())?,
            }
        }
        Ok(self.refused == before)
    }

    /// Returns whether the topic's records would be copied.
    fn print_standing(
        &mut self,
        target: &mut Cluster,
        name: &str,
        standing: &Standing,
    ) -> Result<bool, CommandError> {
        let (action, why) = match standing {
            Standing::New(creation) => {
                return self.validate(target, name, std::slice::from_ref(creation));
            }
            Standing::Mirrored(copy) if copy.has_surplus => ("refuse", SURPLUS.into()),
            Standing::Mirrored(copy) => {
                return self.validate(target, name, &copy.changes).map(|_| true);
            }
            Standing::Recreated(_) => ("refuse", Stop::Recreated.to_string()),
            Standing::Orphaned(_) => ("skip", "the source has no such topic".into()),
            Standing::Ordinary if self.reported.contains_key(name) => {
                ("skip", "it is promoted".into())
            }
            Standing::Ordinary => ("refuse", ORDINARY.into()),
            Standing::Refused(why) => ("refuse", why.clone()),
        };
        self.print(action, &format!("topic {name}"), &why)
            .map(|()| false)
    }
}

/// The offsets of the source that the target lacks, in words.
fn backlog(source: &mut Cluster, target: &mut Cluster, name: &String) -> String {
    let all =
        |it: &mut Cluster, timestamp| it.offsets([name], timestamp, Isolation::ReadUncommitted);
    let (starts, ends, copied): (Offsets, _, _) = (
        all(source, EARLIEST),
        all(source, LATEST),
        all(target, LATEST),
    );
    let each = source.partitions([name]).into_keys().map(|it| {
        let from = starts.get(&it)?.max(copied.get(&it).unwrap_or(&0));
        Some((ends.get(&it)? - from).max(0))
    });
    match each.sum::<Option<i64>>() {
        Some(offsets) => counted(offsets, "offset", stdout()),
        None => "not all leaders have told their offsets".into(),
    }
}

pub fn dry_run(flags: &Run, target: &Target, output: Output) -> Result<(), CommandError> {
    let mut target = Cluster::target(target)?;
    let mut source = Cluster::source(
        &flags.source.from,
        flags.source.from_command_config.as_ref(),
    )?;
    let mut all = standings(&mut source, &mut target, &flags.topics, &flags.config)?;
    let reported = if target.has_groups {
        summaries(&with_retries(|| progress::read(&mut target))?)
    } else {
        Summaries::new()
    };
    let mut lines = Lines {
        output,
        refused: 0,
        reported,
    };
    if let Some(word) = flags.topics.unmatched(all.keys()) {
        lines.print("refuse", &format!("topic {word}"), UNMATCHED)?;
    }
    for (name, standing) in std::mem::take(&mut all) {
        if lines.print_standing(&mut target, &name, &standing)? {
            let backlog = backlog(&mut source, &mut target, &name);
            lines.print("copy", &format!("topic {name}"), &backlog)?;
            all.insert(name, standing);
        }
    }
    let listed = Listed::read(&mut source, &flags.groups, |it| all.contains_key(it));
    for group in &listed.groups {
        let subject = format!("group {}", group.id);
        lines.print(
            "copy",
            &subject,
            &format!(
                "its offsets in {}",
                counted(group.commits.len(), "partition", stdout())
            ),
        )?;
        match group
            .is_share
            .then(|| groups::config_changes(&mut source, &mut target, &group.id))
        {
            Some(Ok(it)) if !it.is_empty() => lines.print(
                "change",
                &subject,
                &format!("set {}", configs::in_words(&it)),
            )?,
            Some(Err(error)) => lines.print("refuse", &subject, &error.to_string())?,
            _ => {}
        }
    }
    if let Some(error) = listed.error {
        lines.print("refuse", "groups of the source", &error.to_string())?;
    }
    match acls::changes(&mut source, &mut target, &flags.acls) {
        Ok(changes) => changes
            .iter()
            .try_for_each(|it| lines.print("change", "ACLs", &it.in_words()))?,
        Err(error) => lines.print("refuse", "ACLs", &error.to_string())?,
    }
    match lines.refused {
        0 => Ok(()),
        count => Err(CommandError::failed(format!(
            "the mirror would refuse {count} of these"
        ))),
    }
}
