//! Converts config values with units, such as `7d` or `100MiB`, to Kafka's plain numbers. The config's name determines
//! the unit.

use bytesize::ByteSize;

/// A value of `--config` has no `=`.
#[derive(Debug, thiserror::Error)]
#[error("--config {0}: expected name=value")]
pub struct NotNameValue(String);

/// Splits `name=value`, and converts a value with a unit to a plain number.
pub fn name_and_value(config: &str) -> Result<(&str, String), NotNameValue> {
    let (name, value) = config
        .split_once('=')
        .ok_or_else(|| NotNameValue(config.into()))?;
    Ok((name, plain(name, value)))
}

/// Converts the value to bytes or milliseconds, if its unit fits the name. Any other value is returned unchanged, for
/// the config's own parser to judge.
pub fn plain(name: &str, value: &str) -> String {
    let number = if !value.ends_with(|it: char| it.is_ascii_alphabetic()) {
        None
    } else if name.ends_with(".ms") {
        // humantime reads 30M as months, although minutes are more likely meant.
        let time = humantime::parse_duration(value)
            .ok()
            .filter(|_| !value.contains('M'));
        time.filter(|it| it.subsec_nanos().is_multiple_of(1_000_000))
            .map(|it| it.as_millis())
    } else if name.split('.').any(|word| word == "bytes") {
        value.parse().ok().map(|ByteSize(bytes)| bytes.into())
    } else {
        None
    };
    number.map_or(value.into(), |it| it.to_string())
}

#[cfg(test)]
mod tests {
    use super::plain;

    #[test]
    fn only_a_unit_that_fits_the_name_is_converted() {
        for (name, value, wanted) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "1h 30m", "5400000"),
            ("segment.bytes", "10MiB", "10485760"),
            ("log.scrubber.bytes.per.second", "1.5GB", "1500000000"),
            ("retention.ms", "-1", "-1"),
            ("retention.ms", "30M", "30M"),
            ("retention.ms", "500us", "500us"),
            ("retention.ms", "10MiB", "10MiB"),
            ("retention.bytes", "7d", "7d"),
            ("retention.bytes", "1.5", "1.5"),
            ("retention.bytes", "-1GB", "-1GB"),
            ("retention.bytes", "GB", "GB"),
            ("flush.messages", "1k", "1k"),
        ] {
            assert_eq!(plain(name, value), wanted, "{name}={value}");
        }
    }
}
