//! Schedules faults, strikes with them, and heals them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::File;
use std::future::{pending, Future};
use std::io::Write;
use std::rc::Rc;
use std::time::Duration;

use seedlog_core::api::table::ApiRequest;
use seedlog_core::api::OffsetCommitRequest;
use tokio::sync::{oneshot, watch};
use tokio::task::spawn_local;
use tokio::time::{sleep, sleep_until, timeout, Instant};

use crate::error::ChaosError;
use crate::relay::Hold;
use crate::story::{Fault, Planned, RequestFault, Seeded, Target};
use crate::strike::{Active, Striker};

/// The most written faults that may wait, or have failed to strike.
const NOT_STRUCK_MAX: usize = 10_000;
/// How long a written fault waits for its target, which another fault may have taken down.
const TARGET_TIMEOUT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(50);
/// A consumer with the default interval of 5 s has committed by then.
const FIRST_COMMIT: Duration = Duration::from_secs(7);

/// Where a fault comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Story,
    Control,
    /// A seed knows nothing of the application, so its faults need not strike.
    Seed,
}

pub struct Faults {
    pub striker: Striker,
    /// Changes when all faults are to end.
    heals: watch::Sender<()>,
    /// Each scheduled or lasting fault holds a receiver.
    tasks: watch::Sender<()>,
    /// The written faults that have not struck, each with the reason.
    not_struck: RefCell<BTreeMap<u64, String>>,
    next_id: Cell<u64>,
    /// The story in `--out`, which also gets the faults of seeds and of the control API.
    saved: Option<File>,
}

/// A fault's share in the schedule.
struct Task {
    heals: watch::Receiver<()>,
    _running: watch::Receiver<()>,
}

impl Task {
    /// Returns `None` if the faults are healed first.
    async fn unless_healed<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut heals = self.heals.clone();
        tokio::select! {
            biased;
            _ = heals.changed() => None,
            it = future => Some(it),
        }
    }

    async fn last(&self, lasts: Option<Duration>) {
        let time = async {
            match lasts {
                Some(it) => sleep(it).await,
                None => pending().await,
            }
        };
        self.unless_healed(time).await;
    }
}

impl Faults {
    pub fn new(striker: Striker, saved: Option<File>) -> Rc<Faults> {
        Rc::new(Faults {
            striker,
            heals: watch::Sender::new(()),
            tasks: watch::Sender::new(()),
            not_struck: RefCell::default(),
            next_id: Cell::new(0),
            saved,
        })
    }

    fn task(&self) -> Task {
        Task {
            heals: self.heals.subscribe(),
            _running: self.tasks.subscribe(),
        }
    }

    /// Waits for the first request, from which a story's times count.
    pub async fn beginning(&self) -> Instant {
        let relay = &self.striker.relay;
        let _ = relay.has_begun.subscribe().wait_for(|it| *it).await;
        let began = relay.history.borrow().timeline.began;
        began.map_or_else(Instant::now, Instant::from_std)
    }

    pub fn not_struck(&self) -> Vec<String> {
        self.not_struck.borrow().values().cloned().collect()
    }

    /// Strikes now, and returns when the fault is in effect.
    pub async fn strike(self: &Rc<Self>, planned: Planned) -> Result<String, ChaosError> {
        let (this, task, (sender, outcome)) = (self.clone(), self.task(), oneshot::channel());
        // A task of its own heals the fault even if the caller goes away.
        spawn_local(async move {
            let at = this.now();
            match this.striker.strike(&planned).await {
                Ok(active) => {
                    drop(sender.send(Ok(active.text())));
                    this.last(&task, &planned, active).await;
                    this.save_fault(&planned, Some(at), at);
                }
                Err(error) => drop(sender.send(Err(error))),
            }
        });
        outcome.await.unwrap_or(Err(ChaosError::Interrupted))
    }

    fn now(&self) -> Duration {
        self.striker.relay.history.borrow().timeline.now()
    }

    /// Lets a fault wait for its time and its request. The time of a line of the control API counts from now.
    pub fn schedule(self: &Rc<Self>, planned: Planned, source: Source) -> Result<(), ChaosError> {
        let id = self.next_id.replace(self.next_id.get() + 1);
        if source != Source::Seed {
            if self.not_struck.borrow().len() >= NOT_STRUCK_MAX {
                return Err(ChaosError::Usage(format!(
                    "{NOT_STRUCK_MAX} faults have not struck yet"
                )));
            }
            self.note_not_struck(id, &planned, "its time or its request has not come");
        }
        let (this, task) = (self.clone(), self.task());
        let arm = {
            let (relay, planned) = (self.striker.relay.clone(), planned.clone());
            move || planned.on.map(|cue| relay.triggers.arm(&planned, cue))
        };
        // Without a time, the very next request must count.
        let armed = (planned.at.is_none() || source == Source::Seed)
            .then(&arm)
            .flatten();
        spawn_local(async move {
            let now = this.now();
            let due = async {
                let at = planned.at.unwrap_or_default();
                match source {
                    _ if armed.is_some() => {}
                    Source::Story => sleep_until(this.beginning().await + at).await,
                    Source::Control => sleep(at).await,
                    Source::Seed => {}
                }
                match armed.or_else(arm) {
                    Some(fired) => fired.await.ok(),
                    None => None,
                }
            };
            let Some(hold) = task.unless_healed(due).await else {
                return;
            };
            let at = match source {
                Source::Control => Some(now + planned.at.unwrap_or_default()),
                _ => planned.at,
            };
            let struck_at = this.now();
            match this.run(&task, &planned, (id, source), hold).await {
                Ok(()) if source != Source::Story => this.save_fault(&planned, at, struck_at),
                Err(error) if source != Source::Seed => {
                    this.note_not_struck(id, &planned, &error.to_string())
                }
                _ => {}
            }
        });
        Ok(())
    }

