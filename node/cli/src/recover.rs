//! `seedlog recover`: says what a cluster loses if one stopped node becomes its only voter, asks, and then makes it so.

use std::path::PathBuf;

use clap::Args;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::image::{OFFSETS_TOPIC, PartitionState, TRANSACTIONS_TOPIC};
use seedlog_core::metadata::after_recovery;
use seedlog_offline::recovery::{Held, Survivor};
use serde_json::{Value, json};

use crate::confirmation::confirm;
use crate::error::CommandError;
use crate::output::{Output, OutputFlags, ids, json_ids, print_json, print_line, print_table};

#[derive(Args, Debug)]
pub struct Recover {
    /// The data directory of the stopped node that is to become the only voter.
    data: PathBuf,
    /// Former voters that have survived too. They rejoin as observers, and keep their replicas.
    #[arg(long, value_delimiter = ',', value_name = "NODES")]
    keep: Vec<i32>,
    /// Observers that are lost for good too. All others count as survivors.
    #[arg(long, value_delimiter = ',', value_name = "NODES")]
    lost: Vec<i32>,
    /// Say what may be lost, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
    #[command(flatten)]
    printing: OutputFlags,
}

/// What a recovery costs a partition that had a replica on a lost node. The worst comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Loss {
    All,
    /// No replica that is left was eligible to lead.
    OutOfSync,
    /// A remaining replica was eligible to lead, according to the survivor's last metadata.
    InSync,
}

struct Row {
    loss: Loss,
    topic: String,
    index: u32,
    /// The replicas before the recovery, and after it.
    former: Vec<NodeId>,
    replicas: Vec<NodeId>,
    held: Option<Held>,
    /// The end of its archive, as far as the survivor knows.
    archived_end: Option<i64>,
}

impl Loss {
    fn name(self) -> &'static str {
        match self {
            Loss::All => "no-replica",
            Loss::OutOfSync => "out-of-sync",
            Loss::InSync => "in-sync",
        }
    }
}

impl Row {
    fn new(survivor: &Survivor, id: PartitionId, before: &PartitionState) -> Option<Row> {
        let (image, lost) = (&survivor.image, &survivor.takeover.lost);
        let survives = |it: &NodeId| !lost.contains(it);
        let loss = match before.isr.iter().chain(&before.elr).any(survives) {
            _ if before.replicas.iter().all(survives) => return None,
            true => Loss::InSync,
            false if before.replicas.iter().any(survives) => Loss::OutOfSync,
            false => Loss::All,
        };
        Some(Row {
            loss,
            topic: image.topic_of(id)?.name().into(),
            index: id.index,
            former: before.replicas.clone(),
            replicas: after_recovery(image, survivor.node, lost, before).replicas,
            held: survivor.replicas.get(&id).copied(),
            archived_end: image
                .archives()
                .of_topic(id.topic)
                .map(|it| it.pointer(id.index).map_or(0, |it| it.end)),
        })
    }

    fn consequence(&self) -> String {
        let end = self.held.filter(|_| self.replicas.len() == 1);
        let end = end.map_or("after their end".into(), |it| {
            format!("from offset {} on", it.end)
        });
        let text = match self.loss {
            Loss::All if self.archived_end.is_some() => "loses the records on its disks".into(),
            Loss::All => "loses ALL its records".into(),
            Loss::OutOfSync => format!("probably loses acknowledged records {end}"),
            Loss::InSync => format!("may lose records {end}, if the lost nodes went on alone"),
        };
        let text = match self.archived_end {
            Some(end) => format!("{text}; keeps what was uploaded, at least up to offset {end}"),
            None => text,
        };
        let text = match self.replicas.len() {
            1 => text,
            _ => text + "; needs `cluster elect --unclean`",
        };
        match self.held {
            Some(Held {
                is_damaged: true, ..
            }) => text + "; this copy is DAMAGED",
            _ => text,
        }
    }

    fn cells(&self) -> [String; 5] {
        [
            format!("{}/{}", self.topic, self.index),
            self.loss.name().into(),
            self.held
                .map_or("-".into(), |it| format!("{}..{}", it.start, it.end)),
            format!("{} -> {}", ids(&self.former), ids(&self.replicas)),
            self.consequence(),
        ]
    }

    fn json(&self) -> Value {
        json!({
            "topic": self.topic,
            "partition": self.index,
            "state": self.loss.name(),
            "start": self.held.map(|it| it.start),
            "end": self.held.map(|it| it.end),
            "damaged": self.held.is_some_and(|it| it.is_damaged),
            "former_replicas": json_ids(&self.former),
            "replicas": json_ids(&self.replicas),
        })
    }
}

