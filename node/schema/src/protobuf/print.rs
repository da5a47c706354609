//! Prints a descriptor as a `.proto` file: with full type names, sorted imports and options, and no comments.
//!
//! A record names its message by position. The positions count the messages that maps and groups define, so the
//! stored form keeps each of those in its place among the others.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor, ServiceDescriptor, Syntax, Value,
};

use super::options::{constants, options, quoted};

const FIELD_NUMBER_MAX: i64 = (1 << 29) - 1;

#[derive(Clone, Copy, PartialEq)]
pub enum Form {
    Stored,
    /// Like `Stored`, but a map is a repeated field of a message with the option `map_entry`.
    StoredWithEntries,
    /// It is only compared. Clients differ in where they put oneofs and maps, so it sorts the fields by number.
    Normal,
}

type Printed = Result<(), String>;
/// The messages of a scope that are not printed yet.
type Pending = VecDeque<MessageDescriptor>;

/// A field or an extension.
struct Field<'a> {
    proto: &'a FieldDescriptorProto,
    kind: Kind,
    options: DynamicMessage,
    default: Value,
    is_in_oneof: bool,
}

impl<'a> From<&'a FieldDescriptor> for Field<'a> {
    fn from(it: &'a FieldDescriptor) -> Field<'a> {
        let proto = it.field_descriptor_proto();
        let is_in_oneof = proto.oneof_index.is_some() && !proto.proto3_optional();
        Field {
            proto,
            kind: it.kind(),
            options: it.options(),
            default: it.default_value(),
            is_in_oneof,
        }
    }
}

impl<'a> From<&'a ExtensionDescriptor> for Field<'a> {
    fn from(it: &'a ExtensionDescriptor) -> Field<'a> {
        let proto = it.field_descriptor_proto();
        Field {
            proto,
            kind: it.kind(),
            options: it.options(),
            default: it.default_value(),
            is_in_oneof: false,
        }
    }
}

pub fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(it) => format!(".{}", it.full_name()),
        Kind::Enum(it) => format!(".{}", it.full_name()),
        scalar => format!("{scalar:?}"),
    }
}

fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let first = words.next().unwrap_or_default().to_string();
    words.fold(first, |all, word| match word.split_at_checked(1) {
        Some((initial, rest)) => all + &initial.to_ascii_uppercase() + rest,
        None => all + word,
    })
}

fn bracketed(options: &[String]) -> String {
    match options {
        [] => String::new(),
        _ => format!(" [{}]", options.join(", ")),
    }
}

fn range(numbers: RangeInclusive<i64>, max: i64) -> String {
    match numbers.into_inner() {
        (first, last) if first == last => first.to_string(),
        (first, last) if last >= max => format!("{first} to max"),
        (first, last) => format!("{first} to {last}"),
    }
}

impl Field<'_> {
    /// The message that the text of a map or a group defines.
    fn own_message(&self, form: Form) -> Option<&MessageDescriptor> {
        let it = self.kind.as_message().filter(|_| form != Form::Normal)?;
        let is_map = form == Form::Stored
            && it.is_map_entry()
            && self.proto.label() == Label::Repeated
            && it.name() == camel_case(&format!("_{}_entry", self.proto.name()));
        (is_map || self.proto.r#type() == Type::Group).then_some(it)
    }

    fn label(&self, syntax: Syntax) -> &'static str {
        match self.proto.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional
                if self.proto.proto3_optional()
                    || (syntax == Syntax::Proto2 && !self.is_in_oneof) =>
            {
                "optional "
            }
            Label::Optional => "",
        }
    }

    fn number_and_options(&self) -> String {
        let mut all = Vec::new();
        if self.proto.default_value.is_some() {
            all.push(format!(
                "default = {}",
                constants(&self.default, &self.kind).concat()
            ));
        }
        let json_name = self
            .proto
            .json_name
            .as_ref()
            .filter(|_| self.proto.extendee.is_none());
        if let Some(name) = json_name.filter(|it| **it != camel_case(self.proto.name())) {
            all.push(format!("json_name = {}", quoted(name.as_bytes())));
        }
        all.extend(options(&self.options));
        format!("= {}{}", self.proto.number(), bracketed(&all))
    }
}

