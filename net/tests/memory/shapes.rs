//! Lists the arrays of every request, and the smallest element of each.

use seedlog_core::api::table::Api;
use seedlog_core::codec::{Field, Type};

/// The bytes of a request before and after one of its arrays, and the smallest element of that array.
pub struct Shape {
    pub what: &'static str,
    pub before: Vec<u8>,
    pub element: Vec<u8>,
    /// The number of array elements in one element, including itself.
    pub items: usize,
    pub after: Vec<u8>,
}

/// The encoding of one version.
#[derive(Clone, Copy)]
pub struct Form {
    version: i16,
    flexible: bool,
}

impl Form {
    pub fn of(api: &Api, version: i16) -> Form {
        let flexible = version >= api.flexible;
        Form { version, flexible }
    }

    pub fn count(self, count: usize) -> Vec<u8> {
        if !self.flexible {
            return (count as i32).to_be_bytes().to_vec();
        }
        let mut rest = count + 1;
        let mut out = Vec::new();
        while rest >= 0x80 {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
        out
    }

    /// Encodes an empty string.
    fn text(self) -> Vec<u8> {
        vec![u8::from(self.flexible); if self.flexible { 1 } else { 2 }]
    }

    /// Encodes a null string.
    fn null(self) -> Vec<u8> {
        if self.flexible {
            vec![0]
        } else {
            vec![0xff; 2]
        }
    }

    /// Encodes null records or a null array.
    fn no_bytes(self) -> Vec<u8> {
        if self.flexible {
            vec![0]
        } else {
            vec![0xff; 4]
        }
    }

    fn tags(self) -> Vec<u8> {
        vec![0; usize::from(self.flexible)]
    }

    /// Returns `bytes` zeroes from `version` on, and nothing in earlier versions.
    fn since(self, version: i16, bytes: usize) -> Vec<u8> {
        vec![0; if self.version >= version { bytes } else { 0 }]
    }

    /// Encodes a topic by name, or by id from version `by_id` on.
    fn topic(self, by_id: i16) -> Vec<u8> {
        if self.version >= by_id {
            vec![7; 16]
        } else {
            self.text()
        }
    }
}

fn shape(what: &'static str, before: &[&[u8]], element: &[&[u8]], after: &[&[u8]]) -> Shape {
    Shape {
        what,
        before: before.concat(),
        element: element.concat(),
        items: 1,
        after: after.concat(),
    }
}

/// Returns three shapes: many empty topics, one topic of many partitions, and many topics of one partition.
fn topics(form: Form, head: &[u8], name: &[u8], part: &[u8], foot: &[u8]) -> Vec<Shape> {
    let none = form.count(0);
    let one = form.count(1);
    let tags = form.tags();
    let part = [part, &tags].concat();
    vec![
        shape("topics", &[head], &[name, &none, &tags], &[foot]),
        shape("partitions", &[head, &one, name], &[&part], &[&tags, foot]),
        Shape {
            items: 2,
            ..shape(
                "topics of a partition",
                &[head],
                &[name, &one, &part, &tags],
                &[foot],
            )
        },
    ]
}

/// Returns the shapes of this API's request: listed here, or else derived from its schema.
pub fn shapes(api: &Api, version: i16) -> Vec<Shape> {
    let form = Form::of(api, version);
    let text = form.text();
    let tags = form.tags();
    match api.key {
        0 => {
            let head = [&form.null()[..], &[0; 6]].concat();
            let part = [&[0; 4], &form.no_bytes()[..]].concat();
            topics(form, &head, &form.topic(13), &part, &tags)
        }
        1 => fetch(form),
        2 => {
            let head = [&[0; 4], &form.since(2, 1)[..]].concat();
            let part = [&[0; 12], &form.since(4, 4)[..]].concat();
            let foot = [&form.since(10, 4)[..], &tags].concat();
            topics(form, &head, &text, &part, &foot)
        }
        3 => {
            let name = match version {
                10.. => [&[7; 16], &form.null()[..]].concat(),
                _ => text,
            };
            let foot = [form.since(4, 1), form.since(8, 2), tags.clone()].concat();
            vec![shape("topics", &[], &[&name, &tags], &[&foot])]
        }
        10 if version >= 4 => vec![shape("keys", &[&[0]], &[&text], &[&tags])],
        19 => create_topics(form),
        20 => {
            let name = match version {
                6.. => [&form.null()[..], &[7; 16], &tags].concat(),
                _ => text,
            };
            vec![shape("topics", &[], &[&name], &[&[0; 4], &tags])]
        }
        21 => {
            let foot = [&[0; 4], &tags[..]].concat();
            topics(form, &[], &text, &[0; 12], &foot)
        }
        23 => topics(form, &form.since(3, 4), &text, &[0; 12], &tags),
        37 => create_partitions(form),
        _ => described(form, api.name, &api.request),
    }
}

fn in_line(form: Form, fields: &[Field]) -> Vec<&Field> {
    let there = fields.iter().filter(|it| it.is_in_line(form.version));
    there.collect()
}

/// Encodes the smallest value of a type whose arrays have `each` elements. Also returns the total number of elements.
fn smallest(form: Form, of: &Type, each: usize) -> (Vec<u8>, usize) {
    match of {
        Type::Bool => (vec![0], 0),
        Type::Error => (vec![0; 2], 0),
        Type::Int(bytes) | Type::Other(bytes) => (vec![0; *bytes], 0),
        Type::Uuid => (vec![7; 16], 0),
        Type::Text => (form.text(), 0),
        Type::Bytes => (form.count(0), 0),
        Type::Array(element) => {
            let (bytes, items) = smallest(form, element, each);
            let all = [form.count(each), bytes.repeat(each)].concat();
            (all, each * (1 + items))
        }
        Type::Nullable(Type::Struct(_)) => (vec![0xff], 0),
        Type::Nullable(inner) => smallest(form, inner, each),
        Type::Struct(fields) => {
            let fields = in_line(form, fields).into_iter();
            let (bytes, items): (Vec<_>, Vec<_>) =
                fields.map(|it| smallest(form, &it.of, each)).unzip();
            ([bytes.concat(), form.tags()].concat(), items.iter().sum())
        }
    }
}

/// Returns shapes for every array in a type: with the smallest elements, and with one element in each nested array.
fn described(form: Form, what: &'static str, of: &Type) -> Vec<Shape> {
    let within = |before: &[u8], inner: Shape, after: &[u8]| Shape {
        before: [before, &inner.before].concat(),
        after: [&inner.after, after].concat(),
        ..inner
    };
    match of {
        Type::Nullable(inner @ Type::Array(_)) => described(form, what, inner),
        Type::Array(element) => {
            let mut elements = Vec::from([0, 1].map(|each| smallest(form, element, each)));
            elements.dedup();
            let own = elements.into_iter().map(|(bytes, items)| Shape {
                items: 1 + items,
                ..shape(what, &[], &[&bytes], &[])
            });
            let inner = described(form, what, element).into_iter();
            own.chain(inner.map(|it| within(&form.count(1), it, &[])))
                .collect()
        }
        Type::Struct(fields) => {
            let fields = in_line(form, fields);
            let empty = Vec::from_iter(fields.iter().map(|it| smallest(form, &it.of, 0).0));
            let mut all = Vec::new();
            for (at, field) in fields.iter().enumerate() {
                let before = empty[..at].concat();
                let after = [empty[at + 1..].concat(), form.tags()].concat();
                let inner = described(form, field.name, &field.of).into_iter();
                all.extend(inner.map(|it| within(&before, it, &after)));
            }
            all
        }
        _ => Vec::new(),
    }
}

fn fetch(form: Form) -> Vec<Shape> {
    let none = form.count(0);
    let one = form.count(1);
    let tags = form.tags();
    let replica = if form.version <= 14 { 4 } else { 0 };
    let head = [&vec![0; replica][..], &[0; 13], &form.since(7, 8)].concat();
    let name = form.topic(13);
    let mut part = vec![0; 16];
    for (version, bytes) in [(9, 4), (12, 4), (5, 8)] {
        part.extend(form.since(version, bytes));
    }
    let rack = match form.version {
        11.. => form.text(),
        _ => Vec::new(),
    };
    let forgotten = match form.version {
        7.. => none.clone(),
        _ => Vec::new(),
    };
    let foot = [&forgotten[..], &rack, &tags].concat();
    let mut shapes = topics(form, &head, &name, &part, &foot);
    if form.version >= 7 {
        let foot = [&rack[..], &tags].concat();
        let head = [&head[..], &none].concat();
        shapes.push(shape(
            "forgotten topics",
            &[&head],
            &[&name, &none, &tags],
            &[&foot],
        ));
        shapes.push(shape(
            "forgotten partitions",
            &[&head, &one, &name],
            &[&[0; 4]],
            &[&tags, &foot],
        ));
    }
    shapes
}

fn create_topics(form: Form) -> Vec<Shape> {
    let none = form.count(0);
    let one = form.count(1);
    let tags = form.tags();
    let text = form.text();
    let start = [&text[..], &[0; 6]].concat();
    let foot = [&[0; 5], &tags[..]].concat();
    let row = [&[0; 4], &none[..], &tags].concat();
    let config = [&text[..], &form.null(), &tags].concat();
    let topic = |rows: &[u8], configs: &[u8]| [&start[..], rows, configs, &tags].concat();
    let with_row = topic(&[&one[..], &row].concat(), &none);
    let with_config = topic(&none, &[&one[..], &config].concat());
    let of_two = |what, element: &[u8]| Shape {
        items: 2,
        ..shape(what, &[], &[element], &[&foot])
    };
    vec![
        shape("topics", &[], &[&topic(&none, &none)], &[&foot]),
        of_two("topics of an assignment", &with_row),
        of_two("topics of a config", &with_config),
        shape(
            "assignments",
            &[&one, &start],
            &[&row],
            &[&none, &tags, &foot],
        ),
        shape(
            "brokers",
            &[&one, &start, &one, &[0; 4]],
            &[&[0; 4]],
            &[&tags, &none, &tags, &foot],
        ),
        shape(
            "configs",
            &[&one, &start, &none],
            &[&config],
            &[&tags, &foot],
        ),
    ]
}

fn create_partitions(form: Form) -> Vec<Shape> {
    let none = form.count(0);
    let one = form.count(1);
    let tags = form.tags();
    let start = [&form.text()[..], &[0; 4]].concat();
    let foot = [&[0; 5], &tags[..]].concat();
    let row = [&none[..], &tags].concat();
    let of_a_row = [&start[..], &one, &row, &tags].concat();
    vec![
        shape("topics", &[], &[&start, &form.no_bytes(), &tags], &[&foot]),
        Shape {
            items: 2,
            ..shape("topics of an assignment", &[], &[&of_a_row], &[&foot])
        },
        shape("assignments", &[&one, &start], &[&row], &[&tags, &foot]),
        shape(
            "brokers",
            &[&one, &start, &one],
            &[&[0; 4]],
            &[&tags, &tags, &foot],
        ),
    ]
}
