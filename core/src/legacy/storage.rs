//! The released names of `seedlog_core::storage`.
