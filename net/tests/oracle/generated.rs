//! Generates the bytes of any message from its description, without the codec's writer.

use bytes::{BufMut, Bytes};
use seedlog_core::api::table::Api;
use seedlog_core::codec::{Field, Type};

/// The case that generates a message which a broker would accept: small positive numbers, short names, one element in
/// each array, every declared tag and no null. The other cases generate anything that the format allows.
pub const PLAIN: u64 = 0;
/// As [`PLAIN`], but without error codes.
pub const FAULTLESS: u64 = u64::MAX;

/// Returns each API with each of its versions.
pub fn versions(apis: &[Api]) -> impl Iterator<Item = (&Api, i16)> {
    apis.iter()
        .flat_map(|api| (api.min..=api.max).map(move |version| (api, version)))
}

/// Generates the body of a message.
pub fn body(of: Type, version: i16, flexible: bool, case: u64) -> Bytes {
    let mut generator = Generator {
        version,
        flexible,
        case,
        draws: 0,
        out: Vec::new(),
    };
    generator.value(&of, true);
    generator.out.into()
}

/// Concatenates the pieces behind a length prefix.
pub fn framed(pieces: &[&[u8]]) -> Bytes {
    let all = pieces.concat();
    [&(all.len() as i32).to_be_bytes()[..], &all]
        .concat()
        .into()
}

/// Generates the frame of a [`PLAIN`] request with correlation id 0 and no client id.
pub fn request(api: &Api, version: i16) -> Bytes {
    let flexible = version >= api.flexible;
    let rest = &[0, 0, 0, 0, 0xff, 0xff, 0][..6 + usize::from(flexible)];
    let body = body(api.request, version, flexible, PLAIN);
    framed(&[&api.key.to_be_bytes(), &version.to_be_bytes(), rest, &body])
}

/// Generates the frame of a [`PLAIN`] response to that request.
pub fn response(api: &Api, version: i16) -> Bytes {
    response_in(api, version, PLAIN)
}

/// Generates the frame of a response for this case.
pub fn response_in(api: &Api, version: i16, case: u64) -> Bytes {
    let flexible = version >= api.flexible;
    let header = &[0; 5][..4 + usize::from(flexible && api.tagged_response_header)];
    framed(&[header, &body(api.response, version, flexible, case)])
}

struct Generator {
    version: i16,
    flexible: bool,
    case: u64,
    draws: u64,
    out: Vec<u8>,
}

impl Generator {
    fn draw(&mut self) -> u64 {
        self.draws += 1;
        let mix = |n: u64| (n ^ n >> 29).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        mix(mix(mix(self.case << 32 | self.draws))).rotate_left(32)
    }

    /// Picks one of `all`: the first for [`PLAIN`] and [`FAULTLESS`], and otherwise a random one.
    fn one_of<T: Copy>(&mut self, all: &[T]) -> T {
        match self.case {
            PLAIN | FAULTLESS => all[0],
            _ => all[self.draw() as usize % all.len()],
        }
    }

    fn varint(&mut self, value: u64) {
        self.out
            .push(value as u8 & 0x7f | u8::from(value > 0x7f) << 7);
        if value > 0x7f {
            self.varint(value >> 7);
        }
    }

    fn length(&mut self, of: &Type, length: i64) {
        match of {
            _ if self.flexible => self.varint((length + 1) as u64),
            Type::Text => self.out.put_int(length, 2),
            _ => self.out.put_int(length, 4),
        }
    }

    fn number(&mut self, bytes: usize) {
        let any = self.draw() as i64;
        let lowest = -1 << (8 * bytes - 1);
        // Adjacent fields differ even in the plain case, so that swapped fields are detected.
        let number = self.one_of(&[self.draws as i64, any, any, 0, -1, lowest, !lowest]);
        self.out.put_int(number, bytes);
    }

    fn value(&mut self, of: &Type, may_be_null: bool) {
        match of {
            Type::Bool => {
                let byte = self.one_of(&[1, 0]);
                self.out.push(byte);
            }
            Type::Int(bytes) => self.number(*bytes),
            Type::Error if self.case == FAULTLESS => self.out.put_i16(0),
            Type::Error => {
                let code = self.one_of(&[3, 0, -1, 42, 56, 100]);
                self.out.put_i16(code);
            }
            Type::Uuid => (0..2).for_each(|_| self.number(8)),
            Type::Text | Type::Bytes => {
                // 70 two-byte characters need a compact length of two bytes.
                let (sign, times) = self.one_of(&[("a", 1), ("", 0), ("é", 1), ("é", 70)]);
                let text = format!("{sign}{}", self.draw() % 100).repeat(times);
                self.length(of, text.len() as i64);
                self.out.put_slice(text.as_bytes());
            }
            Type::Array(element) => {
                let count = self.one_of(&[1, 0, 2, 3]);
                self.length(of, count);
                (0..count).for_each(|_| self.value(element, false));
            }
            Type::Nullable(inner) if !may_be_null => self.value(inner, false),
            Type::Nullable(inner) => match (inner, self.one_of(&[false, false, true])) {
                (Type::Struct(_), true) => self.out.put_i8(-1),
                (Type::Struct(fields), false) => {
                    self.out.put_i8(1);
                    self.fields(fields);
                }
                (_, true) => self.length(inner, -1),
                (_, false) => self.value(inner, false),
            },
            Type::Struct(fields) => self.fields(fields),
            Type::Other(_) => panic!("no description tells the bytes of this type"),
        }
    }

    fn fields(&mut self, fields: &[Field]) {
        let version = self.version;
        for field in fields.iter().filter(|field| field.is_in_line(version)) {
            self.value(&field.of, version >= field.nullable);
        }
        if !self.flexible {
            return;
        }
        let stated = fields
            .iter()
            .filter_map(|it| Some((it.tag_in(version)?, it.of, true)));
        let unknown = [100, 16_384].map(|tag| (tag, Type::Text, false));
        let mut tagged: Vec<_> = stated.chain(unknown).collect();
        tagged.sort_by_key(|(tag, ..)| *tag);
        tagged.retain(|(.., usual)| self.one_of(&[*usual, *usual, !usual]));
        self.varint(tagged.len() as u64);
        for (tag, of, _) in tagged {
            let start = self.out.len();
            self.value(&of, false);
            let bytes = self.out.split_off(start);
            self.varint(tag as u64);
            self.varint(bytes.len() as u64);
            self.out.put_slice(&bytes);
        }
    }
}
