//! Code that works on a data directory without a running broker: `seedlog check`, `export`, `inspect` and
//! `recover`, and the migration from format 2.

pub mod check;
pub mod export;
pub mod format2;
pub mod inspect;
pub mod migration;
pub mod outcomes;
pub mod recovery;
