//! Reads and writes times such as `2s`, `1.5s` and `300ms`.

use crate::cluster::scenario::line::{Line, TextError};

const UNITS: [(&str, u64); 3] = [("ms", 1), ("s", 1_000), ("m", 60_000)];

fn millis_of(word: &str) -> Option<u64> {
    let strip = |(unit, factor): &(&str, u64)| Some((word.strip_suffix(unit)?, *factor));
    let (number, factor) = UNITS.iter().find_map(strip)?;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = format!("{whole}{fraction}");
    if !digits.bytes().all(|it| it.is_ascii_digit()) {
        return None;
    }
    let scaled = digits.parse::<u64>().ok()?.checked_mul(factor)?;
    let divisor = 10u64.checked_pow(fraction.len() as u32)?;
    (scaled % divisor == 0).then_some(scaled / divisor)
}

/// Parses a word of `line` as a time in milliseconds.
pub fn parse(line: &Line, word: &str, most_ms: u64) -> Result<u64, TextError> {
    match millis_of(word) {
        Some(ms) if ms <= most_ms => Ok(ms),
        Some(_) => Err(line.error(format!("this time is at most {}", text(most_ms)))),
        None => Err(line.error(format!(
            "'{word}' is no time: write whole milliseconds with a unit, such as 300ms, 1.5s or 2m"
        ))),
    }
}

/// Takes the next word of `line` as a time in milliseconds.
pub fn read(line: &mut Line, most_ms: u64) -> Result<u64, TextError> {
    let word = line.word("a time")?;
    parse(line, word, most_ms)
}

pub fn text(ms: u64) -> String {
    match ms % 1_000 {
        0 => format!("{}s", ms / 1_000),
        _ => format!("{ms}ms"),
    }
}
