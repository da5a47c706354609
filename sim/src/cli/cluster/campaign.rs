//! Runs many seeds, or one scenario under many seeds, and groups the failures by rule.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::{Duration, Instant, SystemTime};

use indicatif::{ProgressBar, ProgressStyle};
use seedlog_sim::campaign::{JUDGED_FROM, cpu_seconds};
use seedlog_sim::cluster::{self, Findings, Options, Plan};
use seedlog_sim::run::Run;
use seedlog_sim::scenario::read_text;
use seedlog_sim::shrink::shrink;
use serde_json::json;

use super::hashes::{self, Hashes};
use super::one::{self, outcome, write_file};
use crate::cli::say::say;
use crate::cli::which::{Shape, Which, mode, range};

/// The time spent on shrinking the first failure of each rule.
const SHRINK_BUDGET: Duration = Duration::from_secs(120);
/// The group of the runs that missed an expectation but broke no rule.
const UNMET: &str = "unmet-expectation";

const DEFAULT_OUT: &str = "failures";

/// The flags of a campaign.
#[derive(Clone, Debug, Default, clap::Args)]
#[group(id = "campaign")]
pub struct Flags {
    /// Run seeds A..B (B excluded).
    #[arg(long, value_parser = range, group = "many")]
    pub seeds: Option<(u64, u64)>,
    /// Run for this long, such as 10m. Without --seeds, run fresh seeds or resume the campaign in --hashes.
    #[arg(long = "for", value_name = "TIME", value_parser = humantime::parse_duration, group = "many")]
    pub time: Option<Duration>,
    /// Run part I of N, counted from 0: the seeds whose remainder is I when divided by N.
    #[arg(long, value_name = "I/N", value_parser = part, requires = "many")]
    pub part: Option<(u64, u64)>,
    /// Run only the seeds that have this feature. Repeat the flag to require several.
    #[arg(long, value_name = "FEATURE", value_parser = Plan::ALL_FEATURES.to_vec(), requires = "many")]
    pub with: Vec<String>,
    /// Print one JSON object for each seed, then one for the whole campaign.
    #[arg(long, requires = "many")]
    pub json: bool,
    /// Shrink the first failure of each rule into DIR/RULE.sim. With --for, DIR defaults to `failures`.
    /// The plan of each failing seed is written to DIR/seeds, or to `failures/seeds` without this flag.
    #[arg(long, value_name = "DIR", requires = "many")]
    pub out: Option<PathBuf>,
    /// Write each seed's hash and verdict to this file. A rerun with the same build skips the seeds that passed.
    #[arg(long, requires = "many")]
    pub hashes: Option<PathBuf>,
    /// Compare with a file that --hashes wrote, and exit with 3 if a hash or a verdict differs.
    #[arg(long, requires = "seeds")]
    pub expect: Option<PathBuf>,
    /// Stop after this many seeds have failed. The default is 20, or no limit with --for.
    #[arg(long)]
    pub failures: Option<u64>,
}

impl Flags {
    /// Whether no flag is set except `--seeds`, `--hashes` and `--expect`.
    pub fn is_plain(&self) -> bool {
        let has_bounds = self.time.is_some() || self.part.is_some() || self.failures.is_some();
        !(has_bounds || self.json || self.out.is_some()) && self.with.is_empty()
    }
}

fn part(text: &str) -> Result<(u64, u64), String> {
    let both = text.split_once('/');
    let both = both.and_then(|(index, count)| Some((index.parse().ok()?, count.parse().ok()?)));
    let valid = both.filter(|(index, count): &(u64, u64)| index < count);
    valid.ok_or_else(|| "I/N is wanted, with I from 0 to N - 1".to_string())
}

pub struct Campaign<'a> {
    pub flags: &'a Flags,
    /// The scenario to run under each seed. Without one, each seed draws its own plan.
    pub story: Option<&'a Plan>,
    /// The kind of world for which a seed draws its plan.
    pub shape: Shape,
    pub options: Options,
    pub no_madsim: bool,
    pub jobs: u64,
}

