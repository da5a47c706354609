//! Planted bugs of the disk path, which the simulator does not run. Only the unit tests have them: `.ci/planted/run` names one at a
//! time in `SEEDLOG_BUG`, and a test must fail. None lends a buffer that is still referenced, as that would take unsafe code.

/// The bug of this name is planted.
pub fn has_bug(name: &str) -> bool {
    cfg!(test) && std::env::var_os("SEEDLOG_BUG").is_some_and(|it| it == name)
}
