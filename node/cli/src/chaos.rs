//! `seedlog chaos`: turns the flags into a story, and runs it for each seed.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Write};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use rustix::fs::{FileType, fstat};
use rustix::io::ioctl_fionread;
use seedlog_base::config::settings::BrokerSettings;
use seedlog_base::logging::escape;
use seedlog_base::logging::writer::report_error;
use seedlog_chaos::error::ChaosError;
use seedlog_chaos::options::Options;
use seedlog_chaos::runner::Runner;
use seedlog_chaos::story::{Story, time};

pub const EXIT_CODES: &str = "Exit codes: 0 passed, 1 the command failed or a finding is an error, 2 usage error or no \
                              verdict, 3 a broker died unasked, 130 interrupted.";

/// The most failed seeds that the last line names.
const NAMED_MAX: usize = 20;

#[derive(Args, Debug)]
pub struct Chaos {
    /// The application. It finds the cluster in SEEDLOG_BOOTSTRAP, or where an argument says {bootstrap}. Without one,
    /// the cluster prints its addresses as a line of JSON, and serves until its standard input closes.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
    /// Draw faults from this seed.
    #[arg(long, value_name = "N", conflicts_with = "seeds")]
    seed: Option<u64>,
    /// Run once for each seed from A up to B, without B.
    #[arg(long, value_name = "A..B", requires = "command", value_parser = seeds)]
    seeds: Option<RangeInclusive<u64>>,
    /// Take topics, faults and expectations from this file.
    #[arg(long, value_name = "FILE")]
    story: Option<PathBuf>,
    /// Do each run this often. A seed fixes the faults, but not the application's timing.
    #[arg(long, value_name = "N", requires = "command", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    repeat: u32,
    /// Treat the command as a service, and try each of its dangerous moments three times, for at most this long. The
    /// faults then end, the command catches up, and it gets SIGTERM. The default seed is 0.
    #[arg(long, value_name = "TIME", conflicts_with = "duration")]
    up_to: Option<String>,
    /// Like --up-to, but the faults last exactly this long, and only a seed or a story brings any. Without either flag,
    /// the run ends with the command.
    #[arg(long = "for", value_name = "TIME")]
    duration: Option<String>,
    /// Run so many copies of a service. Each finds its number, from 0 on, in SEEDLOG_INSTANCE.
    #[arg(long, value_name = "N")]
    instances: Option<String>,
    /// How long the command may make no progress after the faults. The default is 60s. It is 7s for a group's
    /// first commit, and for missing records that the command has moved past.
    #[arg(long, value_name = "TIME", value_parser = time)]
    settle: Option<Duration>,
    /// Create a topic, such as 'orders partitions=3'; may be repeated.
    #[arg(long, value_name = "NAME [KEY=VALUE]...")]
    topic: Vec<String>,
    /// Set configs of a group, such as 'mail share.delivery.count.limit=25'; may be repeated.
    #[arg(long, value_name = "NAME KEY=VALUE...")]
    group: Vec<String>,
    /// Write 100 records a second to a topic during the faults: numbered ones, or the lines of a file. With 'TOPIC
    /// keys=10', numbered records share ten keys.
    #[arg(long, value_name = "TOPIC[=FILE]")]
    feed: Vec<String>,
    /// What a line of a feed's file is: a record as for `produce --format json`, which is the default, or a value.
    #[arg(long, value_name = "FORMAT", requires = "feed", value_parser = ["json", "lines"])]
    feed_format: Option<String>,
    /// Check the command's output: 'copy INPUT OUTPUT by key|value|header NAME [once]', or 'order INPUT OUTPUT by
    /// value|header NAME'. INPUT and OUTPUT are topics or queries.
    #[arg(long, value_name = "EXPECTATION")]
    expect: Vec<String>,
    /// Let a shell command stand in for a topic in --expect. It prints one line for each record, which is the key, the
    /// value or the header that the expectation compares.
    #[arg(long, value_name = "NAME=COMMAND", value_parser = query)]
    query: Vec<(String, String)>,
    /// Run this shell command before each run. Like the application, it finds the run's new directory in
    /// SEEDLOG_STATE_DIR.
    #[arg(long, value_name = "COMMAND")]
    before: Option<OsString>,
    /// Run this shell command after each run. If it fails, so does the run.
    #[arg(long, value_name = "COMMAND")]
    after: Option<OsString>,
    /// Let this kind of finding pass.
    #[arg(long, value_name = "FINDING", value_delimiter = ',')]
    allow: Vec<String>,
    /// Also put the bootstrap address into this variable of the command.
    #[arg(long, value_name = "NAME", value_parser = variable)]
    env: Vec<String>,
    /// A broker setting, as for `seedlog start`; may be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    config: Vec<String>,
    /// Keep report.json, timeline.html, story.chaos, producers.jsonl and the brokers' logs here. Of several runs, each
    /// gets a folder.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Address that clients connect to. In a container, give 0.0.0.0.
    #[arg(long, value_name = "IP", default_value = "127.0.0.1")]
    host: IpAddr,
    /// Host name to advertise to clients. The default is --host, or localhost for 0.0.0.0.
    #[arg(long, value_name = "HOST")]
    advertise: Option<String>,
    /// Port of the first broker. The other two and the control API take the next three. 0 chooses free ports.
    #[arg(long, default_value_t = 0)]
    port: u16,
    /// Port of the first broker's schema registry. The other two take the next two. 0 chooses free ports.
    #[arg(long, default_value_t = 0)]
    registry_port: u16,
}

