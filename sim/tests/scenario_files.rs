//! Tests scenario files as people write and save them, through the command line.

use std::process::Command;

const CLUSTER: &str =
    "# A crash.\nbrokers 3\nchaos_ms 2500\nat 1500 crash leader for 300 value 0\n";
const LONE: &str = "# A crash.\nsim 2\nseed 1\nshards 1\ntopic partitions=2\nclients 2\noperations 40\n\
                    at 100000us crash 7\nexpect verdict holds\n";

/// Runs `command` on a file with these bytes. Returns the exit code and all output.
fn run(command: &str, bytes: &[u8], flags: &[&str]) -> (i32, String) {
    let process = std::process::id();
    let thread = std::thread::current().id();
    let file = std::env::temp_dir().join(format!("seedlog-scenario-{process}-{thread:?}"));
    std::fs::write(&file, bytes).expect("written");
    let mut simulator = Command::new(env!("CARGO_BIN_EXE_seedlog-sim"));
    let out = simulator.arg(command).arg(&file).args(flags).output();
    std::fs::remove_file(&file).expect("removed");
    let out = out.expect("the simulator runs");
    let told = String::from_utf8([out.stdout, out.stderr].concat()).expect("text");
    (out.status.code().expect("no signal"), told)
}

fn utf16(text: &str, bytes_of: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes_of).collect()
}

#[test]
fn a_file_gives_the_same_result_however_it_was_saved() {
    for (command, text) in [("cluster", CLUSTER), ("replay", LONE), ("check", LONE)] {
        let clean = run(command, text.as_bytes(), &[]);
        assert_eq!(clean.0, 0, "{}", clean.1);
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        for saved in [
            format!("\n{}", text.replace('\n', "\n \n")).into_bytes(),
            utf16(&windows, u16::to_le_bytes),
            utf16(&windows, u16::to_be_bytes),
            windows.into_bytes(),
            text.replace('\n', "\r").into_bytes(),
        ] {
            assert_eq!(run(command, &saved, &[]), clean, "{saved:?}");
        }
        for (saved, cause) in [
            (utf16(text, u16::to_le_bytes), "UTF-16 without a byte order"),
            (b"\xff\xfes\0e".to_vec(), "UTF-16, but is cut short"),
            (b"\n# caf\xe9\n".to_vec(), "line 2 is not UTF-8"),
        ] {
            let (code, told) = run(command, &saved, &[]);
            assert!(code != 0 && told.contains(cause), "{told}");
        }
    }
}

#[test]
fn a_run_accounts_for_every_acknowledged_record() {
    for (command, text) in [("cluster", CLUSTER), ("replay", LONE)] {
        let (_, told) = run(command, text.as_bytes(), &[]);
        let line = told.lines().find(|it| it.starts_with("records: "));
        let words = line.expect("a line of records").split(' ');
        let counts = Vec::from_iter(words.filter_map(|it| it.parse::<u64>().ok()));
        let [acknowledged, read_back, deleted, 0] = counts[..] else {
            panic!("{told}");
        };
        assert!(
            read_back > 0 && read_back + deleted == acknowledged,
            "{told}"
        );
        assert!(!told.contains("NOT AS PLANNED"), "{told}");
    }
}

#[test]
fn a_fault_that_does_not_strike_as_written_is_reported() {
    for (fault, why) in [
        (
            "at 9 crash next-voter-change for 1 value 0",
            "its cue never came",
        ),
        (
            "at 2499 crash next-commit for 1 value 9999",
            "its cue came only after",
        ),
        ("at 0 pause leader for 1 value 0", "no node was found"),
        ("at 0 wipe n0 for 1 value 0", "the cluster could not spare"),
        ("at 0 rot n0 for 1 value 0", "it found no segment"),
    ] {
        let (_, told) = run("cluster", format!("{CLUSTER}{fault}").as_bytes(), &[]);
        assert!(
            told.contains(&format!("NOT AS PLANNED {fault}: {why}")),
            "{told}"
        );
    }
    for (line, why) in [
        ("brokers 1", "n0: the cluster could not spare"),
        ("at 0s crash n0 for 3s", "n0: the node had not served"),
        ("at 2s rot n1", "n0: it is left out"),
    ] {
        let text = format!("sim 3\n{line}\nat 2s journal-damage n0\n");
        let (_, told) = run("cluster", text.as_bytes(), &[]);
        assert!(told.contains(&format!("journal-damage {why}")), "{told}");
    }
    let (_, told) = run(
        "replay",
        format!("{LONE}at 900000000us pause 1").as_bytes(),
        &[],
    );
    assert!(
        told.contains("NOT AS PLANNED at 900000000us pause 1: the clients were done"),
        "{told}"
    );
}

#[test]
fn an_unknown_bug_or_kind_of_event_is_refused() {
    for (flags, cause) in [
        (["--bug", "9999"], "no bug is called 9999"),
        (["--trace", "life,faults"], "'faults' is no kind of event"),
    ] {
        let (code, told) = run("cluster", CLUSTER.as_bytes(), &flags);
        assert!(code == 64 && told.contains(cause), "{told}");
    }
}

#[test]
fn a_trace_has_names_of_topics_and_requests_in_words() {
    let (_, told) = run("cluster", CLUSTER.as_bytes(), &["--trace", "role,client"]);
    let has = |kind: &str, text: &str| {
        told.lines()
            .any(|it| it.contains(kind) && it.contains(text))
    };
    assert!(
        has(" role ", " plain/0 ") && has(" client ", " plain/0 takes "),
        "{told:.9000}"
    );
}

const STORY: &str = "sim 3\nbrokers 5\ntopic orders replicas=2 min.insync.replicas=1\n\
                     at 1s isolate follower for 3s\nat 2s duplicate n0 for 1s\nat 3900ms crash leader for 4s\n";

#[test]
fn an_expectation_decides_the_exit_code_under_each_seed() {
    for (expectation, code, text) in [
        ("expect isr-shrunk >= 1", 0, "3 seeds, 0 failed"),
        (
            "expect acknowledged = 0",
            1,
            "misses expect acknowledged = 0: it is",
        ),
        ("expect holds\nat 0s rot n0", 1, "it found no segment"),
    ] {
        let (found, told) = run(
            "replay",
            format!("{STORY}{expectation}").as_bytes(),
            &["--seeds", "0..3"],
        );
        assert!(found == code && told.contains(text), "{told}");
    }
}

#[test]
fn a_shrunk_scenario_fails_only_with_its_bug() {
    let bug = ["--bug", "UncleanElection"];
    let (code, small) = run("shrink", STORY.as_bytes(), &bug);
    assert!(
        code == 1 && small.contains("it holds without the bug"),
        "{small}"
    );
    assert!(!small.contains("duplicate"), "{small}");
    assert_eq!(run("replay", small.as_bytes(), &[]).0, 0);
    let (code, told) = run("replay", small.as_bytes(), &bug);
    assert!(
        code == 1 && told.contains("FAIL isr-lacks") && told.contains("  earlier  "),
        "{told}"
    );
}
