//! Turns an Avro record into JSON.

use base64::prelude::{BASE64_STANDARD, Engine};
use num_bigint::{BigInt, Sign};
use serde::Serialize;

use super::DEPTH_MAX;
use super::types::{Decimal, Kind, Schema, Type, TypeId};
use crate::job::{Converted, JSON_BYTES_MAX, Style};
use crate::wire::read_zigzag;

type Decoded<T = ()> = Result<T, String>;

pub fn decode(schema: &Schema, record: &[u8], style: Style) -> Converted {
    let mut decoder = Decoder {
        schema,
        style,
        rest: record,
        out: Vec::with_capacity(2 * record.len()),
    };
    let root = &schema[schema.root];
    // Confluent's serializers write such a record without its length.
    if matches!(root.kind, Kind::Bytes) {
        decoder.bytes(root, record.len())?;
    } else {
        decoder.value(schema.root, 0)?;
    }
    match decoder.rest.len() {
        0 => Ok(decoder.out),
        left => Err(format!("{left} bytes follow the record")),
    }
}

struct Decoder<'a> {
    schema: &'a Schema,
    style: Style,
    rest: &'a [u8],
    out: Vec<u8>,
}

fn decimal_text(bytes: &[u8], Decimal { scale, .. }: Decimal) -> Decoded<String> {
    if bytes.len() > 1_024 {
        return Err("a decimal exceeds its precision".into());
    }
    let number = BigInt::from_signed_bytes_be(bytes);
    let mut digits = format!("{:0>1$}", number.magnitude(), scale + 1);
    if scale > 0 {
        digits.insert(digits.len() - scale, '.');
    }
    Ok(if number.sign() == Sign::Minus {
        format!("-{digits}")
    } else {
        digits
    })
}

impl<'a> Decoder<'a> {
    fn take(&mut self, len: usize) -> Decoded<&'a [u8]> {
        Ok(self
            .rest
            .split_off(..len)
            .ok_or("the record ends too early")?)
    }

    fn array<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        self.take(N)
            .map(|it| it.try_into().expect("it has N bytes"))
    }

    fn length(&mut self) -> Decoded<usize> {
        Ok(usize::try_from(read_zigzag(&mut self.rest)?)
            .or(Err("a length or an index is negative"))?)
    }

    fn put(&mut self, value: impl Serialize) -> Decoded {
        serde_json::to_writer(&mut self.out, &value).map_err(|it| it.to_string())
    }

    fn put_float<T: Serialize + Into<f64> + Copy>(&mut self, number: T) -> Decoded {
        match number.into() {
            f64::INFINITY => self.put("Infinity"),
            f64::NEG_INFINITY => self.put("-Infinity"),
            wide if wide.is_nan() => self.put("NaN"),
            _ => self.put(number),
        }
    }

    fn string(&mut self) -> Decoded {
        let len = self.length()?;
        let text = str::from_utf8(self.take(len)?).or(Err("a string is not UTF-8"))?;
        self.put(text)
    }

    fn bytes(&mut self, of: &Type, len: usize) -> Decoded {
        let bytes = self.take(len)?;
        match (self.style, of.decimal) {
            (Style::Native, _) => {
                self.put(String::from_iter(bytes.iter().map(|it| char::from(*it))))
            }
            (Style::Plain, None) => self.put(BASE64_STANDARD.encode(bytes)),
            (Style::Plain, Some(it)) => {
                decimal_text(bytes, it).map(|it| self.out.extend(it.bytes()))
            }
        }
    }

    /// Replaces the comma after the last item.
    fn close(&mut self, bracket: u8) {
        self.out.pop_if(|it| *it == b',');
        self.out.push(bracket);
    }

    /// Reads the blocks of an array or a map. Items may take no bytes, so only the limit on the output ends a huge count.
    fn items(&mut self, of: TypeId, has_keys: bool, depth: usize) -> Decoded {
        self.out.push(if has_keys { b'{' } else { b'[' });
        loop {
            let count = read_zigzag(&mut self.rest)?;
            match count {
                0 => break,
                // The block's size follows.
                ..0 => drop(self.length()?),
                _ => {}
            }
            for _ in 0..count.unsigned_abs() {
                if has_keys {
                    self.string()?;
                    self.out.push(b':');
                }
                self.value(of, depth + 1)?;
                self.out.push(b',');
            }
        }
        self.close(if has_keys { b'}' } else { b']' });
        Ok(())
    }

    fn branch(&mut self, branches: &[TypeId], depth: usize) -> Decoded {
        let id = *branches
            .get(self.length()?)
            .ok_or("a union has no such branch")?;
        let branch = &self.schema[id];
        let is_bare = self.style == Style::Plain && !self.schema.is_ambiguous(branches);
        if is_bare || matches!(branch.kind, Kind::Null) {
            return self.value(id, depth);
        }
        self.out.push(b'{');
        self.put(&branch.name)?;
        self.out.push(b':');
        self.value(id, depth + 1).map(|()| self.out.push(b'}'))
    }

    fn value(&mut self, id: TypeId, depth: usize) -> Decoded {
        if depth > DEPTH_MAX {
            return Err(format!("the record has more than {DEPTH_MAX} levels"));
        } else if self.out.len() > JSON_BYTES_MAX {
            return Err(format!(
                "as JSON the record has more than {JSON_BYTES_MAX} bytes"
            ));
        }
        let it = &self.schema[id];
        match &it.kind {
            Kind::Null => self.put(()),
            Kind::Boolean => match self.array()? {
                [byte @ (0 | 1)] => self.put(byte == 1),
                _ => Err("a boolean is neither 0 nor 1".into()),
            },
            Kind::Int => {
                let number = i32::try_from(read_zigzag(&mut self.rest)?);
                self.put(number.or(Err("an int has more than 32 bits"))?)
            }
            Kind::Long => read_zigzag(&mut self.rest).and_then(|it| self.put(it)),
            Kind::Float => self
                .array()
                .and_then(|it| self.put_float(f32::from_le_bytes(it))),
            Kind::Double => self
                .array()
                .and_then(|it| self.put_float(f64::from_le_bytes(it))),
            Kind::String => self.string(),
            Kind::Bytes => self.length().and_then(|len| self.bytes(it, len)),
            Kind::Fixed(len) => self.bytes(it, *len),
            Kind::Enum(symbols) => {
                let symbol = symbols.get(self.length()?);
                self.put(symbol.ok_or_else(|| format!("enum {} has no such symbol", it.name))?)
            }
            Kind::Array(items) => self.items(*items, false, depth),
            Kind::Map(values) => self.items(*values, true, depth),
            Kind::Union(branches) => self.branch(branches, depth),
            Kind::Record(fields) => {
                self.out.push(b'{');
                for field in fields {
                    self.out.extend_from_slice(field.key.as_bytes());
                    self.value(field.type_id, depth + 1)?;
                    self.out.push(b',');
                }
                self.close(b'}');
                Ok(())
            }
        }
    }
}
