//! Shortens a client's text for quoting in an error message. A name in a request can have 32,767 bytes, which is the
//! limit for the whole message.

use std::fmt::{self, Write};

use crate::codec::truncated;

/// The most bytes of a client's text that an error message repeats. The longest topic name fits.
const QUOTED_MAX: usize = 256;

/// A client's text in an error message, truncated if it is too long. Control characters are escaped, because the
/// message ends up in logs and terminals.
pub struct Quote<'a>(pub &'a str);

impl fmt::Display for Quote<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = truncated(self.0, QUOTED_MAX);
        for character in quoted.chars() {
            if character.is_control() {
                write!(f, "{}", character.escape_debug())?
            } else {
                f.write_char(character)?
            }
        }
        if quoted.len() < self.0.len() {
            f.write_str("...")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        let quoted = Quote("a\u{1b}[2J\n\u{9b}é").to_string();
        assert_eq!(quoted, r"a\u{1b}[2J\n\u{9b}é");
    }

    #[test]
    fn a_long_word_is_cut_between_characters() {
        let plain = "x".repeat(QUOTED_MAX);
        assert_eq!(Quote(&plain).to_string(), plain);
        assert_eq!(
            Quote(&format!("{plain}y")).to_string(),
            format!("{plain}...")
        );
        // Each character has three bytes, so the limit of 256 falls inside the 86th.
        let wide = "\u{4e16}".repeat(200);
        assert_eq!(Quote(&wide).to_string(), format!("{}...", &wide[..255]));
    }
}
