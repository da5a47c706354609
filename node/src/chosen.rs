//! What an operator has set with `--config`, under Kafka's names.

use std::ops::RangeInclusive;

use seedlog_core::config::{number, Config, Settings};
use seedlog_core::limits::Limits;
use seedlog_core::metadata::ADDED_MAX;

use crate::units::name_and_value;

const AUTO_CREATE: &str = "auto.create.topics.enable";
const PARTITIONS: &str = "num.partitions";
const FETCH_MAX: &str = "fetch.max.bytes";
const JOURNAL_MEMORY: &str = "journal.memory.bytes";
const JOURNAL_BYPASS: &str = "journal.bypass.bytes";

/// Bytes of an answer to a Fetch unless the operator says otherwise. Kafka allows 55 MiB, but librdkafka takes one
/// buffer for an answer, and pauses for a second once it holds 100,000 records: it reads smaller answers faster (BENCHMARKS.md).
const FETCH_MAX_DEFAULT: usize = 8 << 20;
/// Or so many for each shard, up to twice that: one whose share is less than a batch reads that in vain.
const FETCH_MAX_PER_SHARD: usize = 2 << 20;
/// From Kafka's least value (`ServerConfigs.java`) to its default, which core's pools are sized for.
const FETCH_MAX_RANGE: RangeInclusive<u64> = 1024..=Limits::DEFAULT.fetch_max_bytes as u64;

/// All of it, checked.
#[derive(Clone, Debug)]
pub struct Chosen {
    auto_create_topics: bool,
    default_partitions: u32,
    fetch_max_bytes: Option<usize>,
    tail_bytes: u64,
    through_bytes: u64,
    settings: Settings,
}

/// Words about the name that is most like this one, if it is no setting's.
fn nearest(name: &str) -> String {
    let found = Chosen::list()
        .into_iter()
        .map(|it| it.0)
        .min_by_key(|it| strsim::levenshtein(it, name));
    found
        .filter(|it| *it != name)
        .map_or(String::new(), |it| format!("; the nearest is {it}"))
}

impl Chosen {
    /// From texts of the form `name=value`. The error says which is wrong and why.
    pub fn parse(texts: &[String]) -> Result<Chosen, String> {
        let mut chosen = Chosen {
            auto_create_topics: true,
            default_partitions: 1,
            fetch_max_bytes: None,
            tail_bytes: Limits::DEFAULT.tail_bytes,
            through_bytes: Limits::DEFAULT.through_bytes,
            settings: Settings::DEFAULT,
        };
        for text in texts {
            let (name, value) = name_and_value(text)?;
            match (name, &value[..]) {
                (AUTO_CREATE, value) => {
                    chosen.auto_create_topics = value.parse().or(Err(format!(
                        "{AUTO_CREATE} is true or false, not '{value}'"
                    )))?
                }
                (PARTITIONS, value) => {
                    chosen.default_partitions = number(PARTITIONS, value, 1..=ADDED_MAX)? as u32
                }
                (FETCH_MAX, value) => {
                    chosen.fetch_max_bytes =
                        Some(number(FETCH_MAX, value, FETCH_MAX_RANGE)? as usize)
                }
                (JOURNAL_MEMORY, value) => {
                    chosen.tail_bytes = number(JOURNAL_MEMORY, value, 1 << 20..=1 << 40)?
                }
                (JOURNAL_BYPASS, value) => {
                    chosen.through_bytes = number(JOURNAL_BYPASS, value, 0..=1 << 30)?
                }
                (name, value) => {
                    let known = chosen.settings.with(name, value);
                    chosen.settings = known.map_err(|why| {
                        format!("{why}{}; `seedlog dev --help` lists all", nearest(name))
                    })?
                }
            }
        }
        chosen
            .settings
            .fault()
            .map_or(Ok(chosen), |why| Err(why.into()))
    }

    /// A shard's config with these.
    pub fn applied_to(&self, config: Config) -> Config {
        let Chosen {
            auto_create_topics,
            default_partitions,
            fetch_max_bytes,
            tail_bytes,
            through_bytes,
            settings,
        } = *self;
        let by_shards = (FETCH_MAX_PER_SHARD * usize::from(config.shards))
            .clamp(FETCH_MAX_DEFAULT, 2 * FETCH_MAX_DEFAULT);
        let limits = Limits {
            fetch_max_bytes: fetch_max_bytes.unwrap_or(by_shards),
            tail_bytes,
            through_bytes,
            ..Limits::DEFAULT
        };
        Config {
            auto_create_topics,
            default_partitions,
            settings,
            limits: limits.for_shards(config.shards),
            ..config
        }
    }

    /// Every name, its default and its meaning.
    pub fn list() -> Vec<(&'static str, String, &'static str)> {
        let own = [
            (
                AUTO_CREATE,
                "true".into(),
                "Topics are made when they are first named.",
            ),
            (
                PARTITIONS,
                "1".into(),
                "Partitions of a topic that names no number.",
            ),
            (
                FETCH_MAX,
                FETCH_MAX_DEFAULT.to_string(),
                "The largest answer to a Fetch, its first batch excepted. Unless it is set, up to twice that with more than 4 shards.",
            ),
            (
                JOURNAL_MEMORY,
                Limits::DEFAULT.tail_bytes.to_string(),
                "Memory for the newest batches, which are in the journal and not yet in segments.",
            ),
            (
                JOURNAL_BYPASS,
                Limits::DEFAULT.through_bytes.to_string(),
                "Once so much of one partition waits for the disk it is synced in its segment, and not written to the journal too. 0 for never.",
            ),
        ];
        let settings = Settings::DEFAULT
            .list()
            .into_iter()
            .map(|it| (it.name, it.default.to_string(), it.documentation));
        own.into_iter().chain(settings).collect()
    }

    /// The same for `--help`.
    pub fn help() -> String {
        let lines = Self::list()
            .into_iter()
            .map(|(name, default, meaning)| format!("  {name}={default}\n      {meaning}\n"));
        format!(
            "Settings for --config, with their defaults:\n{}",
            String::from_iter(lines)
        )
    }
}
