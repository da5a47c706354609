//! Parses the lines of a story. Each error says what was expected.

use std::str::FromStr;
use std::time::Duration;

use seedlog_base::config::suggest::closest;
use seedlog_base::config::units;
use seedlog_client::topics::set_config;
use seedlog_core::api::NewConfig;
use seedlog_core::api::table::CORE_APIS;
use seedlog_net::consumer::TopicPartition;

use super::cue::{Cue, Requests};
use super::line::*;
use crate::kind::Kind;
use crate::refusals;

/// The first line of a story's file.
pub const HEADER: &str = "chaos 1";
const TIME_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
const FEED_RATE: u32 = 100;
const INSTANCES_MAX: usize = 64;
const ANY_COMMIT: &str = "any-commit";

const FAULTS: [&str; 11] = [
    "crash",
    "stop",
    "pause",
    "move-leader",
    "evict",
    "rebalance",
    "hold",
    "lose-request",
    "lose-response",
    "delay",
    "error",
];
const OTHER_LINES: [&str; 11] = [
    "at",
    "on",
    "before",
    "topic",
    "group",
    "feed",
    "duration",
    "instances",
    "query",
    "expect",
    "allow",
];
const TARGETS: [&str; 9] = [
    "n0",
    "n1",
    "n2",
    "all",
    "controller",
    "leader",
    "follower",
    "coordinator",
    "app",
];
/// Short names of APIs, beside Kafka's own.
const API_ALIASES: [(&str, &str); 2] = [
    ("commit", "OffsetCommit"),
    ("txn-commit", "TxnOffsetCommit"),
];

pub fn is_header(line: &str) -> bool {
    line.split_whitespace().eq(HEADER.split(' '))
}

/// Parses a time such as `300ms`, `1.5s` or `2m`.
pub fn time(text: &str) -> Result<Duration, String> {
    match humantime::parse_duration(text) {
        Ok(time) if time <= TIME_MAX => Ok(time),
        Ok(_) => Err(format!("`{text}` is more than a year")),
        Err(_) => Err(format!(
            "expected a time with a unit, such as 300ms or 2s, not `{text}`"
        )),
    }
}

/// The lines that are not empty, without their comments, and with their numbers.
pub fn numbered(text: &str) -> impl Iterator<Item = (usize, &str)> {
    // A CR alone ends a line too.
    let lines = text
        .trim_start_matches('\u{feff}')
        .lines()
        .flat_map(|it| it.split('\r'));
    let lines = lines.map(|line| {
        // A name may have a # inside.
        let begins_word = |at: &usize| !line[..*at].ends_with(|it: char| !it.is_whitespace());
        let comment = line.match_indices('#').map(|it| it.0).find(begins_word);
        line[..comment.unwrap_or(line.len())].trim()
    });
    (1..).zip(lines).filter(|it| !it.1.is_empty())
}

pub fn parse_numbered((number, text): (usize, &str)) -> Result<(String, Line), String> {
    let line = parse_line(text).map_err(|why| format!("line {number}: {why}"))?;
    Ok((text.into(), line))
}

/// Parses lines that need no header.
pub fn parse_lines(text: &str) -> Result<Vec<(String, Line)>, String> {
    numbered(text)
        .filter(|it| !is_header(it.1))
        .map(parse_numbered)
        .collect()
}

/// Parses a fault that a seed has drawn. Returns `None` if its time is beyond what a line can say.
pub fn parse_fault(text: &str) -> Option<Planned> {
    planned(&mut Words(text)).ok()
}

pub fn parse_line(text: &str) -> Result<Line, String> {
    if text.contains(['\n', '\r']) {
        return Err("expected a single line".into());
    }
    let mut words = Words(text.trim());
    let line = match words.choice("a line", &[&OTHER_LINES[..], &FAULTS].concat())? {
        "topic" => Line::Topic(topic(&mut words)?),
        "group" => group(&mut words)?,
        "feed" => Line::Feed(feed(&mut words)?),
        "duration" => Line::Duration(length(&mut words)?),
        "instances" => match number(words.next("a number")?, "a number of instances", 1)? {
            count @ ..=INSTANCES_MAX => Line::Instances(count),
            _ => return Err(format!("at most {INSTANCES_MAX} instances can run")),
        },
        "query" => Line::Query(words.next("a query's name")?.into()),
        "expect" => Line::Expect(expectation(&mut words)?),
        "allow" => {
            let name = words.choice("a finding", &Kind::NAMES.map(|it| it.0))?;
            let named = Kind::NAMES.iter().find(|it| it.0 == name);
            Line::Allow(named.expect("it was chosen").1)
        }
        _ => {
            words = Words(text.trim());
            Line::Fault(planned(&mut words)?)
        }
    };
    match words.0 {
        "" => Ok(line),
        rest => Err(format!("expected the end of the line, not `{rest}`")),
    }
}

