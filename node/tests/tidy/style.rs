//! Checks the rules that concern one file at a time: sizes, banned names, and ways to evade a check.

use std::fs;

use crate::repository::{assert_none, root, sources};

const FILE_LINES_MAX: usize = 800;
/// A checker can be trusted only as far as it can be read.
const SIM_FILE_LINES_MAX: usize = 600;
const FUNCTION_LINES_MAX: usize = 70;

/// Finds files and functions that are too long. A function ends at a brace that is indented like its `fn`.
fn too_long(path: &str, text: &str) -> Vec<String> {
    let lines: Vec<&str> = text.lines().collect();
    let mut faults = Vec::new();
    let most = if path.starts_with("sim/src/") {
        SIM_FILE_LINES_MAX
    } else {
        FILE_LINES_MAX
    };
    if lines.len() > most {
        faults.push(format!("{path}: {} lines", lines.len()));
    }
    for (start, line) in lines.iter().enumerate() {
        let code = line.trim_start();
        let indent = line.len() - code.len();
        let is_modifier = |word: &str| {
            word.starts_with("pub") || word.ends_with(')') || ["async", "const"].contains(&word)
        };
        if code.split(' ').find(|word| !is_modifier(word)) != Some("fn")
            || code.ends_with([';', '}'])
        {
            continue;
        }
        let close = format!("{}}}", " ".repeat(indent));
        let length = lines[start..]
            .iter()
            .position(|line| *line == close)
            .unwrap_or(0);
        if length > FUNCTION_LINES_MAX {
            faults.push(format!(
                "{path}:{}: a function of {length} lines",
                start + 1
            ));
        }
    }
    faults
}

/// Finds wildcard arms in matches on inputs or messages, which would silently drop a new variant.
fn open_matches(path: &str, text: &str) -> Vec<String> {
    let (mut closed_at, mut faults) = (Vec::new(), Vec::new());
    for (line, number) in text.lines().zip(1..).filter(|(line, _)| !line.is_empty()) {
        let code = line.trim_start();
        let indent = line.len() - code.len();
        closed_at.retain(|at| *at <= indent);
        if ["Input::", "ShardMessage::", "PeerMessage::", "Released::"]
            .iter()
            .any(|of| code.starts_with(of))
        {
            closed_at.push(indent);
        } else if code.starts_with("_ =>")
            && closed_at.contains(&indent)
            && path.starts_with("core/src/")
        {
            faults.push(format!("{path}:{number}: a wildcard match"));
        }
    }
    faults
}

/// Finds I/O, clocks, threads, hash maps and floats in core and net.
fn banned(path: &str, text: &str) -> Vec<String> {
    let inside = ["core/src/", "net/src/"]
        .iter()
        .any(|it| path.starts_with(it));
    let names = [
        "tokio",
        "madsim",
        "std::fs",
        "std::net",
        "std::thread",
        "Instant::now",
        "SystemTime::now",
        "HashMap",
        "HashSet",
        "f32",
        "f64",
    ];
    let code = text
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    let hit = |line: &str| {
        names
            .iter()
            .find(|name| line.contains(**name))
            .map(|name| name.to_string())
    };
    if inside {
        code.filter_map(hit)
            .map(|name| format!("{path}: names {name}"))
            .collect()
    } else {
        Vec::new()
    }
}

/// Finds an `allow` without a reason, an ignored test, and a module whose name says nothing.
fn evasions(path: &str, text: &str) -> Vec<String> {
    let mut faults = Vec::new();
    let allow = concat!("#[", "allow(");
    for (at, _) in text.match_indices(allow) {
        let end = text[at..].find(")]").map_or(text.len(), |end| at + end);
        if !text[at..end].contains("reason") {
            faults.push(format!("{path}: an allow without a reason"));
        }
    }
    if text.contains(concat!("#[", "ignore")) {
        faults.push(format!("{path}: an ignored test"));
    }
    let vague = ["utils", "common", "helpers"];
    if vague
        .iter()
        .any(|name| path.contains(&format!("/{name}.rs")) || path.contains(&format!("/{name}/")))
    {
        faults.push(format!("{path}: a name that says nothing"));
    }
    faults
}

/// Entries of a crate's `tests/` that its one test binary leaves out. Cargo does not discover them.
fn unlisted_tests(package: &str) -> Vec<String> {
    let folder = root().join(package).join("tests");
    let main = fs::read_to_string(folder.join("main.rs")).expect("the test binary");
    let entries = fs::read_dir(&folder).expect("folder");
    let modules = entries
        .map(|entry| entry.expect("entry").path())
        .filter(|path| {
            path.extension().is_some_and(|ending| ending == "rs") || path.join("mod.rs").exists()
        });
    let names = modules.filter_map(|path| Some(path.file_stem()?.to_str()?.to_string()));
    let unlisted = names.filter(|name| name != "main" && !main.contains(&format!("mod {name};")));
    Vec::from_iter(unlisted.map(|name| format!("{package}/tests/main.rs lacks `mod {name};`")))
}

#[test]
fn every_source_keeps_the_rules() {
    let checks = [too_long, open_matches, banned, evasions];
    let files = ["core/", "net/", "node/", "sim/"].map(sources).concat();
    assert_none(
        files
            .iter()
            .flat_map(|(path, text)| checks.map(|check| check(path, text)).concat()),
    );
}

#[test]
fn every_test_file_is_compiled() {
    assert_none(["core", "net", "sim"].into_iter().flat_map(unlisted_tests));
}

#[test]
fn each_rule_sees_a_fault() {
    for start in ["fn", "pub(in crate::a) fn", "pub async fn"] {
        let long = |lines| format!("{start} f() {{\n{}}}\n", "    g();\n".repeat(lines));
        assert_eq!([69, 71].map(|it| too_long("x.rs", &long(it)).len()), [0, 1]);
    }
    assert_eq!(too_long("sim/src/x.rs", &"\n".repeat(601)).len(), 1);
    assert_eq!(too_long("x.rs", &"\n".repeat(801)).len(), 1);
    let open =
        |arm| open_matches("core/src/x.rs", &format!(" Input::A => {{\n{arm} => {{}}")).len();
    assert_eq!(["  _", " _"].map(open), [0, 1]);
    assert_eq!(banned("core/src/x.rs", "use std::fs;\n").len(), 1);
    assert_eq!(banned("node/src/x.rs", "use std::fs;\n").len(), 0);
    assert_eq!(
        evasions("x.rs", concat!("#[", "allow(dead_code)]")).len(),
        1
    );
    assert_eq!(evasions("x.rs", concat!("#[", "ignore]")).len(), 1);
    assert_eq!(evasions("a/utils.rs", "").len(), 1);
}
