//! Which run a command is about.

use clap::Args;
use seedlog_core::config::Knobs;
use seedlog_sim::run::{Mode, Run};
use seedlog_sim::scenario;

/// Which run is meant.
#[derive(Clone, Debug, Args)]
pub struct Which {
    /// A seed or a `.sim` file; where a trace is read, a trace file too.
    pub what: String,
    /// Plant this bug, such as AckBeforeSync or M1. `seedlog-sim bugs` lists them.
    #[arg(long)]
    pub bug: Option<String>,
    /// Step the world plainly instead of inside madsim.
    #[arg(long)]
    pub no_madsim: bool,
}

impl Which {
    pub fn run(&self) -> Result<Run, String> {
        Ok(Run {
            knobs: knobs(self.bug.as_deref())?,
            mode: mode(self.no_madsim),
            ..Run::of(scenario::plan_of(&self.what)?)
        })
    }

    /// The words after a command that name the same run.
    pub fn words(&self) -> String {
        let bug = self.bug.as_ref().map(|bug| format!(" --bug {bug}"));
        format!("{}{}", self.what, bug.unwrap_or_default())
    }
}

pub fn mode(plain: bool) -> Mode {
    match plain {
        true => Mode::Plain,
        false => Mode::Madsim,
    }
}

pub fn knobs(bug: Option<&str>) -> Result<Knobs, String> {
    let Some(name) = bug else {
        return Ok(Knobs::default());
    };
    super::bugs::find(name).map(Knobs::with)
}
