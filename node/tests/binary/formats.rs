//! Data folders that earlier builds wrote (`../folders`): this one opens each, or names the last build that can.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::*;

const KEPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/folders");
/// Each with the last commit that opens it.
const TOO_OLD: [(&str, &str); 1] = [("2", "10135f9")];

fn copy_of(name: &str) -> PathBuf {
    let (kept, data) = (
        Path::new(KEPT).join(name),
        folder(&format!("format-{name}")),
    );
    for (path, bytes) in contents(&kept) {
        let path = data.join(path.strip_prefix(&kept).expect("below it"));
        fs::create_dir_all(path.parent().expect("a folder")).expect("made");
        fs::write(path, bytes).expect("written");
    }
    data
}

#[test]
fn every_kept_folder_is_checked_read_and_written_to() {
    let entries = fs::read_dir(KEPT)
        .expect("folders")
        .flatten()
        .filter(|it| it.path().is_dir());
    let names = entries.map(|it| it.file_name().to_string_lossy().into_owned());
    let names: Vec<String> = names
        .filter(|name| TOO_OLD.iter().all(|it| it.0 != name))
        .collect();
    assert!(!names.is_empty());
    for name in names {
        let data = copy_of(&name);
        let out = output_of(Command::new(SEEDLOG).arg("check").arg(&data));
        let whole =
            String::from_utf8_lossy(&out.stdout).contains("partitions=21 damaged=0 records=201 ");
        assert!(out.status.success() && whole, "{name}: {out:?}");
        for last in [201, 202] {
            let broker = started(dev(&data).args(["--shards", "1"]));
            client_with(&broker, &["produce", "kept"], last.to_string().as_bytes());
            let lines: String = (0..=last).map(|line| format!("{line}\n")).collect();
            assert_eq!(
                client(&broker, &["consume", "kept", "--until-end"]),
                lines,
                "{name}"
            );
            let topics = client(&broker, &["topic", "ls"]);
            assert!(
                topics.contains("empty") && !topics.contains("gone"),
                "{name}: {topics}"
            );
        }
        fs::remove_dir_all(&data).expect("removed");
    }
}

#[test]
fn a_folder_that_is_too_old_is_left_as_it_is_for_the_build_that_is_named() {
    for (name, commit) in TOO_OLD {
        let data = copy_of(name);
        let mut before = contents(&data);
        for command in [
            &mut dev(&data),
            Command::new(SEEDLOG).arg("check").arg(&data),
        ] {
            let told = refused(&output_of(command));
            assert!(told.contains(commit), "{told}");
        }
        let mut after = contents(&data);
        for files in [&mut before, &mut after] {
            files.remove(&data.join("lock"));
        }
        assert!(before == after, "something was written");
        fs::remove_dir_all(&data).expect("removed");
    }
}
