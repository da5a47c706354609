//! Turns JSON into an Avro record. It refuses whatever it could not write without loss.
//!
//! Each level of the JSON stays text until its type is known, so a number keeps all its digits.

use std::collections::BTreeMap;
use std::str::FromStr;

use base64::prelude::{BASE64_STANDARD, Engine};
use num_bigint::{BigInt, Sign};
use serde::Deserialize;
use serde_json::value::{RawValue, to_raw_value};

use super::DEPTH_MAX;
use super::types::{Decimal, Field, Kind, Schema, Type, TypeId};
use crate::job::{Converted, JSON_BYTES_MAX, Style};
use crate::json_text::excerpt;
use crate::wire::{read_zigzag, write_zigzag};

type Encoded<T = ()> = Result<T, String>;
type Object<'a> = BTreeMap<String, &'a RawValue>;

pub fn encode(schema: &Schema, json: &[u8], style: Style) -> Converted {
    let json = serde_json::from_slice(json).map_err(|it| format!("this is not JSON: {it}"))?;
    let notation = Notation {
        wraps_unions: style == Style::Native,
        has_base64: style == Style::Plain,
    };
    let mut encoder = Encoder {
        schema,
        notation,
        depth: 0,
        out: Vec::new(),
    };
    encoder.value(schema.root, json)?;
    let mut bytes = &encoder.out[..];
    // Confluent's serializers write such a record without its length.
    if matches!(schema[schema.root].kind, Kind::Bytes) {
        read_zigzag(&mut bytes)?;
    }
    Ok(bytes.into())
}

#[derive(Clone, Copy)]
struct Notation {
    /// A union's value must be an object that names its branch.
    wraps_unions: bool,
    /// Bytes are in base64, and decimals are numbers. Otherwise each character is a byte.
    has_base64: bool,
}

/// How a schema states a field's default.
const OF_DEFAULTS: Notation = Notation {
    wraps_unions: false,
    has_base64: false,
};

struct Encoder<'a> {
    schema: &'a Schema,
    notation: Notation,
    depth: usize,
    out: Vec<u8>,
}

fn mismatch(of: &Type, json: &RawValue) -> String {
    format!("{} is not of the type {}", excerpt(json), of.name)
}

fn read<'a, T: Deserialize<'a>>(of: &Type, json: &'a RawValue) -> Encoded<T> {
    serde_json::from_str(json.get()).map_err(|_| mismatch(of, json))
}

fn float<T: FromStr + Into<f64> + Copy>(of: &Type, json: &RawValue) -> Encoded<T> {
    let number = match json.get() {
        name @ ("\"NaN\"" | "\"Infinity\"" | "\"-Infinity\"") => {
            name.trim_matches('"').parse().ok()
        }
        digits => digits
            .parse()
            .ok()
            .filter(|it: &T| (*it).into().is_finite()),
    };
    number.ok_or_else(|| mismatch(of, json))
}

/// Returns a decimal's digits without its point. A string of digits will do too.
fn unscaled(json: &RawValue, Decimal { precision, scale }: Decimal) -> Option<BigInt> {
    let text = json.get().trim_matches('"');
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (sign, mantissa) = mantissa
        .strip_prefix('-')
        .map_or(("", mantissa), |it| ("-", it));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = format!("{whole}{fraction}");
    if all.is_empty() || !all.bytes().all(|it| it.is_ascii_digit()) {
        return None;
    }
    let shift = i64::from(exponent.parse::<i32>().ok()?) + scale as i64 - fraction.len() as i64;
    let digits = all.trim_matches('0');
    if digits.is_empty() {
        return Some(BigInt::ZERO);
    }
    let zeroes =
        usize::try_from(shift + (all.len() - all.trim_end_matches('0').len()) as i64).ok()?;
    (digits.len() + zeroes <= precision)
        .then(|| format!("{sign}{digits}{}", "0".repeat(zeroes)).parse().ok())?
}

