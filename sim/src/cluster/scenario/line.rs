//! Splits the lines of a `sim 2` or `sim 3` file into words, with errors that name the line and the column.

/// An error in a scenario's text, with its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TextError {
    /// The line number, counted from 1.
    pub line: usize,
    /// The column in characters, counted from 1.
    pub column: usize,
    /// The description of the error.
    pub what: String,
}

impl std::fmt::Display for TextError {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            out,
            "line {}, column {}: {}",
            self.line, self.column, self.what
        )
    }
}

/// A cursor over the words of one line.
pub(crate) struct Line<'a> {
    number: usize,
    text: &'a str,
    /// The byte offsets at which the search for the next word starts, and at which the last word began.
    at: usize,
    last: usize,
}

impl<'a> Line<'a> {
    pub fn new(number: usize, text: &'a str) -> Line<'a> {
        Line {
            number,
            text,
            at: 0,
            last: 0,
        }
    }

    /// Whether no word is left.
    pub fn is_over(&self) -> bool {
        self.text[self.at..].trim().is_empty()
    }

    pub fn is_comment(&self) -> bool {
        self.text.starts_with('#')
    }

    pub fn next(&mut self) -> Option<&'a str> {
        let rest = &self.text[self.at..];
        let begin = self.text.len() - rest.trim_start().len();
        let rest = &self.text[begin..];
        let end = begin + rest.find(char::is_whitespace).unwrap_or(rest.len());
        (self.last, self.at) = (begin, end);
        (end > begin).then(|| &self.text[begin..end])
    }

    /// Returns the next word without consuming it.
    pub fn peek(&self) -> Option<&'a str> {
        self.text[self.at..].split_whitespace().next()
    }

    /// Consumes the next word if it equals `word`. Returns whether it did.
    pub fn take(&mut self, word: &str) -> bool {
        self.peek() == Some(word) && self.next().is_some()
    }

    /// Returns an error at the last consumed word, or at the place where a word is missing.
    /// Escapes control characters, because `what` may quote the file and is printed to a terminal.
    pub fn error(&self, what: impl Into<String>) -> TextError {
        let mut escaped = String::new();
        for character in what.into().chars() {
            if matches!(character, '\'' | '"' | '\\') {
                escaped.push(character);
            } else {
                escaped.extend(character.escape_debug());
            }
        }
        TextError {
            line: self.number,
            column: self.text[..self.last].chars().count() + 1,
            what: escaped,
        }
    }

    pub fn word(&mut self, what: &str) -> Result<&'a str, TextError> {
        self.next()
            .ok_or_else(|| self.error(format!("{what} is missing")))
    }

    pub fn number(&mut self, what: &str, low: u64, high: u64) -> Result<u64, TextError> {
        let word = self.word(what)?;
        self.parse(word, what, low, high)
    }

    pub fn parse(&self, word: &str, what: &str, low: u64, high: u64) -> Result<u64, TextError> {
        let number: Option<u64> = word.parse().ok();
        let number = number.filter(|_| word.bytes().all(|byte| byte.is_ascii_digit()));
        let number = number.ok_or_else(|| self.error(format!("{what}: '{word}' is no number")))?;
        if !(low..=high).contains(&number) {
            return Err(self.error(format!("{what} is from {low} to {high}")));
        }
        Ok(number)
    }

    /// Reads the line's only number, from `-most` to `most`, into `slot`. Fails if `slot` is already set.
    pub fn signed(
        &mut self,
        what: &str,
        slot: &mut Option<i64>,
        most: i64,
    ) -> Result<(), TextError> {
        if slot.is_some() {
            return Err(self.error(format!("{what} is there twice")));
        }
        let word = self.word(what)?;
        let number = word
            .parse()
            .ok()
            .filter(|number| (-most..=most).contains(number) && !word.starts_with('+'));
        let wrong = || self.error(format!("{what} is a number from -{most} to {most}"));
        *slot = Some(number.ok_or_else(wrong)?);
        self.end()
    }

    /// Reads a word that must be one of `known`.
    pub fn one_of(&mut self, what: &str, known: &[&str]) -> Result<&'a str, TextError> {
        let word = self.word(what)?;
        if known.contains(&word) {
            Ok(word)
        } else {
            Err(self.unknown(word, what, known))
        }
    }

    /// Returns the error for an unknown word. The error suggests a similar known word, or else lists them all.
    pub fn unknown(&self, word: &str, what: &str, known: &[&str]) -> TextError {
        let hint = match nearest(word, known) {
            Some(near) => format!(", did you mean '{near}'?"),
            None => format!(": one of {}", known.join(", ")),
        };
        self.error(format!("'{word}' is no {what}{hint}"))
    }

    pub fn end(&mut self) -> Result<(), TextError> {
        match self.next() {
            Some(word) => Err(self.error(format!("'{word}' is left over"))),
            None => Ok(()),
        }
    }
}

/// Returns the known word with the least edit distance, if that is at most 2 and at most half the known word's length.
fn nearest<'a>(word: &str, known: &[&'a str]) -> Option<&'a str> {
    let far = |other: &str| {
        let a: Vec<char> = word.chars().collect();
        let b: Vec<char> = other.chars().collect();
        let mut row: Vec<usize> = (0..=b.len()).collect();
        for (i, x) in a.iter().enumerate() {
            let mut before = row[0];
            row[0] = i + 1;
            for (j, y) in b.iter().enumerate() {
                let kept = before + usize::from(x != y);
                before = row[j + 1];
                row[j + 1] = kept.min(row[j] + 1).min(before + 1);
            }
        }
        row[b.len()]
    };
    let best = known.iter().min_by_key(|other| far(other))?;
    (far(best) <= 2 && far(best) * 2 <= best.len()).then_some(*best)
}
