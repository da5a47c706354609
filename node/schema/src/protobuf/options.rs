//! Prints options and constants as a `.proto` file has them.

use prost_reflect::{DynamicMessage, Kind, MapKey, Value};

/// Quotes bytes. Printable characters stay readable.
pub fn quoted(bytes: &[u8]) -> String {
    let mut out = String::from('"');
    let octal = |bytes: &[u8]| String::from_iter(bytes.iter().map(|it| format!("\\{it:03o}")));
    for chunk in bytes.utf8_chunks() {
        for it in chunk.valid().chars() {
            match it {
                '"' | '\\' => out.extend(['\\', it]),
                '\n' => out += "\\n",
                _ if it.is_control() => out += &octal(it.to_string().as_bytes()),
                _ => out.push(it),
            }
        }
        out += &octal(chunk.invalid());
    }
    out + "\""
}

/// Lists the fields that are set, by number. An extension's name stands between `brackets`.
fn assignments(message: &DynamicMessage, brackets: [char; 2]) -> Vec<(String, String)> {
    let [open, close] = brackets;
    let fields = message.fields().map(|(it, value)| {
        let name = match it.kind() {
            Kind::Message(group) if it.is_group() => group.name().into(),
            _ => it.name().to_string(),
        };
        (it.number(), name, it.kind(), value)
    });
    let extensions = message.extensions();
    let extensions = extensions.map(|(it, value)| {
        (
            it.number(),
            format!("{open}{}{close}", it.full_name()),
            it.kind(),
            value,
        )
    });
    let mut all = Vec::from_iter(fields.chain(extensions));
    all.sort_by_key(|it| it.0);
    let each = all.iter().map(|(_, name, kind, value)| {
        constants(value, kind)
            .into_iter()
            .map(|it| (name.clone(), it))
    });
    each.flatten().collect()
}

/// Prints a value, or each item of a list or a map.
pub fn constants(value: &Value, kind: &Kind) -> Vec<String> {
    vec![match value {
        Value::Bool(it) => it.to_string(),
        Value::I32(it) => it.to_string(),
        Value::I64(it) => it.to_string(),
        Value::U32(it) => it.to_string(),
        Value::U64(it) => it.to_string(),
        Value::F32(it) => format!("{it:?}").to_lowercase(),
        Value::F64(it) => format!("{it:?}").to_lowercase(),
        Value::String(it) => quoted(it.as_bytes()),
        Value::Bytes(it) => quoted(it),
        Value::EnumNumber(number) => {
            let named = kind.as_enum().and_then(|it| it.get_value(*number));
            named.map_or(number.to_string(), |it| it.name().into())
        }
        Value::Message(it) => {
            let fields = assignments(it, ['[', ']']).into_iter();
            format!(
                "{{ {}}}",
                String::from_iter(fields.map(|(name, value)| format!("{name}: {value} ")))
            )
        }
        Value::List(items) => return items.iter().flat_map(|it| constants(it, kind)).collect(),
        Value::Map(entries) => {
            let kind = kind
                .as_message()
                .map_or(Kind::Bytes, |it| it.map_entry_value_field().kind());
            let mut entries = Vec::from_iter(entries);
            entries.sort_by_key(|it| it.0);
            let entry = |(key, value): (&MapKey, _)| {
                let [key, value] =
                    [&key.clone().into(), value].map(|it| constants(it, &kind).concat());
                format!("{{ key: {key} value: {value} }}")
            };
            return entries.into_iter().map(entry).collect();
        }
    }]
}

/// Lists options as `name = value`.
pub fn options(message: &DynamicMessage) -> Vec<String> {
    let all = assignments(message, ['(', ')']).into_iter();
    all.map(|(name, value)| format!("{name} = {value}"))
        .collect()
}
