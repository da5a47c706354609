//! The house's rules over its own sources: arrows, sizes, banned paths, reasons for every `allow`.

mod doors;
mod imports;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

const FILE_LINES_MAX: usize = 800;
/// A judge is believed only as far as it can be read.
const SIM_FILE_LINES_MAX: usize = 600;
const FUNCTION_LINES_MAX: usize = 70;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn sources(folder: &Path, found: &mut Vec<(String, String)>) {
    let mut entries: Vec<PathBuf> = fs::read_dir(folder)
        .expect("folder")
        .map(|entry| entry.expect("entry").path())
        .collect();
    entries.sort();
    for path in entries {
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            let text = fs::read_to_string(&path).expect("text");
            found.push((path.display().to_string(), text));
        }
    }
}

fn all_sources() -> Vec<(String, String)> {
    let mut found = Vec::new();
    for room in ["core", "net", "sim", "node"] {
        sources(&root().join(room), &mut found);
    }
    assert!(found.len() > 40, "the sources were not found");
    found
}

/// Files and functions that are too long. Relies on rustfmt: a function ends at a brace indented
/// like its `fn`.
fn too_long(path: &str, text: &str) -> Vec<String> {
    let lines: Vec<&str> = text.lines().collect();
    let mut faults = Vec::new();
    let most = match path.contains("/sim/src/") {
        true => SIM_FILE_LINES_MAX,
        false => FILE_LINES_MAX,
    };
    if lines.len() > most {
        faults.push(format!("{path}: {} lines", lines.len()));
    }
    for (start, line) in lines.iter().enumerate() {
        let code = line.trim_start();
        let indent = line.len() - code.len();
        let opens = [
            "fn ",
            "pub fn ",
            "pub(super) fn ",
            "pub(crate) fn ",
            "async fn ",
            "pub async fn ",
        ];
        if !opens.iter().any(|open| code.starts_with(open)) {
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

/// Wildcard arms in core beside arms for inputs or messages: a new one would be dropped there unseen.
fn open_matches(path: &str, text: &str) -> Vec<String> {
    let (mut closed_at, mut faults) = (Vec::new(), Vec::new());
    for (line, number) in text.lines().zip(1..).filter(|(line, _)| !line.is_empty()) {
        let code = line.trim_start();
        let indent = line.len() - code.len();
        closed_at.retain(|at| *at <= indent);
        if ["Input::", "NeighbourMessage::", "Released::"]
            .iter()
            .any(|of| code.starts_with(of))
        {
            closed_at.push(indent);
        } else if code.starts_with("_ =>")
            && closed_at.contains(&indent)
            && path.contains("/core/src/")
        {
            faults.push(format!("{path}:{number}: a wildcard match"));
        }
    }
    faults
}

/// Paths that core and net may not name.
fn banned(path: &str, text: &str) -> Vec<String> {
    let inside = ["/core/src/", "/net/src/"]
        .iter()
        .any(|room| path.contains(room));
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
    match inside {
        true => code
            .filter_map(hit)
            .map(|name| format!("{path}: names {name}"))
            .collect(),
        false => Vec::new(),
    }
}

/// Every `allow` has a reason; no test is ignored; no room is called a drawer.
fn manners(path: &str, text: &str) -> Vec<String> {
    let mut faults = Vec::new();
    let allow = concat!("#[", "allow(");
    for (at, _) in text.match_indices(allow) {
        let end = text[at..].find(")]").map_or(text.len(), |end| at + end);
        match text[at..end].contains("reason") {
            true => println!("{path}: {}", text[at..end].replace('\n', " ")),
            false => faults.push(format!("{path}: an allow without a reason")),
        }
    }
    if text.contains(concat!("#[", "ignore")) {
        faults.push(format!("{path}: an ignored test"));
    }
    let drawer = ["utils", "common", "helpers"];
    if drawer
        .iter()
        .any(|name| path.contains(&format!("/{name}.rs")) || path.contains(&format!("/{name}/")))
    {
        faults.push(format!("{path}: a drawer, not a room"));
    }
    faults
}

/// What must hold of the shard: it is small, and nobody else adds to it.
fn of_the_shard(sources: &[(String, String)]) -> Vec<String> {
    let inside = |path: &str| path.contains("/core/src/shard/");
    let elsewhere = sources
        .iter()
        .filter(|(path, _)| path.contains("/core/src/") && !inside(path));
    let added = elsewhere.filter(|(_, text)| text.contains(concat!("impl ", "Shard {")));
    Vec::from_iter(added.map(|(path, _)| format!("{path}: adds to the shard")))
}

/// The map in core's docs: paths that lead nowhere, and rooms that are not on it.
fn map_of_core(docs: &str, files: &[String]) -> Vec<String> {
    let docs: Vec<&str> = docs
        .lines()
        .filter(|line| line.starts_with("//!"))
        .collect();
    let docs = docs.join("\n");
    let named: Vec<&str> = docs.split('`').skip(1).step_by(2).collect();
    let paths = named
        .iter()
        .filter(|name| name.ends_with('/') || name.contains(".rs"));
    let leads = |path: &&&str| files.iter().any(|file| file.contains(&format!("/{path}")));
    let mut faults: Vec<String> = paths
        .filter(|path| !leads(path))
        .map(|path| format!("core/src/lib.rs: `{path}` is not there"))
        .collect();
    let rooms = files.iter().filter_map(|file| {
        let (room, rest) = file.split_once("/core/src/")?.1.split_once('/').unzip();
        rest.and(room).map(|room| format!("{room}/"))
    });
    let missing: std::collections::BTreeSet<String> = rooms
        .filter(|room| !named.contains(&room.as_str()))
        .collect();
    faults.extend(
        missing
            .iter()
            .map(|room| format!("core/src/lib.rs: no word of {room}")),
    );
    faults
}

/// Files of a crate that import each other in a circle.
fn circles(room: &str) -> Vec<String> {
    let (folder, mut found) = (root().join(room).join("src"), Vec::new());
    sources(&folder, &mut found);
    let files = found.into_iter().map(|(path, text)| {
        let file = path.strip_prefix(&format!("{}/", folder.display()));
        (imports::module_of(file.unwrap_or(&path)), text)
    });
    let files: BTreeMap<_, _> = files
        .filter(|(module, _)| !module.ends_with(&["tests".into()]))
        .collect();
    let declared = files[&Vec::new()].lines().filter_map(|line| {
        line.trim_start_matches("pub ")
            .strip_prefix("mod ")?
            .strip_suffix(';')
    });
    let missing: Vec<&str> = declared
        .filter(|name| !files.contains_key(&vec![name.to_string()]))
        .collect();
    assert!(missing.is_empty(), "{room}: {missing:?} were not found");
    let circle = imports::circle(&files);
    let named = circle.map(|modules| modules.iter().map(|it| it.join("::")).collect::<Vec<_>>());
    let text = named.map(|names| format!("{room}: a circle of imports: {}", names.join(" -> ")));
    text.into_iter().collect()
}

/// Dependencies that point the wrong way.
fn arrows(room: &str, manifest: &str) -> Vec<String> {
    let allowed: &[&str] = match room {
        "core" => &[],
        "net" => &["core"],
        _ => &["core", "net"],
    };
    let named = |other: &&str| {
        manifest
            .lines()
            .any(|line| line.starts_with(&format!("seedlog-{other}")))
    };
    let rooms = ["core", "net", "sim", "node"];
    let wrong = rooms
        .iter()
        .copied()
        .filter(|other| named(other) && !allowed.contains(other));
    wrong.map(|other| format!("{room} -> {other}")).collect()
}

/// Entries of a crate's `tests/` that its one test binary leaves out. Cargo does not discover them.
fn unlisted_tests(room: &str) -> Vec<String> {
    let folder = root().join(room).join("tests");
    let main = fs::read_to_string(folder.join("main.rs")).expect("the test binary");
    let entries = fs::read_dir(&folder).expect("folder");
    let modules = entries
        .map(|entry| entry.expect("entry").path())
        .filter(|path| {
            path.extension().is_some_and(|ending| ending == "rs") || path.join("mod.rs").exists()
        });
    let names = modules.filter_map(|path| Some(path.file_stem()?.to_str()?.to_string()));
    let unlisted = names.filter(|name| name != "main" && !main.contains(&format!("mod {name};")));
    Vec::from_iter(unlisted.map(|name| format!("{room}/tests/main.rs lacks `mod {name};`")))
}

#[test]
fn the_house_is_tidy() {
    let mut faults = Vec::new();
    for (path, text) in all_sources() {
        faults.extend(too_long(&path, &text));
        faults.extend(open_matches(&path, &text));
        faults.extend(banned(&path, &text));
        faults.extend(manners(&path, &text));
    }
    faults.extend(of_the_shard(&all_sources()));
    faults.extend(["core", "net", "sim"].into_iter().flat_map(unlisted_tests));
    faults.extend(doors::open_fields(&all_sources()));
    faults.extend(doors::two_rooms(&all_sources()));
    let docs = fs::read_to_string(root().join("core/src/lib.rs")).expect("core's docs");
    let files: Vec<String> = all_sources().into_iter().map(|(path, _)| path).collect();
    faults.extend(map_of_core(&docs, &files));
    for room in ["core", "net", "sim", "node"] {
        faults.extend(circles(room));
        let manifest = fs::read_to_string(root().join(room).join("Cargo.toml")).expect("manifest");
        faults.extend(arrows(room, &manifest));
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn each_rule_sees_a_fault() {
    let long = format!("fn f() {{\n{}}}\n", "    g();\n".repeat(71));
    assert_eq!(too_long("x.rs", &long).len(), 1);
    assert_eq!(too_long("/sim/src/x.rs", &"\n".repeat(601)).len(), 1);
    assert_eq!(too_long("x.rs", &"\n".repeat(801)).len(), 1);
    let open =
        |arm| open_matches("/core/src/x.rs", &format!(" Input::A => {{\n{arm} => {{}}")).len();
    assert_eq!(["  _", " _"].map(open), [0, 1]);
    assert_eq!(banned("/core/src/x.rs", "use std::fs;\n").len(), 1);
    assert_eq!(banned("/node/src/x.rs", "use std::fs;\n").len(), 0);
    assert_eq!(manners("x.rs", concat!("#[", "allow(dead_code)]")).len(), 1);
    assert_eq!(manners("x.rs", concat!("#[", "ignore]")).len(), 1);
    assert_eq!(manners("a/utils.rs", "").len(), 1);
    let files = ["/core/src/lib.rs", "/core/src/a/b.rs"].map(str::to_string);
    assert_eq!(
        map_of_core("//! `a/` and `a/b.rs`", &files),
        Vec::<String>::new()
    );
    assert_eq!(map_of_core("//! `a/` and `a/c.rs`", &files).len(), 1);
    assert_eq!(map_of_core("//! `a/b.rs`", &files).len(), 1);
    let source = |path: &str, text: String| [(path.to_string(), text)];
    let added = concat!("impl ", "Shard {}").to_string();
    assert_eq!(
        of_the_shard(&source("/core/src/x.rs", added.clone())).len(),
        1
    );
    assert_eq!(
        of_the_shard(&source("/core/src/shard/x.rs", added)).len(),
        0
    );
    assert_eq!(
        arrows("core", "seedlog-net.workspace = true"),
        ["core -> net"]
    );
    assert_eq!(
        arrows("node", "seedlog-sim.workspace = true"),
        ["node -> sim"]
    );
    assert!(arrows("sim", "seedlog-net.workspace = true").is_empty());
}
