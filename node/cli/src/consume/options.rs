//! The options of `seedlog consume`.

use std::io::{self, IsTerminal};

use clap::{ArgGroup, Args};
use seedlog_client::filter::Filter;
use seedlog_client::position::Position;
use seedlog_client::records::isolation;
use seedlog_client::time::Zone;
use seedlog_client::topics::Isolation;

use crate::record_text::{Format, Printer, separator};
use crate::schema::RegistryFlags;
use crate::target::Target;
use crate::topic::names;

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("member").args(["group", "queue"])))]
pub struct Consume {
    /// Topic names, or patterns such as 'logs-*'. With several or with a pattern, JSON and --meta also print the topic.
    #[arg(required = true, value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Print only the records that match: a text, or comparisons such as 'user.id = 12 and header.env = prod'. A group
    /// also commits the others.
    #[arg(long, value_name = "EXPRESSION", value_parser = filter)]
    pub filter: Option<Filter>,
    /// Where to start in each partition: start, end, an offset, -10 for the last ten, an age (10m, 2h), or a time
    /// (2026-12-19T18:00:00Z).
    #[arg(long, default_value = "start", allow_negative_numbers = true, value_parser = Position::typed)]
    pub from: Position,
    /// The same as --from start, which is the default.
    #[arg(long, conflicts_with = "from")]
    pub from_beginning: bool,
    /// Stop after this many records.
    #[arg(long, short = 'n', visible_alias = "max-messages", value_parser = count)]
    pub count: Option<u64>,
    /// Join this consumer group, resume from its committed offsets, and commit what was printed. --from then applies
    /// only to partitions without a committed offset.
    #[arg(long, short = 'g', conflicts_with = "partition")]
    pub group: Option<String>,
    /// Join this share group, take records beside its other workers, and accept what was printed. --from applies only
    /// if the group has never read the topic, and has no members.
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["partition", "filter", "isolation"])]
    pub queue: Option<String>,
    /// Run this shell command for each record of --group or --queue, with the record on its standard input. Exit code 0
    /// commits or accepts the record. After any other, a group stops before the record, and a queue releases it.
    /// JOB_TOPIC, JOB_PARTITION and JOB_OFFSET are set, and for a queue JOB_DELIVERY_COUNT.
    #[arg(long, value_name = "COMMAND", requires = "member")]
    pub exec: Option<String>,
    /// Let --group or --queue print into a pipe or a socket. A record then counts as done once it is written, even if
    /// the reader never handles it.
    #[arg(long, requires = "member", conflicts_with = "exec")]
    pub accept_loss: bool,
    /// Read only this partition.
    #[arg(long, short = 'p')]
    pub partition: Option<i32>,
    /// Stop at the end instead of waiting for more.
    #[arg(long)]
    pub until_end: bool,
    /// read_committed leaves out aborted transactions, and ends before the first open one. read_uncommitted prints all.
    #[arg(long, alias = "isolation-level", value_name = "LEVEL", default_value = "read_committed", value_parser = isolation)]
    pub isolation: Isolation,
    /// Print partition, offset, timestamp and key before the value, tab-separated.
    #[arg(long)]
    pub meta: bool,
    /// Print the key and this separator before the value.
    #[arg(long, short = 'K', conflicts_with_all = ["meta", "format"], value_parser = separator)]
    pub key_separator: Option<String>,
    /// Output format. On a terminal, control characters are escaped.
    #[arg(long, short = 'o', default_value = "lines")]
    pub format: Format,
    /// Print keys and values that name a schema as JSON, which --filter then tests. Others stay as they are.
    #[arg(long, conflicts_with = "queue")]
    pub decode: bool,
    #[command(flatten)]
    pub registry: RegistryFlags,
    #[command(flatten)]
    pub target: Target,
}

fn filter(text: &str) -> Result<Filter, String> {
    Ok(text.parse::<Filter>()?.in_zone(Zone::of_machine()))
}

fn count(text: &str) -> Result<u64, &'static str> {
    let count = text.parse().ok().filter(|it| *it > 0);
    count.ok_or("expected a number, 1 or greater")
}

impl Consume {
    pub fn printer<'a>(&'a self, topic: &'a str) -> Printer<'a> {
        Printer {
            format: self.format,
            topic: self.names_topics().then_some(topic),
            meta: self.meta,
            separator: self.key_separator.as_deref(),
            is_terminal: io::stdout().is_terminal(),
        }
    }

    pub fn names_topics(&self) -> bool {
        self.topics.len() > 1 || names::is_pattern(&self.topics[0])
    }
}
