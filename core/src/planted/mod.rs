//! Planted bugs: deliberate faults that prove that the simulator and the tests can find real ones.
//!
//! A site is one line beside the right code: `planted!(turn, UnblockedConnectionNotScheduled => return);`. The first argument is any
//! value with a `knobs()` method, so the choice of bug is part of a shard's state and not a global. Without the
//! cargo feature `planted`, every site is the constant `false`. Code that exists only for a bug lives in a
//! `planted.rs` beside its site.

/// Marks the site of a planted bug. The three forms:
///
/// - `planted!(turn, Name)` is true if the bug is planted.
/// - `planted!(turn, Name => statement);` runs the statement if it is.
/// - `planted!(turn, Name => wrong, else right)` is the wrong value if it is, and otherwise the right one.
macro_rules! planted {
    ($source:expr, $bug:ident) => {
        $source.knobs().plants($crate::planted::Bug::$bug)
    };
    ($source:expr, $bug:ident => $wrong:expr) => {
        if planted!($source, $bug) {
            $wrong;
        }
    };
    ($source:expr, $bug:ident => $wrong:expr, else $right:expr) => {
        if planted!($source, $bug) {
            $wrong
        } else {
            $right
        }
    };
}

/// Defines [`Bug`] and its table from one line per bug.
macro_rules! bugs {
    ($($name:ident = $number:literal, [$($finder:expr),*], $text:literal;)*) => {
        /// A fault that can be planted in the core.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        #[repr(u16)]
        pub enum Bug {
            $(#[doc = $text] $name = $number,)*
        }

        impl Bug {
            /// Every bug, in the order of the list.
            pub const ALL: &'static [Bug] = &[$(Bug::$name),*];

            /// What goes wrong, in one sentence.
            pub fn description(self) -> &'static str {
                match self {
                    $(Bug::$name => $text,)*
                }
            }

            /// The checks that fail when this bug is planted.
            pub fn finders(self) -> &'static [$crate::planted::Finder] {
                use $crate::planted::Finder::*;
                match self {
                    $(Bug::$name => &[$($finder),*],)*
                }
            }
        }
    };
}

mod finder;
mod knobs;
mod list;

pub use finder::Finder;
pub use knobs::Knobs;
pub use list::Bug;

impl Bug {
    /// The number that [`Knobs::number`] and `seedlog-sim cluster --bug` take.
    pub fn number(self) -> u16 {
        self as u16
    }

    /// The number as `seedlog-sim mutate` prints it, such as `M1` or `M40b`.
    pub fn label(self) -> String {
        match self.number().checked_sub(1000) {
            Some(number) => format!("M{number}b"),
            None => format!("M{}", self.number()),
        }
    }

    /// Finds a bug by its name, its label or its number.
    pub fn find(text: &str) -> Option<Bug> {
        let matches = |bug: &Bug| {
            text == format!("{bug:?}") || text == bug.label() || text.parse() == Ok(bug.number())
        };
        Bug::ALL.iter().copied().find(matches)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bug_is_found_by_name_label_and_number() {
        for text in ["AckBeforeSync", "M1", "1"] {
            assert_eq!(Bug::find(text), Some(Bug::AckBeforeSync));
        }
        assert_eq!(Bug::find("M40b"), Some(Bug::IgnoreSegmentWriteError));
        assert_eq!(Bug::find("M2"), None);
    }

    #[test]
    fn knobs_plant_exactly_one_bug() {
        let planted =
            |knobs: Knobs| Vec::from_iter(Bug::ALL.iter().copied().filter(|it| knobs.plants(*it)));
        assert_eq!(planted(Knobs::default()), []);
        for bug in Bug::ALL {
            assert_eq!(planted(Knobs::with(*bug)), [*bug]);
        }
    }
}
