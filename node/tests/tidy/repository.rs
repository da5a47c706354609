//! Reads the repository's text files.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// A file's path from the repository's root, and its text.
pub type File = (String, String);

/// Build output, installed tools and data directories.
const SKIPPED: [&str; 10] = [
    ".git",
    ".mypy_cache",
    ".ruff_cache",
    "__pycache__",
    "build",
    "folders",
    "node_modules",
    "seedlog-data",
    "target",
    "venv",
];

pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn walk(prefix: &str, found: &mut Vec<File>) {
    for entry in fs::read_dir(root().join(prefix)).expect("a folder") {
        let entry = entry.expect("an entry");
        let name = entry.file_name().to_string_lossy().into_owned();
        let path = format!("{prefix}{name}");
        if SKIPPED.contains(&name.as_str()) {
            continue;
        } else if entry.file_type().expect("a type").is_dir() {
            walk(&format!("{path}/"), found);
        } else if let Ok(text) = fs::read_to_string(entry.path()) {
            found.push((path, text));
        }
    }
}

/// Every text file, sorted by path.
pub fn files() -> Vec<File> {
    static FILES: LazyLock<Vec<File>> = LazyLock::new(|| {
        let mut found = Vec::new();
        walk("", &mut found);
        found.sort();
        assert!(found.len() > 400, "the repository was not found");
        found
    });
    FILES.clone()
}

/// Every Rust file whose path starts with `prefix`.
pub fn sources(prefix: &str) -> Vec<File> {
    let mut found = files();
    found.retain(|(path, _)| path.starts_with(prefix) && path.ends_with(".rs"));
    assert!(!found.is_empty(), "{prefix} has no sources");
    found
}

/// The folders of the library crates below `node/`.
pub fn node_crates() -> Vec<String> {
    let sources = sources("node/");
    let folders = sources
        .iter()
        .filter_map(|(path, _)| path.strip_suffix("/src/lib.rs"));
    Vec::from_iter(folders.filter(|it| *it != "node/fuzz").map(String::from))
}

/// The lines of a source that are not comments, without its unit tests.
pub fn code(text: &str) -> impl Iterator<Item = &str> {
    let end = text.find("#[cfg(test)]\nmod tests").unwrap_or(text.len());
    let lines = text[..end].lines();
    lines.filter(|line| !line.trim_start().starts_with("//"))
}

/// The identifiers and numbers in a text.
pub fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_')
        .filter(|word| !word.is_empty())
}

/// Fails with one line per fault.
#[track_caller]
pub fn assert_none(faults: impl IntoIterator<Item = String>) {
    let faults = Vec::from_iter(faults);
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}

/// Makes the files of a test.
pub fn samples(files: &[(&str, &str)]) -> Vec<File> {
    Vec::from_iter(
        files
            .iter()
            .map(|(path, text)| (path.to_string(), text.to_string())),
    )
}
