//! Replays shell sessions, and compares their output with the golden `.txt` files in this directory.
//!
//! Each line that starts with `$` runs against a broker at `$B`; [`addresses`] defines the other variables.
//! `SNAPSHOTS=overwrite cargo test mistakes` rewrites the expected output.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::pty::{self, OpenptFlags};

use crate::cluster::address;
use crate::ports::{self, FETCH, METADATA, OFFSET_COMMIT};
use crate::process::*;

/// The shell's functions. `serving` starts a broker at `$S`, and prints what its log says of its configuration.
const FUNCTIONS: &str = r#"exec 2>&1
seedlog() { "$0" "$@"; }
serving() {
    : > ready
    "$0" "$@" --shards 1 --journal-initial-bytes 128KiB > ready 2> log &
    until grep -q 'ready on' ready; do kill -0 $! 2> /dev/null || { cat log; exit 1; }; sleep .05; done
    S=$(sed -n 's/.*ready on \([^,]*\),.*/\1/p' ready)
    grep -E 'ignored:|order mark|not expanded|cluster name' log | sed 's/^[^ ]* *//'
}
stop() { kill $!; wait $!; }
records() { seedlog consume "$1" --until-end -o json -b $B | sed 's/"timestamp":[0-9]\{13\},//'; }
"#;

