//! The frame around a running broker: the panic hook, the log, the startup banner and the exit code.

use std::net::SocketAddr;
use std::process::ExitCode;

use rustix::fs::Mode;
use seedlog_base::logging::writer::{self, LogOptions, log};
use seedlog_base::os::IS_PORTABLE;
use seedlog_server::options::Options;
use seedlog_server::{broker, panics};
use tracing::Level;

use crate::arguments::Arguments;
use crate::error::CommandError;

const PORTABLE_BUILD: &str =
    "this build is for development, not for production; run a real broker on Linux";
const SLOW_BUILD: &str = "this is not the fast build; `cargo install --locked --path node` or `--release` makes that one\n";

/// Sets up the process for a broker, calls `run`, and logs its error.
pub fn serve(
    options: LogOptions,
    arguments: &Arguments,
    run: impl FnOnce() -> Result<(), CommandError>,
) -> ExitCode {
    panics::exit_on_panic();
    // The library for the remote store takes no mode for its files, and they lie outside the private data directory.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    writer::start_log(options);
    arguments
        .warnings
        .iter()
        .for_each(|it| log(Level::WARN, it));
    let reason = run().err().map(|error| error.to_string());
    seedlog_base::logging::audit_file::finish();
    writer::finish(reason.as_deref());
    // After a failure other threads may still run, and the process must not wait for them.
    reason.map_or(ExitCode::SUCCESS, |_| std::process::exit(1))
}

/// Runs one broker, which logs `when_ready` once it serves.
pub fn run_broker(options: Options, when_ready: Option<String>) -> Result<(), CommandError> {
    let data = options.data.clone();
    Ok(broker::run(vec![options], move |addresses| {
        when_ready.iter().for_each(|it| log(Level::INFO, it));
        if IS_PORTABLE {
            log(Level::WARN, PORTABLE_BUILD);
        }
        let address = addresses[0].kafka;
        print_banner(address, &data, &examples(address, ""));
    })?)
}

/// Quotes a path for the shell, so that a command works when it is pasted.
pub fn quoted(path: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-+".contains(c);
    if path.chars().all(plain) {
        path.into()
    } else {
        format!("'{}'", path.replace('\'', r"'\''"))
    }
}

/// The command that runs this program.
pub fn program() -> String {
    std::env::current_exe().map_or("seedlog".into(), |path| quoted(&path.display().to_string()))
}

/// The lines of the banner that show first commands. They name even the default address, which a profile would replace.
pub fn examples(address: SocketAddr, flags: &str) -> String {
    let me = program();
    let to = format!("{flags} -b {address}");
    format!(
        "try:\n  \
         {me} topic create clicks --partitions 3{to}\n  \
         echo 'user1:hello' | {me} produce clicks --key-separator :{to}\n  \
         {me} consume clicks --until-end{to}"
    )
}

/// Prints the startup banner. Scripts parse its first line.
pub fn print_banner(address: SocketAddr, data: &std::path::Path, rest: &str) {
    let dir = data.display();
    let notice = if cfg!(debug_assertions) {
        SLOW_BUILD
    } else {
        ""
    };
    writer::write_banner(&format!(
        "seedlog is ready on {address}, data in {dir}\n{notice}{rest}"
    ));
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_example_names_even_the_default_address() {
        let text = super::examples(([127, 0, 0, 1], 9092).into(), "");
        assert_eq!(text.matches(" -b 127.0.0.1:9092").count(), 3, "{text}");
    }
}
