//! Reads the file given to `--config`, and detects whether it is Seedlog's TOML or Kafka's properties.

use std::fs::File;
use std::io::Read;

use clap::Command;
use seedlog_base::config::encoding::{decode, line_after};

use super::error::ArgumentError;
use super::kafka_variables::KafkaVariables;
use super::source::{Entry, Key, Source};
use super::{kafka_file, toml_file};

const BYTES_MAX: usize = 1 << 20;

/// Reads a small text file. Drops its byte order mark, and converts UTF-16 to UTF-8.
pub fn read_bytes(path: &str) -> Result<Vec<u8>, ArgumentError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(|source| ArgumentError::Read {
            path: path.into(),
            source,
        })?;
    if bytes.len() > BYTES_MAX {
        return Err(ArgumentError::TooLarge { path: path.into() });
    }
    let bytes = decode(&bytes).map_err(|source| ArgumentError::Decode {
        path: path.into(),
        source,
    })?;
    Ok(bytes.to_vec())
}

/// Java writes properties in Latin-1.
pub fn utf8_or_latin1(bytes: &[u8]) -> String {
    std::str::from_utf8(bytes).map_or_else(
        |_| bytes.iter().map(|it| char::from(*it)).collect(),
        String::from,
    )
}

/// Reads a file whose keys may be the flags of these commands. Kafka's variables override its keys.
pub(super) fn read(
    path: &str,
    commands: [&Command; 2],
    variables: &KafkaVariables,
) -> Result<Source, ArgumentError> {
    let bytes = read_bytes(path)?;
    let text = utf8_or_latin1(&bytes);
    let is_kafka_config = kafka_file::is_kafka_config(&text);
    if path.ends_with(".properties") || (is_kafka_config && !path.ends_with(".toml")) {
        return kafka_file::read(path, &text, variables);
    }
    if let Err(error) = std::str::from_utf8(&bytes) {
        let line = line_after(&bytes[..error.valid_up_to()]);
        return Err(ArgumentError::NotUtf8 {
            path: path.into(),
            line,
        });
    }
    let mut of_file = toml_file::read(path, &text, commands)
        .map_err(|error| {
            if is_kafka_config {
                ArgumentError::LooksLikeKafka(Box::new(error))
            } else {
                error
            }
        })?
        .entries;
    variables.check(&Vec::from_iter(of_file.iter().filter_map(setting)))?;
    of_file.retain(|it| !setting(it).is_some_and(|it| variables.overrides(it.0)));
    let mut source = kafka_file::read("", "", variables)?;
    source.entries.splice(0..0, of_file);
    Ok(source)
}

fn setting(entry: &Entry) -> Option<(&str, &str)> {
    match &entry.key {
        Key::Setting(name) => Some((name, &entry.value)),
        Key::Flag(_) => None,
    }
}