/// Variables of the shell, and the addresses in them.
fn addresses(broker: &Broker) -> [(&'static str, String); 9] {
    let registry = broker.banner.split("schema registry: ").nth(1);
    [
        (
            "R",
            registry
                .and_then(|it| it.lines().next())
                .expect("printed")
                .into(),
        ),
        ("PEER", address(7990)),
        // Sessions run in parallel, and one of them listens at $PEER.
        ("UNUSED", address(7991)),
        ("B", broker.address.clone()),
        ("WEB", ports::replying("HTTP/1.1 400 Bad Request\r\n\r\n")),
        ("SILENT", ports::replying("")),
        ("CLOSING", ports::closing(broker)),
        ("CONTROLLER", ports::limited(broker, &[(METADATA, -1)])),
        // These versions have no topic ids.
        (
            "OLD",
            ports::limited(broker, &[(FETCH, 12), (OFFSET_COMMIT, 9)]),
        ),
    ]
}

/// Runs a command with a terminal as its output. Returns what it printed, and how it ended.
pub fn on_terminal(command: Command) -> (String, std::process::ExitStatus) {
    typing(command, "")
}

/// The same, and types this text on the terminal.
pub fn typing(mut command: Command, text: &str) -> (String, std::process::ExitStatus) {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let master = pty::openpt(flags).expect("a terminal");
    pty::unlockpt(&master).expect("unlocked");
    let name = pty::ptsname(&master, Vec::new()).expect("a name");
    let flags = rustix::fs::OFlags::from(flags);
    let terminal = rustix::fs::open(name, flags, rustix::fs::Mode::empty()).expect("opened");
    rustix::io::write(&master, text.as_bytes()).expect("typed");
    let process = command.stdout(terminal).spawn().expect("run");
    drop(command);
    let mut printed = Vec::new();
    // A terminal that its last user has closed gives an error instead of an end.
    let _ = File::from(master).read_to_end(&mut printed);
    let printed = String::from_utf8_lossy(&printed).replace("\r\n", "\n");
    (printed, ended(process).status)
}

fn piped(mut command: Command) -> (String, std::process::ExitStatus) {
    let out = output_of(&mut command);
    (String::from_utf8_lossy(&out.stdout).into(), out.status)
}

/// Runs the session in `NAME.txt`, compares it with that file, and returns it.
fn session(name: &str, run: fn(Command) -> (String, std::process::ExitStatus)) -> String {
    let golden = format!("{}/tests/binary/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    let here = scratch_dir(name);
    let (mut broker, mut output) = (
        started(&mut dev_for_groups(&here.join("data"))),
        String::new(),
    );
    let addresses = addresses(&broker);
    let text = std::fs::read_to_string(&golden).expect("it is there");
    for line in text.lines().filter_map(|it| it.strip_prefix("$ ")) {
        broker.extend_life();
        // `timeout` kills everything that the line has started, which would otherwise keep the output open.
        let mut shell = Command::new("timeout");
        shell
            .args([
                "--signal=KILL",
                "100",
                "sh",
                "-c",
                &format!("{FUNCTIONS}{line}"),
                SEEDLOG,
            ])
            .env_clear()
            .envs(std::env::var_os("PATH").map(|it| ("PATH", it)))
            .envs(addresses.clone())
            .env("NO_COLOR", "1")
            .env("CARGO_MANIFEST_DIR", env!("CARGO_MANIFEST_DIR"))
            .current_dir(&here)
            .stdin(Stdio::null());
        let (mut printed, status) = run(shell);
        for (name, address) in &addresses {
            printed = printed.replace(address, &format!("${name}"));
        }
        let printed = printed.replace(&format!("pid {}", broker.process.id()), "pid N");
        output += &format!("$ {line}\n{printed}({status})\n\n");
    }
    drop(broker);
    std::fs::remove_dir_all(&here).expect("removed");
    // By default snapbox takes every backslash for a slash.
    let assert = snapbox::Assert::new()
        .action_env("SNAPSHOTS")
        .normalize_paths(false);
    assert.eq(&output, snapbox::Data::read_from(Path::new(&golden), None));
    output
}

#[test]
fn each_mistake_gets_its_expected_message() {
    assert!(
        session("mistakes", piped)
            .matches("(exit status: 1)")
            .count()
            > 20
    );
}

#[test]
fn an_import_gives_the_records_of_a_clean_file_or_sends_nothing() {
    session("imports", piped);
}

#[test]
fn files_and_variables_configure_a_broker_or_are_refused_with_the_cause() {
    session("configuration", piped);
}

#[test]
fn commands_take_the_habits_of_other_tools() {
    session("habits", piped);
}

#[test]
fn commands_manage_schemas_and_write_and_read_records_with_them() {
    session("schemas", piped);
}

#[test]
fn commands_take_patterns_filters_and_profiles() {
    session("daily", piped);
}

#[test]
fn a_reader_gets_the_right_records_or_an_error() {
    session("reading", piped);
}

#[test]
fn a_slip_is_refused_or_gets_a_warning() {
    session("slips", piped);
}

#[test]
fn one_profile_can_be_set_by_many_processes_at_once() {
    let home = scratch_dir("profiles");
    let set = |port| {
        let mut command = seedlog();
        command.args(["profile", "set", "p", "-b", &format!("127.0.0.1:{port}")]);
        let command = command.env("XDG_CONFIG_HOME", &home).stdout(captured());
        command.spawn().expect("started")
    };
    for process in Vec::from_iter((1..=32).map(set)) {
        assert!(ended(process).status.success());
    }
    assert_eq!(contents(&home.join("seedlog/profiles")).len(), 1);
    std::fs::remove_dir_all(&home).expect("removed");
}

#[test]
fn a_terminal_gets_headings_and_no_control_characters() {
    assert!(!session("terminal", on_terminal).contains(['\x1b', '\x07']));
}

#[test]
fn an_import_and_an_export_show_their_share_on_a_terminal() {
    let here = scratch_dir("progress");
    let broker = start(&here.join("data"));
    let script =
        r#"exec 2>&1; seq 3 > f; "$0" produce t < f; "$0" consume t --until-end --from 1 > f"#;
    let mut shell = Command::new("sh");
    shell
        .args(["-c", script, SEEDLOG])
        .env("TERM", "xterm")
        .env_remove("NO_COLOR")
        .env("SEEDLOG_BOOTSTRAP", &broker.address)
        .current_dir(&here);
    let (printed, _) = on_terminal(shell);
    for wanted in ["of 6 B checked", "of 3 records", "of 2 records"] {
        assert!(printed.contains(wanted), "{printed}");
    }
    drop(broker);
    std::fs::remove_dir_all(&here).expect("removed");
}

#[test]
fn a_log_of_json_has_an_object_in_every_line_and_the_reason_of_a_failure_too() {
    let data = scratch_dir("json");
    let broker = start(&data);
    let output = refused(&output_of(dev(&data).args(["--log-format", "json"])));
    let line: serde_json::Value = serde_json::from_str(&output).expect("an object");
    assert!(
        line["level"] == "ERROR" && line["timestamp"].is_string(),
        "{line}"
    );
    assert!(
        line["message"]
            .to_string()
            .contains(&broker.process.id().to_string()),
        "{line}"
    );
    drop(broker);
    std::fs::remove_dir_all(&data).expect("removed");
}
