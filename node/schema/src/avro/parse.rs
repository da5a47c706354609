//! Parses an Avro schema.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::types::{Decimal, Field, Kind, PRECISION_MAX, Schema, Type, TypeId};
use crate::job::Source;
use crate::json_text::{compact, excerpt, parse, without_bom, without_comments};

/// Defaults that need each other could take for ever to check.
const DEFAULT_STEPS_MAX: u32 = 100_000;

type Parsed<T> = Result<T, String>;
type Object = Map<String, Value>;

/// Java's parser allows comments, and many `.avsc` files begin with a licence.
fn cleaned(text: &str) -> String {
    without_comments(without_bom(text))
}

fn primitive(name: &str) -> Option<Kind> {
    Some(match name {
        "null" => Kind::Null,
        "boolean" => Kind::Boolean,
        "int" => Kind::Int,
        "long" => Kind::Long,
        "float" => Kind::Float,
        "double" => Kind::Double,
        "bytes" => Kind::Bytes,
        "string" => Kind::String,
        _ => return None,
    })
}

fn full_name(name: &str, namespace: &str) -> String {
    match name.strip_prefix('.') {
        Some(plain) => plain.into(),
        None if name.contains('.') || namespace.is_empty() => name.into(),
        None => format!("{namespace}.{name}"),
    }
}

fn namespace_of(full_name: &str) -> &str {
    full_name.rsplit_once('.').map_or("", |it| it.0)
}

fn take(object: &mut Object, key: &str) -> Parsed<Value> {
    object
        .remove(key)
        .ok_or_else(|| format!("\"{key}\" is missing"))
}

fn text(value: Value, key: &str) -> Parsed<String> {
    match value {
        Value::String(text) => Ok(text),
        other => Err(format!("\"{key}\" takes a string, not {}", excerpt(other))),
    }
}

fn list(value: Value, key: &str) -> Parsed<Vec<Value>> {
    match value {
        Value::Array(items) => Ok(items),
        other => Err(format!("\"{key}\" takes a list, not {}", excerpt(other))),
    }
}

fn texts(value: Value, key: &str) -> Parsed<Vec<String>> {
    list(value, key)?
        .into_iter()
        .map(|it| text(it, key))
        .collect()
}

fn take_aliases(object: &mut Object) -> Parsed<Vec<String>> {
    object
        .remove("aliases")
        .map_or(Ok(Vec::new()), |it| texts(it, "aliases"))
}

fn check_unique<'a>(names: impl Iterator<Item = &'a String>, what: &str) -> Parsed<()> {
    let (mut seen, mut names) = (BTreeSet::new(), names);
    let twice = names.find(|it| !seen.insert(*it));
    twice.map_or(Ok(()), |it| Err(format!("the {what} {it} occurs twice")))
}

/// The specification has an invalid logical type ignored.
fn decimal(kind: &Kind, attributes: &Object) -> Option<Decimal> {
    let precision = attributes.get("precision")?.as_u64()?;
    let scale = attributes.get("scale").map_or(Some(0), Value::as_u64)?;
    let is_valid = matches!(kind, Kind::Bytes | Kind::Fixed(..=1_024))
        && attributes.get("logicalType")? == "decimal"
        && (scale.max(1)..=PRECISION_MAX).contains(&precision);
    is_valid.then_some(Decimal {
        precision: precision as usize,
        scale: scale as usize,
    })
}

#[derive(Default)]
struct Parser {
    schema: Schema,
    names: BTreeMap<String, TypeId>,
    /// The types that are used, and not defined yet. Java allows that since Avro 1.12.
    undefined: BTreeMap<String, TypeId>,
    /// The types before this one are from references.
    first_own: TypeId,
}

impl Schema {
    pub fn parse(source: &Source) -> Parsed<Schema> {
        let mut parser = Parser::default();
        for (name, text) in &source.dependencies {
            parser
                .document(text)
                .map_err(|why| format!("reference {name}: {why}"))?;
        }
        parser.schema.flaw = None;
        parser.schema.root = parser.document(&source.text)?;
        let Parser {
            mut schema,
            first_own,
            ..
        } = parser;
        let wrong_default = schema.types[first_own..]
            .iter()
            .find_map(|it| schema.wrong_default(it));
        schema.flaw = schema.flaw.take().or(wrong_default);
        Ok(schema)
    }

    /// Most libraries need each type defined at its first use, as the normal form has it. That form would repeat the
    /// types of references.
    pub fn stored_text(&self, source: &Source) -> String {
        let normal = (self.has_forward_reference && source.dependencies.is_empty())
            .then(|| self.normal_form());
        // It may be nested too deeply.
        normal
            .filter(|it| parse(it).is_ok())
            .unwrap_or_else(|| compact(&cleaned(&source.text)))
    }

