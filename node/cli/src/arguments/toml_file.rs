//! Reads Seedlog's own config file, and prints its template. Flags are top-level TOML keys, and settings with Kafka's
//! names go under `[settings]`.

use clap::Command;
use seedlog_base::config::settings::BrokerSettings;
use seedlog_base::config::suggest::closest;
use toml::{Table, Value};

use super::error::ArgumentError;
use super::source::{Key, Source, flags, settings};

const SETTINGS: &str = "settings";

/// Hides the queries of HTTPS addresses, because a syntax error quotes its line. Every byte keeps its position.
fn mask_queries(text: &str) -> String {
    let masked = text.split('\n').map(|line| match line.split_once('?') {
        Some((url, query)) if url.contains("https://") => {
            format!("{url}?{}", "*".repeat(query.len()))
        }
        _ => line.into(),
    });
    Vec::from_iter(masked).join("\n")
}

/// Reads the file at `path`, which has this text. Its keys are the flags of these commands.
pub fn read(path: &str, text: &str, commands: [&Command; 2]) -> Result<Source, ArgumentError> {
    let table: Table = text.parse().map_err(|mut source: toml::de::Error| {
        source.set_input(Some(&mask_queries(text)));
        ArgumentError::Toml {
            path: path.into(),
            source: Box::new(source),
        }
    })?;
    let longs = Vec::from_iter(commands.into_iter().flat_map(flags).map(|it| it.0));
    let (mut source, mut pairs, settings) = (Source::default(), Vec::new(), settings());
    flatten("", &table, &mut pairs);
    for (key, value) in pairs {
        let inside = key.strip_prefix(&format!("{SETTINGS}."));
        let name = inside.unwrap_or(&key);
        let flag = closest(name, longs.iter().copied());
        let setting = closest(name, settings.iter().copied());
        let why = match (inside, flag, setting) {
            (None, Some(flag), _) if flag == name => {
                source.push(Key::Flag(key), value, path);
                continue;
            }
            (Some(_), Some(flag), None) => {
                format!("'{flag}' is not a setting; move it above [{SETTINGS}]")
            }
            // The parser of settings reports an unknown name.
            (Some(_), ..) => {
                source.push(Key::Setting(name.into()), value, path);
                continue;
            }
            (None, _, Some(setting)) => {
                format!("'{setting}' is a setting; move it under [{SETTINGS}]")
            }
            (None, flag, None) => unknown(name, flag),
        };
        return Err(ArgumentError::invalid(path, why));
    }
    Ok(source)
}

fn unknown(key: &str, close: Option<&str>) -> String {
    let all = "`seedlog config default` lists all keys";
    let section = key.split_once('.').map(|it| it.0);
    match (
        close,
        section.filter(|it| closest(it, [SETTINGS]).is_some()),
    ) {
        (Some(close), _) => format!("unknown key '{key}' (did you mean '{close}'?); {all}"),
        (None, Some(section)) => {
            format!("unknown section [{section}]; the only section is [{SETTINGS}]")
        }
        (None, None) => format!("unknown key '{key}'; {all}"),
    }
}

/// TOML takes the dots in Kafka's names for tables, unless the name is in quotes.
fn flatten(prefix: &str, table: &Table, pairs: &mut Vec<(String, String)>) {
    for (key, value) in table {
        match value {
            Value::Table(inner) => flatten(&format!("{prefix}{key}."), inner, pairs),
            value => pairs.push((format!("{prefix}{key}"), text_of(value))),
        }
    }
}

fn text_of(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(values) => Vec::from_iter(values.iter().map(text_of)).join(","),
        other => other.to_string(),
    }
}

/// A file with every key as a comment: its meaning, and its default or the form of its value.
pub fn documented(start: &Command) -> String {
    let entry = |meaning: &str, key: &str, value: &str| {
        if value.parse::<i64>().is_ok() || value.parse::<bool>().is_ok() {
            format!("\n# {meaning}\n#{key} = {value}\n")
        } else {
            format!("\n# {meaning}\n#{key} = {value:?}\n")
        }
    };
    let mut text =
        "# For --config FILE of `seedlog format`, `start` and `dev`. A flag or a SEEDLOG_* \
         variable overrides its key.\n"
            .to_string();
    for (key, it) in flags(start) {
        let default = it
            .get_default_values()
            .first()
            .map(|it| it.to_string_lossy().into_owned());
        let value = default
            .or(it.get_value_names().map(|it| it.join(" ")))
            .unwrap_or_default();
        let need = if it.is_required_set() {
            " Required."
        } else {
            ""
        };
        text += &entry(
            &format!("{}.{need}", it.get_help().cloned().unwrap_or_default()),
            key,
            &value,
        );
    }
    let settings = BrokerSettings::list()
        .into_iter()
        .map(|(name, default, meaning)| entry(meaning, &format!("{name:?}"), &default));
    format!(
        "{text}\n# Only Kafka's settings follow. The keys above must stay above this section.\n[{SETTINGS}]\n{}",
        String::from_iter(settings).trim_end()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_syntax_error_does_not_quote_the_query_of_an_address() {
        let (text, command) = (
            "rack = 'a'\noauth-jwks-url = https://i/k?key=hunter2\n",
            Command::new("start"),
        );
        let message = read("f", text, [&command; 2])
            .expect_err("unquoted")
            .to_string();
        assert!(
            message.contains("line 2")
                && message.contains("https://i/k?")
                && !message.contains("hunter2"),
            "{message}"
        );
    }
}
