//! `seedlog topic`: lists, creates, describes, trims and deletes topics.

mod alter;
mod archive;
pub mod names;
mod sizes;
mod trim;

use std::collections::BTreeMap;
use std::io::IsTerminal;

use bytesize::ByteSize;
use clap::Subcommand;
use seedlog_base::config::units::name_and_value;
use seedlog_base::logging::escape;
use seedlog_client::error::check_response;
use seedlog_client::mirrors::{mark_in, marks_request};
use seedlog_client::routing::Client;
use seedlog_client::topics::{
    EARLIEST, LATEST, config_source, configs_in, create_topic, delete_topic_request,
    describe_topic, metadata, offsets, topic_configs,
};
use seedlog_core::api::*;
use seedlog_core::image::{OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC};
use serde_json::{Value, json};

use crate::confirmation::confirm;
use crate::error::CommandError;
use crate::output::{Output, counted, ids, json_ids, or_dash, print_json, print_line, print_table};
use crate::target::Target;
use alter::Alter;
use sizes::partition_sizes;

/// The internal topics, with what their deletion destroys.
const INTERNAL: [(&str, &str); 3] = [
    (SCHEMAS_TOPIC, "all schemas of the registry"),
    (OFFSETS_TOPIC, "all groups and their offsets"),
    (TRANSACTIONS_TOPIC, "the state of all transactions"),
];

