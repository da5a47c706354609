//! A plan as lines of text, with the edits that the shrinker tries.

/// The lines of a plan's text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lines(Vec<String>);

/// The first words of the lines that are never shrunk: the language's version and the seed.
const FIXED: [&str; 2] = ["sim", "seed"];
/// The first words of the lines that are shrunk first, in that order.
const FIRST: [&str; 4] = ["duration", "clients", "operations", "topic"];
/// The first word of a fault's line. The line's first number is the fault's time.
const FAULT: &str = "at";

impl Lines {
    /// Splits a plan's canonical text into lines.
    pub fn of(text: &str) -> Lines {
        Lines(text.lines().map(str::to_string).collect())
    }

    /// Returns a copy with the faults sorted by time.
    pub fn by_time(&self) -> Lines {
        let faults = self.faults();
        let mut sorted = faults.clone();
        sorted.sort_by_key(|at| self.time(*at));
        let mut lines = self.clone();
        for (at, from) in faults.into_iter().zip(sorted) {
            lines.0[at].clone_from(&self.0[from]);
        }
        lines
    }

    /// Joins the lines into the plan's text.
    pub fn text(&self) -> String {
        self.0.join("\n") + "\n"
    }

    /// Returns the number of lines.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    fn word(&self, at: usize) -> &str {
        let line = self.0.get(at).map_or("", String::as_str);
        line.split_whitespace().next().unwrap_or("")
    }

    /// Whether this line is never shrunk.
    pub fn is_fixed(&self, at: usize) -> bool {
        FIXED.contains(&self.word(at))
    }

    /// Applies `new` to the first number of the line that begins with `word`, if there is such a line.
    pub fn with_value(self, word: &str, new: impl Fn(u64) -> u64) -> Lines {
        let at = (0..self.len()).find(|at| self.word(*at) == word);
        match at.and_then(|at| Some((at, *self.numbers(at).first()?))) {
            Some((at, old)) => self.with_number(at, 0, new(old)),
            None => self,
        }
    }

    /// Returns the time of the fault on this line.
    pub fn time(&self, at: usize) -> u64 {
        self.numbers(at).first().copied().unwrap_or(0)
    }

    /// Returns a copy with only the given faults. Each pair is a line index and the fault's new time.
    pub fn with_faults(&self, timed: &[(usize, u64)]) -> Lines {
        let faults = self.faults();
        let moved = |(at, time): &(usize, u64)| self.with_number(*at, 0, *time).0.swap_remove(*at);
        let mut lines = self.without(&faults);
        let place = faults.first().copied().unwrap_or(lines.len());
        lines.0.splice(place..place, timed.iter().map(moved));
        lines
    }

    /// Returns the indexes of the fault lines.
    pub fn faults(&self) -> Vec<usize> {
        let all = 0..self.len();
        all.filter(|at| self.word(*at) == FAULT).collect()
    }

    /// Returns the indexes of the lines that are neither faults nor fixed, in the order in which they are shrunk.
    pub fn shape(&self) -> Vec<usize> {
        let rank = |at: &usize| {
            let word = self.word(*at);
            let first = FIRST.iter().position(|first| *first == word);
            (first.unwrap_or(FIRST.len()), *at)
        };
        let mut found: Vec<usize> = (0..self.len())
            .filter(|at| !self.is_fixed(*at) && self.word(*at) != FAULT)
            .collect();
        found.sort_by_key(rank);
        found
    }

    /// Returns a copy without these lines.
    pub fn without(&self, gone: &[usize]) -> Lines {
        let kept = self.0.iter().enumerate();
        let kept = kept.filter(|(at, _)| !gone.contains(at));
        Lines(kept.map(|(_, line)| line.clone()).collect())
    }

    /// Returns a copy without this entry of the line's comma-separated list. `None` if it is absent or the only one.
    pub fn without_entry(&self, at: usize, entry: usize) -> Option<Lines> {
        let line = self.0.get(at)?;
        let list = line.split_whitespace().find(|word| word.contains(','))?;
        let mut entries: Vec<&str> = list.split(',').collect();
        if entry >= entries.len() {
            return None;
        }
        entries.remove(entry);
        let mut lines = self.clone();
        lines.0[at] = line.replacen(list, &entries.join(","), 1);
        Some(lines)
    }

    /// Returns the byte ranges of the numbers after a line's first word.
    fn spans(&self, at: usize) -> Vec<(usize, usize)> {
        let Some(line) = self.0.get(at) else {
            return Vec::new();
        };
        let bytes = line.as_bytes();
        let mut spans = Vec::new();
        let mut from = self.word(at).len();
        while from < bytes.len() {
            let digits = bytes[from..].iter().take_while(|b| b.is_ascii_digit());
            let digits = digits.count();
            // Digits inside a name are not a number.
            let named =
                from > 0 && (bytes[from - 1].is_ascii_alphabetic() || bytes[from - 1] == b'-');
            if digits > 0 && !named {
                spans.push((from, from + digits));
            }
            from += digits.max(1);
        }
        spans
    }

    /// Returns the numbers after a line's first word.
    pub fn numbers(&self, at: usize) -> Vec<u64> {
        let spans = self.spans(at).into_iter();
        spans
            .map(|(from, to)| self.0[at][from..to].parse().unwrap_or(0))
            .collect()
    }

    /// Returns a copy in which the `number`-th number of this line is `value`.
    pub fn with_number(&self, at: usize, number: usize, value: u64) -> Lines {
        let mut lines = self.clone();
        if let Some((from, to)) = self.spans(at).get(number).copied() {
            lines.0[at].replace_range(from..to, &value.to_string());
        }
        lines
    }

    /// Whether this plan is simpler. Compares the counts of faults, lines, numbers and significant digits, and then
    /// the sum of the numbers. Removing a line gains nothing if the plan's reader fills it in again.
    pub fn is_smaller_than(&self, other: &Lines) -> bool {
        self.weight() < other.weight()
    }

    fn weight(&self) -> (usize, usize, usize, usize, u128) {
        let numbers = (0..self.len())
            .filter(|at| !self.is_fixed(*at))
            .flat_map(|at| self.numbers(at));
        let numbers: Vec<u64> = numbers.collect();
        let digits = |number: &u64| number.to_string().trim_end_matches('0').len();
        (
            self.faults().len(),
            self.len(),
            numbers.len(),
            numbers.iter().map(digits).sum(),
            numbers.iter().map(|number| u128::from(*number)).sum(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Lines {
        Lines(text.lines().map(str::to_string).collect())
    }

    #[test]
    fn lines_entries_and_numbers_can_go() {
        let plan = lines("sim 1\nseed 77\ntopic 3,4\nclients 5\nat 250us crash 31\nlink topic-2 9");
        assert_eq!(plan.faults(), [4]);
        assert_eq!(
            plan.shape(),
            [3, 2, 5],
            "clients before topic before others"
        );
        assert_eq!(plan.numbers(4), [250, 31]);
        assert_eq!(plan.numbers(5), [9], "the digit of a name is none");
        assert_eq!(plan.without(&[4]).len(), 5);
        let one = plan.without_entry(2, 0).expect("an entry");
        assert_eq!(one.0[2], "topic 4");
        assert_eq!(one.without_entry(2, 0), None);
        assert_eq!(plan.with_number(4, 0, 7).0[4], "at 7us crash 31");
        let two = lines("at 9us crash 1\nclients 2\nat 7us pause 2");
        assert_eq!(
            two.by_time(),
            lines("at 7us pause 2\nclients 2\nat 9us crash 1")
        );
        for smaller in [
            plan.without(&[4]),
            plan.without(&[3]),
            one,
            plan.with_number(4, 1, 0),
            plan.with_number(4, 0, 200),
            plan.with_number(4, 0, 300),
        ] {
            assert!(smaller.is_smaller_than(&plan), "{smaller:?}");
            assert!(!plan.is_smaller_than(&smaller), "{smaller:?}");
        }
    }
}
