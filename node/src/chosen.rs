//! What an operator has set with `--config`, under Kafka's names.

use seedlog_core::config::{Config, Settings};
use seedlog_core::metadata::ADDED_MAX;

const AUTO_CREATE: &str = "auto.create.topics.enable";
const PARTITIONS: &str = "num.partitions";

/// All of it, checked.
#[derive(Clone, Debug)]
pub struct Chosen {
    auto_create_topics: bool,
    default_partitions: u32,
    settings: Settings,
}

impl Chosen {
    /// From texts of the form `name=value`. The error says which is wrong and why.
    pub fn parse(texts: &[String]) -> Result<Chosen, String> {
        let mut chosen = Chosen {
            auto_create_topics: true,
            default_partitions: 1,
            settings: Settings::DEFAULT,
        };
        for text in texts {
            match text
                .split_once('=')
                .ok_or_else(|| format!("--config {text}: it must be name=value"))?
            {
                (AUTO_CREATE, value) => {
                    chosen.auto_create_topics = value.parse().or(Err(format!(
                        "{AUTO_CREATE} is true or false, not '{value}'"
                    )))?
                }
                (PARTITIONS, value) => {
                    let count = value
                        .parse()
                        .ok()
                        .filter(|it| (1..=ADDED_MAX as u32).contains(it));
                    chosen.default_partitions = count.ok_or(format!(
                        "{PARTITIONS} is a number from 1 to {ADDED_MAX}, not '{value}'"
                    ))?
                }
                (name, value) => {
                    let known = chosen.settings.with(name, value);
                    chosen.settings =
                        known.map_err(|why| format!("{why}; `seedlog dev --help` lists all"))?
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
            settings,
        } = *self;
        Config {
            auto_create_topics,
            default_partitions,
            settings,
            ..config
        }
    }

    /// Every name with its default and its meaning, for people.
    pub fn help() -> String {
        let settings = Settings::DEFAULT
            .list()
            .into_iter()
            .map(|it| format!("  {}={}\n      {}\n", it.name, it.default, it.documentation));
        format!(
            "Settings for --config, with their defaults:\n  {AUTO_CREATE}=true\n      Topics are made when they are first named.\n  \
             {PARTITIONS}=1\n      Partitions of a topic that names no number.\n{}",
            String::from_iter(settings)
        )
    }
}
