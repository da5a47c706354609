//! Decides whether one schema allows all that another allows, as Confluent's strict policy does: each keyword may only
//! widen. A missing keyword allows everything, so an open object cannot gain a constrained property.
//!
//! A schema demands its own keywords, its `$ref`, each part of `allOf`, and one branch of `anyOf` or `oneOf`. The writer
//! must imply each of the reader's demands by one of its own.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::Schema;
use super::documents::{Targets, entries};
use super::keywords::*;
use crate::json_text::excerpt;

/// The limits that only apply to one type. Those that begin with `max` may rise, and the others may fall.
const COUNTS: [(&str, Types); 8] = [
    ("maxLength", STRING),
    ("minLength", STRING),
    ("maxItems", ARRAY),
    ("minItems", ARRAY),
    ("maxContains", ARRAY),
    ("minContains", ARRAY),
    ("maxProperties", OBJECT),
    ("minProperties", OBJECT),
];
/// The constraints that may only stay or go. As in Confluent, `format` is no constraint.
const FIXED: [(&str, Types); 5] = [
    ("pattern", STRING),
    ("contentEncoding", STRING),
    ("contentMediaType", STRING),
    ("$dynamicRef", ALL),
    ("$recursiveRef", ALL),
];

/// The first thing that the writer allows and the reader does not.
type Verdict = Result<(), String>;

/// Lists why `reader` cannot read every record of `writer`.
pub fn compare(reader: &Schema, writer: &Schema) -> Vec<String> {
    let mut targets = reader.documents.targets();
    targets.extend(writer.documents.targets());
    let mut comparison = Comparison {
        targets,
        verdicts: BTreeMap::new(),
    };
    Vec::from_iter(
        comparison
            .covers(&reader.documents.own, &writer.documents.own, ALL)
            .err(),
    )
}

struct Comparison<'a> {
    targets: Targets<'a>,
    /// A pair counts as compatible while it is being compared, which ends a recursion.
    verdicts: BTreeMap<(*const Value, *const Value, Types), Verdict>,
}

fn demand(holds: bool, why: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(why()) }
}

fn branches(schema: &Value) -> impl Iterator<Item = &[Value]> {
    ["anyOf", "oneOf"]
        .into_iter()
        .filter_map(|it| list(schema, it))
}

/// Succeeds if one attempt does. Otherwise the longest reason is likely to be the most specific.
fn any_of<T>(
    options: impl IntoIterator<Item = T>,
    mut attempt: impl FnMut(T) -> Verdict,
) -> Verdict {
    let mut reason = String::new();
    for option in options {
        match attempt(option) {
            Ok(()) => return Ok(()),
            Err(why) if why.len() > reason.len() => reason = why,
            Err(_) => {}
        }
    }
    Err(reason)
}

fn scalars(reader: &Value, writer: &Value, written: Types) -> Verdict {
    if let Some(allowed) = constants(reader) {
        let listed = constants(writer).ok_or("it allows only the values of its enum")?;
        let allowed = BTreeSet::from_iter(allowed.iter().map(Value::to_string));
        let lacking = listed
            .iter()
            .find(|it| type_of(it) & written != 0 && !allowed.contains(&it.to_string()));
        lacking.map_or(Ok(()), |it| Err(format!("its enum lacks {}", excerpt(it))))?;
    }
    let lacking = written & !types(reader);
    demand(lacking == 0, || {
        format!(
            "it does not allow the type {}",
            TYPE_NAMES[lacking.ilog2() as usize]
        )
    })?;
    let tighter = |keyword: &str| format!("its {keyword} is new or tighter");
    for (keyword, _) in COUNTS.into_iter().filter(|it| it.1 & written != 0) {
        let [ours, theirs] = [reader, writer].map(|it| it.get(keyword).and_then(Value::as_f64));
        let holds = match ours {
            Some(ours) if keyword.starts_with("max") => theirs.is_some_and(|it| it <= ours),
            ours => ours.unwrap_or(0.0) <= theirs.unwrap_or(0.0),
        };
        demand(holds, || tighter(keyword))?;
    }
    for (keyword, _) in FIXED.into_iter().filter(|it| it.1 & written != 0) {
        let is_same = reader
            .get(keyword)
            .is_none_or(|it| Some(it) == writer.get(keyword));
        demand(is_same, || format!("its {keyword} is new or different"))?;
    }
    if written & NUMBER == 0 {
        return Ok(());
    }
    for keywords in [
        ["maximum", "exclusiveMaximum"],
        ["minimum", "exclusiveMinimum"],
    ] {
        let [ours, theirs] = [reader, writer]
            .map(|it| bound(it, keywords).map(|(at, is_exclusive)| (at, !is_exclusive)));
        demand(
            ours.is_none() || (theirs.is_some() && theirs <= ours),
            || tighter(keywords[0]),
        )?;
    }
    let [ours, theirs] = [reader, writer].map(|it| it.get("multipleOf").and_then(Value::as_f64));
    demand(
        ours.is_none_or(|ours| theirs.is_some_and(|it| is_multiple(it, ours))),
        || tighter("multipleOf"),
    )
}

