//! Reads, formats and checks scenario files.

use std::path::Path;

use crate::cluster;
use crate::legacy::plan::Plan;
use crate::legacy::trace::file::is_trace;

/// Returns a single broker's plan. `what` is a seed or the path of a file.
pub fn plan_of(what: &str) -> Result<Plan, String> {
    match what.parse() {
        Ok(seed) => Ok(Plan::of(seed)),
        Err(_) => read(Path::new(what)).map(|(plan, _)| plan),
    }
}

/// Reads a cluster's scenario file. Returns `None` for a trace file, and for a single broker's `sim 2` file.
pub fn cluster_plan(file: &Path) -> Result<Option<cluster::Plan>, String> {
    if std::fs::read(file).is_ok_and(|bytes| is_trace(&bytes)) {
        return Ok(None);
    }
    let text = read_text(file)?;
    let code = text.lines().filter_map(|it| it.split('#').next());
    let mut words = code.flat_map(str::split_whitespace);
    match (words.next(), words.next()) {
        (None, _) => Err(format!(
            "{}: it is empty; a scenario begins with `sim 3`",
            file.display()
        )),
        (Some("sim"), Some("2")) => Ok(None),
        _ => text
            .parse()
            .map(Some)
            .map_err(|why| format!("{}: {why}", file.display())),
    }
}

/// Reads a text file as an editor may have saved it: UTF-8 or UTF-16, with or without a byte order mark or CR LF.
pub fn read_text(file: &Path) -> Result<String, String> {
    let bytes = std::fs::read(file).map_err(|error| error.to_string());
    let text = bytes.and_then(|bytes| decode(&bytes));
    text.map_err(|why| format!("{}: {why}", file.display()))
}

fn decode(bytes: &[u8]) -> Result<String, String> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        _ => String::from_utf8(bytes.to_vec()).map_err(|error| {
            let good = &bytes[..error.utf8_error().valid_up_to()];
            let line = 1 + good.iter().filter(|byte| **byte == b'\n').count();
            format!("line {line} is not UTF-8; save the file as UTF-8")
        })?,
    };
    if text.contains('\0') {
        return Err(
            "it has zero bytes, as UTF-16 without a byte order mark does; save it as UTF-8".into(),
        );
    }
    Ok(text
        .trim_start_matches('\u{feff}')
        .replace("\r\n", "\n")
        .replace('\r', "\n"))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, odd) = bytes.as_chunks();
    let units = Vec::from_iter(pairs.iter().copied().map(unit));
    let text = String::from_utf16(&units).ok().filter(|_| odd.is_empty());
    text.ok_or("it begins as UTF-16, but is cut short or damaged".into())
}

fn read(file: &Path) -> Result<(Plan, String), String> {
    let text = read_text(file)?;
    let plan = Plan::from_text(&text).map_err(|error| format!("{}: {error}", file.display()))?;
    Ok((plan, text))
}

/// Rewrites a file in canonical form. Returns whether the file changed.
pub fn format(file: &Path) -> Result<bool, String> {
    let text = read_text(file)?;
    let canonical = match cluster_plan(file)? {
        Some(_) => cluster::format_scenario(&text),
        None => Plan::format(&text).map_err(|error| error.to_string()),
    };
    let canonical = canonical.map_err(|error| format!("{}: {error}", file.display()))?;
    if std::fs::read(file).is_ok_and(|stored| stored == canonical.as_bytes()) {
        return Ok(false);
    }
    std::fs::write(file, canonical).map_err(|error| format!("{}: {error}", file.display()))?;
    Ok(true)
}

/// Checks that a file is a valid plan with at least one expectation. A `sim 2` file must also be in canonical form.
pub fn check(file: &Path) -> Result<(), String> {
    let place = file.display();
    if let Some(plan) = cluster_plan(file)? {
        return plan
            .has_expectations()
            .then_some(())
            .ok_or(format!("{place}: it expects nothing"));
    }
    let (plan, text) = read(file)?;
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    if !Plan::format(&text).is_ok_and(|canonical| canonical.lines().eq(lines)) {
        return Err(format!(
            "{place}: not in canonical form: seedlog-sim fmt {place}"
        ));
    }
    if plan.expect.is_empty() {
        Err(format!("{place}: it expects nothing"))
    } else {
        Ok(())
    }
}
