use std::collections::BTreeSet;
use std::time::Duration;

use seedlog_core::api::table::CORE_APIS;

use super::*;
use crate::history::Moment;
use crate::refusals::{self, Effect};

#[test]
fn a_story_from_windows_reads_like_any_other() {
    let plain = "chaos 1\ntopic a#b partitions=3\nat 1.5s on commit 2 crash leader of a#b/1 for 300ms\n\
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
    let cue = Cue {
        requests: Requests::Api(8),
        nth: 2,
        is_before: false,
    };
    assert_eq!(([fault.at, fault.lasts], fault.on), (times, Some(cue)));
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
        ("feed a key=3", "did you mean `keys`?"),
        ("feed a keys=3 from in", "a file has its own keys"),
        ("feed a format=csv from in", "the choices are json, lines"),
        ("expect order a b by key", "need `by value`"),
        ("expect order a b by value once", "not `once`"),
        ("before produce 1 delay", "takes `on`, not `before`"),
        ("hold for 1s", "needs a request"),
        ("on any-commit 1 error NOT_COORDINATOR", "strikes only"),
        ("crash app/x", "expected an instance"),
        ("instances 65", "at most 64"),
        ("duration up 2m", "the word `to`"),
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

fn options(has_command: bool) -> Options {
    Options {
        command: Vec::from_iter(has_command.then(|| "true".into())),
        before: None,
        after: None,
        queries: [("rows".into(), "true".into())].into(),
        variables: Vec::new(),
        host: [127, 0, 0, 1].into(),
        advertise: String::new(),
        port: 0,
        registry_port: 0,
        configs: Vec::new(),
        settle: None,
        out: None,
    }
}

#[test]
fn a_saved_story_has_its_queries_and_the_partitions_of_its_feeds_once() {
    let text = "chaos 1\nduration up to 1s\ninstances 2\nfeed a\ntopic b\nfeed b\n";
    let mut story = Story::parse(text).unwrap();
    for _ in 0..2 {
        story.complete(&options(true)).unwrap();
        assert_eq!(
            story.text(),
            format!("{text}query rows\ntopic a partitions=3\n")
        );
    }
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
        (
            "feed a\nexpect copy a b by key",
            true,
            "add --up-to or --for",
        ),
        ("instances 2", true, "add --up-to or --for"),
        ("duration up to 2m", false, "there is no command"),
        (
            "duration 1s\ninstances 2\ncrash app/2",
            true,
            "they count from 0",
        ),
        ("query outbox", true, "with --query"),
        (
            "duration 1s\nfeed a keys=2\nexpect copy a rows by key",
            true,
            "by value",
        ),
        ("feed rows", true, "a query has that name"),
        (
            "duration 1s\nexpect copy a row by key",
            true,
            "by key'` would",
        ),
    ] {
        let story = Story::parse(&format!("chaos 1\n{lines}")).expect(lines);
        let error = story
            .check(&options(has_command))
            .expect_err(lines)
            .to_string();
        assert!(error.ends_with(cause), "{error}");
    }
}

#[test]
fn a_seed_fixes_its_faults_and_draws_only_those_that_a_correct_application_survives() {
    let draw = |seed, is_service| Vec::from_iter(Seeded::new(seed, is_service).take(200));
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

fn manual() -> String {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/testing.md");
    std::fs::read_to_string(path).unwrap()
}

#[test]
fn the_manual_lists_every_moment() {
    for (name, _) in Moment::NAMES {
        assert!(manual().contains(&format!("\n| `{name}` | ")), "{name}");
    }
}

#[test]
fn the_manual_lists_every_error() {
    let manual = manual();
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
