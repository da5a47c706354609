//! Keeps the released names of public items that have moved or have a new name.
//!
//! Each submodule mirrors a public module, which re-exports it as hidden. New code uses none of these names.

pub mod log;
pub mod storage;

use crate::planted::Knobs;
use crate::turn::Turn;

#[doc(hidden)]
impl Knobs {
    pub fn has(&self, number: u16) -> bool {
        self.number == number
    }
}

#[doc(hidden)]
impl Turn<'_> {
    pub fn has_bug(&self, number: u16) -> bool {
        self.config.knobs.has(number)
    }
}
