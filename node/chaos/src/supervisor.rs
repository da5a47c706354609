//! The state of a run that both its story and the control API act on.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::admin::{self, Admin};
use crate::error::ChaosError;
use crate::faults::{Faults, Source};
use crate::findings::{self, Evidence, Finding, Findings, Level, Settled};
use crate::kind::Kind;
use crate::options::Options;
use crate::report::Report;
use crate::scripts::{Printed, Scripts};
use crate::story::{Expectation, Line, Story};

/// The most findings of one kind and level that are kept as they happen.
const FOUND_MAX: usize = 100;

pub struct Supervisor {
    pub options: Rc<Options>,
    pub story: Story,
    pub seed: Option<u64>,
    pub faults: Rc<Faults>,
    pub scripts: Scripts,
    pub expectations: RefCell<Vec<Expectation>>,
    pub allowed: RefCell<BTreeSet<Kind>>,
    /// The findings that need no look at the logs.
    pub found: RefCell<Findings>,
}

impl Supervisor {
    pub fn add_finding(&self, finding: Finding) {
        let found = &mut self.found.borrow_mut().found;
        let alike = found
            .iter()
            .filter(|it| (it.kind, it.level) == (finding.kind, finding.level));
        if alike.count() < FOUND_MAX {
            found.push(finding);
        }
    }

    /// Notes what the report must say about something that was not checked or tried.
    pub fn note(&self, text: impl Into<String>) {
        self.found.borrow_mut().unchecked.push(text.into());
    }

    /// Notes that the control API has refused a request for faults, so that a test which ignores that does not pass. A
    /// fault whose target is down or absent is only a warning, because its test may try again.
    pub fn note_refusal(&self, error: &ChaosError) {
        let summary = format!("the control API has refused a line: {error}");
        let remedy = "Correct the line, and let the test check the status of its request.";
        let mut finding = Finding::new(Kind::NotStruck, summary, remedy);
        if !matches!(error, ChaosError::Usage(_)) {
            finding.level = Level::Warning;
        }
        self.add_finding(finding);
    }

    /// Runs the queries that `sides` names in the expectations.
    pub async fn query(
        &self,
        sides: fn(&Expectation) -> Vec<String>,
    ) -> Result<Printed, ChaosError> {
        let names = BTreeSet::from_iter(self.expectations.borrow().iter().flat_map(sides));
        let mut printed = Printed::new();
        for (name, script) in self
            .options
            .queries
            .iter()
            .filter(|it| names.contains(it.0))
        {
            printed.insert(name.clone(), self.scripts.query(name, script).await?);
        }
        Ok(printed)
    }

    pub async fn query_all(&self) -> Result<Printed, ChaosError> {
        self.query(|it| vec![it.input.clone(), it.output.clone()])
            .await
    }

    pub fn admin(&self) -> Admin {
        self.faults.injector.cluster.admin()
    }

    /// Carries out a line. Returns what it has struck, if it has struck at once.
    pub async fn apply(&self, line: Line, source: Source) -> Result<Option<String>, ChaosError> {
        match line {
            Line::Topic(topic) => {
                let create = move |client: &mut _| Ok(admin::create(client, &topic)?);
                self.admin().run(create).await?
            }
            Line::Group(group, configs) => {
                let set =
                    move |client: &mut _| Ok(admin::configure_group(client, &group, configs)?);
                self.admin().run(set).await?
            }
            Line::Expect(it) if !self.expectations.borrow().contains(&it) => {
                self.expectations.borrow_mut().push(it)
            }
            Line::Allow(kind) => drop(self.allowed.borrow_mut().insert(kind)),
            Line::Fault(it) if source == Source::Control && (it.at, it.on) == (None, None) => {
                return self.faults.strike(it).await.map(Some);
            }
            Line::Fault(it) => self.faults.schedule(it, source)?,
            // The run itself takes care of the last three.
            Line::Expect(_)
            | Line::Query(_)
            | Line::Duration(_)
            | Line::Instances(_)
            | Line::Feed(_) => {}
        }
        Ok(None)
    }

    /// Gives up on the expectations, because the application was not allowed to finish.
    pub fn drop_expectations(&self) {
        if !self.expectations.take().is_empty() {
            self.note("the expectations were not checked, because the run has ended early");
        }
    }

    /// Reads the logs, and judges the run so far.
    pub async fn report(&self, settled: Option<Settled>) -> Result<Report, ChaosError> {
        let evidence = Evidence {
            printed: self.query_all().await?,
            history: self.faults.injector.relay.history.borrow().clone(),
            expectations: self.expectations.borrow().clone(),
            settled,
        };
        let find = move |client: &mut _| Ok((findings::find(client, &evidence)?, evidence.history));
        let (mut findings, history) = self.admin().run(find).await?;
        let known = self.found.borrow();
        findings.found.extend(known.found.iter().cloned());
        findings.unchecked.extend(known.unchecked.iter().cloned());
        let remedy = "Let the fault name a request that the application sends, or a target that exists at that time.";
        let not_struck = self.faults.not_struck().into_iter();
        findings
            .found
            .extend(not_struck.map(|it| Finding::new(Kind::NotStruck, it, remedy)));
        Ok(Report::new(
            self.seed,
            findings,
            &self.allowed.borrow(),
            history,
        ))
    }
}