/// One row for the partitions of an internal topic that have the same loss. A hundred rows would hide the user's topics.
fn summary(alike: &[&Row]) -> [String; 5] {
    if let [only] = alike {
        return only.cells();
    }
    let count = |is: fn(&Row) -> bool| alike.iter().filter(|it| is(it)).count();
    let text = format!(
        "{} partitions, of which {} need `cluster elect --unclean` and {} are damaged here; a pipe lists each",
        alike.len(),
        count(|it| it.replicas.len() != 1),
        count(|it| it.held.is_some_and(|it| it.is_damaged))
    );
    [
        format!("{}/*", alike[0].topic),
        alike[0].loss.name().into(),
        "-".into(),
        "-".into(),
        text,
    ]
}

fn rows(survivor: &Survivor) -> Vec<Row> {
    let all = survivor.image.topics().iter().flat_map(|(&topic, it)| {
        let row = move |(index, state)| Row::new(survivor, PartitionId { topic, index }, state);
        it.states().filter_map(row)
    });
    let mut rows = Vec::from_iter(all);
    // The worst are printed last, where a terminal still shows them.
    rows.sort_by_cached_key(|it| (std::cmp::Reverse(it.loss), it.topic.clone(), it.index));
    rows
}

fn report(survivor: &Survivor, output: Output) -> Result<(), CommandError> {
    let (rows, node, lost) = (rows(survivor), survivor.node.0, &survivor.takeover.lost);
    let (epoch, end) = survivor.takeover.log;
    let nodes = survivor.image.members().keys().copied();
    let others = Vec::from_iter(nodes.filter(|it| *it != survivor.node && !lost.contains(it)));
    match output {
        Output::Json => {
            return print_json(&json!({
                "node": node,
                "lost": json_ids(lost),
                "other_survivors": json_ids(&others),
                "metadata": {"epoch": epoch, "end": end},
                "partitions": Value::from_iter(rows.iter().map(Row::json)),
            }));
        }
        Output::Terminal if rows.is_empty() => {}
        Output::Terminal => {
            let headings = [
                "PARTITION",
                "WAS",
                "OFFSETS HERE",
                "REPLICAS",
                "CONSEQUENCE",
            ];
            let (internal, own): (Vec<_>, Vec<_>) = rows
                .iter()
                .partition(|it| [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&&it.topic[..]));
            let alike = internal.chunk_by(|a, b| a.loss == b.loss && a.topic == b.topic);
            print_table(
                headings,
                alike.map(summary).chain(own.into_iter().map(Row::cells)),
            )?;
        }
        Output::Piped => rows
            .iter()
            .try_for_each(|it| print_line(&it.cells().join("\t")))?,
    }
    if !others.is_empty() {
        print_line(&format!(
            "This counts on the data directories of nodes {}. Name those that are lost too with --lost.",
            ids(&others)
        ))?;
    }
    let count = |loss| rows.iter().filter(|it| it.loss == loss).count();
    print_line(&format!(
        "Of {} partitions, {} lose all records, {} were out of sync, {} were in sync, and {} are not affected.\n\
         The metadata of node {node} ends at epoch {epoch}, offset {end}. Later changes of topics and configs are lost.\n\
         Node {node} becomes the only voter. Nodes {} can never rejoin with their data directories.",
        survivor.image.partitions(),
        count(Loss::All),
        count(Loss::OutOfSync),
        count(Loss::InSync),
        survivor.image.partitions() - rows.len() as u64,
        ids(lost),
    ))
}

/// Runs `recover`.
pub fn run(options: &Recover) -> Result<(), CommandError> {
    let [keep, lost] =
        [&options.keep, &options.lost].map(|it| Vec::from_iter(it.iter().copied().map(NodeId)));
    let (survivor, output) = (
        Survivor::open(&options.data, &keep, &lost)?,
        options.printing.output(),
    );
    // A closed pipe ends other commands with success, but nothing is recovered then.
    report(&survivor, output).map_err(|error| match error {
        CommandError::OutputClosed if !options.dry_run => {
            CommandError::failed("the output was closed; nothing was changed")
        }
        other => other,
    })?;
    if options.dry_run {
        return Ok(());
    }
    if !options.yes {
        confirm(
            "This cannot be undone. Type `recover` if those nodes are lost for good: ",
            "recover",
        )?;
    }
    survivor.take_over()?;
    let text = format!(
        "node {} is the only voter now; start it as before, and name it in the --voters of every other node",
        survivor.node.0
    );
    output.print_line(&text, json!({"message": text}))
}
