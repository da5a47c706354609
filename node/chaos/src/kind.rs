//! The kinds of findings, which stories and reports name.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Exit,
    Duplicate,
    Skipped,
    Stall,
    Copy,
    Order,
    NotStruck,
    Resent,
    GivenUp,
    OpenTransaction,
    Settings,
}

impl Kind {
    /// In the order of the variants.
    pub const NAMES: [(&str, Kind); 11] = [
        ("exit", Kind::Exit),
        ("duplicate", Kind::Duplicate),
        ("skipped", Kind::Skipped),
        ("stall", Kind::Stall),
        ("copy", Kind::Copy),
        ("order", Kind::Order),
        ("not-struck", Kind::NotStruck),
        ("resent", Kind::Resent),
        ("given-up", Kind::GivenUp),
        ("open-transaction", Kind::OpenTransaction),
        ("settings", Kind::Settings),
    ];

    pub fn name(self) -> &'static str {
        Kind::NAMES[self as usize].0
    }

    /// Whether a finding of this kind fails a run.
    pub fn is_error(self) -> bool {
        self <= Kind::NotStruck
    }
}
