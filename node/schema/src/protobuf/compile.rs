//! Compiles a schema and its imports. An import names a reference or a built-in file, and never a file on disk.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::prost::encoding::string;
use prost_reflect::prost::{DecodeError, Message};
use prost_reflect::{DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage};
use protox::file::{File, FileResolver, GoogleFileResolver};
use protox::{Compiler, Error};

use super::built_in;
use super::print::{Form, print};
use crate::job::Source;
use crate::json_text::without_bom;

/// The name of the schema's own file, as in Confluent.
const OWN_NAME: &str = "default";
const META: &str = "confluent/meta.proto";
/// The number of `name` in `FileDescriptorProto`.
const NAME_FIELD: u32 = 1;

pub struct Schema {
    pub(super) file: FileDescriptor,
}

/// The texts of a schema and its references, by name.
struct Texts(BTreeMap<String, String>);

/// Java and Go send a schema as text, Python and JavaScript as a descriptor in base64. No valid text is base64.
fn open(name: &str, text: &str) -> Result<File, Error> {
    let Ok(mut descriptor) = BASE64_STANDARD.decode(text.trim()) else {
        // A comment would not end at a lone CR.
        let mut lines = without_bom(text).replace("\r\n", "\n").replace('\r', "\n");
        // Connect's converter uses these options without their import.
        if lines.contains("_meta)") && lines.contains("(confluent.") && !lines.contains(META) {
            lines += &format!("\nimport \"{META}\";");
        }
        return File::from_source(name, &lines);
    };
    // The last occurrence of a field counts.
    string::encode(NAME_FIELD, &name.to_string(), &mut descriptor);
    File::decode_file_descriptor_proto(&descriptor[..]).or_else(|_| File::from_source(name, text))
}

impl FileResolver for Texts {
    fn open_file(&self, name: &str) -> Result<File, Error> {
        match self.0.get(name).cloned().or_else(|| built_in::text(name)) {
            Some(text) => open(name, &text),
            None => GoogleFileResolver::new().open_file(name),
        }
    }
}

fn compile(text: &str, dependencies: &[(String, String)]) -> Result<Schema, String> {
    // A direct reference follows an indirect one of the same name, and replaces it.
    let mut texts = BTreeMap::from_iter(dependencies.iter().cloned());
    texts.insert(OWN_NAME.into(), text.into());
    let mut compiler = Compiler::with_file_resolver(Texts(texts));
    // Only the debug format has the line and the column.
    let described = |error: Error| {
        let advice = if error.is_file_not_found() {
            "; an import needs a reference of the same name"
        } else {
            ""
        };
        let text = format!("{error:?}{advice}");
        let own = text
            .strip_prefix(OWN_NAME)
            .and_then(|it| it.strip_prefix(':'));
        match own {
            Some(rest) if rest.starts_with(|it: char| it.is_ascii_digit()) => {
                format!("line {rest}")
            }
            _ => own.unwrap_or(&text).trim().into(),
        }
    };
    compiler.open_file(OWN_NAME).map_err(described)?;
    let file = compiler.descriptor_pool().get_file_by_name(OWN_NAME);
    Ok(Schema {
        file: file.ok_or("it has no file")?,
    })
}

/// Whether a nested message follows the entry of a map.
fn follows_entry(scope: &MessageDescriptor) -> bool {
    let mut from_entry = scope.child_messages().skip_while(|it| !it.is_map_entry());
    from_entry.any(|it| !it.is_map_entry()) || scope.child_messages().any(|it| follows_entry(&it))
}

impl Schema {
    pub fn parse(source: &Source) -> Result<Schema, String> {
        compile(&source.text, &source.dependencies)
    }

    /// The schema as printed. A descriptor can hold what no text can say, so the text must compile to the same schema.
    pub fn stored_text(&self, source: &Source) -> Result<String, String> {
        // Java's serializer spells the entries of maps out, and its deserializer counts only the messages that it sees.
        // Go's parser refuses such a text, so it stays only where a position depends on it.
        let has_entries =
            source.text.contains("map_entry") && self.file.messages().any(|it| follows_entry(&it));
        let text = print(
            &self.file,
            if has_entries {
                Form::StoredWithEntries
            } else {
                Form::Stored
            },
        )?;
        let again = compile(&text, &source.dependencies)
            .map_err(|why| format!("as text it is invalid: {why}"))?;
        if again.normal_form()? == self.normal_form()? {
            Ok(text)
        } else {
            Err("the descriptor cannot be written as text".into())
        }
    }

    /// The name and the normal text of each file. Clients differ in their copies of the built-in ones.
    pub fn normal_form(&self) -> Result<Vec<String>, String> {
        let mut files = Vec::from_iter(self.file.parent_pool().files());
        files.retain(|it| {
            !it.name().starts_with("google/protobuf/") && built_in::text(it.name()).is_none()
        });
        files.sort_by(|one, other| one.name().cmp(other.name()));
        let normal =
            |it: &FileDescriptor| Ok(format!("{}\n{}", it.name(), print(it, Form::Normal)?));
        files.iter().map(normal).collect()
    }

    /// The descriptor in base64, without the positions in its text.
    pub fn serialized(&self) -> Result<String, DecodeError> {
        // Only a dynamic message keeps custom options.
        let kind = self.file.file_descriptor_proto().descriptor();
        let mut descriptor = DynamicMessage::decode(kind, &self.file.encode_to_vec()[..])?;
        descriptor.clear_field_by_name("source_code_info");
        Ok(BASE64_STANDARD.encode(descriptor.encode_to_vec()))
    }
}
