//! Finds circles in the imports between the files of a crate.
//!
//! A re-export (`pub use`) is followed to the file that defines the name.

use std::collections::{BTreeMap, BTreeSet};

/// A module's path within its crate. The root's is empty.
pub type Module = Vec<String>;

/// An imported path as the source writes it, and the name that it gets there.
type Named = (Vec<String>, String);

/// Returns the module of a file below `src`.
pub fn module_of(file: &str) -> Module {
    let path = file.trim_end_matches(".rs").trim_end_matches("/mod");
    let names = path.split('/').map(str::to_string);
    names
        .filter(|name| name != "lib" && name != "main" && name != "mod")
        .collect()
}

/// Returns the identifiers and punctuation of a source, without comments, literals and tests.
fn words(text: &str) -> Vec<String> {
    let code = text
        .find("#[cfg(test)]\nmod tests")
        .map_or(text, |at| &text[..at]);
    let bytes: Vec<char> = code.chars().collect();
    let (mut words, mut at) = (Vec::new(), 0);
    let is_name = |sign: char| sign.is_alphanumeric() || sign == '_';
    while at < bytes.len() {
        let next = bytes.get(at + 1).copied().unwrap_or(' ');
        match bytes[at] {
            '/' if next == '/' => {
                at += bytes[at..].iter().take_while(|sign| **sign != '\n').count()
            }
            '"' => {
                at += 1;
                while at < bytes.len() && bytes[at] != '"' {
                    at += if bytes[at] == '\\' { 2 } else { 1 };
                }
                at += 1;
            }
            // A character, and not a lifetime.
            '\'' if next == '\\' || bytes.get(at + 2) == Some(&'\'') => {
                at += 2
                    + bytes[at + 2..]
                        .iter()
                        .take_while(|sign| **sign != '\'')
                        .count()
                    + 1;
            }
            ':' if next == ':' => {
                words.push("::".to_string());
                at += 2;
            }
            sign if is_name(sign) => {
                let name: String = bytes[at..]
                    .iter()
                    .copied()
                    .take_while(|it| is_name(*it))
                    .collect();
                at += name.chars().count();
                words.push(name);
            }
            sign if sign.is_whitespace() => at += 1,
            sign => {
                words.push(sign.to_string());
                at += 1;
            }
        }
    }
    words
}

/// Parses the paths of one `use` that begins at `at`, and advances `at` past them.
fn tree(words: &[String], at: &mut usize, before: &[String], found: &mut Vec<Named>) {
    let mut path = before.to_vec();
    while let Some(word) = words.get(*at) {
        *at += 1;
        match word.as_str() {
            "::" => {}
            "{" => {
                while words.get(*at).is_some_and(|word| word != "}") {
                    tree(words, at, &path, found);
                    *at += usize::from(words.get(*at).is_some_and(|word| word == ","));
                }
                *at += 1;
                return;
            }
            "as" => {
                found.push((path, words[*at].clone()));
                *at += 1;
                return;
            }
            "," | "}" | ";" => {
                *at -= 1;
                break;
            }
            // `use a::{self}` is `a`.
            "self" if !path.is_empty() => {}
            name => path.push(name.to_string()),
        }
    }
    let name = path.last().cloned().unwrap_or_default();
    found.push((path, name));
}

/// Returns the paths that a source re-exports, and those that it uses.
fn references(text: &str) -> (Vec<Named>, Vec<Vec<String>>) {
    let words = words(text);
    let (mut passed, mut used, mut rest) = (Vec::new(), Vec::new(), BTreeSet::new());
    let mut at = 0;
    while at < words.len() {
        let word = words[at].as_str();
        if word == "use" && words.get(at + 1).is_some_and(|next| next != "<") {
            let public = at > 0 && (words[at - 1] == "pub" || words[at - 1] == ")");
            at += 1;
            let mut found = Vec::new();
            tree(&words, &mut at, &[], &mut found);
            if public {
                passed.extend(found)
            } else {
                used.extend(found.into_iter().map(|(path, _)| path))
            }
        } else if word == "in" && at > 1 && words[at - 2] == "pub" {
            // A visibility names a module without importing it.
            at += words[at..].iter().take_while(|it| *it != ")").count();
        } else if word == "mod" {
            at += 2;
        } else if words.get(at + 1).is_some_and(|next| next == "::") {
            let mut path = vec![word.to_string()];
            while words.get(at + 1).is_some_and(|next| next == "::") {
                path.extend(words.get(at + 2).cloned());
                at += 2;
            }
            rest.extend(path.first().cloned());
            used.push(path);
            at += 1;
        } else {
            rest.insert(word.to_string());
            at += 1;
        }
    }
    // A re-export counts as a use if the source also names it.
    let own = passed.iter().filter(|(_, name)| rest.contains(name));
    used.extend(own.map(|(path, _)| path.clone()));
    (passed, used)
}

