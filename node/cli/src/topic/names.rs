//! The topics that a command names: each by its name, or several by a pattern.

use std::collections::BTreeSet;

use seedlog_base::logging::writer::report_error;
use seedlog_client::routing::Client;
use seedlog_client::topics::metadata;

use crate::error::CommandError;

/// No topic's name has these characters, so no flag needs to mark a pattern.
pub fn is_pattern(word: &str) -> bool {
    word.contains(['*', '?'])
}

/// Whether `name` fits the pattern, in which `*` stands for any text and `?` for one character.
pub fn fits(pattern: &str, name: &str) -> bool {
    let name = name.as_bytes();
    // The lengths of the name's prefixes that fit the pattern so far.
    let mut lengths = BTreeSet::from([0]);
    for wanted in pattern.bytes() {
        lengths = match (wanted, lengths.first()) {
            (b'*', Some(&shortest)) => (shortest..=name.len()).collect(),
            _ => {
                let goes_on = |at: &usize| {
                    name.get(*at)
                        .is_some_and(|it| wanted == b'?' || wanted == *it)
                };
                lengths
                    .into_iter()
                    .filter(goes_on)
                    .map(|it| it + 1)
                    .collect()
            }
        };
    }
    lengths.contains(&name.len())
}

/// Replaces each pattern with the topics that fit it, other than internal ones. Each name appears once.
pub fn expand(client: &mut Client, words: &[String]) -> Result<Vec<String>, CommandError> {
    let mut all = BTreeSet::new();
    if words.iter().any(|it| is_pattern(it)) {
        let topics = metadata(client, None)?
            .into_iter()
            .filter(|it| !it.is_internal);
        all.extend(topics.map(|it| it.name().to_string()));
    }
    let mut names = Vec::new();
    for word in words {
        let before = names.len();
        if is_pattern(word) {
            names.extend(all.iter().filter(|it| fits(word, it)).cloned());
        } else {
            names.push(word.clone());
        }
        if names.len() == before {
            return Err(CommandError::failed(format!(
                "no topic fits {word}; list the topics with `seedlog topic ls`"
            )));
        }
    }
    let mut seen = BTreeSet::new();
    names.retain(|it| seen.insert(it.clone()));
    Ok(names)
}

/// Runs a command for each topic. A refusal for one of several topics does not stop the others.
pub fn for_each(
    names: &[String],
    mut run: impl FnMut(&str) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let mut failed = 0;
    for name in names {
        match run(name) {
            Err(error) if names.len() > 1 && error.exit_code() == 1 => {
                report_error(&error.to_string());
                failed += 1;
            }
            other => other?,
        }
    }
    match failed {
        0 => Ok(()),
        _ => Err(CommandError::failed(format!(
            "{failed} of {} topics failed",
            names.len()
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::fits;

    #[test]
    fn a_pattern_covers_the_whole_name() {
        for pattern in ["*", "app.*", "*.eu-?", "a*p*1", "app.log.eu-1", "**1"] {
            assert!(fits(pattern, "app.log.eu-1"), "{pattern}");
        }
        for pattern in ["", "app", "app?", "*.eu", "?app*", "app.log.eu-1?", "APP*"] {
            assert!(!fits(pattern, "app.log.eu-1"), "{pattern}");
        }
    }
}