#[derive(Debug, Subcommand)]
pub enum Topic {
    /// List topics.
    #[command(visible_alias = "list")]
    Ls {
        /// List only these topics, or those that fit patterns such as 'logs-*'.
        #[arg(value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        target: Target,
    },
    /// Create topics.
    Create {
        /// Topic names.
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Number of partitions. The default is the cluster's num.partitions.
        #[arg(long, short = 'p')]
        partitions: Option<i32>,
        /// Number of replicas of each partition. The default is 3, or the number of brokers if that is smaller.
        #[arg(long, short = 'r', value_parser = clap::value_parser!(i16).range(1..))]
        replication_factor: Option<i16>,
        /// Set a topic config, such as retention.ms=7d or segment.bytes=100MiB; may be repeated.
        #[arg(long = "config", short = 'c')]
        configs: Vec<String>,
        #[command(flatten)]
        target: Target,
    },
    /// Change a topic's configs, or add partitions.
    Alter(Alter),
    /// Show a topic's partitions, and the configs that are set for it.
    Describe {
        /// Topic names, or patterns such as 'logs-*'.
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Also show the configs that the topic inherits, and where each comes from.
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Delete a topic's records before a position. This is a dry run unless --execute is given.
    #[command(alias = "trim-prefix")]
    Trim(trim::Trim),
    /// Delete topics. Asks first if a pattern chooses them, and on a terminal also for an internal topic.
    #[command(visible_alias = "delete")]
    Rm {
        /// Topic names, or patterns such as 'logs-*'.
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        target: Target,
    },
}

/// Runs a `topic` subcommand.
pub fn run(command: &Topic, output: Output) -> Result<(), CommandError> {
    match command {
        Topic::Ls { names, target } => list(target, names, output),
        Topic::Create {
            names,
            partitions,
            replication_factor,
            configs,
            target,
        } => {
            let client = &mut target.connect()?;
            let parse = |text: &String| {
                name_and_value(text).map(|(key, value)| NewConfig::new(key, &value))
            };
            let configs: Vec<_> = configs.iter().map(parse).collect::<Result<_, _>>()?;
            names::for_each(names, |name| {
                let made = create_topic(
                    client,
                    name,
                    partitions.unwrap_or(-1),
                    *replication_factor,
                    configs.clone(),
                )?;
                let json = json!({"created": name, "partitions": made});
                let made = counted(made, "partition", std::io::stdout());
                output.print_line(&format!("created {name} with {made}"), json)
            })
        }
        Topic::Alter(options) => alter::alter(options, output),
        Topic::Describe { names, all, target } => {
            let client = &mut target.connect()?;
            let names = names::expand(client, names)?;
            names::for_each(&names, |name| {
                if output == Output::Terminal && name != names[0] {
                    print_line("")?;
                }
                describe(client, name, *all, output)
            })
        }
        Topic::Trim(options) => trim::trim(options, output),
        Topic::Rm { names, yes, target } => remove(target, names, *yes, output),
    }
}

fn list(target: &Target, patterns: &[String], output: Output) -> Result<(), CommandError> {
    let client = &mut target.connect()?;
    let mut topics = metadata(client, None)?;
    topics.retain(|topic| {
        patterns.is_empty() || patterns.iter().any(|it| names::fits(it, topic.name()))
    });
    if output == Output::Piped {
        let line =
            |it: &TopicMetadata| format!("{}\t{} partitions", it.name(), it.partitions.len());
        return topics.iter().try_for_each(|it| print_line(&line(it)));
    }
    let sizes = partition_sizes(client, &topics);
    let rows = topics.iter().map(|topic| {
        let (name, partitions) = (topic.name(), &topic.partitions);
        let replicas = partitions.iter().map(|it| it.replicas.len()).max();
        let each = partitions
            .iter()
            .map(|it| sizes.get(&(name.into(), it.index)));
        (name, partitions.len(), replicas, each.sum::<Option<u64>>())
    });
    if output == Output::Json {
        return print_json(&Value::from_iter(rows.map(|(name, partitions, replicas, bytes)| {
            json!({"name": name, "partitions": partitions, "replication_factor": replicas, "bytes": bytes})
        })));
    }
    let rows = rows.map(|(name, partitions, replicas, bytes)| {
        [
            name.into(),
            partitions.to_string(),
            or_dash(replicas),
            or_dash(bytes.map(ByteSize)),
        ]
    });
    print_table(["NAME", "PARTITIONS", "REPLICAS", "SIZE"], rows)
}

fn remove(
    target: &Target,
    words: &[String],
    is_confirmed: bool,
    output: Output,
) -> Result<(), CommandError> {
    let client = &mut target.connect()?;
    let all = names::expand(client, words)?;
    if !is_confirmed && words.iter().any(|it| names::is_pattern(it)) {
        let question = format!(
            "{}\nType the number of these topics, {}, to delete them: ",
            all.join("\n"),
            all.len()
        );
        confirm(&escape::lines(&question), &all.len().to_string())?;
    }
    for (name, loss) in INTERNAL {
        // Scripts may delete Kafka's internal topics without a flag, as with Kafka's tool.
        let asks = name == SCHEMAS_TOPIC || std::io::stdin().is_terminal();
        if !is_confirmed && asks && all.iter().any(|it| it == name) {
            confirm(
                &format!("{name} holds {loss}. Type its name to delete it: "),
                name,
            )?;
        }
    }
    names::for_each(&all, |name| {
        let response = client.call(&delete_topic_request(name, 30_000))?;
        check_response(&response, &format!("topic {name}"))?;
        output.print_line(&format!("deleted {name}"), json!({"deleted": name}))
    })
}

/// What `topic describe` shows.
struct Description {
    topic: TopicMetadata,
    /// Partitions without a leader are missing from both.
    starts: BTreeMap<i32, i64>,
    ends: BTreeMap<i32, i64>,
}

fn describe(
    client: &mut Client,
    name: &str,
    all: bool,
    output: Output,
) -> Result<(), CommandError> {
    let topic = describe_topic(client, name)?;
    // A partition without a leader is what an operator most needs to see.
    let mut led = topic.clone();
    led.partitions.retain(|it| it.leader.0 >= 0);
    // A user who may not read the configs still gets the partitions.
    let configs = topic_configs(client, name);
    let tiers = archive::Tiers::of(client, &mut led, configs.as_deref().unwrap_or_default())?;
    let (starts, ends) = (
        offsets(client, &led, EARLIEST)?,
        offsets(client, &led, LATEST)?,
    );
    let mark = configs
        .as_ref()
        .ok()
        .map(|_| configs_in(client.call(&marks_request([name]))?, name));
    let mirror_of = mark.transpose()?.and_then(|it| mark_in(&it));
    let description = Description {
        topic,
        starts,
        ends,
    };
    if output == Output::Json {
        let mut json = description.json(&configs?);
        tiers.iter().for_each(|it| json["archive"] = it.json());
        mirror_of
            .iter()
            .for_each(|it| json["mirror_of"] = it.to_string().into());
        return print_json(&json);
    }
    let mirror_of = mirror_of.map_or(String::new(), |it| format!("  mirror of {it}"));
    print_line(&format!(
        "{name}  id={}{mirror_of}",
        description.topic.id.to_base64()
    ))?;
    match output {
        Output::Terminal => description.print_table()?,
        _ => description.print_lines()?,
    }
    tiers.iter().try_for_each(|it| it.print(output))?;
    let mut configs = configs?;
    configs.retain(|it| all || it.source == SOURCE_TOPIC);
    let rows = (configs.iter()).map(|it| {
        [
            it.name.clone(),
            it.value.clone().unwrap_or_default(),
            config_source(it).into(),
        ]
    });
    if output == Output::Piped {
        return rows
            .into_iter()
            .try_for_each(|[name, value, source]| match &source[..] {
                "topic" => print_line(&format!("  config {name}={value}")),
                _ => print_line(&format!("  inherited {name}={value} source={source}")),
            });
    }
    print_line("")?;
    if configs.is_empty() {
        print_line("No config is set for this topic; --all shows the inherited ones.")
    } else {
        print_table(["CONFIG", "VALUE", "SOURCE"], rows)
    }
}

impl Description {
    fn print_lines(&self) -> Result<(), CommandError> {
        self.topic.partitions.iter().try_for_each(|it| {
            let (index, leader, epoch) = (it.index, it.leader.0, it.leader_epoch);
            let [start, end] =
                [&self.starts, &self.ends].map(|marks| marks.get(&index).unwrap_or(&-1));
            let copies = if it.replicas == [it.leader] {
                String::new()
            } else {
                format!(" replicas={} isr={}", ids(&it.replicas), ids(&it.isr))
            };
            print_line(&format!(
                "  {index}  leader={leader} epoch={epoch} start={start} end={end}{copies}"
            ))
        })
    }

