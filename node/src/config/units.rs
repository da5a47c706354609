//! Sizes and times with units in `--config`. Brokers take Kafka's plain numbers, and a config's name says of what.

use bytesize::ByteSize;

/// The halves of `name=value`, the value without units.
pub fn name_and_value(config: &str) -> Result<(&str, String), String> {
    let (name, value) = config
        .split_once('=')
        .ok_or_else(|| format!("--config {config}: expected name=value"))?;
    Ok((name, plain(name, value)))
}

/// The value in bytes or milliseconds, if it has a unit that fits the name. Else it stays as it is, for whoever knows that
/// config to take or refuse.
fn plain(name: &str, value: &str) -> String {
    let number = if !value.ends_with(|it: char| it.is_ascii_alphabetic()) {
        None
    } else if name.ends_with(".ms") {
        // It would take 30M for months, where minutes are likelier.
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
