//! The part of `topic describe` that shows where the records of a tiered topic are.

use std::collections::BTreeMap;

use bytesize::ByteSize;
use seedlog_base::logging::writer::report_error;
use seedlog_client::archives::{EARLIEST_LOCAL, TopicArchive};
use seedlog_client::routing::Client;
use seedlog_client::topics::{configs_in, offsets};
use seedlog_core::api::{DescribedConfig, TopicMetadata};
use serde_json::{Value, json};

use super::sizes::partition_sizes;
use crate::error::CommandError;
use crate::output::{Output, or_dash, print_line, print_table};

/// The archive of a topic, and the start and the size of each partition on the disks.
pub struct Tiers {
    archive: TopicArchive,
    starts: BTreeMap<i32, i64>,
    sizes: BTreeMap<i32, u64>,
}

impl Tiers {
    /// `None` for a topic that is not tiered, and for the brokers of other products. Removes the partitions that serve
    /// nobody yet from `topic`.
    pub fn of(
        client: &mut Client,
        topic: &mut TopicMetadata,
        configs: &[DescribedConfig],
    ) -> Result<Option<Tiers>, CommandError> {
        let is_on = |it: &DescribedConfig| {
            it.value
                .as_ref()
                .is_some_and(|it| it.eq_ignore_ascii_case("true"))
        };
        if !configs
            .iter()
            .any(|it| it.name == "remote.storage.enable" && is_on(it))
        {
            return Ok(None);
        }
        let name = &topic.name().to_owned();
        let Some(archive) = TopicArchive::of(&configs_in(
            client.call(&TopicArchive::request(name))?,
            name,
        )?) else {
            return Ok(None);
        };
        topic
            .partitions
            .retain(|it| !archive.adopting.contains(&it.index));
        let sizes = partition_sizes(client, std::slice::from_ref(topic)).into_iter();
        Ok(Some(Tiers {
            archive,
            sizes: sizes
                .filter(|(it, _)| it.0 == *name)
                .map(|(it, size)| (it.1, size))
                .collect(),
            starts: offsets(client, topic, EARLIEST_LOCAL)?,
        }))
    }

    pub fn json(&self) -> Value {
        let each = self.archive.partitions.iter().map(|(index, (end, bytes))| {
            json!({"partition": index, "archived_end": end, "archived_bytes": bytes, "local_start": self.starts.get(index), "local_bytes": self.sizes.get(index)})
        });
        json!({"name": self.archive.name, "partitions": Value::from_iter(each), "adopting": self.archive.adopting})
    }

    pub fn print(&self, output: Output) -> Result<(), CommandError> {
        let (name, mut each) = (&self.archive.name, self.archive.partitions.iter());
        for index in &self.archive.adopting {
            report_error(&format!(
                "warning: partition {index} serves nobody until its leader has read the remote store; its log says why"
            ));
        }
        if output != Output::Terminal {
            print_line(&format!("  archive {name}"))?;
            return each.try_for_each(|(index, (end, bytes))| {
                let (start, size) = (or_dash(self.starts.get(index)), or_dash(self.sizes.get(index)));
                print_line(&format!("  archived {index}  end={end} bytes={bytes} local_start={start} local_bytes={size}"))
            });
        }
        print_line(&format!("\narchive {name}"))?;
        let rows = each.map(|(index, (end, bytes))| {
            [
                index.to_string(),
                end.to_string(),
                ByteSize(*bytes).to_string(),
                or_dash(self.starts.get(index)),
                or_dash(self.sizes.get(index).copied().map(ByteSize)),
            ]
        });
        print_table(
            [
                "PARTITION",
                "ARCHIVED TO",
                "ARCHIVED",
                "LOCAL FROM",
                "LOCAL",
            ],
            rows,
        )
    }
}
