//! What all commands that change a cluster do before they begin.

use clap::ArgMatches;
use clap::parser::ValueSource;
use seedlog_base::logging::writer::report_error;

use crate::arguments::Arguments;
use crate::output;
use crate::target::Target;

/// Whether a command that connects may change the cluster. A command that is not listed here counts as a change.
fn is_change(matches: &ArgMatches) -> bool {
    let subcommands = std::iter::successors(matches.subcommand(), |it| it.1.subcommand());
    let (names, all): (Vec<_>, Vec<_>) = subcommands.unzip();
    let is_given = |id| {
        let last = all.last().and_then(|it| it.value_source(id));
        last == Some(ValueSource::CommandLine)
    };
    match names[..] {
        [
            ..,
            "ls" | "describe" | "get" | "status" | "health" | "members",
        ]
        | ["bench", "consume"]
        | ["mirror", "verify"]
        | ["schema", "check" | "export"] => false,
        ["schema", "config"] => ["compatibility", "mode", "reset"].into_iter().any(is_given),
        ["consume"] => is_given("group") || is_given("queue"),
        ["topic", "trim"] | ["group", "reset" | "resend"] | ["acl", "enforce"] => {
            is_given("execute")
        }
        ["cluster", "rebalance"] | ["mirror", "run"] => !is_given("dry_run"),
        ["group", "config"] => is_given("changes") || is_given("unset"),
        ["acl", "mode"] => is_given("mode"),
        ["acl", "super-users"] => is_given("names") || is_given("clear"),
        _ => true,
    }
}

/// Names a profile that the user has not typed, and keeps a closed pipe from ending the command halfway.
pub fn prepare(arguments: &Arguments, matches: &ArgMatches) {
    let Some(target) = Target::of(matches).filter(|_| is_change(matches)) else {
        return;
    };
    output::outlive_reader();
    let Some((name, origin)) = target.profile.zip(arguments.origin_of("profile")) else {
        return;
    };
    match matches.subcommand_matches("schema") {
        None => report_error(&format!(
            "using profile {name} at {} ({origin})",
            target.bootstrap
        )),
        Some(it) if it.value_source("registry").is_some() => {}
        Some(_) => report_error(&format!("using the registry of profile {name} ({origin})")),
    }
}
