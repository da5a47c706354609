//! The state of a run that both its story and the control API act on.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::admin::{self, Admin};
use crate::error::ChaosError;
use crate::faults::{Faults, Source};
use crate::findings::{self, Evidence, Finding, Findings, Settled};
use crate::kind::Kind;
use crate::report::Report;
use crate::story::{ExpectedCopy, Line, Story};

pub struct Supervisor {
    pub faults: Rc<Faults>,
    pub seed: Option<u64>,
    pub story: Story,
    pub copies: RefCell<Vec<ExpectedCopy>>,
    allowed: RefCell<BTreeSet<Kind>>,
    /// The findings that need no look at the logs.
    pub found: RefCell<Findings>,
}

impl Supervisor {
    pub fn new(faults: Rc<Faults>, seed: Option<u64>, story: Story) -> Supervisor {
        Supervisor {
            faults,
            seed,
            story,
            copies: RefCell::default(),
            allowed: RefCell::default(),
            found: RefCell::default(),
        }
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
            Line::Expect(copy) if !self.copies.borrow().contains(&copy) => {
                self.copies.borrow_mut().push(copy)
            }
            Line::Allow(kind) => drop(self.allowed.borrow_mut().insert(kind)),
            Line::Fault(it) if source == Source::Control && (it.at, it.on) == (None, None) => {
                return self.faults.strike(it).await.map(Some)
            }
            Line::Fault(it) => self.faults.schedule(it, source)?,
            // The run itself takes care of the last two.
            Line::Expect(_) | Line::Duration(_) | Line::Feed(_) => {}
        }
        Ok(None)
    }

    /// Gives up on `expect copy`, because the application was not allowed to finish.
    pub fn drop_copies(&self) {
        if !self.copies.take().is_empty() {
            let why = "the copy was not checked, because the run has ended early";
            self.found.borrow_mut().unchecked.push(why.into());
        }
    }

    /// Reads the logs, and judges the run so far.
    pub async fn report(&self, settled: Option<Settled>) -> Result<Report, ChaosError> {
        let evidence = Evidence {
            history: self.faults.injector.relay.history.borrow().clone(),
            copies: self.copies.borrow().clone(),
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