impl<'a> Comparison<'a> {
    /// The schemas that a schema demands beside its own keywords.
    fn parts(&self, schema: &'a Value) -> Vec<&'a Value> {
        let target = self.targets.get(&(schema as _)).copied();
        target
            .into_iter()
            .chain(list(schema, "allOf").unwrap_or_default())
            .collect()
    }

    /// Whether `reader` allows all values of these types that `writer` allows.
    fn covers(&mut self, reader: &'a Value, writer: &'a Value, written: Types) -> Verdict {
        let written = written & types(writer);
        let key = (reader as _, writer as _, written);
        if let Some(verdict) = self.verdicts.get(&key) {
            return verdict.clone();
        } else if written == 0 || reader == true {
            return Ok(());
        }
        let is_exclusive = |it: &Value| it.get("oneOf").is_some();
        demand(
            !is_exclusive(reader) || is_exclusive(writer) || writer.get("anyOf").is_none(),
            || "oneOf does not allow a value that matches several branches of anyOf".into(),
        )?;
        self.verdicts.insert(key, Ok(()));
        let verdict = self.covers_whole(reader, writer, written).or_else(|why| {
            // The writer's own keywords may be too weak, where one of its parts or each of its branches is not.
            let by_part = any_of(self.parts(writer), |it| self.covers(reader, it, written));
            let by_branches = |first: String| {
                any_of(branches(writer), |all| {
                    all.iter()
                        .try_for_each(|it| self.covers(reader, it, written))
                })
                .map_err(|second| {
                    [second, first, why]
                        .into_iter()
                        .find(|it| !it.is_empty())
                        .unwrap_or_default()
                })
            };
            by_part.or_else(by_branches)
        });
        self.verdicts.insert(key, verdict.clone());
        verdict
    }

    fn covers_whole(&mut self, reader: &'a Value, writer: &'a Value, written: Types) -> Verdict {
        demand(reader != false, || "it is not allowed".into())?;
        scalars(reader, writer, written)?;
        if written & OBJECT != 0 {
            self.properties(reader, writer)?;
            self.presence(reader, writer)?;
        }
        if written & ARRAY != 0 {
            self.items(reader, writer)?;
        }
        self.conditions(reader, writer)?;
        self.parts(reader)
            .into_iter()
            .try_for_each(|it| self.covers(it, writer, written))?;
        branches(reader).try_for_each(|all| self.some_branch_covers(all, writer, written))
    }

    /// Each type of each of the writer's branches may find another branch of the reader.
    fn some_branch_covers(
        &mut self,
        ours: &'a [Value],
        writer: &'a Value,
        written: Types,
    ) -> Verdict {
        let mut each_type = (0..TYPE_NAMES.len())
            .map(|it| 1 << it)
            .filter(|it| it & written != 0);
        each_type.try_for_each(|one| {
            let alternatives = [std::slice::from_ref(writer)]
                .into_iter()
                .chain(branches(writer));
            any_of(alternatives, |theirs| {
                theirs
                    .iter()
                    .try_for_each(|it| any_of(ours, |our| self.covers(our, it, one)))
            })
        })
    }

    fn within(&mut self, place: &str, ours: &[&'a Value], theirs: &[&'a Value]) -> Verdict {
        let verdict = ours
            .iter()
            .try_for_each(|our| any_of(theirs, |it| self.covers(our, it, ALL)));
        let is_open = std::ptr::eq(theirs[0], &ANYTHING);
        verdict.map_err(|why| match why {
            _ if is_open => {
                format!("{place}: it is constrained, and the writer allows anything there")
            }
            _ => format!("{place}: {why}"),
        })
    }

    fn properties(&mut self, reader: &'a Value, writer: &'a Value) -> Verdict {
        let both = |keyword| {
            BTreeSet::from_iter(
                entries(reader, keyword)
                    .chain(entries(writer, keyword))
                    .map(|it| it.0),
            )
        };
        for name in both("properties") {
            self.within(
                &format!("property {name}"),
                &of_property(reader, name),
                &of_property(writer, name),
            )?;
        }
        for pattern in both("patternProperties") {
            let [ours, theirs] = [reader, writer].map(|it| {
                it["patternProperties"]
                    .get(pattern)
                    .unwrap_or(other_properties(it))
            });
            self.within(&format!("properties like {pattern}"), &[ours], &[theirs])?;
        }
        self.within(
            "additional properties",
            &[other_properties(reader)],
            &[other_properties(writer)],
        )?;
        let [ours, theirs] =
            [reader, writer].map(|it| it.get("propertyNames").unwrap_or(&ANYTHING));
        self.covers(ours, theirs, STRING)
            .map_err(|why| format!("propertyNames: {why}"))
    }

    /// Compares the keywords that demand properties.
    fn presence(&mut self, reader: &'a Value, writer: &'a Value) -> Verdict {
        let [ours, theirs] = [reader, writer].map(|it| names(it.get("required")));
        // Confluent counts on the reader to fill a default in.
        let lacking = ours
            .difference(&theirs)
            .find(|it| reader["properties"][**it].get("default").is_none());
        lacking.map_or(Ok(()), |it| {
            Err(format!(
                "property {it}: it is required, has no default, and may not be written"
            ))
        })?;
        for (name, ours) in dependencies(reader) {
            let mut same = dependencies(writer)
                .filter(|it| it.0 == name && it.1.is_array() == ours.is_array());
            let theirs = same.next().map(|it| it.1);
            let verdict = if ours.is_array() {
                demand(names(Some(ours)).is_subset(&names(theirs)), || {
                    "it demands further properties".into()
                })
            } else {
                self.covers(ours, theirs.unwrap_or(&ANYTHING), OBJECT)
            };
            verdict.map_err(|why| format!("the dependency of {name}: {why}"))?;
        }
        Ok(())
    }

    fn items(&mut self, reader: &'a Value, writer: &'a Value) -> Verdict {
        let is_unique = |it: &Value| it["uniqueItems"] == true;
        demand(!is_unique(reader) || is_unique(writer), || {
            "its uniqueItems is new".into()
        })?;
        let [ours, theirs] = [reader, writer].map(of_items);
        for index in 0..ours.0.len().max(theirs.0.len()) {
            let [our, their] = [ours, theirs].map(|(first, rest)| first.get(index).unwrap_or(rest));
            self.within(&format!("item {index}"), &[our], &[their])?;
        }
        self.within("items", &[ours.1], &[theirs.1])?;
        match (reader.get("contains"), writer.get("contains")) {
            (Some(ours), Some(theirs)) => self.within("contains", &[ours], &[theirs]),
            (ours, _) => demand(ours.is_none(), || "its contains is new".into()),
        }
    }

    /// Compares `not`, `if`, and a `$ref` to a metaschema.
    fn conditions(&mut self, reader: &'a Value, writer: &'a Value) -> Verdict {
        let is_resolved = self.targets.contains_key(&(reader as _));
        demand(
            is_resolved || reader.get("$ref").is_none_or(|it| *it == writer["$ref"]),
            || "its $ref is new or different".into(),
        )?;
        if let Some(ours) = reader.get("not") {
            let theirs = writer.get("not").ok_or("its not is new")?;
            self.covers(theirs, ours, ALL)
                .or(Err("its not excludes more"))?;
        }
        let Some(ours) = reader.get("if") else {
            return Ok(());
        };
        let theirs = writer.get("if").ok_or("its if is new")?;
        self.covers(ours, theirs, ALL)
            .and_then(|()| self.covers(theirs, ours, ALL))
            .or(Err("its if is different"))?;
        ["then", "else"].into_iter().try_for_each(|keyword| {
            let [ours, theirs] = [reader, writer].map(|it| it.get(keyword).unwrap_or(&ANYTHING));
            self.within(keyword, &[ours], &[theirs])
        })
    }
}
