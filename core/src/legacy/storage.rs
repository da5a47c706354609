//! The released names of `seedlog_core::storage`.

use crate::contract::HaltCause;
use crate::storage::Storage;
use crate::turn::Turn;

#[doc(hidden)]
impl Storage {
    pub fn halt(&mut self, turn: &mut Turn, reason: String) {
        self.fail(turn, HaltCause::Other(reason));
    }
}