    fn wrong_default(&self, record: &Type) -> Option<String> {
        let Kind::Record(fields) = &record.kind else {
            return None;
        };
        fields.iter().find_map(|field| {
            let wrong = field.default().filter(|it| {
                !self.is_default(field.type_id, it, 0, &Cell::new(DEFAULT_STEPS_MAX))
            })?;
            Some(format!(
                "field {} of {}: the default {} is not of its type",
                field.name,
                record.name,
                excerpt(wrong)
            ))
        })
    }

    /// Java does not compare a text with an enum's symbols, or with the size of a fixed.
    fn is_default(&self, id: TypeId, value: &Value, depth: usize, steps: &Cell<u32>) -> bool {
        steps.set(steps.get().saturating_sub(1));
        let fits = |id, value| {
            depth < super::DEPTH_MAX
                && steps.get() > 0
                && self.is_default(id, value, depth + 1, steps)
        };
        match (&self[id].kind, value) {
            (Kind::Null, Value::Null) | (Kind::Boolean, Value::Bool(_)) => true,
            (Kind::Int, _) => value.as_i64().is_some_and(|it| i32::try_from(it).is_ok()),
            (Kind::Long, _) => value.is_i64(),
            (Kind::Float | Kind::Double, Value::String(text)) => text.parse::<f64>().is_ok(),
            (Kind::Float | Kind::Double, _) => value.is_number(),
            (Kind::Bytes | Kind::String | Kind::Enum(_) | Kind::Fixed(_), _) => value.is_string(),
            (Kind::Array(id), Value::Array(items)) => items.iter().all(|it| fits(*id, it)),
            (Kind::Map(id), Value::Object(entries)) => entries.values().all(|it| fits(*id, it)),
            (Kind::Union(branches), _) => branches.iter().any(|it| fits(*it, value)),
            (Kind::Record(fields), Value::Object(given)) => fields.iter().all(|field| {
                given
                    .get(&field.name)
                    .or(field.default())
                    .is_some_and(|it| fits(field.type_id, it))
            }),
            _ => false,
        }
    }
}

impl Parser {
    fn document(&mut self, text: &str) -> Parsed<TypeId> {
        self.first_own = self.schema.types.len();
        let root = self.any(parse(&cleaned(text))?, "")?;
        match self.undefined.keys().next() {
            Some(name) => Err(format!(
                "the type {name} is defined neither in the schema nor in a reference"
            )),
            None => Ok(root),
        }
    }

    fn add(&mut self, kind: Kind, name: &str, attributes: Object) -> TypeId {
        let decimal = decimal(&kind, &attributes);
        self.schema.types.push(Type {
            kind,
            name: name.into(),
            aliases: BTreeSet::new(),
            attributes,
            decimal,
        });
        self.schema.types.len() - 1
    }

    fn check_name(&mut self, name: &str) {
        let is_valid = name.starts_with(|it: char| it.is_alphabetic() || it == '_')
            && name.chars().all(|it| it.is_alphanumeric() || it == '_');
        if !is_valid {
            let why = format!(
                "the name {name:?} must begin with a letter or _, and have only letters, digits and _"
            );
            self.schema.flaw.get_or_insert(why);
        }
    }

    fn any(&mut self, value: Value, namespace: &str) -> Parsed<TypeId> {
        let mut object = match value {
            Value::String(name) => return self.by_name(&name, namespace, Object::new()),
            Value::Array(branches) => return self.union(branches, namespace),
            Value::Object(object) => object,
            other => return Err(format!("{} is no type", excerpt(other))),
        };
        let name = text(take(&mut object, "type")?, "type")?;
        let kind = match &name[..] {
            "record" | "error" | "enum" | "fixed" => {
                return self.definition(&name, object, namespace);
            }
            "array" => Kind::Array(self.any(take(&mut object, "items")?, namespace)?),
            "map" => Kind::Map(self.any(take(&mut object, "values")?, namespace)?),
            _ => return self.by_name(&name, namespace, object),
        };
        Ok(self.add(kind, &name, object))
    }

