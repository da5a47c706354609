//! A schema and its references as JSON, and the targets of their `$ref`s. A URL only names one of these documents.

use std::collections::BTreeMap;
use std::error::Error;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use serde_json::{Map, Value};
use url::Url;

use crate::job::Source;
use crate::json_text::{parse, without_bom};

pub const OWN_URL: &str = "registry:///";

/// The keywords whose value is an object of schemas, and those whose value holds no schema.
const OF_SCHEMAS: [&str; 6] = [
    "properties",
    "patternProperties",
    "definitions",
    "$defs",
    "dependencies",
    "dependentSchemas",
];
const OF_DATA: [&str; 4] = ["enum", "const", "default", "examples"];
/// Generators put the names of generic types into URLs.
const NOT_IN_URL: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'<')
    .add(b'>')
    .add(b'[')
    .add(b']')
    .add(b'{')
    .add(b'}')
    .add(b'|')
    .add(b'"')
    .add(b'`');

#[derive(Clone)]
pub struct Documents {
    pub own: Value,
    /// By name. A direct reference follows an indirect one.
    referenced: Vec<(String, Value)>,
}

/// The target of each schema that has a `$ref`, by the address of that schema.
pub type Targets<'a> = BTreeMap<*const Value, &'a Value>;

fn id(schema: &Value) -> Option<&str> {
    schema.get("$id").or_else(|| schema.get("id"))?.as_str()
}

fn subschemas(schema: &Value) -> Vec<&Value> {
    let keywords = schema.as_object().into_iter().flatten();
    let within = keywords
        .filter(|it| !OF_DATA.contains(&&it.0[..]))
        .flat_map(|(keyword, value)| match value {
            Value::Object(named) if OF_SCHEMAS.contains(&&keyword[..]) => named.values().collect(),
            Value::Array(items) => items.iter().collect(),
            _ => vec![value],
        });
    within.filter(|it| it.is_object()).collect()
}

/// Rewrites what Confluent's parser accepts and the library does not. Returns whether that has kept the meaning.
fn adapt(schema: &mut Value, is_supported: fn(&str) -> bool) -> bool {
    let Some(keywords) = schema.as_object_mut() else {
        return true;
    };
    let mut is_whole = true;
    let mut keeps = |pattern: &str| {
        let verdict = is_supported(pattern);
        is_whole &= verdict;
        verdict
    };
    keywords.retain(|keyword, value| match (&keyword[..], value) {
        ("pattern", Value::String(pattern)) => keeps(pattern),
        ("patternProperties", Value::Object(patterns)) => {
            patterns.retain(|it, _| keeps(it));
            true
        }
        // This names no draft.
        ("$schema", Value::String(url)) => !url
            .trim_end_matches('#')
            .ends_with("json-schema.org/schema"),
        ("$ref" | "$id" | "id", Value::String(url)) => {
            *url = utf8_percent_encode(url, NOT_IN_URL).to_string();
            true
        }
        _ => true,
    });
    let within = keywords
        .iter_mut()
        .filter(|it| !OF_DATA.contains(&&it.0[..]));
    for (keyword, value) in within {
        let schemas = match (OF_SCHEMAS.contains(&&keyword[..]), value) {
            (true, Value::Object(named)) => named.values_mut().collect(),
            (_, Value::Array(items)) => items.iter_mut().collect(),
            (_, other) => vec![other],
        };
        schemas
            .into_iter()
            .for_each(|it| is_whole &= adapt(it, is_supported));
    }
    is_whole
}

/// The schemas that have a URL, and the `$ref`s that are not resolved yet.
#[derive(Default)]
struct Index<'a> {
    named: BTreeMap<Url, &'a Value>,
    refs: Vec<(&'a Value, Url)>,
    documents: Vec<*const Value>,
}

impl<'a> Index<'a> {
    fn add_document(&mut self, document: &'a Value, url: &Url) {
        self.named.insert(url.clone(), document);
        if !self.documents.contains(&(document as _)) {
            self.documents.push(document);
            self.add(document, url);
        }
    }