impl Encoder<'_> {
    fn with_length(&mut self, bytes: &[u8]) {
        write_zigzag(&mut self.out, bytes.len() as i64);
        self.out.extend_from_slice(bytes);
    }

    /// Returns the content of bytes or a fixed. A decimal fills at least `size` bytes.
    fn bytes(&self, of: &Type, json: &RawValue, size: usize) -> Encoded<Vec<u8>> {
        match of.decimal {
            _ if !self.notation.has_base64 => {
                let bytes: Result<_, _> = read::<String>(of, json)?
                    .chars()
                    .map(u8::try_from)
                    .collect();
                bytes.map_err(|_| {
                    format!(
                        "{} has a character above \\u00ff, which is no byte",
                        excerpt(json)
                    )
                })
            }
            None => (BASE64_STANDARD.decode(read::<String>(of, json)?))
                .map_err(|_| format!("{} is not base64", excerpt(json))),
            Some(it @ Decimal { precision, scale }) => {
                let number = unscaled(json, it).ok_or_else(|| {
                    format!(
                        "{} is no decimal of precision {precision} and scale {scale}",
                        excerpt(json)
                    )
                })?;
                let (bytes, fill) = (
                    number.to_signed_bytes_be(),
                    if number.sign() == Sign::Minus {
                        0xff
                    } else {
                        0
                    },
                );
                Ok([vec![fill; size.saturating_sub(bytes.len())], bytes].concat())
            }
        }
    }

    fn nested(&mut self, id: TypeId, json: &RawValue) -> Encoded {
        if self.depth >= DEPTH_MAX {
            return Err(format!("the record has more than {DEPTH_MAX} levels"));
        } else if self.out.len() > JSON_BYTES_MAX {
            return Err(format!("the record has more than {JSON_BYTES_MAX} bytes"));
        }
        self.depth += 1;
        let result = self.value(id, json);
        self.depth -= 1;
        result
    }

    /// Writes an array or a map as one block.
    fn items<'a>(
        &mut self,
        of: TypeId,
        items: impl ExactSizeIterator<Item = (Option<String>, &'a RawValue)>,
    ) -> Encoded {
        if items.len() > 0 {
            write_zigzag(&mut self.out, items.len() as i64);
        }
        for (key, json) in items {
            key.iter().for_each(|it| self.with_length(it.as_bytes()));
            self.nested(of, json)?;
        }
        self.out.push(0);
        Ok(())
    }

    fn default(&mut self, field: &Field) -> Encoded {
        let json = to_raw_value(field.default().ok_or("it is missing, and has no default")?);
        let own = std::mem::replace(&mut self.notation, OF_DEFAULTS);
        let result = json
            .map_err(|it| it.to_string())
            .and_then(|it| self.nested(field.type_id, &it));
        self.notation = own;
        result
    }

    fn record(&mut self, of: &Type, fields: &[Field], mut given: Object) -> Encoded {
        let values = Vec::from_iter(fields.iter().map(|it| given.remove(&it.name)));
        if let Some(name) = given.keys().next() {
            return Err(format!("{} has no field {name}", of.name));
        }
        for (field, json) in fields.iter().zip(values) {
            let result = match json {
                Some(json) => self.nested(field.type_id, json),
                None => self.default(field),
            };
            result.map_err(|why| format!("field {}: {why}", field.name))?;
        }
        Ok(())
    }

    /// Writes the value as this branch, or nothing.
    fn branch(&mut self, index: usize, id: TypeId, json: &RawValue) -> Encoded {
        let before = self.out.len();
        write_zigzag(&mut self.out, index as i64);
        self.value(id, json)
            .inspect_err(|_| self.out.truncate(before))
    }

    /// Takes the first branch that fits. An object with a branch's name as its only key chooses that branch.
    fn union(&mut self, of: &Type, branches: &[TypeId], json: &RawValue) -> Encoded {
        let (schema, mut error) = (self.schema, None);
        let named = || {
            let mut wrapper = read::<Object>(of, json).ok()?;
            let (name, inner) = wrapper.pop_first().filter(|_| wrapper.is_empty())?;
            Some((
                branches.iter().position(|it| schema[*it].name == name)?,
                inner,
            ))
        };
        // A map or a record may fit the wrapper too. A default has none.
        let prefers_wrapper = self.notation.has_base64 && schema.is_ambiguous(branches);
        if let Some((index, inner)) = prefers_wrapper.then(named).flatten() {
            return self.branch(index, branches[index], inner);
        }
        let is_null = |id: TypeId| matches!(schema[id].kind, Kind::Null);
        let mut bare = Vec::from_iter(branches.iter().copied().enumerate());
        bare.retain(|it| {
            is_null(it.1) == (json.get() == "null")
                && (is_null(it.1) || !self.notation.wraps_unions)
        });
        // A float or a double would round a number that another branch may hold exactly. A default takes the first.
        bare.sort_by_key(|it| match schema[it.1].kind {
            _ if !self.notation.has_base64 => 0,
            Kind::Double => 1,
            Kind::Float => 2,
            _ => 0,
        });
        for &(index, id) in &bare {
            match self.branch(index, id, json) {
                Ok(()) => return Ok(()),
                Err(why) => error = (bare.len() == 1).then_some(why),
            }
        }
        if let Some((index, inner)) = named() {
            return self.branch(index, branches[index], inner);
        }
        let names = Vec::from_iter(branches.iter().map(|it| &schema[*it].name[..])).join(", ");
        let advice = if self.notation.wraps_unions {
            "; write {\"TYPE\": VALUE}"
        } else {
            ""
        };
        Err(error
            .unwrap_or_else(|| format!("{} fits no branch of [{names}]{advice}", excerpt(json))))
    }

    fn value(&mut self, id: TypeId, json: &RawValue) -> Encoded {
        let it = &self.schema[id];
        match &it.kind {
            Kind::Null => read(it, json)?,
            Kind::Boolean => self.out.push(read::<bool>(it, json)?.into()),
            Kind::Int => write_zigzag(&mut self.out, read::<i32>(it, json)?.into()),
            Kind::Long => write_zigzag(&mut self.out, read(it, json)?),
            Kind::Float => self.out.extend(float::<f32>(it, json)?.to_le_bytes()),
            Kind::Double => self.out.extend(float::<f64>(it, json)?.to_le_bytes()),
            Kind::String => self.with_length(read::<String>(it, json)?.as_bytes()),
            Kind::Bytes => self.with_length(&self.bytes(it, json, 0)?),
            Kind::Fixed(size) => match self.bytes(it, json, *size)? {
                bytes if bytes.len() == *size => self.out.extend(bytes),
                bytes => return Err(format!("{} has {size} bytes, not {}", it.name, bytes.len())),
            },
            Kind::Enum(symbols) => {
                let symbol: String = read(it, json)?;
                let index = symbols.iter().position(|it| *it == symbol);
                write_zigzag(
                    &mut self.out,
                    index.ok_or_else(|| mismatch(it, json))? as i64,
                );
            }
            Kind::Array(items) => self.items(
                *items,
                read::<Vec<_>>(it, json)?.into_iter().map(|it| (None, it)),
            )?,
            Kind::Map(values) => self.items(
                *values,
                read::<Object>(it, json)?
                    .into_iter()
                    .map(|it| (Some(it.0), it.1)),
            )?,
            Kind::Union(branches) => self.union(it, branches, json)?,
            Kind::Record(fields) => self.record(it, fields, read(it, json)?)?,
        }
        Ok(())
    }
}
