//! Has the linker put the functions that every broker runs (`startup.ld`) side by side.
//!
//! Linux maps code 64 KiB at a time. A start runs a quarter of the code, and while that is spread over the whole
//! binary nearly all of it gets mapped: most of an idle broker's memory (BENCHMARKS.md).

use std::env::var;

fn main() {
    println!("cargo::rerun-if-changed=startup.ld");
    let is = |name, value| var(name).is_ok_and(|it| it == value);
    // GNU ld and lld know INSERT; mold and gold do not, so a linker of the user's choice is left alone.
    let flags = var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    let has_own_linker = var("RUSTC_LINKER").is_ok() || flags.contains("link");
    if is("CARGO_CFG_TARGET_OS", "linux") && is("PROFILE", "release") && !has_own_linker {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/startup.ld");
        println!("cargo::rustc-link-arg-bins=-T{script}");
    }
}