    fn add(&mut self, schema: &'a Value, base: &Url) {
        let own = id(schema).and_then(|it| base.join(it.trim_end_matches('#')).ok());
        self.named.extend(own.clone().map(|it| (it, schema)));
        let base = own.as_ref().unwrap_or(base);
        let text = |keyword| schema.get(keyword).and_then(Value::as_str);
        let anchors = ["$anchor", "$dynamicAnchor"].into_iter().filter_map(text);
        self.named
            .extend(anchors.filter_map(|it| Some((base.join(&format!("#{it}")).ok()?, schema))));
        self.refs
            .extend(text("$ref").and_then(|it| Some((schema, base.join(it).ok()?))));
        subschemas(schema)
            .into_iter()
            .for_each(|it| self.add(it, base));
    }
}

impl From<Value> for Documents {
    fn from(own: Value) -> Documents {
        Documents {
            own,
            referenced: Vec::new(),
        }
    }
}

impl Documents {
    pub fn parse(source: &Source) -> Result<Documents, String> {
        let referenced = source.dependencies.iter().map(|(name, text)| {
            let value =
                parse(without_bom(text)).map_err(|why| format!("reference {name}: {why}"))?;
            Ok((name.clone(), value))
        });
        Ok(Documents {
            own: parse(without_bom(&source.text))?,
            referenced: referenced.collect::<Result<_, String>>()?,
        })
    }

    pub fn each(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.referenced
            .iter()
            .map(|(name, it)| (&name[..], it))
            .chain([("", &self.own)])
    }

    /// The documents for the library, and whether they have all their patterns.
    pub fn adapted(&self, is_supported: fn(&str) -> bool) -> (Documents, bool) {
        let mut other = self.clone();
        let all = other
            .referenced
            .iter_mut()
            .map(|it| &mut it.1)
            .chain([&mut other.own]);
        let is_whole = all.fold(true, |is_whole, it| adapt(it, is_supported) & is_whole);
        (other, is_whole)
    }

    /// A reference's name is what stands in a `$ref`, so it may be relative to any base. The longest match wins.
    fn find(&self, url: &str) -> Option<&Value> {
        if url == OWN_URL {
            return Some(&self.own);
        }
        let url = percent_decode_str(url).decode_utf8_lossy();
        let ends_url = |name: &str| {
            let name = percent_decode_str(name).decode_utf8_lossy();
            let name = name
                .split('#')
                .next()
                .unwrap_or_default()
                .trim_start_matches(['.', '/']);
            url.strip_suffix(name)
                .is_some_and(|it| it.is_empty() || it.ends_with('/'))
        };
        let by_name = self
            .referenced
            .iter()
            .filter(|it| ends_url(&it.0))
            .max_by_key(|it| it.0.len());
        by_name
            .or_else(|| {
                self.referenced
                    .iter()
                    .rfind(|it| id(&it.1).is_some_and(ends_url))
            })
            .map(|it| &it.1)
    }

    /// Resolves each `$ref` that the own document can reach. One that names a metaschema has no target.
    pub fn targets(&self) -> Targets<'_> {
        let (mut index, mut targets) = (Index::default(), Targets::new());
        index.add_document(&self.own, &Url::parse(OWN_URL).expect("it is a URL"));
        while let Some((schema, url)) = index.refs.pop() {
            let mut of_document = url.clone();
            of_document.set_fragment(None);
            let document = index.named.get(&of_document).copied().or_else(|| {
                self.find(of_document.as_str())
                    .inspect(|it| index.add_document(it, &of_document))
            });
            let fragment =
                percent_decode_str(url.fragment().unwrap_or_default()).decode_utf8_lossy();
            let target = document
                .and_then(|it| it.pointer(&fragment))
                .or_else(|| index.named.get(&url).copied());
            targets.extend(target.map(|it| (schema as *const Value, it)));
        }
        targets
    }
}

impl boon::UrlLoader for Documents {
    fn load(&self, url: &str) -> Result<Value, Box<dyn Error>> {
        Ok(self.find(url).ok_or("no reference has this name")?.clone())
    }
}

/// The entries of a keyword whose value is an object.
pub fn entries<'a>(
    schema: &'a Value,
    keyword: &str,
) -> impl Iterator<Item = (&'a String, &'a Value)> + use<'a> {
    schema
        .get(keyword)
        .and_then(Value::as_object)
        .into_iter()
        .flat_map(Map::iter)
}
