//! Finds where a quoted text ends, and decodes it.

/// The length of the quoted text at the start of `text`, with its quotes.
///
/// A single quote before a letter is an apostrophe, and a doubled one is SQL's escape. Neither ends the text.
pub fn length(text: &str) -> Option<usize> {
    let mut chars = text.char_indices().peekable();
    let (_, quote) = chars.next().filter(|it| matches!(it.1, '"' | '\''))?;
    while let Some((at, char)) = chars.next() {
        let next = chars.peek().map(|it| it.1);
        match char {
            '\\' => _ = chars.next(),
            _ if char != quote => {}
            '\'' if next == Some('\'') => _ = chars.next(),
            '\'' if next.is_some_and(char::is_alphanumeric) => {}
            _ => return Some(at + 1),
        }
    }
    None
}

/// The content, if all of `text` is one quoted text. Double quotes have JSON's escapes.
pub fn unquoted(text: &str) -> Option<String> {
    let end = length(text).filter(|it| *it == text.len())?;
    let content = &text[1..end - 1];
    Some(if text.starts_with('"') {
        // A path of Windows has backslashes that are no escapes.
        serde_json::from_str(text).unwrap_or_else(|_| content.into())
    } else {
        let pieces = content.split(r"\\");
        Vec::from_iter(pieces.map(|it| it.replace(r"\'", "'").replace("''", "'"))).join("\\")
    })
}
