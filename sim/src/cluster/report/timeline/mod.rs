//! A run in words, for a person who has to find the cause of a failure.
//!
//! `observe.rs` records events beside a run and never changes it. `card.rs`, `columns.rs` and `page.rs` print them.

pub mod calls;
mod card;
mod columns;
mod disputed;
mod event;
mod explanation;
mod messages;
mod observe;
mod page;
#[cfg(test)]
mod tests;
mod transactions;

pub use event::Timeline;
pub use explanation::{Explanation, explain};
