//! Checks that the repository cites nothing that a clone lacks, and that the source paths in its docs exist.

use crate::repository::{File, assert_none, files, samples, words};

/// Documents that are not in the repository. Each name is split, so that this file does not cite it.
const OUTSIDE: [[&str; 2]; 9] = [
    ["../", "shared"],
    ["design", ".md"],
    ["failures", ".md"],
    ["review", "-1"],
    ["review", "-2"],
    ["kafka-surface", ".md"],
    ["BENCHMARKS", ".md"],
    ["CAMPAIGNS", ".md"],
    ["CLUSTERS", ".md"],
];

/// Finds the names of outside documents, and numbered issues, reviews and findings.
fn outside_references((path, text): &File) -> Vec<String> {
    let is_numbered = |line: &str| {
        let line = line.to_lowercase();
        ["issue ", "review ", "finding "].iter().any(|word| {
            let mut rests = line.split(word).skip(1);
            rests.any(|it| {
                it.trim_start_matches(['#', '('])
                    .starts_with(char::is_numeric)
            })
        })
    };
    let cites =
        |line: &str| is_numbered(line) || OUTSIDE.iter().any(|it| line.contains(&it.concat()));
    let lines = text.lines().zip(1..).filter(|(line, _)| cites(line));
    Vec::from_iter(lines.map(|(line, number)| format!("{path}:{number}: {}", line.trim())))
}

/// Finds dates and commit hashes, which belong in the history and not in a page of the manual.
fn diary_entries((path, text): &File) -> Vec<String> {
    let is_hash = |word: &str| {
        let digits = word.chars().filter(char::is_ascii_digit).count();
        (7..=10).contains(&word.len())
            && word.chars().all(|it| it.is_ascii_hexdigit())
            && (2..word.len()).contains(&digits)
    };
    let is_date = |word: &str| {
        let parts = word
            .trim_matches(|it: char| !it.is_ascii_digit())
            .split('-');
        parts
            .map(|it| it.parse::<u32>().map_or(0, |_| it.len()))
            .eq([4, 2, 2])
    };
    // Examples of commands and their output may hold both.
    let prose = text.split('`').step_by(2);
    let found = prose.flat_map(|it| {
        let dates = it.split_whitespace().filter(|word| is_date(word));
        dates.chain(words(it).filter(|word| is_hash(word)))
    });
    Vec::from_iter(found.map(|word| format!("{path}: {word} belongs in the history")))
}

/// Finds paths of sources and pages that lead nowhere: those in backticks, and any `docs/NAME.md`.
///
/// A page gives a path from the repository's root. A comment may give only its end.
fn dead_paths((path, text): &File, all: &[File]) -> Vec<String> {
    let is_page = path.ends_with(".md");
    let tops = [
        "core/",
        "net/",
        "node/",
        "sim/",
        "docs/",
        "scenarios/",
        ".ci/",
    ];
    let is_path = |name: &&str| {
        let is_plain = name
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "._-/".contains(it));
        is_plain && (name.ends_with(".rs") || tops.iter().any(|top| name.starts_with(top)))
    };
    let lines = text
        .lines()
        .filter(|line| is_page || line.trim_start().starts_with("//"));
    let quoted = lines.flat_map(|line| line.split('`').skip(1).step_by(2));
    let pages = text
        .match_indices("docs/")
        .filter_map(|(at, _)| text[at..].split_inclusive(".md").next());
    let exists = |name: &&str| {
        let end = format!("/{name}");
        all.iter()
            .any(|(it, _)| it.starts_with(name) || (!is_page && it.ends_with(&end)))
    };
    let dead = quoted.chain(pages).filter(is_path).filter(|it| !exists(it));
    Vec::from_iter(dead.map(|name| format!("{path}: `{name}` does not exist")))
}

/// Finds the top folders of core and node that the code map omits.
fn unmapped_folders(map: &str, all: &[File]) -> Vec<String> {
    let mut folders = Vec::from_iter(all.iter().filter_map(|(path, _)| {
        let top = ["core/src/", "node/"]
            .into_iter()
            .find(|it| path.starts_with(it))?;
        Some(format!("`{top}{}/`", path[top.len()..].split_once('/')?.0))
    }));
    folders.dedup();
    let missing = folders.iter().filter(|it| !map.contains(*it));
    Vec::from_iter(missing.map(|it| format!("docs/code-map.md: the code map omits {it}")))
}

#[test]
fn nothing_cites_what_a_clone_lacks() {
    let all = files();
    assert_none(all.iter().flat_map(outside_references));
    let others = all
        .iter()
        .filter(|(path, _)| !path.starts_with("node/tests/tidy/"));
    assert_none(others.flat_map(|file| dead_paths(file, &all)));
}

#[test]
fn the_manual_keeps_no_diary_and_maps_every_folder() {
    let all = files();
    let pages = all.iter().filter(|(path, _)| path.ends_with(".md"));
    assert_none(pages.flat_map(diary_entries));
    let map = all.iter().find(|(path, _)| path == "docs/code-map.md");
    assert_none(unmapped_folders(&map.expect("the page").1, &all));
}

#[test]
fn each_rule_sees_a_fault() {
    let file = |path: &str, text: &str| (path.to_string(), text.to_string());
    let cited = |text: &str| outside_references(&file("x", text)).len();
    assert_eq!(cited(&OUTSIDE[0].concat()), 1);
    assert_eq!(cited(concat!("see Issue", " #12")), 1);
    assert_eq!(cited("we issue producer ids (KAFKA-7128)"), 0);

    let diary = |text| diary_entries(&file("x.md", text)).len();
    assert_eq!(diary("Measured on 2020-01-31, at 0a1b2c3d."), 2);
    assert_eq!(
        diary("Use `--since 2020-01-31` for 1048576 defaced bytes."),
        0
    );

    let all = samples(&[("core/src/a/b.rs", ""), ("docs/c.md", "")]);
    let dead = |path, text| dead_paths(&file(path, text), &all).len();
    assert_eq!(dead("x.md", "`core/src/a/` and `core/src/a/b.rs`"), 0);
    assert_eq!(dead("x.md", "`core/src/z/` and `a/b.rs`"), 2);
    assert_eq!(dead("x.rs", "// `a/b.rs`, docs/c.md"), 0);
    assert_eq!(dead("x.rs", "// `a/z.rs`\nprint(\"see docs/z.md\")"), 2);
    assert_eq!(
        ["`core/src/a/`", ""].map(|map| unmapped_folders(map, &all).len()),
        [0, 1]
    );
}
