//! Checks that the components of core are encapsulated: each changes only through its methods, and only the shard
//! holds more than one.

use crate::repository::{File, assert_none, samples, sources, words};

/// Types with mutating methods but no invariant, whose fields may be public.
const PLAIN: [(&str, &str); 5] = [
    ("Effects", "lanes that a driver empties"),
    ("Turn", "borrows of a shard's fields"),
    ("Pools", "each pool keeps its own count"),
    ("TopicConfig", "settings, checked where they are parsed"),
    ("Retention", "an answer"),
];

/// The types of the shard's fields that are not components.
const NO_COMPONENTS: [&str; 6] = ["Config", "bool", "u64", "Instant", "VecDeque", "Option"];

/// The name and the code of every `struct` or `impl` in a file. An item ends with a brace at the start of a line.
fn items<'a>(text: &'a str, keyword: &str) -> Vec<(&'a str, Vec<&'a str>)> {
    let (mut lines, mut found) = (
        text.lines()
            .filter(|line| !line.trim_start().starts_with("//")),
        Vec::new(),
    );
    while let Some(head) = lines.find(|line| !line.starts_with(' ') && line.ends_with('{')) {
        let body = lines.by_ref().take_while(|line| *line != "}").collect();
        let rest = match head.split_once(keyword) {
            Some((_, rest)) if rest.starts_with('<') => rest.split_once("> ").map_or("", |it| it.1),
            Some((_, rest)) => rest,
            None => "",
        };
        found.extend(words(rest).next().map(|name| (name, body)));
    }
    found
}

fn component_of(path: &str) -> Option<&str> {
    path.strip_prefix("core/src/")?.split('/').next()
}

/// Finds fields that another component can set, in types with invariants. A type has invariants if it has a private
/// field, a `check` method or a mutating method.
fn open_fields(sources: &[File]) -> Vec<String> {
    let mut faults = Vec::new();
    for (path, text) in sources
        .iter()
        .filter(|(path, _)| component_of(path).is_some())
    {
        let component = sources
            .iter()
            .filter(|(other, _)| component_of(other) == component_of(path));
        let impls: Vec<_> = component
            .flat_map(|(_, text)| items(text, "impl"))
            .collect();
        for (name, lines) in items(text, "struct") {
            let fields = lines
                .iter()
                .map(|line| line.trim_start())
                .filter(|line| line.contains(": "));
            let (open, hidden): (Vec<_>, Vec<_>) =
                fields.partition(|it| it.starts_with("pub ") || it.starts_with("pub(crate) "));
            let mut methods = impls.iter().filter(|it| it.0 == name).flat_map(|it| &it.1);
            let guarded = !hidden.is_empty()
                || methods.any(|it| it.contains("&mut self") || it.contains("fn check("));
            if guarded && PLAIN.iter().all(|it| it.0 != name) {
                faults.extend(
                    open.iter()
                        .map(|field| format!("{path}: {name} has invariants, and {field}")),
                );
            }
        }
    }
    faults
}

/// Finds functions that can change two components, and structs that hold two, outside `shard/`.
fn two_components(sources: &[File]) -> Vec<String> {
    let (inside, outside): (Vec<_>, Vec<_>) = sources
        .iter()
        .filter(|it| component_of(&it.0).is_some())
        .partition(|it| component_of(&it.0) == Some("shard"));
    let structs = inside.iter().flat_map(|it| items(&it.1, "struct"));
    let shards = structs.filter(|(name, _)| ["Shard", "MetadataShard"].contains(name));
    let fields = shards.flat_map(|(_, fields)| fields);
    let types = fields.filter_map(|line| words(line.split_once(": ")?.1).next());
    let components: Vec<&str> = types.filter(|it| !NO_COMPONENTS.contains(it)).collect();
    let weight = |name: &str| {
        if ["Shard", "MetadataShard"].contains(&name) {
            components.len()
        } else {
            usize::from(components.contains(&name))
        }
    };
    let mut faults = Vec::new();
    for (path, text) in outside {
        if text.contains(concat!("impl ", "Shard {")) && !path.contains("/legacy/") {
            faults.push(format!("{path}: adds methods to the shard"));
        }
        for (name, lines) in items(text, "struct") {
            if weight(name) + lines.into_iter().flat_map(words).map(weight).sum::<usize>() > 1 {
                faults.push(format!("{path}: {name} holds two components"));
            }
        }
        let methods = items(text, "impl")
            .into_iter()
            .map(|(name, lines)| lines.concat().replace("mut self", &format!("mut {name}")));
        for code in methods.chain([text.clone()]) {
            for signature in code
                .split("fn ")
                .skip(1)
                .filter_map(|it| it.split(['{', ';']).next())
            {
                let changed = signature
                    .split("mut ")
                    .skip(1)
                    .filter_map(|it| words(it).next());
                if changed.map(weight).sum::<usize>() > 1 {
                    faults.push(format!("{path}: two components in {signature}"));
                }
            }
        }
    }
    faults
}

#[test]
fn components_are_encapsulated() {
    let core = sources("core/src/");
    assert_none([open_fields(&core), two_components(&core)].concat());
}

#[test]
fn each_rule_sees_a_fault() {
    let with = |text: &str| {
        let shard = "pub struct Shard {\n    config: Config,\n    a: A,\n    b: B<T>,\n}";
        let sources = samples(&[("core/src/shard/mod.rs", shard), ("core/src/a/x.rs", text)]);
        (open_fields(&sources).len(), two_components(&sources).len())
    };
    assert_eq!(with("struct X {\n    pub a: u8,\n}"), (0, 0));
    assert_eq!(with("struct X {\n    pub a: u8,\n    b: u8,\n}"), (1, 0));
    assert_eq!(
        with("struct X<T> {\n    pub(crate) a: T,\n}\nimpl<T> X<T> {\n    fn f(&mut self) {}\n}"),
        (1, 0)
    );
    assert_eq!(with("fn f(a: &mut A, b: &B<T>, c: &mut Config) {}"), (0, 0));
    assert_eq!(with("fn f(a: &mut A, b: &mut B<T>) {}"), (0, 1));
    assert_eq!(with("fn f(all: &mut Shard) {}"), (0, 1));
    assert_eq!(
        with("impl A {\n    fn f(&mut self, b: &mut B<T>) {}\n}"),
        (0, 1)
    );
    assert_eq!(
        with("struct X<'a> {\n    a: &'a mut A,\n    b: B<T>,\n}"),
        (0, 1)
    );
    assert_eq!(with("struct A {\n    b: B<T>,\n}"), (0, 1));
    assert_eq!(with(concat!("impl ", "Shard {\n}")), (0, 1));
}
