//! `seedlog group describe`: prints a group's members, its committed offsets or queues, and its lag.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use seedlog_base::logging::escape;
use seedlog_base::logging::writer::report_error;
use seedlog_client::groups::{self, Described};
use seedlog_client::progress::Progress;
use seedlog_client::queues::SHARE;
use seedlog_client::topics::EARLIEST;
use serde_json::{Value, json};

use crate::error::CommandError;
use crate::group::name::find_group;
use crate::group::queues::ShareDetails;
use crate::output::{Output, or_dash, print_json, print_line, print_table};
use crate::target::Target;

/// How far the group is in one partition.
struct Row<'a> {
    topic: &'a str,
    index: i32,
    committed: Option<i64>,
    /// The offsets that the partition has, unless its topic is deleted.
    log: Option<Range<i64>>,
    owner: Option<&'a str>,
}

impl Row<'_> {
    fn end(&self) -> Option<i64> {
        self.log.as_ref().map(|it| it.end)
    }

    fn lag(&self) -> Option<i64> {
        Some(Progress::committed(self.committed?).pending_in(self.log.as_ref()?))
    }

    fn deleted(&self) -> Option<i64> {
        Some(Progress::committed(self.committed?).deleted(self.log.as_ref()?))
    }

    fn warn(&self) {
        let place = format!("{}/{}", escape::name(self.topic), self.index);
        if let Some(count @ 1..) = self.deleted() {
            report_error(&format!(
                "warning: {place} has deleted offsets that the group had not read: {count}"
            ));
        }
    }

    fn as_json(&self) -> Value {
        json!({
            "topic": self.topic,
            "partition": self.index,
            "committed": self.committed,
            "end": self.end(),
            "lag": self.lag(),
            "deleted_unread": self.deleted(),
            "owner": self.owner,
        })
    }

    fn cells(&self) -> [String; 6] {
        [
            escape::name(self.topic),
            self.index.to_string(),
            or_dash(self.committed),
            or_dash(self.end()),
            or_dash(self.lag()),
            or_dash(self.owner.map(escape::name)),
        ]
    }
}

/// The error for a group that does not exist.
pub fn not_found(name: &str) -> CommandError {
    CommandError::failed(format!(
        "group {name} does not exist; list the groups with `seedlog group ls`"
    ))
}

/// Runs `group describe`.
pub fn describe(
    target: &Target,
    typed: &str,
    why: bool,
    output: Output,
) -> Result<(), CommandError> {
    let client = &mut target.connect()?;
    let name = &find_group(client, typed)?;
    let group = groups::describe_one(client, name, why)?.ok_or_else(|| not_found(name))?;
    if group.protocol == SHARE {
        let details = ShareDetails::of(client, name)?;
        if output == Output::Json {
            return print_json(&details.add_to(as_json(&group, details.partitions_json())));
        }
        print_members(&group, false, output)?;
        return details.print(output);
    }
    let committed = groups::committed_by(client, name)?;
    let owners: BTreeMap<_, _> = (group.members.iter())
        .flat_map(|member| member.owned.iter().map(|it| (it, member.id.as_str())))
        .collect();
    let partitions: BTreeSet<_> = committed.keys().chain(owners.keys().copied()).collect();
    // Request the end offsets after the commits, so that no commit appears to be past the end.
    let topics = BTreeSet::from_iter(partitions.iter().map(|it| it.topic.as_str()));
    let starts = groups::offsets_at(client, topics.clone(), EARLIEST)?;
    let ends = groups::ends(client, topics)?;
    let progress = Vec::from_iter(partitions.into_iter().map(|it| {
        Row {
            topic: &it.topic,
            index: it.index,
            committed: committed.get(it).copied(),
            log: starts
                .get(it)
                .zip(ends.get(it))
                .map(|(start, end)| *start..*end),
            owner: owners.get(it).copied(),
        }
    }));
    progress.iter().for_each(Row::warn);
    if output == Output::Json {
        return print_json(&as_json(
            &group,
            progress.iter().map(Row::as_json).collect(),
        ));
    }
    print_members(&group, why, output)?;
    let mut rows = progress.iter().map(Row::cells);
    if output == Output::Terminal {
        print_line("")?;
        return print_table(
            ["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "OWNER"],
            rows,
        );
    }
    rows.try_for_each(|[topic, index, at, end, lag, owner]| {
        print_line(&format!(
            "  {topic}/{index}  committed={at} end={end} lag={lag} owner={owner}"
        ))
    })
}

fn print_members(group: &Described, why: bool, output: Output) -> Result<(), CommandError> {
    let (id, members) = (escape::name(&group.id), &group.members);
    let (protocol, state, count) = (group.protocol, &group.state, members.len());
    print_line(&format!(
        "{id}  protocol={protocol} state={state} members={count}"
    ))?;
    let rows = members.iter().map(|it| {
        let [id, client, host] = [&it.id, &it.client, &it.host].map(|it| escape::name(it));
        [
            id,
            client,
            host,
            it.owned.len().to_string(),
            escape::line(&it.why),
        ]
    });
    if output == Output::Piped {
        for [id, client, host, count, why] in rows {
            print_line(&format!(
                "  member {id}  client={client} host={host} partitions={count}"
            ))?;
            if !why.is_empty() {
                print_line(&format!("    {why}"))?;
            }
        }
    } else if count > 0 {
        print_line("")?;
        print_table(
            [
                "MEMBER",
                "CLIENT",
                "HOST",
                "PARTITIONS",
                if why { "WHY" } else { "" },
            ],
            rows,
        )?;
    }
    if why && members.iter().all(|member| member.why.is_empty()) {
        print_line("  no member keeps it waiting")?;
    }
    Ok(())
}

fn as_json(group: &Described, partitions: Value) -> Value {
    let members = group.members.iter().map(|it| {
        let why = Some(&it.why).filter(|it| !it.is_empty());
        json!({"id": it.id, "client": it.client, "host": it.host, "partitions": it.owned.len(), "why": why})
    });
    json!({
        "name": group.id,
        "protocol": group.protocol,
        "state": group.state,
        "members": Value::from_iter(members),
        "partitions": partitions,
    })
}
