//! Tests of `seedlog doctor`. Most verdicts depend on the machine, so the unit tests judge made-up facts instead.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::process::*;

/// Runs the command after these shell commands, and returns its findings.
fn findings(setup: &str, dir: &Path) -> Vec<Value> {
    let script = format!("{setup} exec \"$0\" doctor \"$1\" -o json");
    let out = output_of(Command::new("sh").args(["-c", &script, SEEDLOG]).arg(dir));
    let report: Value = serde_json::from_slice(&out.stdout).unwrap_or_else(|_| panic!("{out:?}"));
    let findings = report["findings"].as_array().expect("a list").clone();
    for finding in &findings {
        assert_eq!(
            finding["advice"].is_null(),
            finding["verdict"] == "ok",
            "{finding}"
        );
    }
    let has_problem = findings.iter().any(|it| it["verdict"] == "problem");
    assert_eq!(out.status.code(), Some(has_problem.into()), "{out:?}");
    findings
}

fn field<'a>(findings: &'a [Value], check: &str, name: &str) -> &'a str {
    let finding = findings.iter().find(|it| it["check"] == check);
    finding.and_then(|it| it[name].as_str()).expect(check)
}

#[test]
fn it_measures_beside_a_running_broker_and_leaves_nothing_behind() {
    let data = scratch_dir("doctor");
    let broker = start(&data);
    client_with(&broker, &["produce", "t"], b"before");
    // The broker writes periodically, so stop it. It keeps the lock meanwhile.
    suspend(&broker.process);
    let before = contents(&data);
    let found = findings("", &data);
    assert!(contents(&data) == before, "something was written");
    assert!(
        field(&found, "sync latency", "found").contains("blocks of 4 KiB"),
        "{found:?}"
    );
    assert!(
        field(&found, "file system", "found").contains(" at /"),
        "{found:?}"
    );
    send(&broker, "-CONT");
    client_with(&broker, &["produce", "t"], b"after");
    assert_eq!(
        client(&broker, &words("consume t --until-end")),
        "before\nafter\n"
    );
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn low_limits_and_wrong_paths_are_named() {
    let dir = scratch_dir("doctor-limits");
    fs::create_dir(&dir).expect("made");
    let found = findings("ulimit -n 1024;", &dir.join("a/b"));
    assert!(field(&found, "directory", "found").contains("a/b does not exist"));
    assert!(field(&found, "open files", "advice").contains("LimitNOFILE"));
    let found = findings("ulimit -f 16;", &dir);
    assert_eq!(field(&found, "file size", "verdict"), "problem");
    assert!(field(&found, "sync latency", "found").starts_with("not measured"));
    assert_eq!(fs::read_dir(&dir).expect("listed").count(), 0);
    fs::write(dir.join("file"), "").expect("written");
    let refusal = refused(&output_of(seedlog().arg("doctor").arg(dir.join("file"))));
    assert!(refusal.contains("not a directory"), "{refusal}");
    fs::remove_dir_all(&dir).expect("removed");
}
