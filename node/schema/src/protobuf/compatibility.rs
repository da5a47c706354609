//! Decides whether one schema can read all records of another. Messages match by name, and fields by number.

use std::collections::BTreeSet;

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::compile::Schema;
use super::print::type_name;

/// Lists why `reader` cannot read every record of `writer`.
pub fn compare(reader: &Schema, writer: &Schema) -> Vec<String> {
    let (ours, theirs) = (reader.file.package_name(), writer.file.package_name());
    if ours != theirs {
        return vec![format!("its package is {ours:?}, not {theirs:?}")];
    }
    let mut comparison = Comparison::default();
    comparison.scope(reader.file.messages(), writer.file.messages());
    let mut seen = BTreeSet::new();
    while let Some((reader, writer)) = comparison.pending.pop() {
        if seen.insert(writer.full_name().to_string()) {
            comparison.message(&reader, &writer);
        }
    }
    comparison.problems
}

#[derive(Default)]
struct Comparison {
    /// The reader's and the writer's message, also from imports.
    pending: Vec<(MessageDescriptor, MessageDescriptor)>,
    problems: Vec<String>,
}

/// The types within a group read each other's values.
#[derive(PartialEq)]
enum WireGroup {
    Varint,
    Zigzag,
    Fixed32,
    Fixed64,
    Float,
    Double,
    Bytes,
    Map,
    Message,
    Group,
}

fn wire_group(field: &FieldDescriptor) -> WireGroup {
    match field.kind() {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => {
            WireGroup::Varint
        }
        Kind::Sint32 | Kind::Sint64 => WireGroup::Zigzag,
        Kind::Fixed32 | Kind::Sfixed32 => WireGroup::Fixed32,
        Kind::Fixed64 | Kind::Sfixed64 => WireGroup::Fixed64,
        Kind::Float => WireGroup::Float,
        Kind::Double => WireGroup::Double,
        Kind::String | Kind::Bytes => WireGroup::Bytes,
        Kind::Message(_) if field.is_map() => WireGroup::Map,
        Kind::Message(_) if field.is_group() => WireGroup::Group,
        Kind::Message(_) => WireGroup::Message,
    }
}

/// The oneof of a field, unless it only stands for proto3's `optional`.
fn oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field
        .containing_oneof()
        .filter(|_| !field.field_descriptor_proto().proto3_optional())
}

/// A message may move to another package with its import.
fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

fn is_required(field: &FieldDescriptor) -> bool {
    field.cardinality() == Cardinality::Required
}

impl Comparison {
    fn fail(&mut self, field: &FieldDescriptor, why: &str) {
        self.problems.push(format!(
            "field {} = {}: {why}",
            field.full_name(),
            field.number()
        ));
    }

    fn scope(
        &mut self,
        ours: impl Iterator<Item = MessageDescriptor>,
        theirs: impl Iterator<Item = MessageDescriptor>,
    ) {
        let ours =
            std::collections::BTreeMap::from_iter(ours.map(|it| (it.name().to_string(), it)));
        for writer in theirs.filter(|it| !it.is_map_entry()) {
            match ours.get(writer.name()) {
                Some(reader) => self.pending.push((reader.clone(), writer)),
                None => self
                    .problems
                    .push(format!("it lacks the message {}", writer.full_name())),
            }
        }
    }

    fn message(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        self.scope(reader.child_messages(), writer.child_messages());
        let is_kept = |it: &FieldDescriptor| reader.get_field(it.number()).is_some();
        for theirs in writer.fields() {
            match reader.get_field(theirs.number()) {
                Some(ours) => self.field(&ours, &theirs),
                None if is_required(&theirs) => {
                    self.fail(&theirs, "it is required, and the reader lacks it")
                }
                // The reader could not tell this case of the oneof from none. A whole oneof may go.
                None if oneof(&theirs).is_some_and(|it| it.fields().any(|it| is_kept(&it))) => {
                    self.fail(&theirs, "the reader lacks this field of a oneof")
                }
                None => {}
            }
        }
        for ours in reader.fields().filter(is_required) {
            if !writer
                .get_field(ours.number())
                .is_some_and(|it| is_required(&it))
            {
                self.fail(&ours, "it is required, and may not be written");
            }
        }
        for ours in reader.oneofs() {
            let written =
                Vec::from_iter(ours.fields().filter_map(|it| writer.get_field(it.number())));
            let exclude_each_other =
                |it: &[FieldDescriptor]| oneof(&it[0]).is_some() && oneof(&it[0]) == oneof(&it[1]);
            if !written.windows(2).all(exclude_each_other) {
                self.problems.push(format!(
                    "oneof {}: several of its fields may be written together",
                    ours.full_name()
                ));
            }
        }
    }

    fn field(&mut self, ours: &FieldDescriptor, theirs: &FieldDescriptor) {
        let (group, kinds) = (wire_group(ours), (ours.kind(), theirs.kind()));
        let mismatch = format!(
            "{} cannot read {}",
            type_name(&kinds.0),
            type_name(&kinds.1)
        );
        match kinds {
            _ if group != wire_group(theirs) => self.fail(ours, &mismatch),
            (Kind::Message(reader), Kind::Message(writer)) => {
                if group == WireGroup::Map || local_name(&reader) == local_name(&writer) {
                    self.pending.push((reader, writer))
                } else {
                    self.fail(ours, &mismatch)
                }
            }
            // Repeated numbers may be packed.
            _ if group != WireGroup::Bytes && ours.cardinality() != theirs.cardinality() => self
                .fail(
                    ours,
                    "a numeric field cannot change between optional, required and repeated",
                ),
            _ => {}
        }
    }
}
