//! Decides whether one schema can read all records of another, by Avro's rules of schema resolution.

use std::collections::BTreeMap;

use super::types::{Field, Kind, Schema, Type, TypeId};

/// Lists why `reader` cannot read every record of `writer`.
pub fn compare(reader: &Schema, writer: &Schema) -> Vec<String> {
    let mut comparison = Comparison {
        reader,
        writer,
        verdicts: BTreeMap::new(),
        problems: Vec::new(),
    };
    comparison.reads(reader.root, writer.root, "the top level");
    comparison.problems
}

struct Comparison<'a> {
    reader: &'a Schema,
    writer: &'a Schema,
    /// A pair counts as compatible while it is being compared, which ends a recursion.
    verdicts: BTreeMap<(TypeId, TypeId), bool>,
    problems: Vec<String>,
}

fn has_name_of(reader: &Type, writer: &Type) -> bool {
    reader.simple_name() == writer.simple_name() || reader.aliases.contains(&writer.name)
}

/// Whether the reader takes the writer's primitive type as it is, or promotes it.
fn is_promotion(reader: &Kind, writer: &Kind) -> bool {
    use Kind::*;
    matches!(
        (reader, writer),
        (Null, Null)
            | (Boolean, Boolean)
            | (Int, Int)
            | (Long, Int | Long)
            | (Float, Int | Long | Float)
            | (Double, Int | Long | Float | Double)
            | (Bytes | String, Bytes | String)
    )
}

impl Comparison<'_> {
    fn fail(&mut self, place: &str, why: String) -> bool {
        self.problems.push(format!("{place}: {why}"));
        false
    }

    fn reads(&mut self, reader: TypeId, writer: TypeId, place: &str) -> bool {
        // The first comparison may have been of a union's branch, whose problems were dropped.
        match self.verdicts.get(&(reader, writer)) {
            Some(true) => return true,
            Some(false) => {
                return self.fail(place, format!("{} has changed", self.writer[writer].name));
            }
            None => self.verdicts.insert((reader, writer), true),
        };
        let verdict = self.judge(reader, writer, place);
        self.verdicts.insert((reader, writer), verdict);
        verdict
    }

    fn judge(&mut self, reader_id: TypeId, writer_id: TypeId, place: &str) -> bool {
        let (reader, writer) = (&self.reader[reader_id], &self.writer[writer_id]);
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                branches
                    .iter()
                    .filter(|it| !self.reads(reader_id, **it, place))
                    .count()
                    == 0
            }
            (Kind::Union(branches), _) => self.some_branch_reads(branches, writer_id, place),
            (Kind::Array(ours), Kind::Array(theirs)) | (Kind::Map(ours), Kind::Map(theirs)) => {
                self.reads(*ours, *theirs, place)
            }
            (Kind::Record(ours), Kind::Record(theirs)) if has_name_of(reader, writer) => {
                let theirs = BTreeMap::from_iter(theirs.iter().map(|it| (&it.name, it)));
                ours.iter()
                    .filter(|it| !self.reads_field(reader, it, &theirs))
                    .count()
                    == 0
            }
            (Kind::Enum(ours), Kind::Enum(theirs)) if has_name_of(reader, writer) => {
                let ours = std::collections::BTreeSet::from_iter(ours);
                match theirs.iter().find(|it| !ours.contains(it)) {
                    Some(it)
                        if !reader
                            .attributes
                            .get("default")
                            .is_some_and(|it| it.is_string()) =>
                    {
                        self.fail(
                            place,
                            format!(
                                "enum {} lacks the symbol {it}, and has no default",
                                reader.name
                            ),
                        )
                    }
                    _ => true,
                }
            }
            (Kind::Fixed(ours), Kind::Fixed(theirs)) if has_name_of(reader, writer) => {
                ours == theirs
                    || self.fail(
                        place,
                        format!("fixed {} has {ours} bytes, not {theirs}", reader.name),
                    )
            }
            (ours, theirs) => {
                is_promotion(ours, theirs)
                    || self.fail(
                        place,
                        format!("{} cannot read {}", reader.name, writer.name),
                    )
            }
        }
    }

    /// Keeps only the problems of a branch with the writer's name, because the others say nothing.
    fn some_branch_reads(&mut self, branches: &[TypeId], writer: TypeId, place: &str) -> bool {
        let (before, name) = (self.problems.len(), &self.writer[writer].name);
        let mut of_namesake = Vec::new();
        for &branch in branches {
            if self.reads(branch, writer, place) {
                return true;
            }
            let problems = self.problems.split_off(before);
            if self.reader[branch].name == *name {
                of_namesake = problems;
            }
        }
        if of_namesake.is_empty() {
            return self.fail(place, format!("the union has no branch for {name}"));
        }
        self.problems.extend(of_namesake);
        false
    }

    fn reads_field(
        &mut self,
        record: &Type,
        field: &Field,
        written: &BTreeMap<&String, &Field>,
    ) -> bool {
        let place = format!("field {} of {}", field.name, record.name);
        let names = [&field.name].into_iter().chain(&field.aliases);
        match Vec::from_iter(names.filter_map(|it| written.get(it)))[..] {
            [] => {
                field.default().is_some()
                    || self.fail(
                        &place,
                        "those records lack it, and it has no default".into(),
                    )
            }
            [theirs] => self.reads(field.type_id, theirs.type_id, &place),
            _ => self.fail(
                &place,
                "its name and aliases match several written fields".into(),
            ),
        }
    }
}
