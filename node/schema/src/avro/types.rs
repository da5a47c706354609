//! A parsed Avro schema, and its normal form.

use std::collections::BTreeSet;
use std::ops::Index;

use serde_json::{Map, Value};

/// A decimal with more digits stays bytes, because printing one takes quadratic time.
pub const PRECISION_MAX: u64 = 1_000;

/// The position of a type in its schema. Types refer to each other by it, because records may be recursive.
pub type TypeId = usize;

#[derive(Debug, Default)]
pub struct Schema {
    pub(super) types: Vec<Type>,
    pub(super) root: TypeId,
    pub(super) has_forward_reference: bool,
    pub(super) flaw: Option<String>,
}

#[derive(Debug)]
pub struct Type {
    pub kind: Kind,
    /// The full name of a record, enum or fixed. Any other type has the name of its kind.
    pub name: String,
    /// Full names.
    pub aliases: BTreeSet<String>,
    /// All other attributes that `kind` does not hold.
    pub attributes: Map<String, Value>,
    pub decimal: Option<Decimal>,
}

#[derive(Clone, Copy, Debug)]
pub struct Decimal {
    pub precision: usize,
    pub scale: usize,
}

#[derive(Debug)]
pub enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record(Vec<Field>),
    Enum(Vec<String>),
    Fixed(usize),
}

#[derive(Debug)]
pub struct Field {
    pub name: String,
    /// The name in JSON, with its colon.
    pub key: String,
    pub type_id: TypeId,
    pub aliases: BTreeSet<String>,
    pub attributes: Map<String, Value>,
}

impl Field {
    pub fn default(&self) -> Option<&Value> {
        self.attributes.get("default")
    }
}

impl Type {
    pub fn is_named(&self) -> bool {
        matches!(self.kind, Kind::Record(_) | Kind::Enum(_) | Kind::Fixed(_))
    }

    /// The name without its namespace.
    pub fn simple_name(&self) -> &str {
        self.name.rsplit('.').next().unwrap_or_default()
    }
}

impl Index<TypeId> for Schema {
    type Output = Type;

    fn index(&self, id: TypeId) -> &Type {
        &self.types[id]
    }
}

fn with_aliases(attributes: &Map<String, Value>, aliases: &BTreeSet<String>) -> Map<String, Value> {
    let mut all = attributes.clone();
    if !aliases.is_empty() {
        all.insert("aliases".into(), aliases.iter().cloned().collect());
    }
    all
}

impl Schema {
    /// The first invalid name or default. Old libraries wrote such schemas, so only a new version is refused for it.
    pub fn flaw(&self) -> Option<&str> {
        self.flaw.as_deref()
    }

    /// Whether plain JSON must name this union's branch, because two of them are objects, or two are strings.
    pub(super) fn is_ambiguous(&self, branches: &[TypeId]) -> bool {
        let (mut objects, mut strings) = (0, 0);
        for it in branches.iter().map(|it| &self[*it]) {
            match it.kind {
                Kind::Record(_) | Kind::Map(_) => objects += 1,
                Kind::String | Kind::Bytes | Kind::Enum(_) | Kind::Fixed(_)
                    if it.decimal.is_none() =>
                {
                    strings += 1
                }
                _ => {}
            }
        }
        objects > 1 || strings > 1
    }

    /// The schema with full names, sorted attributes and its references inlined. Unlike Avro's Parsing Canonical Form,
    /// it keeps defaults, docs and logical types.
    pub fn normal_form(&self) -> String {
        self.normal(self.root, &mut BTreeSet::new()).to_string()
    }

    pub(super) fn normal<'a>(&'a self, id: TypeId, defined: &mut BTreeSet<&'a str>) -> Value {
        let it = &self[id];
        if it.is_named() && !defined.insert(&it.name) {
            return it.name.clone().into();
        }
        let (kind, content) = match &it.kind {
            Kind::Union(branches) => {
                return branches
                    .iter()
                    .map(|it| self.normal(*it, defined))
                    .collect();
            }
            Kind::Array(items) => ("array", Some(("items", self.normal(*items, defined)))),
            Kind::Map(values) => ("map", Some(("values", self.normal(*values, defined)))),
            Kind::Enum(symbols) => ("enum", Some(("symbols", symbols.clone().into()))),
            Kind::Fixed(size) => ("fixed", Some(("size", (*size).into()))),
            Kind::Record(fields) => {
                let normal = |field: &Field| {
                    let mut all = with_aliases(&field.attributes, &field.aliases);
                    all.insert("name".into(), field.name.clone().into());
                    all.insert("type".into(), self.normal(field.type_id, defined));
                    Value::Object(all)
                };
                (
                    "record",
                    Some(("fields", fields.iter().map(normal).collect())),
                )
            }
            _ => (&it.name[..], None),
        };
        let mut all = with_aliases(&it.attributes, &it.aliases);
        all.insert("type".into(), kind.into());
        all.extend(content.map(|(key, value)| (key.into(), value)));
        all.extend(
            it.is_named()
                .then(|| ("name".into(), it.name.clone().into())),
        );
        if it.is_named() && !it.name.contains('.') {
            all.insert("namespace".into(), "".into());
        }
        all.into()
    }
}
