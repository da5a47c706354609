//! Compares a message from Seedlog's codec with one from the other codec, field by field. It parses their `{:#?}`
//! output, so no API needs its own code.

use std::fmt::Debug;

use seedlog_core::codec::{Field, OWN_TAG, Source, Type};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;

/// The fields whose default differs from Kafka's in versions that lack them: the name, Kafka's default, and ours.
const OTHER_DEFAULTS: [(&str, &str, &str); 2] = [
    // ListOffsets: a client that cannot send a timeout has no deadline, rather than one that expires at once.
    ("timeout_ms", "0", "-1"),
    // FindCoordinator: a missing error message is null, not empty.
    ("error_message", "\"\"", "None"),
];

/// Whether the other codec can have this field.
fn is_theirs(field: &Field) -> bool {
    match field.source {
        Source::Version => false,
        Source::Tag(tag) => tag < OWN_TAG,
        Source::InLine => true,
    }
}

/// Returns the values that an unused field may have, which a reader treats as unset.
fn neutral(name: &str) -> &'static [&'static str] {
    match name {
        "replica_id" | "replica_epoch" | "log_start_offset" | "preferred_read_replica" => &["-1"],
        "node_id" | "port" => &["-1"],
        _ => &["0", "false", "\"\"", "None", "[]"],
    }
}

/// A parsed `{:#?}` value: a text, or nested values. `Some` and other wrappers are left out.
#[derive(Clone, Debug, Default)]
pub struct Tree {
    name: String,
    text: String,
    inside: Vec<Tree>,
}

impl Tree {
    pub fn of(value: &impl Debug) -> Tree {
        Tree::next(&mut format!("{value:#?}").lines()).expect("a value")
    }

    /// Parses the next value. Returns `None` at a closing bracket.
    fn next(lines: &mut std::str::Lines) -> Option<Tree> {
        let line = lines.next()?.trim().trim_end_matches(',');
        if line.starts_with([')', ']', '}']) {
            return None;
        }
        let (name, text) = line.split_once(": ").unwrap_or(("", line));
        let mut tree = Tree {
            text: text.to_string(),
            ..Tree::default()
        };
        if text.ends_with(['(', '[', '{']) {
            tree.inside = std::iter::from_fn(|| Tree::next(lines)).collect();
        }
        if text.ends_with('(') {
            tree = tree.inside.remove(0);
        }
        tree.name = name.to_string();
        Some(tree)
    }

    fn field(&self, name: &str) -> Result<&Tree, String> {
        let found = self.inside.iter().find(|it| it.name == name);
        found.ok_or_else(|| format!("{} .. }} has no {name}", self.text))
    }
}

/// The options for comparing two messages.
#[derive(Clone, Copy)]
pub struct Comparison {
    pub version: i16,
    /// Whether the other codec read bytes that ours wrote. Unused fields are then compared too.
    pub written_by_us: bool,
}

impl Comparison {
    /// Returns the number of values compared, or the first difference.
    pub fn of(&self, of: &Type, ours: &Tree, theirs: &Tree) -> Result<usize, String> {
        let same = |ours: &str, theirs: &str| {
            if ours == theirs {
                Ok(1)
            } else {
                Err(format!("ours is {ours}, theirs {theirs}"))
            }
        };
        match of {
            _ if theirs.text == "None" => same(&ours.text, "None"),
            Type::Nullable(inner) if ours.text != "None" => self.of(inner, ours, theirs),
            Type::Struct(fields) => {
                let stated = fields.iter().filter(|it| is_theirs(it));
                let each = stated.map(|it| (it.name, self.field(it, ours, theirs)));
                each.map(|(name, told)| told.map_err(|why| format!("{name}: {why}")))
                    .sum()
            }
            Type::Array(element) => {
                same(
                    &ours.inside.len().to_string(),
                    &theirs.inside.len().to_string(),
                )?;
                let pairs = ours.inside.iter().zip(&theirs.inside);
                pairs
                    .map(|(ours, theirs)| self.of(element, ours, theirs))
                    .sum()
            }
            Type::Error => {
                let code = theirs.text.parse().ok().and_then(ErrorCode::from_code);
                same(&ours.text, &format!("{:?}", code.ok_or("no error code")?))
            }
            Type::Uuid => {
                let id = u128::from_str_radix(&theirs.text.replace('-', ""), 16);
                same(
                    &ours.text,
                    &Uuid(id.or(Err("no id"))?.to_be_bytes()).to_base64(),
                )
            }
            // Our records are a list of chunks, and decoding yields at most one.
            Type::Bytes if ours.text.starts_with('[') => same(
                ours.inside.first().map_or("b\"\"", |it| &it.text),
                &theirs.text,
            ),
            _ => same(&ours.text, &theirs.text),
        }
    }

    fn field(&self, field: &Field, ours: &Tree, theirs: &Tree) -> Result<usize, String> {
        let is_in = field.is_in(self.version);
        let theirs = match theirs.field(field.name) {
            // One struct of ours stands for several of Kafka's, of which some never name a topic by id.
            Err(_) if !is_in && field.name == "topic_id" => return Ok(0),
            // Kafka 4.4 has renamed this field of TxnOffsetCommit.
            Err(_) if field.name == "generation_id" => {
                theirs.field("generation_id_or_member_epoch")?
            }
            found => found?,
        };
        if field.path.is_empty() {
            let is_neutral = neutral(field.name).contains(&&*theirs.text);
            return if self.written_by_us && is_in && !is_neutral {
                Err(format!("unused, but written as {}", theirs.text))
            } else {
                Ok(0)
            };
        }
        let float;
        let theirs = match theirs.text.parse::<f64>() {
            // A quota's value is a double, which our codec keeps as raw bits.
            Ok(value) if field.name == "value" && field.of == Type::Int(8) => {
                float = Tree::of(&value.to_bits());
                // Every NaN prints alike.
                if value.is_nan() {
                    return Ok(0);
                }
                &float
            }
            _ => theirs,
        };
        let ours = field
            .path
            .iter()
            .try_fold(ours, |it, name| it.field(name))?;
        if !is_in && OTHER_DEFAULTS.contains(&(field.name, &theirs.text, &ours.text)) {
            return Ok(0);
        }
        // Kafka represents an absent tagged struct as one whose fields are all -1.
        let is_tagged = matches!(
            (field.source, field.of),
            (Source::Tag(_), Type::Nullable(Type::Struct(_)))
        );
        let is_unset = theirs
            .inside
            .iter()
            .all(|it| it.text == "-1" || it.text == "{}");
        if is_tagged && ours.text == "None" && is_unset {
            Ok(1)
        } else {
            self.of(&field.of, ours, theirs)
        }
    }
}