    fn by_name(&mut self, name: &str, namespace: &str, attributes: Object) -> Parsed<TypeId> {
        if let Some(kind) = primitive(name) {
            return Ok(self.add(kind, name, attributes));
        }
        if ["record", "enum", "array", "map", "fixed"].contains(&name)
            && !self.names.contains_key(&full_name(name, namespace))
        {
            return Err(format!(
                "this type needs an object of its own, as in {{\"type\": \"{name}\", ...}}"
            ));
        }
        let full = full_name(name, namespace);
        let known = self.names.get(&full).or_else(|| self.names.get(name));
        if let Some(id) = known.or_else(|| self.undefined.get(&full)) {
            return Ok(*id);
        }
        let id = self.add(Kind::Record(Vec::new()), &full, Object::new());
        self.undefined.insert(full, id);
        self.schema.has_forward_reference = true;
        Ok(id)
    }

    fn union(&mut self, branches: Vec<Value>, namespace: &str) -> Parsed<TypeId> {
        if branches.iter().any(Value::is_array) {
            return Err("a union holds another union".into());
        }
        let branches: Vec<_> = branches
            .into_iter()
            .map(|it| self.any(it, namespace))
            .collect::<Parsed<_>>()?;
        check_unique(branches.iter().map(|it| &self.schema[*it].name), "branch")?;
        Ok(self.add(Kind::Union(branches), "union", Object::new()))
    }

    /// Parses a record, an enum or a fixed.
    fn definition(&mut self, keyword: &str, mut object: Object, enclosing: &str) -> Parsed<TypeId> {
        let namespace = object.remove("namespace").filter(|it| !it.is_null());
        let namespace = namespace.map(|it| text(it, "namespace")).transpose()?;
        let name = text(take(&mut object, "name")?, "name")?;
        let name = full_name(&name, namespace.as_deref().unwrap_or(enclosing));
        name.split('.').for_each(|it| self.check_name(it));
        if primitive(&name).is_some() {
            return Err(format!("{name} is the name of a primitive type"));
        }
        // The fields may refer to the record.
        let used = self.undefined.remove(&name);
        let id = used.unwrap_or_else(|| self.add(Kind::Record(Vec::new()), &name, Object::new()));
        let earlier = self.names.insert(name.clone(), id);
        let aliases = take_aliases(&mut object)?;
        let kind = self.content(keyword, &mut object, namespace_of(&name));
        let kind = kind.map_err(|why| format!("{keyword} {name}: {why}"))?;
        self.schema.types[id] = Type {
            decimal: decimal(&kind, &object),
            aliases: aliases
                .iter()
                .map(|it| full_name(it, namespace_of(&name)))
                .collect(),
            kind,
            name,
            attributes: object,
        };
        // Two references may both hold a type that they share.
        let normal = |it| self.schema.normal(it, &mut BTreeSet::new());
        match earlier {
            Some(it) if it >= self.first_own || normal(it) != normal(id) => Err(format!(
                "the type {} is defined twice",
                self.schema[id].name
            )),
            _ => Ok(id),
        }
    }

    fn content(&mut self, keyword: &str, object: &mut Object, namespace: &str) -> Parsed<Kind> {
        match keyword {
            "fixed" => {
                let size = take(object, "size")?
                    .as_u64()
                    .filter(|it| i32::try_from(*it).is_ok());
                Ok(Kind::Fixed(
                    size.ok_or("\"size\" takes a number of bytes")? as usize
                ))
            }
            "enum" => {
                let symbols = texts(take(object, "symbols")?, "symbols")?;
                check_unique(symbols.iter(), "symbol")?;
                symbols.iter().for_each(|it| self.check_name(it));
                match object.get("default").and_then(Value::as_str) {
                    Some(it) if !symbols.iter().any(|symbol| symbol == it) => {
                        Err(format!("the default {it} is not among the symbols"))
                    }
                    _ => Ok(Kind::Enum(symbols)),
                }
            }
            _ => {
                let fields = list(take(object, "fields")?, "fields")?.into_iter();
                let fields: Vec<_> = fields
                    .map(|it| self.field(it, namespace))
                    .collect::<Parsed<_>>()?;
                check_unique(fields.iter().map(|it| &it.name), "field")?;
                Ok(Kind::Record(fields))
            }
        }
    }

    fn field(&mut self, value: Value, namespace: &str) -> Parsed<Field> {
        let Value::Object(mut attributes) = value else {
            return Err(format!("a field is an object, not {}", excerpt(value)));
        };
        let name = text(take(&mut attributes, "name")?, "name")?;
        self.check_name(&name);
        let type_id = take(&mut attributes, "type").and_then(|it| self.any(it, namespace));
        Ok(Field {
            type_id: type_id.map_err(|why| format!("field {name}: {why}"))?,
            key: format!("{}:", Value::from(&name[..])),
            name,
            aliases: take_aliases(&mut attributes)?.into_iter().collect(),
            attributes,
        })
    }
}
