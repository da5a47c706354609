//! Checks that imports point one way: between crates, between the modules of core, and between files.

use std::collections::BTreeMap;
use std::fs;

use crate::imports;
use crate::repository::{File, assert_none, code, node_crates, root, samples, sources, words};

/// The top modules of core, from the bottom up. A module may import only those before it.
const CORE: &str = "planted ids dense principal time timers seed error_code disk codec secret sasl batch work api limits pools \
    config image authorizer balance format contract log turn partition ledger metadata datagrams group transaction access storage \
    replication broker quorum tier requests share gateway shard decoders search legacy";

/// Finds imports of a module that is not lower in `order`, and modules that `order` lacks.
fn upward_imports(package: &str, order: &str, files: &[File]) -> Vec<String> {
    let rank = |module: &str| order.split_whitespace().position(|it| it == module);
    let mut faults = Vec::new();
    for (path, text) in files {
        let module = imports::module_of(&path[format!("{package}/src/").len()..]);
        let is_test = |name: &String| name.ends_with("tests") || name == "exploration";
        let Some(top) = module.first().filter(|_| !module.iter().any(is_test)) else {
            continue;
        };
        let Some(own) = rank(top) else {
            faults.push(format!(
                "{path}: `{top}` is missing from the order of modules"
            ));
            continue;
        };
        let lines = code(text).filter(|line| !line.starts_with("pub use crate::legacy"));
        let named = lines.flat_map(|line| line.split("crate::").skip(1));
        let above = named.filter_map(|rest| words(rest).next().filter(|it| rank(it) > Some(own)));
        faults.extend(
            above.map(|other| format!("{path}: imports `{other}`, which is above `{top}`")),
        );
    }
    faults
}

/// Finds files of a crate that import each other in a circle.
fn circle(package: &str) -> Option<String> {
    let prefix = format!("{package}/src/");
    let files = sources(&prefix).into_iter();
    let modules = files.map(|(path, text)| (imports::module_of(&path[prefix.len()..]), text));
    // The `legacy` module imports from everywhere, and is re-exported everywhere.
    let counts = |module: &[String]| !module.iter().any(|it| it == "tests" || it == "legacy");
    let mut modules = BTreeMap::from_iter(modules);
    // They stay in the map, or an import of one would count as an import of its parent.
    for (_, text) in modules.iter_mut().filter(|(it, _)| !counts(it)) {
        text.clear();
    }
    let names = Vec::from_iter(imports::circle(&modules)?.iter().map(|it| it.join("::")));
    Some(format!(
        "{package}: a circle of imports: {}",
        names.join(" -> ")
    ))
}

/// Finds dependencies of a crate on one that it must not know.
fn wrong_dependencies(package: &str, manifest: &str) -> Vec<String> {
    let is_allowed = |other: &str| match package {
        "core" => false,
        "net" => other == "core",
        "sim" => ["core", "net"].contains(&other),
        // The simulator would put its own clock into the broker.
        _ => other != "sim",
    };
    let named = manifest
        .lines()
        .filter_map(|line| words(line.strip_prefix("seedlog-")?).next());
    let wrong = named.filter(|other| !is_allowed(other));
    wrong.map(|other| format!("{package} -> {other}")).collect()
}

#[test]
fn crates_and_files_import_one_way() {
    let packages = ["core", "net", "sim", "node"].map(String::from);
    for package in &[&packages[..], &node_crates()].concat() {
        let manifest = fs::read_to_string(root().join(package).join("Cargo.toml"));
        assert_none(wrong_dependencies(package, &manifest.expect("a manifest")));
        assert_none(circle(package));
    }
}

#[test]
fn the_modules_of_core_import_downwards() {
    assert_none(upward_imports("core", CORE, &sources("core/src/")));
}

/// The files that may use the start of a log on the disk, and how often. Clients see `Replica::start`, which is lower in a
/// tiered topic.
const LOCAL_STARTS: [(&str, usize); 3] = [
    // The local start tells a queue which leader epochs the log still knows.
    ("core/src/share/hosted.rs", 1),
    ("core/src/requests/fetch/cold_reads.rs", 3),
    ("core/src/requests/query/admin.rs", 3),
];

fn local_starts(files: &[File]) -> Vec<String> {
    let is_use = |line: &&str| {
        (line.contains("log.start()") || line.contains("log().start()"))
            && !line.contains("planted!")
    };
    let allowed = |path: &str| {
        LOCAL_STARTS
            .iter()
            .find(|it| it.0 == path)
            .map_or(0, |it| it.1)
    };
    let wrong = files.iter().filter(|(path, text)| {
        !path.contains("tests") && code(text).filter(is_use).count() > allowed(path)
    });
    wrong
        .map(|(path, _)| format!("{path}: uses `Log::start`, and not `Replica::start`"))
        .collect()
}

#[test]
fn clients_get_the_start_of_the_whole_log() {
    for prefix in [
        "core/src/requests/",
        "core/src/share/",
        "core/src/quorum/lease.rs",
    ] {
        assert_none(local_starts(&sources(prefix)));
    }
}

#[test]
fn each_rule_sees_a_fault() {
    let faults = |path, text| upward_imports("x", "low high", &samples(&[(path, text)])).len();
    assert_eq!(faults("x/src/high/a.rs", "use crate::low::A;"), 0);
    assert_eq!(faults("x/src/low/a.rs", "use crate::high::A;"), 1);
    assert_eq!(faults("x/src/low.rs", "// See crate::high::A."), 0);
    assert_eq!(faults("x/src/new.rs", ""), 1);
    assert_eq!(local_starts(&samples(&[("a.rs", "log.start()")])).len(), 1);
    assert_eq!(
        wrong_dependencies("core", "seedlog-net.workspace = true"),
        ["core -> net"]
    );
    assert_eq!(
        wrong_dependencies("node", "seedlog-sim.workspace = true"),
        ["node -> sim"]
    );
    assert!(wrong_dependencies("sim", "seedlog-net.workspace = true").is_empty());
}