struct Printer {
    out: String,
    depth: usize,
    syntax: Syntax,
    form: Form,
}

pub fn print(file: &FileDescriptor, form: Form) -> Result<String, String> {
    let mut printer = Printer {
        out: String::new(),
        depth: 0,
        syntax: file.syntax(),
        form,
    };
    let proto = file.file_descriptor_proto();
    printer.line(if file.syntax() == Syntax::Proto2 {
        "syntax = \"proto2\";"
    } else {
        "syntax = \"proto3\";"
    });
    if !file.package_name().is_empty() {
        printer.line(&format!("package {};", file.package_name()));
    }
    let mut imports = Vec::from_iter(proto.dependency.iter().zip(0..));
    imports.sort();
    for (path, index) in imports {
        let kind = if proto.public_dependency.contains(&index) {
            "public "
        } else {
            ""
        };
        printer.line(&format!("import {kind}{};", quoted(path.as_bytes())));
    }
    printer.options(&file.options());
    printer.definitions(file.messages().collect(), file.enums(), file.extensions())?;
    file.services().try_for_each(|it| printer.service(&it))?;
    Ok(printer.out)
}

impl Printer {
    fn line(&mut self, text: &str) {
        self.out
            .extend(std::iter::repeat_n("  ", self.depth).chain([text, "\n"]));
    }

    fn block(&mut self, head: &str, body: impl FnOnce(&mut Printer) -> Printed) -> Printed {
        if self.depth == 0 {
            self.line("");
        }
        self.line(&format!("{head} {{"));
        self.depth += 1;
        body(self)?;
        self.depth -= 1;
        self.line("}");
        Ok(())
    }

    fn options(&mut self, message: &DynamicMessage) {
        options(message)
            .iter()
            .for_each(|it| self.line(&format!("option {it};")));
    }