    fn note_not_struck(&self, id: u64, planned: &Planned, why: &str) {
        let at = planned
            .at
            .map(|it| format!("at {} ", humantime::format_duration(it)));
        let text = format!(
            "`{}{}` has not struck: {why}",
            at.unwrap_or_default(),
            planned.text
        );
        self.not_struck.borrow_mut().insert(id, text);
    }

    /// Strikes with a fault that is due, and heals it after its time.
    async fn run(
        &self,
        task: &Task,
        planned: &Planned,
        (id, source): (u64, Source),
        hold: Option<Hold>,
    ) -> Result<(), ChaosError> {
        if let Fault::Request(fault) = planned.fault {
            // The relay has struck already.
            self.not_struck.borrow_mut().remove(&id);
            if fault == RequestFault::Delay {
                task.last(planned.lasts).await;
            }
            return Ok(());
        }
        let deadline = Instant::now() + TARGET_TIMEOUT;
        let active = loop {
            match self.striker.strike(planned).await {
                Err(error) if source != Source::Seed && Instant::now() < deadline => {
                    task.unless_healed(sleep(POLL)).await.ok_or(error)?
                }
                outcome => break outcome?,
            }
        };
        self.not_struck.borrow_mut().remove(&id);
        drop(hold);
        self.last(task, planned, active).await;
        Ok(())
    }

    async fn last(&self, task: &Task, planned: &Planned, active: Active) {
        if matches!(planned.fault, Fault::Process(..)) {
            task.last(planned.lasts).await;
        }
        self.striker.heal(active).await;
    }

    /// Adds a line to the saved story.
    pub fn save(&self, line: &str) {
        if let Some(Err(error)) = self.saved.as_ref().map(|mut it| writeln!(it, "{line}")) {
            self.striker
                .fail(ChaosError::io("cannot save the story")(error));
        }
    }

    /// Saves a fault that has just ended. One without a `for` gets the time that it has lasted.
    fn save_fault(&self, planned: &Planned, at: Option<Duration>, struck_at: Duration) {
        let at = at.map(|it| format!("at {}ms ", it.as_millis()));
        let lasted = self.now().saturating_sub(struck_at).as_millis();
        let lasts = (planned.fault.can_last() && planned.lasts.is_none())
            .then(|| format!(" for {lasted}ms"));
        self.save(
            &[
                at.unwrap_or_default(),
                planned.text.clone(),
                lasts.unwrap_or_default(),
            ]
            .concat(),
        );
    }

    /// Whether a seed's fault would keep the application from ever reaching its first automatic commit.
    fn preempts_commit(&self, planned: &Planned) -> bool {
        let history = self.striker.relay.history.borrow();
        let is_on_commit = planned
            .on
            .is_some_and(|it| it.key == OffsetCommitRequest::API.key);
        matches!(planned.fault, Fault::Process(_, Target::App))
            && !is_on_commit
            && !history.commits.groups.is_empty()
            && history.commits.count == 0
            && history.timeline.now() < FIRST_COMMIT
    }

    /// Schedules a seed's faults, each when its time has come.
    pub fn follow(self: &Rc<Self>, seeded: Seeded) {
        let (this, task) = (self.clone(), self.task());
        let mut seeded = seeded.peekable();
        while let Some(planned) = seeded.next_if(|it| it.at.is_none()) {
            drop(self.schedule(planned, Source::Seed));
        }
        spawn_local(async move {
            let all = async {
                let began = this.beginning().await;
                for planned in seeded {
                    sleep_until(began + planned.at.unwrap_or_default()).await;
                    // Faults must not pile up for an API that the application does not use.
                    if !this.striker.relay.triggers.has_like(&planned)
                        && !this.preempts_commit(&planned)
                    {
                        drop(this.schedule(planned, Source::Seed));
                    }
                }
            };
            task.unless_healed(all).await;
        });
    }

    /// Calls off the faults that wait, ends those in effect, and waits until all replicas are in sync.
    pub async fn heal(&self) -> Result<(), ChaosError> {
        self.heals.send_replace(());
        // A fault may be scheduled meanwhile.
        while timeout(POLL, self.tasks.closed()).await.is_err() {
            self.heals.send_replace(());
        }
        self.striker.cluster.wait_until_whole().await
    }
}
