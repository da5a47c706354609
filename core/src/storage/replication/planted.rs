//! Code that exists only for planted bugs.

use crate::partition::Replica;

/// For `RepeatedResponseTruncates` and `ApplyStaleSnapshot`.
pub fn ends_after(replica: Option<&Replica>, offset: i64) -> bool {
    replica.is_some_and(|it| it.log().end() > offset)
}
