use std::collections::BTreeSet;
use std::time::Duration;

use seedlog_core::api::table::CORE_APIS;

use super::*;
use crate::refusals::{self, Effect};

#[test]
fn a_story_from_windows_reads_like_any_other() {
    let plain =
        "chaos 1\ntopic a#b partitions=3\nat 1.5s on commit 2 crash leader of a#b/1 for 300ms\n\
                 feed a from my in.json\n";
    let typed = format!(
        "\u{feff}# A comment.\r\n\r\n{}",
        plain.replace('\n', "\t# more\r\n")
    );
    let story = Story::parse(&typed).expect("valid");
    assert_eq!(story.text(), plain);
    let [_, Line::Fault(fault), Line::Feed(feed)] = Vec::from_iter(story.lines())[..] else {
        panic!("{story:?}")
    };
    let times = [1_500, 300].map(|it| Some(Duration::from_millis(it)));
    assert_eq!(
        ([fault.at, fault.lasts], fault.on),
        (times, Some(Cue { key: 8, nth: 2 }))
    );
    assert_eq!(feed.file, Some("my in.json".into()));
}

#[test]
fn a_mistake_gets_its_line_and_its_cause() {
    for (line, cause) in [
        (
            "at 2 crash n0",
            "expected a time with a unit, such as 300ms or 2s, not `2`",
        ),
        ("at 2s crahs n0", "did you mean `crash`?"),
        ("crash n3", "expected a target, not `n3`"),
        (
            "crash leader orders/0",
            "expected the word `of`, not `orders/0`",
        ),
        ("crash leader of orders", "such as orders/0"),
        ("crash n0 for", "expected a time at the end of the line"),
        ("crash n0 for 1000years", "more than a year"),
        ("crash n0 now", "expected the end of the line, not `now`"),
        ("at 1s lose-response", "needs a request"),
        ("evict billing for 1s", "takes no `for`"),
        ("on prodcue 1 delay", "did you mean `Produce`?"),
        (
            "on produce delay",
            "expected the request's number from 1 on, not `delay`",
        ),
        ("on produce 0 delay", "from 1 on"),
        (
            "on fetch 1 error NOT_COORDINATOR",
            "the choices are NOT_LEADER_OR_FOLLOWER",
        ),
        (
            "on metadata 1 error NOT_COORDINATOR",
            "`error` strikes only produce",
        ),
        (
            "topic orders partitions=0",
            "a number of partitions from 1 on",
        ),
        ("expect copy a a by key", "different topics"),
        ("expect copy a b", "`by key`"),
        ("allow stalls", "did you mean `stall`?"),
        ("group mail", "expected CONFIG=VALUE"),
        ("topic orders 3", "expected CONFIG=VALUE, not `3`"),
        ("feed a from", "expected a file"),
    ] {
        let error = Story::parse(&format!("chaos 1\n\n{line}")).expect_err(line);
        assert!(
            error.starts_with("line 3: ") && error.contains(cause),
            "{error}"
        );
    }
    let error = Story::parse("# A scenario.\nsim 3").expect_err("no story");
    assert_eq!(error, "line 2: a story begins with `chaos 1`");
}

#[test]
fn a_story_that_cannot_come_true_is_refused() {
    for (lines, has_command, cause) in [
        (
            "duration 1s\rat 1s crash n0",
            true,
            "the faults have ended by then",
        ),
        ("crash app for 1s", false, "there is no command"),
        ("on commit 1 pause app", true, "add `for TIME`"),
        ("feed a\nexpect copy a b by key", true, "add --for"),
    ] {
        let story = Story::parse(&format!("chaos 1\n{lines}")).expect(lines);
        let error = story.check(has_command).expect_err(lines).to_string();
        assert!(error.ends_with(cause), "{error}");
    }
}

#[test]
fn a_seed_fixes_its_faults_and_draws_only_those_that_a_correct_application_survives() {
    let draw = |seed, strikes_app| Vec::from_iter(Seeded::new(seed, strikes_app).take(200));
    assert_eq!(draw(1, true), draw(1, true));
    assert_ne!(draw(1, true), draw(2, true));
    let mut names = BTreeSet::new();
    for seed in 0..20 {
        let (faults, mut brokers_free) = (draw(seed, false), Duration::ZERO);
        assert_eq!(faults.len(), 200);
        for it in faults {
            names.insert(it.name);
            match it.fault {
                Fault::Request(RequestFault::Error(it)) => assert_ne!(it.effect, Effect::Permanent),
                Fault::Process(_, target) => {
                    assert!(matches!(target, Target::Node(_)) && it.at > Some(brokers_free));
                    brokers_free = it.at.unwrap() + it.lasts.unwrap();
                }
                _ => {}
            }
        }
    }
    assert_eq!(names.len(), 9);
}

#[test]
fn the_manual_lists_every_error() {
    let manual = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/testing.md"
    ))
    .unwrap();
    let mut listed = BTreeSet::new();
    let rows = manual
        .lines()
        .skip_while(|it| !it.starts_with("| request |"))
        .skip(2);
    for row in rows.take_while(|it| !it.is_empty()) {
        let cells = Vec::from_iter(row.split('|').skip(1));
        let requests = Vec::from_iter(cells[0].split('`').skip(1).step_by(2));
        for (cell, effect) in
            cells[1..]
                .iter()
                .zip([Effect::Retriable, Effect::Handled, Effect::Permanent])
        {
            let (of_all, of_last) = cell.split_once(';').unwrap_or((cell, ""));
            for (requests, codes) in [
                (&requests[..], of_all),
                (&requests[requests.len() - 1..], of_last),
            ] {
                let codes = codes
                    .split([' ', ','])
                    .filter(|it| it.starts_with(char::is_uppercase));
                for line in codes.flat_map(|code| {
                    requests
                        .iter()
                        .map(move |it| format!("on {it} 1 error {code}"))
                }) {
                    let Ok(Line::Fault(Planned {
                        fault: Fault::Request(RequestFault::Error(it)),
                        ..
                    })) = parse::parse_line(&line)
                    else {
                        panic!("{line}")
                    };
                    assert_eq!(it.effect, effect, "{line}");
                    listed.insert((it.key, it.code));
                }
            }
        }
    }
    let all = CORE_APIS.iter().flat_map(|it| refusals::of_api(it.key));
    assert_eq!(listed, all.map(|it| (it.key, it.code)).collect());
}