fn seeds(text: &str) -> Result<RangeInclusive<u64>, &'static str> {
    let bounds = text
        .split_once("..")
        .and_then(|(a, b)| Some((a.parse().ok()?, b.parse::<u64>().ok()?)));
    let range = bounds
        .filter(|(first, end)| first < end)
        .map(|(first, end)| first..=end - 1);
    range.ok_or("expected A..B with A below B, such as 0..20")
}

fn variable(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.contains('=') {
        return Err("expected a variable's name, without a value");
    }
    Ok(text.into())
}

fn query(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((name, command))
            if !name.is_empty()
                && !name.contains(char::is_whitespace)
                && !command.trim().is_empty() =>
        {
            Ok((name.into(), command.into()))
        }
        _ => Err(
            "expected a name, `=` and a command, such as 'rows=sqlite3 shop.db \"select id from invoices\"'",
        ),
    }
}

/// The exit code counts even if nobody reads this.
fn print_error_output(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}

/// Whether a pipe holds input for the command.
fn has_piped_input() -> bool {
    let is_pipe =
        fstat(io::stdin()).is_ok_and(|it| FileType::from_raw_mode(it.st_mode) == FileType::Fifo);
    is_pipe && ioctl_fionread(io::stdin()).is_ok_and(|bytes| bytes > 0)
}

impl Chaos {
    fn story(&self) -> Result<Story, ChaosError> {
        let mut story = self
            .story
            .as_deref()
            .map(Story::read)
            .transpose()?
            .unwrap_or_default();
        let has_file = |it: &String| {
            it.contains(" from ") || it.split_once('=').is_some_and(|it| !it.0.contains(' '))
        };
        if self.feed_format.is_some() && !self.feed.iter().any(has_file) {
            let why = "--feed-format: no --feed has a file, as in `--feed orders=events.txt`";
            return Err(ChaosError::Usage(why.into()));
        }
        let format = self.feed_format.as_ref().map(|it| format!("format={it} "));
        let feeds = Vec::from_iter(self.feed.iter().map(|it| {
            let words = match it.split_once('=') {
                Some((topic, file)) if !topic.contains(' ') => format!("{topic} from {file}"),
                _ => it.trim().into(),
            };
            match (words.split_once(' '), &format) {
                (Some((topic, rest)), Some(format)) => format!("{topic} {format}{rest}"),
                _ => words,
            }
        }));
        for (flag, word, values) in [
            ("--up-to", "duration up to", self.up_to.as_slice()),
            ("--for", "duration", self.duration.as_slice()),
            ("--instances", "instances", self.instances.as_slice()),
            ("--topic", "topic", &self.topic),
            ("--group", "group", &self.group),
            ("--feed", "feed", &feeds),
            ("--expect", "expect", &self.expect),
            ("--allow", "allow", &self.allow),
        ] {
            values
                .iter()
                .try_for_each(|it| story.add(flag, &format!("{word} {it}")))?;
        }
        Ok(story)
    }

    fn options(&self) -> Result<Options, ChaosError> {
        BrokerSettings::parse(&self.config)
            .map_err(|it| ChaosError::Usage(format!("--config: {it}")))?;
        let host = if self.host.is_unspecified() {
            "localhost".into()
        } else {
            self.host.to_string()
        };
        let queries = BTreeMap::from_iter(self.query.iter().cloned());
        if queries.len() < self.query.len() {
            return Err(ChaosError::Usage(
                "--query: two queries have one name".into(),
            ));
        }
        Ok(Options {
            command: self.command.clone(),
            before: self.before.clone(),
            after: self.after.clone(),
            queries,
            variables: self.env.clone(),
            host: self.host,
            advertise: self.advertise.clone().unwrap_or(host),
            port: self.port,
            registry_port: self.registry_port,
            configs: self.config.clone(),
            settle: self.settle,
            out: self.out.clone(),
        })
    }

    /// Returns whether all runs have passed.
    fn run_all(&self) -> Result<bool, ChaosError> {
        let runner = Runner::new(self.options()?, self.story()?)?;
        if self.seeds.is_none() && self.repeat == 1 {
            return runner.run(self.seed, "");
        }
        if has_piped_input() {
            let why = "only the first run would get the piped input; put the pipe into the command";
            return Err(ChaosError::Usage(why.into()));
        }
        let seeds = self.seeds.clone().into_iter().flatten().map(Some);
        let (mut runs, mut failures, mut failed) = (0u64, 0u64, Vec::new());
        for seed in seeds.chain(self.seeds.is_none().then_some(self.seed)) {
            for nth in 1..=self.repeat {
                let names = [
                    seed.map(|it| format!("seed-{it}")),
                    (self.repeat > 1).then(|| format!("run-{nth}")),
                ];
                let name = Vec::from_iter(names.into_iter().flatten()).join("-");
                runs += 1;
                if !runner.run(seed, &name)? {
                    failures += 1;
                    failed.extend((failed.len() < NAMED_MAX).then_some(name));
                }
                print_error_output("");
            }
        }
        let more = if failures > failed.len() as u64 {
            ", ..."
        } else {
            ""
        };
        let named = if failed.is_empty() {
            String::new()
        } else {
            format!(": {}{more}", failed.join(", "))
        };
        print_error_output(&format!("{failures} of {runs} runs failed{named}"));
        Ok(failures == 0)
    }
}

pub fn run(flags: &Chaos) -> ExitCode {
    match flags.run_all() {
        Ok(has_passed) => ExitCode::from(u8::from(!has_passed)),
        Err(error) => {
            // The end of a log may follow the first line.
            let text = error.to_string();
            let mut lines = text.lines();
            lines.next().into_iter().for_each(report_error);
            lines.for_each(|it| print_error_output(&format!("  {}", escape::line(it))));
            ExitCode::from(error.exit_code())
        }
    }
}
