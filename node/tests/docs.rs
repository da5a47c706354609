//! Checks that the manual's generated tables are current, and that its links lead somewhere.
//!
//! `REWRITE=1 cargo test -p seedlog-node --test docs` writes the tables again.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use seedlog_core::api::table::{APIS, Api};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn read(page: &Path) -> String {
    fs::read_to_string(page).unwrap_or_else(|error| panic!("{}: {error}", page.display()))
}

/// Compares the text between a page's markers with `table`, or replaces it if `REWRITE` is set.
fn check_generated(page: &str, name: &str, table: &str) {
    let path = root().join(page);
    let text = read(&path);
    let (begin, end) = (format!("<!-- generated: {name} -->\n"), "<!-- end -->");
    let (before, rest) = text.split_once(&begin).expect("the opening marker");
    let (current, after) = rest.split_once(end).expect("the closing marker");
    // Markdown needs blank lines between a table and a comment.
    let wanted = format!("\n{table}\n");
    if std::env::var_os("REWRITE").is_some() {
        fs::write(&path, [before, &begin, &wanted, end, after].concat()).expect("a writable page");
        return;
    }
    assert!(
        current == wanted,
        "the table of {name} in {page} is stale; run `REWRITE=1 cargo test -p seedlog-node --test docs`"
    );
}

fn api_row(api: &Api) -> String {
    let mut versions = if api.min == api.max {
        api.min.to_string()
    } else {
        format!("{} to {}", api.min, api.max)
    };
    if api.advertised_min != api.min {
        versions += &format!(" (advertised from {})", api.advertised_min);
    }
    format!("| {} | {} | {versions} |\n", api.key, api.name)
}

#[test]
fn the_table_of_apis_is_current() {
    let rows = String::from_iter(APIS.iter().map(api_row));
    let table = format!("| key | API | versions |\n|---|---|---|\n{rows}");
    check_generated("docs/compatibility.md", "apis", &table);
}

/// The row for two lines of `--help`, if they are an indented `name=default` and its meaning.
fn setting_row(lines: &[&str]) -> Option<String> {
    let (name, default) = lines[0].strip_prefix("  ")?.split_once('=')?;
    let meaning = lines[1].trim().replace('_', "\\_");
    (!name.contains(' ')).then(|| format!("| `{name}` | {default} | {meaning} |\n"))
}

#[test]
fn the_table_of_settings_is_current() {
    let help = Command::new(env!("CARGO_BIN_EXE_seedlog"))
        .args(["start", "--help"])
        .output()
        .expect("the broker runs");
    let help = String::from_utf8(help.stdout).expect("text");
    let lines = Vec::from_iter(help.lines());
    let rows = String::from_iter(lines.windows(2).filter_map(setting_row));
    assert!(
        rows.contains("| `num.partitions` | 1 |"),
        "--help lists its settings in another form:\n{help}"
    );
    let table = format!("| setting | default | meaning |\n|---|---|---|\n{rows}");
    check_generated("docs/configuration.md", "settings", &table);
}

/// The anchor that GitHub gives to this line, if it is a heading.
fn anchor(line: &str) -> Option<String> {
    let title = line.strip_prefix('#')?.trim_start_matches('#').trim();
    let kept = title
        .chars()
        .filter(|it| it.is_alphanumeric() || " -_".contains(*it));
    Some(String::from_iter(kept).to_lowercase().replace(' ', "-"))
}

/// The links in `text` that name a missing file or heading. They are relative to `page`.
fn broken_links(page: &Path, text: &str) -> Vec<String> {
    let leads_somewhere = |link: &str| {
        let (file, heading) = link.split_once('#').unwrap_or((link, ""));
        let target = match file {
            "" => page.to_path_buf(),
            _ => page.with_file_name(file),
        };
        let has_heading = || {
            let text = read(&target);
            text.lines().filter_map(anchor).any(|it| it == heading)
        };
        target.exists() && (heading.is_empty() || has_heading())
    };
    let links = text.split("](").skip(1);
    links
        .filter_map(|rest| Some(rest.split_once(')')?.0))
        .filter(|link| !link.contains("://") && !leads_somewhere(link))
        .map(|link| format!("{}: {link}", page.display()))
        .collect()
}

fn pages() -> Vec<PathBuf> {
    let entries =
        ["docs", "docs/deploy"].map(|it| fs::read_dir(root().join(it)).expect("the manual"));
    let entries = entries.into_iter().flatten();
    let paths = entries.map(|entry| entry.expect("a page").path());
    Vec::from_iter(paths.filter(|path| path.extension().is_some_and(|it| it == "md")))
}

#[test]
fn every_link_leads_to_a_page_and_a_heading() {
    let readme = root().join("README.md");
    let doctored = "[a](none.md) [b](docs/limits.md#none) [c](docs/limits.md#memory)";
    assert_eq!(broken_links(&readme, doctored).len(), 2);

    let pages = pages().into_iter().chain([readme]);
    let broken = Vec::from_iter(pages.flat_map(|page| broken_links(&page, &read(&page))));
    assert_eq!(broken, [""; 0]);
}

#[test]
fn the_readme_lists_every_page() {
    let readme = read(&root().join("README.md"));
    for page in pages() {
        let name = page.strip_prefix(root()).expect("a page").display();
        assert!(readme.contains(&format!("]({name}) |")), "{name}");
    }
}
