//! Checks the list of planted bugs: every bug has a site, and a check that exists and finds it.

use crate::repository::{File, assert_none, files, samples, words};

/// Its site is the simulator's clock, which selects it by number.
const IN_THE_SIMULATOR: &str = "TimersFollowWallClock";

/// Checks one line of the list, of the form `Name = number, [finders], "description";`.
fn faults_of(line: &str, all: &[File]) -> Vec<String> {
    let Some(((name, rest), number)) = line.trim().split_once(" = ").zip(words(line).nth(1)) else {
        return Vec::new();
    };
    let finders = rest.split(['[', ']']).nth(1).unwrap_or_default();
    let mut faults = Vec::new();
    let calls = [("core/src/", "planted!("), ("net/src/", ".plants(")];
    let mut sites = calls.into_iter().flat_map(|(folder, call)| {
        let files = all.iter().filter(move |(path, _)| path.starts_with(folder));
        files.flat_map(move |(_, text)| text.split(call).skip(1))
    });
    if name != IN_THE_SIMULATOR && !sites.any(|it| words(it).take(6).any(|word| word == name)) {
        faults.push(format!("{name} has no site"));
    }
    if finders.is_empty() {
        faults.push(format!("nothing finds {name}"));
    }
    for check in finders.split('"').skip(1).step_by(2) {
        let test = format!("fn {check}(");
        let mut files = all
            .iter()
            .filter(|(path, text)| path == check || text.contains(&test));
        if !files.any(|(_, text)| words(text).any(|word| word == name || word == number)) {
            faults.push(format!("{check} does not exist, or does not plant {name}"));
        }
    }
    faults
}

#[test]
fn every_planted_bug_has_a_site_and_a_finder() {
    let all = files();
    let list = all
        .iter()
        .find(|(path, _)| path == "core/src/planted/list.rs");
    let lines = Vec::from_iter(
        list.expect("the list")
            .1
            .lines()
            .filter(|it| it.ends_with(';')),
    );
    assert!(lines.len() > 300, "the list was not understood");
    assert_none(lines.iter().flat_map(|line| faults_of(line, &all)));
}

#[test]
fn each_rule_sees_a_fault() {
    let all = samples(&[
        ("core/src/a.rs", "planted!(turn, A)"),
        ("b.rs", "fn finds() { run(7) }"),
    ]);
    let faults = |line| faults_of(line, &all).len();
    assert_eq!(faults(r#"A = 7, [Seeds, Test("finds")], "Text.";"#), 0);
    assert_eq!(faults(r#"B = 7, [Seeds], "Text.";"#), 1);
    assert_eq!(faults(r#"A = 7, [], "Text.";"#), 1);
    assert_eq!(faults(r#"A = 7, [Test("absent")], "Text.";"#), 1);
    assert_eq!(faults(r#"A = 8, [Test("finds")], "Text.";"#), 1);
}
