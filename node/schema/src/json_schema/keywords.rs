//! Reads the keywords of one schema, in the spelling of any draft.

use std::collections::BTreeSet;

use regex::Regex;
use serde_json::Value;

use super::documents::entries;

/// The schema that allows everything.
pub static ANYTHING: Value = Value::Bool(true);

/// A set of JSON types, as bits in the order of [`TYPE_NAMES`].
pub type Types = u8;

/// An integer is a number too, so `number` stands for the numbers with a fraction.
pub const TYPE_NAMES: [&str; 7] = [
    "null", "boolean", "integer", "number", "string", "array", "object",
];
pub const ALL: Types = 0x7f;
const INTEGER: Types = 1 << 2;
pub const NUMBER: Types = INTEGER | 1 << 3;
pub const STRING: Types = 1 << 4;
pub const ARRAY: Types = 1 << 5;
pub const OBJECT: Types = 1 << 6;

fn named(name: &Value) -> Types {
    match TYPE_NAMES.iter().position(|it| name == it) {
        Some(3) => NUMBER,
        other => other.map_or(0, |it| 1 << it),
    }
}

pub fn type_of(value: &Value) -> Types {
    match value {
        Value::Null => 1,
        Value::Bool(_) => 1 << 1,
        Value::Number(it) if it.as_f64().is_some_and(|it| it.fract() == 0.0) => INTEGER,
        Value::Number(_) => NUMBER & !INTEGER,
        Value::String(_) => STRING,
        Value::Array(_) => ARRAY,
        Value::Object(_) => OBJECT,
    }
}

pub fn list<'a>(schema: &'a Value, keyword: &str) -> Option<&'a [Value]> {
    schema.get(keyword)?.as_array().map(Vec::as_slice)
}

/// The only values that the schema allows, if it lists them.
pub fn constants(schema: &Value) -> Option<&[Value]> {
    schema
        .get("const")
        .map(std::slice::from_ref)
        .or_else(|| list(schema, "enum"))
}

/// The types that `type`, `enum` and `const` allow.
pub fn types(schema: &Value) -> Types {
    let by_name = match schema.get("type") {
        _ if schema == false => 0,
        None => ALL,
        Some(Value::Array(names)) => names.iter().fold(0, |all, it| all | named(it)),
        Some(name) => named(name),
    };
    by_name
        & constants(schema).map_or(ALL, |values| {
            values.iter().fold(0, |all, it| all | type_of(it))
        })
}

/// The tightest bound of a number, and whether it is exclusive. A minimum is negated, so that lower is always tighter.
pub fn bound(schema: &Value, [inclusive, exclusive]: [&str; 2]) -> Option<(f64, bool)> {
    let sign = if inclusive == "minimum" { -1.0 } else { 1.0 };
    let number = |keyword| {
        schema
            .get(keyword)
            .and_then(Value::as_f64)
            .map(|it| sign * it)
    };
    // Draft 4 has a flag.
    let is_flagged = schema.get(exclusive).is_some_and(|it| it == true);
    let both = [
        number(exclusive).map(|it| (it, true)),
        number(inclusive).map(|it| (it, is_flagged)),
    ];
    both.into_iter()
        .flatten()
        .min_by(|one, other| one.0.total_cmp(&other.0))
}

/// Allows for the rounding of decimal fractions.
pub fn is_multiple(number: f64, factor: f64) -> bool {
    let ratio = (number / factor).abs();
    (ratio - ratio.round()).abs() <= ratio * 4.0 * f64::EPSILON
}

pub fn names(list: Option<&Value>) -> BTreeSet<&str> {
    list.and_then(Value::as_array)
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect()
}

fn first_of<'a>(schema: &'a Value, keywords: &[&str]) -> &'a Value {
    keywords
        .iter()
        .find_map(|it| schema.get(it))
        .unwrap_or(&ANYTHING)
}

/// The schema of a property that has none of its own.
pub fn other_properties(schema: &Value) -> &Value {
    first_of(schema, &["additionalProperties", "unevaluatedProperties"])
}

/// The schemas that a property must all satisfy. There is at least one.
pub fn of_property<'a>(schema: &'a Value, name: &str) -> Vec<&'a Value> {
    let matching = entries(schema, "patternProperties")
        .filter(|it| Regex::new(it.0).is_ok_and(|it| it.is_match(name)));
    let mut all = Vec::from_iter(
        schema["properties"]
            .get(name)
            .into_iter()
            .chain(matching.map(|it| it.1)),
    );
    if all.is_empty() {
        all.push(other_properties(schema));
    }
    all
}

/// The schemas of an array's first items, and that of all further ones.
pub fn of_items(schema: &Value) -> (&[Value], &Value) {
    match list(schema, "items") {
        Some(first) => (
            first,
            first_of(schema, &["additionalItems", "unevaluatedItems"]),
        ),
        None => (
            list(schema, "prefixItems").unwrap_or_default(),
            first_of(schema, &["items", "unevaluatedItems"]),
        ),
    }
}

/// What a property's presence demands: lists of further properties, and schemas.
pub fn dependencies(schema: &Value) -> impl Iterator<Item = (&String, &Value)> {
    ["dependencies", "dependentRequired", "dependentSchemas"]
        .into_iter()
        .flat_map(|it| entries(schema, it))
}
