//! What a user is told who makes a mistake: `mistakes.txt`, whose lines with `$` are run beside a broker at `$B`.
//! The other addresses: `places`. `SNAPSHOTS=overwrite cargo test mistakes` writes the rest anew.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::ports::{self, FETCH, METADATA, OFFSET_COMMIT};
use crate::process::*;

/// Variables of the shell, and the addresses in them.
fn places(broker: &Broker) -> [(&'static str, String); 6] {
    [
        ("B", broker.address.clone()),
        ("WEB", ports::saying("HTTP/1.1 400 Bad Request\r\n\r\n")),
        ("SILENT", ports::saying("")),
        ("CLOSING", ports::closing(broker)),
        ("CONTROLLER", ports::limited(broker, &[(METADATA, -1)])),
        // It takes no topic ids there.
        (
            "OLD",
            ports::limited(broker, &[(FETCH, 12), (OFFSET_COMMIT, 9)]),
        ),
    ]
}

#[test]
fn each_mistake_is_told_as_it_was_reviewed() {
    let (golden, here) = (
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/binary/mistakes.txt"),
        folder("mistakes"),
    );
    let (broker, mut told) = (
        started(&mut dev_for_groups(&here.join("data"))),
        String::new(),
    );
    let places = places(&broker);
    let text = std::fs::read_to_string(golden).expect("it is there");
    for line in text.lines().filter_map(|it| it.strip_prefix("$ ")) {
        // It ends all that the line has started, which would else keep the output open.
        let mut shell = Command::new("timeout");
        shell.args(["--signal=KILL", "100", "sh"]).args([
            "-c",
            &format!("exec 2>&1; seedlog() {{ \"$0\" \"$@\"; }}; {line}"),
            SEEDLOG,
        ]);
        let out = output_of(
            shell
                .envs(places.clone())
                .env("NO_COLOR", "1")
                .env("CARGO_MANIFEST_DIR", env!("CARGO_MANIFEST_DIR"))
                .current_dir(&here)
                .stdin(Stdio::null()),
        );
        let mut said = String::from_utf8_lossy(&out.stdout).into_owned();
        for (name, address) in &places {
            said = said.replace(address, &format!("${name}"));
        }
        let said = said.replace(&format!("pid {}", broker.process.id()), "pid N");
        told += &format!("$ {line}\n{said}({})\n\n", out.status);
    }
    drop(broker);
    std::fs::remove_dir_all(&here).expect("removed");
    assert!(told.matches("(exit status: 1)").count() > 20);
    snapbox::assert_data_eq!(told, snapbox::Data::read_from(Path::new(golden), None));
}

#[test]
fn a_log_of_json_has_an_object_in_every_line_and_the_reason_of_a_failure_too() {
    let data = folder("json");
    let broker = start(&data);
    let told = refused(&output_of(dev(&data).args(["--log-format", "json"])));
    let line: serde_json::Value = serde_json::from_str(&told).expect("an object");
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
