//! The result of testing a record: it matches, it does not, or the filter cannot tell.

/// The reason why a filter cannot tell whether a record matches.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Untestable {
    /// This names the key or the value.
    #[error("its {0} is binary, and the filter compares only text and JSON")]
    Undecoded(&'static str),
    #[error("{0}")]
    Incomparable(String),
}

pub type Verdict = Result<bool, Untestable>;

/// The `or` of two verdicts. One match decides, even if the other side cannot tell.
pub fn either(first: Verdict, second: impl FnOnce() -> Verdict) -> Verdict {
    match first {
        Ok(true) => Ok(true),
        Ok(false) => second(),
        Err(why) => second().ok().filter(|it| *it).ok_or(why),
    }
}

pub fn not(verdict: Verdict) -> Verdict {
    verdict.map(|it| !it)
}

pub fn any<T>(items: &[T], test: impl Fn(&T) -> Verdict) -> Verdict {
    let mut verdict = Ok(false);
    for item in items {
        verdict = either(verdict, || test(item));
    }
    verdict
}