/// The modules of a crate, and their re-exports.
struct Crate {
    modules: BTreeSet<Module>,
    passed: BTreeMap<(Module, String), Vec<String>>,
}

impl Crate {
    /// Returns the path from the crate's root, or `None` if the path leaves the crate.
    fn absolute(&self, module: &Module, path: &[String]) -> Option<Vec<String>> {
        let (first, rest) = path.split_first()?;
        let child = [&module[..], &path[..1]].concat();
        match first.as_str() {
            "crate" => Some(rest.to_vec()),
            "self" => Some([&module[..], rest].concat()),
            "super" => {
                let up = module[..module.len().saturating_sub(1)].to_vec();
                if rest.first().is_some_and(|next| next == "super") {
                    self.absolute(&up, rest)
                } else {
                    Some([&up[..], rest].concat())
                }
            }
            _ if self.modules.contains(&child) => Some([&module[..], path].concat()),
            _ => None,
        }
    }

    /// Returns the module that defines the item at this path.
    fn defined_in(&self, path: &[String]) -> Module {
        let mut path = path.to_vec();
        for _ in 0..9 {
            let module = (0..=path.len()).rev().map(|len| path[..len].to_vec());
            let module = module.into_iter().find(|it| self.modules.contains(it));
            let module = module.unwrap_or_default();
            let Some(name) = path.get(module.len()) else {
                return module;
            };
            let Some(passed) = self.passed.get(&(module.clone(), name.clone())) else {
                return module;
            };
            path = [&passed[..], &path[module.len() + 1..]].concat();
        }
        Module::new()
    }
}

/// Returns a cycle of modules in which each imports the next, if there is one.
pub fn circle(sources: &BTreeMap<Module, String>) -> Option<Vec<Module>> {
    let read = sources.iter();
    let read: BTreeMap<&Module, _> = read
        .map(|(module, text)| (module, references(text)))
        .collect();
    let mut known = Crate {
        modules: sources.keys().cloned().collect(),
        passed: BTreeMap::new(),
    };
    for (module, (passed, _)) in &read {
        for (path, name) in passed {
            if let Some(path) = known.absolute(module, path) {
                known.passed.insert((module.to_vec(), name.clone()), path);
            }
        }
    }
    let mut edges: BTreeMap<Module, BTreeSet<Module>> = BTreeMap::new();
    for (module, (_, used)) in &read {
        let paths = used.iter().filter_map(|path| known.absolute(module, path));
        let others = paths.map(|path| known.defined_in(&path));
        let others = others.filter(|other| other != *module).collect();
        edges.insert(module.to_vec(), others);
    }
    // A module that imports none of the remaining modules is in no cycle.
    loop {
        let free = |(_, others): &(&Module, &BTreeSet<Module>)| {
            !others.iter().any(|other| edges.contains_key(other))
        };
        let Some(module) = edges.iter().find(free).map(|(module, _)| module.clone()) else {
            break;
        };
        edges.remove(&module);
    }
    let mut way: Vec<Module> = edges.keys().next().into_iter().cloned().collect();
    while let Some(others) = way.last().and_then(|module| edges.get(module)) {
        let next = others.iter().find(|other| edges.contains_key(*other))?;
        if let Some(from) = way.iter().position(|module| module == next) {
            return Some(way.split_off(from));
        }
        way.push(next.clone());
    }
    None
}

#[test]
fn a_planted_circle_is_found_and_a_facade_is_none() {
    let found = |files: &[(&str, &str)]| {
        let sources = files
            .iter()
            .map(|(file, text)| (module_of(file), text.to_string()));
        let circle = circle(&sources.collect());
        circle.map(|modules| modules.iter().map(|it| it.join("::")).collect::<Vec<_>>())
    };
    let names = |names: &[&str]| Some(names.iter().map(|name| name.to_string()).collect());
    let facade = (
        "a/mod.rs",
        "mod b;\nmod c;\npub use b::B;\npub use c::{C as D, E};\n",
    );
    let apart = [
        facade,
        ("a/b.rs", "use super::D;\nstruct B;"),
        ("a/c.rs", "struct C;"),
    ];
    assert_eq!(found(&apart), None);
    let both = [facade, apart[1], ("a/c.rs", "struct C(crate::a::B);")];
    assert_eq!(found(&both), names(&["a::b", "a::c"]));
    let used = [
        ("a/mod.rs", "pub use b::B;\nstruct A(B);"),
        ("a/b.rs", "use super::A;"),
    ];
    assert_eq!(found(&used), names(&["a", "a::b"]));
    let said = [
        ("a.rs", "// use crate::b;\nconst T: &str = \"crate::b::X\";"),
        ("b.rs", "use crate::a::{self, T};"),
    ];
    assert_eq!(found(&said), None);
}