    fn reserved<'a>(
        &mut self,
        ranges: impl Iterator<Item = String>,
        names: impl Iterator<Item = &'a str>,
    ) {
        for list in [
            ranges.collect(),
            Vec::from_iter(names.map(|it| quoted(it.as_bytes()))),
        ] {
            if !list.is_empty() {
                self.line(&format!("reserved {};", list.join(", ")));
            }
        }
    }

    /// Prints the messages that come before the one which these fields define first.
    fn messages_before(&mut self, fields: &[Field], pending: &mut Pending) -> Printed {
        let own = fields.iter().find_map(|it| it.own_message(self.form));
        let count = pending.iter().position(|it| Some(it) == own).unwrap_or(0);
        pending
            .drain(..count)
            .try_for_each(|it| self.message(&format!("message {}", it.name()), &it))
    }

    fn field(&mut self, field: &Field, pending: &mut Pending) -> Printed {
        let (label, name, end) = (
            field.label(self.syntax),
            field.proto.name(),
            field.number_and_options(),
        );
        let is_in_place = field
            .own_message(self.form)
            .is_some_and(|it| pending.front() == Some(it));
        let own = is_in_place.then(|| pending.pop_front()).flatten();
        let text = match (own, field.proto.r#type() == Type::Group) {
            (Some(group), true) => {
                return self.message(&format!("{label}group {} {end}", group.name()), &group);
            }
            (Some(entry), false) => {
                let types = Vec::from_iter(entry.fields().map(|it| type_name(&it.kind())));
                format!("map<{}> {name} {end};", types.join(", "))
            }
            (None, true) if self.form != Form::Normal => {
                return Err(format!("the group {name} is out of order"));
            }
            (None, true) => format!("{label}group {} {name} {end};", type_name(&field.kind)),
            (None, false) => format!("{label}{} {name} {end};", type_name(&field.kind)),
        };
        self.line(&text);
        Ok(())
    }

    fn fields(&mut self, message: &MessageDescriptor, pending: &mut Pending) -> Printed {
        let declared = message.descriptor_proto().field.iter();
        let mut all =
            Vec::from_iter(declared.filter_map(|it| message.get_field(it.number() as u32)));
        let oneof = |it: &FieldDescriptor| {
            it.containing_oneof()
                .filter(|_| !it.field_descriptor_proto().proto3_optional())
        };
        if self.form == Form::Normal {
            all.sort_by_cached_key(|it| (oneof(it).map(|it| it.name().to_string()), it.number()));
        }
        for run in all.chunk_by(|one, next| oneof(one).is_some() && oneof(one) == oneof(next)) {
            let fields = Vec::from_iter(run.iter().map(Field::from));
            self.messages_before(&fields, pending)?;
            match oneof(&run[0]) {
                None => self.field(&fields[0], pending)?,
                Some(oneof) => self.block(&format!("oneof {}", oneof.name()), |this| {
                    this.options(&oneof.options());
                    fields.iter().try_for_each(|it| this.field(it, pending))
                })?,
            }
        }
        Ok(())
    }

    fn message(&mut self, head: &str, message: &MessageDescriptor) -> Printed {
        self.block(head, |this| {
            let mut pending = message.child_messages().collect();
            this.options(&message.options());
            let printed = |it: std::ops::Range<u32>| {
                range(it.start.into()..=i64::from(it.end) - 1, FIELD_NUMBER_MAX)
            };
            this.reserved(
                message.reserved_ranges().map(printed),
                message.reserved_names(),
            );
            this.fields(message, &mut pending)?;
            message
                .extension_ranges()
                .for_each(|it| this.line(&format!("extensions {};", printed(it))));
            this.definitions(pending, message.child_enums(), message.child_extensions())
        })
    }

    fn definitions(
        &mut self,
        mut pending: Pending,
        enums: impl Iterator<Item = EnumDescriptor>,
        extensions: impl Iterator<Item = ExtensionDescriptor>,
    ) -> Printed {
        for extension in extensions {
            let field = [Field::from(&extension)];
            self.messages_before(&field, &mut pending)?;
            let head = format!("extend .{}", extension.containing_message().full_name());
            self.block(&head, |this| this.field(&field[0], &mut pending))?;
        }
        pending
            .iter()
            .try_for_each(|it| self.message(&format!("message {}", it.name()), it))?;
        let mut enums = Vec::from_iter(enums);
        if self.form == Form::Normal {
            enums.sort_by(|one, other| one.name().cmp(other.name()));
        }
        enums.iter().try_for_each(|it| self.enumeration(it))
    }

    fn enumeration(&mut self, it: &EnumDescriptor) -> Printed {
        self.block(&format!("enum {}", it.name()), |this| {
            this.options(&it.options());
            let printed = |it: RangeInclusive<i32>| {
                range((*it.start()).into()..=(*it.end()).into(), i32::MAX.into())
            };
            this.reserved(it.reserved_ranges().map(printed), it.reserved_names());
            // The first value is the default, so the order must be the declared one.
            for value in it
                .enum_descriptor_proto()
                .value
                .iter()
                .filter_map(|value| it.get_value_by_name(value.name()))
            {
                this.line(&format!(
                    "{} = {}{};",
                    value.name(),
                    value.number(),
                    bracketed(&options(&value.options()))
                ));
            }
            Ok(())
        })
    }

    fn service(&mut self, service: &ServiceDescriptor) -> Printed {
        let typed = |is_stream, it: MessageDescriptor| {
            format!(
                "({}.{})",
                if is_stream { "stream " } else { "" },
                it.full_name()
            )
        };
        self.block(&format!("service {}", service.name()), |this| {
            this.options(&service.options());
            service.methods().try_for_each(|it| {
                let (input, output) = (
                    typed(it.is_client_streaming(), it.input()),
                    typed(it.is_server_streaming(), it.output()),
                );
                let head = format!("rpc {}{input} returns {output}", it.name());
                if options(&it.options()).is_empty() {
                    this.line(&format!("{head};"));
                    return Ok(());
                }
                this.block(&head, |this| {
                    this.options(&it.options());
                    Ok(())
                })
            })
        })
    }
}