/// The rest of a line.
struct Words<'a>(&'a str);

impl<'a> Words<'a> {
    fn peek(&self) -> &'a str {
        self.0.split_whitespace().next().unwrap_or_default()
    }

    fn next(&mut self, what: &str) -> Result<&'a str, String> {
        let word = self.peek();
        self.0 = self.0[word.len()..].trim_start();
        match word {
            "" => Err(format!("expected {what} at the end of the line")),
            word => Ok(word),
        }
    }

    /// Takes the next word if it is this one.
    fn take(&mut self, word: &str) -> bool {
        self.peek() == word && self.next(word).is_ok()
    }

    fn choice(&mut self, what: &str, choices: &[&'static str]) -> Result<&'static str, String> {
        let word = self.next(what).unwrap_or_default();
        let found = choices.iter().copied().find(|it| *it == word);
        found.ok_or_else(|| not_among(word, what, choices))
    }

    fn time(&mut self) -> Result<Duration, String> {
        time(self.next("a time")?)
    }

    fn config(&mut self) -> Result<(&'a str, String), String> {
        let word = self.next("CONFIG=VALUE")?;
        units::name_and_value(word).map_err(|_| format!("expected CONFIG=VALUE, not `{word}`"))
    }

    /// Takes `of`, which follows the name of a role.
    fn of(&mut self) -> Result<&mut Self, String> {
        self.choice("the word `of`", &["of"]).map(|_| self)
    }

    fn partition(&mut self) -> Result<TopicPartition, String> {
        let word = self.next("TOPIC/PARTITION")?;
        let parts = word.split_once('/');
        let (topic, index) = parts.ok_or(format!("expected TOPIC/PARTITION, such as {word}/0"))?;
        Ok(TopicPartition::new(topic, number(index, "a partition", 0)?))
    }

    fn coordinator(&mut self) -> Result<PartitionRef, String> {
        let name = self.of()?.next("a group or a transactional id")?;
        Ok(PartitionRef::Coordinator(name.into()))
    }

    /// Takes `app` or `app/N`, if that is the next word.
    fn app(&mut self) -> Result<Option<Option<usize>>, String> {
        let Some(instance) = self.peek().strip_prefix("app/") else {
            return Ok(self.take("app").then_some(None));
        };
        self.next("")?;
        Ok(Some(Some(number(instance, "an instance", 0)?)))
    }

    /// Takes `value N`, which seeds a choice.
    fn value(&mut self) -> Result<usize, String> {
        if !self.take("value") {
            return Ok(0);
        }
        number(self.next("a number")?, "a value", 0)
    }
}

fn not_among(word: &str, what: &str, choices: &[&str]) -> String {
    match (word, closest(word, choices), choices) {
        ("", _, [_]) => format!("expected {what} at the end of the line"),
        ("", ..) => format!(
            "expected {what} at the end of the line: {}",
            choices.join(", ")
        ),
        (_, _, [_]) => format!("expected {what}, not `{word}`"),
        (_, Some(meant), _) => format!("expected {what}, not `{word}`; did you mean `{meant}`?"),
        _ => format!(
            "expected {what}, not `{word}`; the choices are {}",
            choices.join(", ")
        ),
    }
}

fn number<T: FromStr + PartialOrd + ToString>(
    text: &str,
    what: &str,
    least: T,
) -> Result<T, String> {
    let number = text.parse().ok().filter(|it| *it >= least);
    number.ok_or_else(|| {
        format!(
            "expected {what} from {} on, not `{text}`",
            least.to_string()
        )
    })
}

fn topic(words: &mut Words) -> Result<Topic, String> {
    let mut topic = Topic::named(words.next("a topic")?);
    while !words.0.is_empty() {
        match words.config()? {
            ("partitions", it) => topic.partitions = number(&it, "a number of partitions", 1)?,
            ("replicas", it) => topic.replicas = Some(number(&it, "a number of replicas", 1)?),
            (name, value) => topic.configs.push(NewConfig {
                name: name.into(),
                value: Some(value),
            }),
        }
    }
    Ok(topic)
}

fn group(words: &mut Words) -> Result<Line, String> {
    let (group, mut configs) = (words.next("a group")?, Vec::new());
    while configs.is_empty() || !words.0.is_empty() {
        let (name, value) = words.config()?;
        configs.push(set_config(name, value));
    }
    Ok(Line::Group(group.into(), configs))
}

fn length(words: &mut Words) -> Result<Length, String> {
    let is_bound = words.take("up");
    if is_bound {
        words.choice("the word `to`", &["to"])?;
    }
    let time = words.time()?;
    Ok(Length { time, is_bound })
}

fn feed(words: &mut Words) -> Result<Feed, String> {
    let mut feed = Feed {
        topic: words.next("a topic")?.into(),
        rate: FEED_RATE,
        file: None,
        keys: None,
        is_lines: false,
    };
    while let Some(option) = words.peek().split_once('=') {
        words.next("")?;
        match option {
            ("rate", it) => feed.rate = number(it, "a rate", 1)?,
            ("keys", it) => feed.keys = Some(number(it, "a number of keys", 1)?),
            ("format", it @ ("json" | "lines")) => feed.is_lines = it == "lines",
            ("format", it) => return Err(not_among(it, "a format", &["json", "lines"])),
            (name, _) => return Err(not_among(name, "an option", &["rate", "keys", "format"])),
        }
    }
    if words.take("from") {
        // The path may have spaces.
        feed.file = Some(words.0.into());
        words.next("a file")?;
        words.0 = "";
    }
    match feed.file {
        Some(_) if feed.keys.is_some() => {
            Err("a file has its own keys, so it takes no `keys`".into())
        }
        _ => Ok(feed),
    }
}

fn expectation(words: &mut Words) -> Result<Expectation, String> {
    let is_order = words.choice("`copy` or `order`", &["copy", "order"])? == "order";
    let (input, output) = (
        words.next("an input topic")?,
        words.next("an output topic")?,
    );
    if input == output {
        return Err("the input and the output must be different topics".into());
    }
    words.choice("`by key`, `by value` or `by header NAME`", &["by"])?;
    let by = match words.choice("a part of a record", &["key", "value", "header"])? {
        "key" if is_order => {
            return Err(
                "the records of a key need `by value` or `by header NAME` to tell them apart"
                    .into(),
            );
        }
        "key" => Field::Key,
        "value" => Field::Value,
        _ => Field::Header(words.next("a header's name")?.into()),
    };
    let relation = match () {
        () if is_order => Relation::Order,
        () if words.take("once") => Relation::CopyOnce,
        () => Relation::Copy,
    };
    Ok(Expectation {
        relation,
        input: input.into(),
        output: output.into(),
        by,
    })
}

fn planned(words: &mut Words) -> Result<Planned, String> {
    let at = words.take("at").then(|| words.time()).transpose()?;
    let text = words.0.to_string();
    let is_before = words.take("before");
    let on = (is_before || words.take("on")).then(|| cue(words, is_before));
    let mut on = on.transpose()?;
    let name = words.choice("a fault", &FAULTS)?;
    let fault = fault(name, words, on)?;
    if let Some(cue) = on.as_mut().filter(|_| fault == Fault::Hold) {
        cue.is_before = true;
    }
    let lasts = words.take("for").then(|| words.time()).transpose()?;
    let is_error = matches!(fault, Fault::Request(RequestFault::Error(_)));
    if lasts.is_some() && !fault.can_last() && !is_error {
        return Err(format!("`{name}` is over at once, so it takes no `for`"));
    }
    Ok(Planned {
        text,
        name,
        at,
        on,
        fault,
        lasts,
    })
}

/// Parses the words that follow a fault's name.
fn fault(name: &str, words: &mut Words, on: Option<Cue>) -> Result<Fault, String> {
    let cue = || match on {
        Some(it) if it.is_before => Err(format!("`{name}` takes `on`, not `before`")),
        Some(it) => Ok(it),
        None => Err(format!(
            "`{name}` needs a request, as in `on produce 1 {name}`"
        )),
    };
    Ok(match name {
        "crash" => Fault::Process(ProcessFault::Crash, target(words)?),
        "stop" => Fault::Process(ProcessFault::Stop, target(words)?),
        "pause" => Fault::Process(ProcessFault::Pause, target(words)?),
        "move-leader" => Fault::MoveLeader(match words.peek() {
            "" | "value" => PartitionRef::Any(words.value()?),
            _ if words.take("coordinator") => words.coordinator()?,
            _ => PartitionRef::Partition(words.partition()?),
        }),
        "evict" => Fault::Evict(members(words)?),
        "rebalance" => Fault::Rebalance(match words.peek() {
            "" | "value" | "for" => GroupRef::Any(words.value()?),
            _ => GroupRef::Named(words.next("")?.into()),
        }),
        "hold" => cue().map(|_| Fault::Hold)?,
        "lose-request" => cue().map(|_| Fault::Request(RequestFault::LoseRequest))?,
        "lose-response" => cue().map(|_| Fault::Request(RequestFault::LoseResponse))?,
        "delay" => cue().map(|_| Fault::Request(RequestFault::Delay))?,
        _ => Fault::Request(error(words, cue()?)?),
    })
}

fn members(words: &mut Words) -> Result<Members, String> {
    if matches!(words.peek(), "" | "value") {
        return Ok(Members::Any(words.value()?));
    }
    let word = words.next("")?;
    if word == "members" && words.take("of") {
        let instance = words.app()?.ok_or("expected `app` after `members of`")?;
        return Ok(Members::OfApp(instance));
    }
    let split = word.rsplit_once('/');
    let split = split.and_then(|(group, nth)| Some((group, nth.parse().ok()?)));
    let (group, nth) = split.unwrap_or((word, 0));
    Ok(Members::Of(group.into(), nth))
}

fn cue(words: &mut Words, is_before: bool) -> Result<Cue, String> {
    let requests = requests(words.next("a request, such as produce, fetch or commit,")?)?;
    let what = "the request's number";
    let nth = number(words.next(what)?, what, 1)?;
    Ok(Cue {
        requests,
        nth,
        is_before,
    })
}

fn requests(word: &str) -> Result<Requests, String> {
    if word == ANY_COMMIT {
        return Ok(Requests::AnyCommit);
    }
    let alias = API_ALIASES.iter().find(|it| it.0 == word);
    let name = alias.map_or(word, |it| it.1).replace('-', "");
    let Some(api) = CORE_APIS
        .iter()
        .find(|it| it.name.eq_ignore_ascii_case(&name))
    else {
        let names = CORE_APIS.iter().map(|it| it.name);
        let meant = closest(
            word,
            names.chain(API_ALIASES.map(|it| it.0)).chain([ANY_COMMIT]),
        );
        let hint = meant.map_or(
            "try produce, fetch, commit, or Kafka's name of an API".into(),
            |it| format!("did you mean `{it}`?"),
        );
        return Err(format!("expected a request, not `{word}`; {hint}"));
    };
    Ok(Requests::Api(api.key))
}

fn target(words: &mut Words) -> Result<Target, String> {
    if let Some(instance) = words.app()? {
        return Ok(Target::App(instance));
    }
    Ok(match words.choice("a target", &TARGETS)? {
        "all" => Target::All,
        "controller" => Target::Controller,
        "leader" => Target::Leader(PartitionRef::Partition(words.of()?.partition()?)),
        "follower" => Target::Follower(words.of()?.partition()?),
        "coordinator" => Target::Leader(words.coordinator()?),
        node => Target::Node(number(&node[1..], "a node", 0)?),
    })
}

fn error(words: &mut Words, cue: Cue) -> Result<RequestFault, String> {
    let all = match cue.requests {
        Requests::Api(key) => Vec::from_iter(refusals::of_api(key)),
        Requests::AnyCommit => Vec::new(),
    };
    if all.is_empty() {
        return Err(
            "`error` strikes only produce, fetch, commit, txn-commit, init-producer-id and end-txn"
                .into(),
        );
    }
    let names = Vec::from_iter(all.iter().map(|it| it.code.name()));
    let name = words.choice("an error that this request can get", &names)?;
    let named = all.into_iter().find(|it| it.code.name() == name);
    Ok(RequestFault::Error(named.expect("it was chosen")))
}
