//! Checks the crates below `node/`: each says that it offers no API, and exports nothing that the node does not use.

use std::collections::BTreeMap;

use crate::repository::{File, assert_none, code, node_crates, samples, sources, words};

/// The one crate that other programs use.
const PUBLIC: &str = "node/test-cluster";
const FIRST_LINE: &str = "//! Internal to the `seedlog` binary: this crate offers no API.\n";

/// Finds crate roots that lack the notice that the crate is internal.
fn unmarked(files: &[File]) -> Vec<String> {
    let roots = files
        .iter()
        .filter(|(path, _)| path.ends_with("/src/lib.rs"));
    let unmarked = roots.filter(|(_, text)| !text.starts_with(FIRST_LINE));
    Vec::from_iter(unmarked.map(|(path, _)| format!("{path} must begin with {FIRST_LINE}")))
}

/// Finds public items whose name occurs only in their definition. The compiler reports no dead code that a library
/// exports.
fn unused(files: &[File]) -> Vec<String> {
    let mut counts = BTreeMap::<&str, usize>::new();
    let lines = files.iter().flat_map(|(_, text)| text.lines());
    for word in lines
        .filter(|it| !it.trim_start().starts_with("//"))
        .flat_map(words)
    {
        *counts.entry(word).or_default() += 1;
    }
    let keywords = [
        "async", "const", "enum", "fn", "static", "struct", "trait", "type",
    ];
    let mut faults = Vec::new();
    for (path, text) in files {
        let items = code(text).filter_map(|line| line.trim_start().strip_prefix("pub "));
        let items = items.filter(|it| keywords.iter().any(|word| words(it).next() == Some(word)));
        let names = items.filter_map(|it| words(it).find(|word| !keywords.contains(word)));
        faults.extend(
            names
                .filter(|it| counts[it] == 1)
                .map(|it| format!("{path}: nothing uses `{it}`")),
        );
    }
    faults
}

#[test]
fn the_crates_of_the_node_are_internal() {
    let files = Vec::from_iter(
        node_crates()
            .iter()
            .filter(|it| *it != PUBLIC)
            .flat_map(|it| sources(&format!("{it}/src/"))),
    );
    assert_none(unmarked(&files));
    assert_none(unused(&[files, sources("node/src/")].concat()));
}

#[test]
fn each_rule_sees_a_fault() {
    let roots = samples(&[("a/src/lib.rs", FIRST_LINE), ("b/src/lib.rs", "//! B.\n")]);
    assert_eq!(unmarked(&roots).len(), 1);
    let faults = |user| unused(&samples(&[("a.rs", "pub const fn f() {}"), ("b.rs", user)])).len();
    assert_eq!(["a::f();", "// a::f();"].map(faults), [0, 1]);
}