/// The counts and results that the worker threads share.
#[derive(Default)]
struct Tally {
    /// The seeds that no worker has taken yet.
    left: Range<u64>,
    ran: u64,
    held_before: u64,
    differ: u64,
    /// The seeds that have failed, by rule.
    failed: BTreeMap<&'static str, Vec<u64>>,
    counters: BTreeMap<&'static str, u64>,
    /// The error from a failed write to the hash file.
    error: Option<std::io::Error>,
}

impl Tally {
    fn failures(&self) -> u64 {
        self.failed.values().map(|it| it.len() as u64).sum()
    }
}

/// The files, progress bar and tally of a running campaign.
struct Progress {
    hashes: Option<Hashes>,
    expected: Option<BTreeMap<u64, String>>,
    bar: ProgressBar,
    started: Instant,
    tally: Mutex<Tally>,
}

/// Derives a new seed from the clock. The seed is far above those that CI always runs, and fits a JSON number.
fn fresh_seed() -> u64 {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    (now.as_nanos() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20 | 1 << 44
}

impl Campaign<'_> {
    pub fn run(&self) -> Result<ExitCode, String> {
        let progress = self.open()?;
        std::thread::scope(|scope| {
            for _ in 0..self.jobs.max(1) {
                scope.spawn(|| self.work(&progress));
            }
        });
        progress.bar.finish_and_clear();
        let mut tally = progress.tally.into_inner().expect("no worker panics");
        if let Some(error) = tally.error {
            return Err(format!("the file of hashes: {error}"));
        }
        tally.failed.values_mut().for_each(|it| it.sort_unstable());
        self.report(&tally)
    }

    fn open(&self) -> Result<Progress, String> {
        let flags = self.flags;
        if self.shape == Shape::Alone && !flags.with.is_empty() {
            return Err("--with needs --shape cluster".into());
        }
        if flags.hashes.is_some() && flags.expect.is_some() {
            return Err(
                "--expect does not go with --hashes, which skips the seeds that have held".into(),
            );
        }
        let open = |path: &Path| {
            Hashes::open(path, self.shape, self.options)
                .map_err(|error| format!("{}: {error}", path.display()))
        };
        let hashes = flags.hashes.as_deref().map(open).transpose()?;
        let expected = flags.expect.as_deref().map(read_text).transpose()?;
        let resumed = hashes.as_ref().and_then(Hashes::first_seed);
        let (first, end) = flags
            .seeds
            .unwrap_or((resumed.unwrap_or_else(fresh_seed), u64::MAX));
        let parts = flags.part.map_or(1, |(_, count)| count);
        let length = flags
            .time
            .map_or((end - first).div_ceil(parts), |it| it.as_secs());
        let style = ProgressStyle::with_template("{bar:40} {elapsed}, {eta} left: {msg}");
        let bar = ProgressBar::new(length).with_style(style.expect("the template is valid"));
        let tally = Tally {
            left: first..end,
            ..Tally::default()
        };
        Ok(Progress {
            hashes,
            expected: expected.as_deref().map(hashes::by_seed),
            bar,
            started: Instant::now(),
            tally: Mutex::new(tally),
        })
    }

    fn plan(&self, seed: u64) -> Plan {
        self.story
            .map_or_else(|| Plan::of_seed(seed), |it| it.with_seed(seed))
    }

    fn single_broker(&self, seed: u64) -> Run {
        Run {
            mode: mode(self.no_madsim),
            ..Run::of(seedlog_sim::plan::Plan::of(seed))
        }
    }

    /// Runs one seed. Returns the findings, and the expectations that the run missed.
    fn run_seed(&self, seed: u64) -> (Findings, Vec<String>) {
        if self.shape == Shape::Cluster {
            let plan = self.plan(seed);
            let found = one::run(&plan, self.options, self.no_madsim);
            let unmet = plan.unmet(&found);
            return (found, unmet);
        }
        let report = self.single_broker(seed).report();
        let undecided = report
            .undecided
            .then(|| ("undecided", "the run did not end".into()));
        let found = Findings {
            violation: report.violations.into_iter().next().or(undecided),
            hash: report.hash,
            now_us: report.simulated_us,
            counters: report.marks,
            ..Findings::default()
        };
        let unmet = Vec::from_iter(found.rule().map(String::from));
        (found, unmet)
    }

    /// Shrinks this seed's failure. Returns the text of the small scenario, and its failure card.
    fn small_scenario(&self, seed: u64) -> Option<(String, String)> {
        if self.shape == Shape::Alone {
            let small = shrink(&self.single_broker(seed), SHRINK_BUDGET)?;
            return Some((small.plan.to_text(), format!("FAIL {}\n", small.signature)));
        }
        let (small, text) = one::small_scenario(&self.plan(seed), self.options, SHRINK_BUDGET)?;
        let card = cluster::explain(&small, self.options).card();
        Some((text, card.unwrap_or_default()))
    }

    fn next_seed(&self, progress: &Progress) -> Option<u64> {
        let flags = self.flags;
        let mut tally = progress.tally.lock().ok()?;
        let most = flags
            .failures
            .unwrap_or(if flags.time.is_some() { u64::MAX } else { 20 });
        let is_late = flags
            .time
            .is_some_and(|it| progress.started.elapsed() >= it);
        if is_late || tally.failures() >= most.max(1) || tally.error.is_some() {
            return None;
        }
        let (index, parts) = flags.part.unwrap_or((0, 1));
        let has_features = |seed| flags.with.iter().all(|it| self.plan(seed).has_feature(it));
        loop {
            let seed = tally
                .left
                .find(|it| it % parts == index && has_features(*it))?;
            if !progress.hashes.as_ref().is_some_and(|it| it.has_held(seed)) {
                return Some(seed);
            }
            tally.held_before += 1;
        }
    }

    fn work(&self, progress: &Progress) {
        while let Some(seed) = self.next_seed(progress) {
            let (found, unmet) = self.run_seed(seed);
            let Ok(mut tally) = progress.tally.lock() else {
                return;
            };
            progress
                .bar
                .suspend(|| self.count(seed, &found, &unmet, progress, &mut tally));
            progress
                .bar
                .set_message(format!("{} seeds, {} failed", tally.ran, tally.failures()));
            progress.bar.set_position(match self.flags.time {
                Some(_) => progress.started.elapsed().as_secs(),
                None => {
                    (tally.left.start - self.flags.seeds.map_or(0, |it| it.0))
                        / self.flags.part.map_or(1, |it| it.1)
                }
            });
        }
    }

    /// Prints a line for people. With `--json` it goes to standard error, which keeps standard output parseable.
    fn tell(&self, line: &str) {
        if self.flags.json {
            eprintln!("{line}")
        } else {
            say(&format!("{line}\n"))
        }
    }

    fn count(
        &self,
        seed: u64,
        found: &Findings,
        unmet: &[String],
        progress: &Progress,
        tally: &mut Tally,
    ) {
        let failure = (!unmet.is_empty()).then(|| found.rule().unwrap_or(UNMET));
        tally.ran += 1;
        for (name, count) in &found.counters {
            *tally.counters.entry(name).or_default() += count;
        }
        let seen = found
            .violation
            .as_ref()
            .map_or_else(|| unmet.join("; "), |(_, text)| text.clone());
        if let Some(rule) = failure {
            tally.failed.entry(rule).or_default().push(seed);
            let text = if rule == UNMET {
                format!("misses {seen}")
            } else {
                outcome(found)
            };
            self.tell(&format!("seed {seed} {text:.300}"));
            if self.story.is_none() {
                self.keep_plan(seed, &text);
            }
        }
        let line = hashes::line(seed, found);
        let expected = progress.expected.as_ref().map(|it| it.get(&seed));
        if let Some(other) = expected.filter(|it| *it != Some(&line)) {
            self.tell(&format!("{line:?} was {other:?}"));
            tally.differ += 1;
        }
        if let Some(Err(error)) = progress.hashes.as_ref().map(|it| it.append(&line)) {
            tally.error = Some(error);
        }
        if self.flags.json {
            let line = json!({
                "type": "seed",
                "seed": seed,
                "hash": format!("{:016x}", found.hash),
                "verdict": failure.unwrap_or("holds"),
                "seen": failure.map(|_| seen),
                "simulated_us": found.now_us,
            });
            say(&format!("{line}\n"));
        }
    }

    /// Writes the plan of a failing seed at once, because another build may draw a different plan from that seed.
    fn keep_plan(&self, seed: u64, failure: &str) {
        let plan = match self.shape {
            Shape::Cluster => self.plan(seed).to_scenario(),
            Shape::Alone => self.single_broker(seed).plan.to_text(),
        };
        let out = self.flags.out.as_deref();
        let folder = out.unwrap_or(Path::new(DEFAULT_OUT)).join("seeds");
        let file = folder.join(format!("{seed}.sim"));
        let text = format!("# {failure:.200}\n{plan}");
        // A failed write, as in a read-only directory, does not stop the campaign.
        match std::fs::create_dir_all(folder).and_then(|()| std::fs::write(&file, &text)) {
            Ok(()) => self.tell(&format!("  plan     {}", file.display())),
            Err(error) => self.tell(&format!(
                "  cannot write {}: {error}\n{text}",
                file.display()
            )),
        }
    }

    /// Shrinks the first failure of a rule, prints its card, and writes the small scenario. Returns that scenario.
    fn keep(&self, rule: &str, seed: u64) -> Result<Option<String>, String> {
        let default = self.flags.time.map(|_| Path::new(DEFAULT_OUT));
        let folder = self.flags.out.as_deref().or(default);
        let Some(folder) = folder.filter(|_| rule != UNMET) else {
            return Ok(None);
        };
        // Silence panic messages: hundreds of the shrinker's runs may panic.
        std::panic::set_hook(Box::new(|_| {}));
        let Some((text, card)) = self.small_scenario(seed) else {
            return Ok(None);
        };
        std::fs::create_dir_all(folder)
            .map_err(|error| format!("{}: {error}", folder.display()))?;
        let file = folder.join(format!("{rule}.sim"));
        write_file(&file, &text)?;
        let words = Which::of_cluster(&file.display().to_string(), self.options).words();
        self.tell(&format!("{card}  show     seedlog-sim show {words}"));
        Ok(Some(text))
    }

    fn report(&self, tally: &Tally) -> Result<ExitCode, String> {
        let mut by_rule = serde_json::Map::new();
        for (rule, seeds) in &tally.failed {
            let count = seeds.len();
            let first = seeds[0];
            self.tell(&format!(
                "{rule}: {count} failed, the first is seed {first}"
            ));
            let entry = json!({ "seeds": seeds, "scenario": self.keep(rule, first)? });
            by_rule.insert(rule.to_string(), entry);
        }
        // The coverage floors assume the usual mix of plans, which `--part` and `--with` do not give.
        let is_judged = self.story.is_none()
            && self.shape == Shape::Cluster
            && self.flags.part.is_none()
            && self.flags.with.is_empty()
            && tally.ran >= JUDGED_FROM;
        let short = is_judged.then(|| cluster::too_few(&tally.counters, tally.ran));
        let short = short.unwrap_or_default();
        for line in &short {
            self.tell(&format!("TOO FEW {line}"));
        }
        let Tally {
            ran,
            held_before,
            differ,
            counters,
            ..
        } = tally;
        let failed = tally.failures();
        let cpu = cpu_seconds().unwrap_or_default();
        if self.flags.json {
            let summary = json!({
                "type": "summary",
                "seeds": ran,
                "failed": failed,
                "held_before": held_before,
                "failures": by_rule,
                "too_few": short,
                "counters": counters,
            });
            say(&format!("{summary}\n"));
        } else if self.story.is_none() {
            say(&format!("{counters:?}\n"));
        }
        self.tell(&format!("{ran} seeds, {failed} failed, {differ} differ, {held_before} held before, {cpu:.0} CPU s"));
        Ok(ExitCode::from(match differ {
            0 => u8::from(failed > 0 || !short.is_empty()),
            _ => 3,
        }))
    }
}
