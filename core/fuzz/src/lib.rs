//! Runs a fuzz target and checks its memory use. All targets share this code.

pub mod meter;

use std::sync::LazyLock;

use seedlog_core::decoders::Target;

static SWEEPS: LazyLock<bool> = LazyLock::new(|| std::env::var_os("SEEDLOG_FUZZ_SWEEP").is_some());

/// Runs the target of this name.
pub fn run(targets: &[Target], name: &str, input: &[u8]) {
    let target = targets.iter().find(|target| target.name == name);
    let target = target.expect("a target of this name");
    with_variants(input, |input| meter::run(target, input));
}

/// Calls `run` with the input and, during a sweep, with every input that differs from it in one byte. libFuzzer learns
/// nothing from single-byte comparisons, so it would need millions of runs to hit one value in such a field.
pub fn with_variants(input: &[u8], run: impl Fn(&[u8])) {
    run(input);
    if !*SWEEPS {
        return;
    }
    let mut variant = input.to_vec();
    let mut runs = 0;
    for (at, byte) in input.iter().enumerate() {
        for value in (0..=u8::MAX).filter(|value| value != byte) {
            variant[at] = value;
            run(&variant);
            runs += 1;
        }
        variant[at] = *byte;
    }
    eprintln!("swept {runs}");
}
