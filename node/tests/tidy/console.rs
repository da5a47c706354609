//! Checks the console's files: no way to turn text into markup or code, and a bound on their size.

use crate::repository::{File, assert_none, files, samples, words};

const FOLDER: &str = "node/http/src/console/assets/";
const BYTES_MAX: usize = 160 << 10;
const BANNED: [&str; 7] = [
    "innerHTML",
    "outerHTML",
    "insertAdjacentHTML",
    "setHTMLUnsafe",
    "DOMParser",
    "eval",
    "Function",
];

fn faults(assets: &[File]) -> Vec<String> {
    let mut faults = Vec::new();
    for (path, text) in assets {
        let named = words(text).filter(|it| BANNED.contains(it));
        let all = named.chain(text.matches("document.write"));
        faults.extend(all.map(|name| format!("{path}: names {name}")));
    }
    let bytes: usize = assets.iter().map(|it| it.1.len()).sum();
    if bytes > BYTES_MAX {
        faults.push(format!("{FOLDER}: {bytes} bytes, of at most {BYTES_MAX}"));
    }
    faults
}

#[test]
fn the_console_is_small_and_makes_no_markup_from_text() {
    let mut assets = files();
    assets.retain(|it| it.0.starts_with(FOLDER));
    assert!(assets.len() > 10, "{FOLDER} was not found");
    assert_none(faults(&assets));
}

#[test]
fn each_rule_sees_a_fault() {
    let count = |text: &str| faults(&samples(&[("x.js", text)])).len();
    assert_eq!(count("a.innerHTML = b; a['outerHTML']; eval(b)"), 3);
    assert_eq!(count("a.insertAdjacentHTML(b); document.writeln(b)"), 2);
    assert_eq!(count("a.textContent = retrieval"), 0);
    assert_eq!([0, 1].map(|it| count(&" ".repeat(BYTES_MAX + it))), [0, 1]);
}
