//! The arguments that select a run.

use std::path::Path;

use clap::{Args, ValueEnum};
use seedlog_core::config::Knobs;
use seedlog_core::planted::Bug;
use seedlog_sim::cluster;
use seedlog_sim::run::{Mode, Run};
use seedlog_sim::scenario;

/// The kind of world for which a seed draws its plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Shape {
    /// A single broker, whose disk holds the only copy of each record.
    #[default]
    Alone,
    /// A cluster of one, three, five or seven nodes.
    Cluster,
}

/// The arguments that select a run.
#[derive(Clone, Debug, Default, Args)]
pub struct Which {
    /// A seed or a scenario file. Commands that read a trace also take a trace file.
    pub what: String,
    /// Whether a seed means a single broker or a cluster. A file says so itself.
    #[arg(long, value_enum, default_value_t)]
    pub shape: Shape,
    /// Run a cluster's scenario under this seed instead of its own.
    #[arg(long)]
    pub seed: Option<u64>,
    /// Plant this bug, such as AckBeforeSync or M1. `seedlog-sim bugs` lists them.
    #[arg(long)]
    pub bug: Option<String>,
    /// Judge a cluster only by what its clients see.
    #[arg(long)]
    pub clients_only: bool,
    /// Run the simulation directly instead of inside madsim.
    #[arg(long)]
    pub no_madsim: bool,
}

impl Which {
    pub fn of(what: &str) -> Which {
        Which {
            what: what.into(),
            ..Which::default()
        }
    }

    /// Selects the run of a cluster's seed or file under these options.
    pub fn of_cluster(what: &str, options: cluster::Options) -> Which {
        let bug = Bug::ALL.iter().find(|it| it.number() == options.bug);
        Which {
            shape: what.parse::<u64>().map_or(Shape::Alone, |_| Shape::Cluster),
            bug: bug.map(|it| format!("{it:?}")),
            clients_only: options.clients_only,
            ..Which::of(what)
        }
    }

    /// Selects the run of `file` under the same options.
    pub fn of_file(&self, file: &Path) -> Which {
        Which {
            bug: self.bug.clone(),
            clients_only: self.clients_only,
            ..Which::of(&file.display().to_string())
        }
    }

    /// Builds the selected run of a single broker.
    pub fn run(&self) -> Result<Run, String> {
        Ok(Run {
            knobs: knobs(self.bug.as_deref())?,
            mode: mode(self.no_madsim),
            ..Run::of(scenario::plan_of(&self.what)?)
        })
    }

    /// Returns the plan if the selected run is a cluster's.
    pub fn cluster_plan(&self) -> Result<Option<cluster::Plan>, String> {
        let plan = match self.what.parse() {
            Ok(seed) => (self.shape == Shape::Cluster).then(|| cluster::Plan::of_seed(seed)),
            Err(_) => scenario::cluster_plan(Path::new(&self.what))?,
        };
        match (plan, self.seed) {
            (None, seed) if seed.is_some() || self.clients_only => {
                Err("only a cluster's run takes --seed and --clients-only".into())
            }
            (plan, seed) => Ok(plan.map(|it| it.with_seed(seed.unwrap_or(it.seed)))),
        }
    }

    pub fn options(&self) -> Result<cluster::Options, String> {
        let bug = self.bug.as_deref().map(super::bugs::find).transpose()?;
        Ok(cluster::Options {
            bug: bug.map_or(0, |it| it.number()),
            clients_only: self.clients_only,
            trace: false,
        })
    }

    /// Returns the command-line arguments that select the same run.
    pub fn words(&self) -> String {
        let mut words = vec![self.what.clone()];
        words.extend((self.shape == Shape::Cluster).then(|| "--shape cluster".into()));
        words.extend(self.seed.map(|seed| format!("--seed {seed}")));
        words.extend(self.bug.as_ref().map(|bug| format!("--bug {bug}")));
        words.extend(self.clients_only.then(|| "--clients-only".into()));
        words.join(" ")
    }
}

pub fn range(text: &str) -> Result<(u64, u64), String> {
    let both = text
        .split_once("..")
        .and_then(|(from, to)| Some((from.parse().ok()?, to.parse().ok()?)));
    let some = both.filter(|(from, to): &(u64, u64)| from < to);
    some.ok_or_else(|| "A..B is wanted, with A below B".to_string())
}

pub fn mode(plain: bool) -> Mode {
    if plain { Mode::Plain } else { Mode::Madsim }
}

pub fn knobs(bug: Option<&str>) -> Result<Knobs, String> {
    let Some(name) = bug else {
        return Ok(Knobs::default());
    };
    super::bugs::find(name).map(Knobs::with)
}
