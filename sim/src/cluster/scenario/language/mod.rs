//! The scenario language `sim 3`, which `docs/scenarios.md` describes.
//!
//! The reader also accepts a file without the `sim 3` line: a `.plan` has only header keys, and faults in a fixed form.

mod declarations;
mod faults;
mod read;
#[cfg(test)]
mod tests;
mod time;
mod write;

pub use write::format_scenario;
