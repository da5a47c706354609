//! The result of one check of `seedlog doctor`.

use serde::Serialize;

/// How much a finding matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Ok,
    /// A broker works, but more slowly or with less margin than it could.
    Warning,
    /// A broker would fail, or could lose acknowledged records.
    Problem,
}

/// What a check has found.
#[derive(Debug, Serialize)]
pub struct Finding {
    pub check: &'static str,
    pub verdict: Verdict,
    pub found: String,
    /// Why it hurts, and what to do.
    pub advice: Option<String>,
}

impl Finding {
    /// A finding with the verdict [`Verdict::Ok`].
    pub fn new(check: &'static str, found: impl Into<String>) -> Finding {
        Finding {
            check,
            verdict: Verdict::Ok,
            found: found.into(),
            advice: None,
        }
    }

    /// Makes it a warning if the condition holds and it has no advice yet. So callers test the worst case first.
    pub fn warning_if(self, condition: bool, advice: &str) -> Finding {
        self.judged(condition, Verdict::Warning, advice)
    }

    /// Like [`Finding::warning_if`], for a problem.
    pub fn problem_if(self, condition: bool, advice: &str) -> Finding {
        self.judged(condition, Verdict::Problem, advice)
    }

    fn judged(mut self, condition: bool, verdict: Verdict, advice: &str) -> Finding {
        if condition && self.advice.is_none() {
            (self.verdict, self.advice) = (verdict, Some(advice.into()));
        }
        self
    }
}