    fn print_table(&self) -> Result<(), CommandError> {
        let rows = self.topic.partitions.iter().map(|it| {
            [
                it.index.to_string(),
                or_dash(Some(it.leader.0).filter(|it| *it >= 0)),
                it.leader_epoch.to_string(),
                ids(&it.replicas),
                ids(&it.isr),
                or_dash(self.starts.get(&it.index)),
                or_dash(self.ends.get(&it.index)),
            ]
        });
        print_line("")?;
        print_table(
            [
                "PARTITION",
                "LEADER",
                "EPOCH",
                "REPLICAS",
                "ISR",
                "START",
                "END",
            ],
            rows,
        )
    }

    fn json(&self, configs: &[DescribedConfig]) -> Value {
        let partitions = self.topic.partitions.iter().map(|it| {
            json!({
                "partition": it.index,
                "leader": Some(it.leader.0).filter(|it| *it >= 0),
                "epoch": it.leader_epoch,
                "replicas": json_ids(&it.replicas),
                "isr": json_ids(&it.isr),
                "start": self.starts.get(&it.index),
                "end": self.ends.get(&it.index),
            })
        });
        let configs = (configs.iter()).map(|it| {
            (
                &it.name,
                json!({"value": it.value, "source": config_source(it)}),
            )
        });
        json!({
            "name": self.topic.name(),
            "id": self.topic.id.to_base64(),
            "partitions": Value::from_iter(partitions),
            "configs": Value::from_iter(configs),
        })
    }
}
