//! The `seedlog` binary: the broker and its command line. `docs/code-map.md` maps the crates below `node/`.

use std::process::ExitCode;

fn main() -> ExitCode {
    seedlog_base::memory::share_one_arena();
    seedlog_cli::run()
}
