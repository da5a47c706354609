//! JSON Schema. The library `boon` checks schemas and validates records. The default is draft 7.

mod compatibility;
mod documents;
mod keywords;
#[cfg(test)]
mod tests;

use boon::{Compiler, Draft, ErrorKind, SchemaIndex, Schemas, ValidationError};
use regex::Regex;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

pub use compatibility::compare;

use crate::job::{Converted, Source};
use crate::json_text::{compact, without_bom};
use documents::{Documents, OWN_URL};

pub struct Schema {
    documents: Documents,
    /// `None` if the library cannot compile a pattern, such as one with lookaround.
    validator: Option<(Schemas, SchemaIndex)>,
}

pub fn stored_text(text: &str) -> String {
    compact(without_bom(text))
}

/// Turns the library's message, which is a tree of lines, into one line.
fn one_line(message: String) -> String {
    let lines = Vec::from_iter(message.lines().map(|it| it.trim_start_matches([' ', '-'])));
    lines.join("; ").replace(OWN_URL, "")
}

fn compile(documents: Documents) -> Result<(Schemas, SchemaIndex), String> {
    let (mut compiler, mut schemas) = (Compiler::new(), Schemas::new());
    compiler.set_default_draft(Draft::V7);
    // The default loader reads files.
    compiler.use_loader(Box::new(documents));
    let index = compiler
        .compile(OWN_URL, &mut schemas)
        .map_err(|it| one_line(format!("{it:#}")))?;
    Ok((schemas, index))
}

/// Java's patterns allow more than the library's, which also panics on one that is too large for its engine.
fn is_supported(pattern: &str) -> bool {
    Regex::new(pattern).is_ok() && compile(json!({"pattern": pattern}).into()).is_ok()
}

/// Whether a record has failed only because the library's division is exact, so that 19.99 is no multiple of 0.01.
fn is_rounding(error: &ValidationError) -> bool {
    let mut causes = error.causes.iter();
    match &error.kind {
        ErrorKind::MultipleOf { got, want } => got
            .as_f64()
            .zip(want.as_f64())
            .is_some_and(|it| keywords::is_multiple(it.0, it.1)),
        ErrorKind::AnyOf | ErrorKind::OneOf(None) => causes.any(is_rounding),
        ErrorKind::Group
        | ErrorKind::Schema { .. }
        | ErrorKind::Reference { .. }
        | ErrorKind::AllOf => causes.len() > 0 && causes.all(is_rounding),
        _ => false,
    }
}

impl Schema {
    pub fn parse(source: &Source) -> Result<Schema, String> {
        let documents = Documents::parse(source)?;
        let (adapted, is_whole) = documents.adapted(is_supported);
        let validator = is_whole.then_some(compile(adapted)?);
        Ok(Schema {
            documents,
            validator,
        })
    }

    /// The name and the text of each document, with sorted keys.
    pub fn normal_form(&self) -> Vec<String> {
        let mut all = Vec::from_iter(
            self.documents
                .each()
                .map(|(name, it)| format!("{name}\n{it}")),
        );
        all.sort();
        all
    }

    /// A record is its JSON, once that is valid.
    pub fn encode(&self, json: &[u8]) -> Converted {
        let why = "Seedlog cannot check one of the schema's patterns, such as one with lookaround, so it writes no record of it";
        let (schemas, index) = self.validator.as_ref().ok_or(why)?;
        let value: Value =
            serde_json::from_slice(json).map_err(|it| format!("this is not JSON: {it}"))?;
        match schemas.validate(&value, *index) {
            Err(error) if !is_rounding(&error) => Err(one_line(error.to_string())),
            _ => decode(json),
        }
    }
}

/// As Confluent's deserializers, this does not validate a record.
pub fn decode(record: &[u8]) -> Converted {
    let text = str::from_utf8(record).or(Err("the record is not UTF-8"))?;
    serde_json::from_str::<IgnoredAny>(text)
        .map_err(|it| format!("the record is not JSON: {it}"))?;
    Ok(compact(text).into())
}
