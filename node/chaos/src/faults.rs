//! Schedules faults, strikes with them, and heals them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::File;
use std::future::{pending, Future};
use std::io::Write;
use std::rc::Rc;
use std::time::Duration;

use seedlog_core::api::table::ApiRequest;
use seedlog_core::api::{OffsetCommitRequest, ShareAcknowledgeRequest};
use tokio::sync::{oneshot, watch};
use tokio::task::{spawn_local, JoinHandle};
use tokio::time::{sleep, sleep_until, timeout, Instant};

use crate::error::ChaosError;
use crate::history::FIRST_COMMIT;
use crate::injector::{Active, Injector};
use crate::relay::Hold;
use crate::story::{Fault, Planned, Seeded, Target};

/// The most written faults that may wait, or have failed to strike.
const NOT_STRUCK_MAX: usize = 10_000;
/// How long a written fault waits for its target, which another fault may have taken down.
const TARGET_TIMEOUT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(50);

/// Where a fault comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Story,
    Control,
    /// A seed knows nothing of the application, so its faults need not strike.
    Seed,
}

/// Who learns whether a fault has struck.
enum Observer {
    /// A caller of the control API waits for the fault.
    Caller(oneshot::Sender<Result<String, ChaosError>>),
    /// The report lists the fault under this id until it has struck.
    Report(u64),
    Nobody,
}

pub struct Faults {
    pub injector: Injector,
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
    pub fn new(injector: Injector, saved: Option<File>) -> Rc<Faults> {
        Rc::new(Faults {
            injector,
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

    pub fn not_struck(&self) -> Vec<String> {
        self.not_struck.borrow().values().cloned().collect()
    }

    /// Strikes now, and returns when the fault is in effect.
    pub async fn strike(self: &Rc<Self>, planned: Planned) -> Result<String, ChaosError> {
        let (sender, outcome) = oneshot::channel();
        self.spawn(planned, Source::Control, Observer::Caller(sender));
        let ended = || ChaosError::Failed("all faults were ended meanwhile".into());
        outcome.await.unwrap_or_else(|_| Err(ended()))
    }

    /// Lets a written fault wait for its time and its request. The time of a line of the control API counts from now.
    pub fn schedule(self: &Rc<Self>, planned: Planned, source: Source) -> Result<(), ChaosError> {
        if self.not_struck.borrow().len() >= NOT_STRUCK_MAX {
            return Err(ChaosError::Usage(format!(
                "{NOT_STRUCK_MAX} faults have not struck yet"
            )));
        }
        let id = self.next_id.replace(self.next_id.get() + 1);
        self.note_not_struck(id, &planned, "its time or its request has not come");
        self.spawn(planned, source, Observer::Report(id));
        Ok(())
    }

    fn now(&self) -> Duration {
        self.injector.relay.history.borrow().timeline.now()
    }

    /// Gives a fault a task of its own, which heals it even if its caller goes away.
    fn spawn(
        self: &Rc<Self>,
        planned: Planned,
        source: Source,
        observer: Observer,
    ) -> JoinHandle<()> {
        let (this, task) = (self.clone(), self.task());
        let arm = |this: &Faults, planned: &Planned| {
            let triggers = &this.injector.relay.triggers;
            planned.on.map(|cue| triggers.arm(planned, cue))
        };
        // A seed's fault is spawned at its time.
        let wait = planned.at.filter(|_| source != Source::Seed);
        // Without a wait, the very next request must count.
        let armed = wait.map_or_else(|| arm(self, &planned), |_| None);
        let at = match source {
            Source::Control => Some(self.now() + wait.unwrap_or_default()),
            Source::Story | Source::Seed => planned.at,
        };
        spawn_local(async move {
            let due = async {
                match (source, wait) {
                    (_, None) => {}
                    (Source::Control, Some(it)) => sleep(it).await,
                    (_, Some(it)) => sleep_until(this.injector.relay.beginning().await + it).await,
                }
                match armed.or_else(|| arm(&this, &planned)) {
                    Some(fired) => fired.await.map(Some),
                    None => Ok(None),
                }
            };
            let Some(Ok(hold)) = task.unless_healed(due).await else {
                return;
            };
            let struck_at = this.now();
            if this.run(&task, &planned, observer, hold).await && source != Source::Story {
                this.save_fault(&planned, at, struck_at);
            }
        })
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

    /// Strikes with a fault that is due, and heals it after its time. Returns whether it has struck.
    async fn run(
        &self,
        task: &Task,
        planned: &Planned,
        observer: Observer,
        mut hold: Option<Hold>,
    ) -> bool {
        let outcome = match planned.fault {
            // The relay has struck already, and holds the response for as long as the fault lasts.
            Fault::Request(_) => Ok(None),
            _ => {
                let waits = matches!(observer, Observer::Report(_));
                let outcome = self.inject(task, planned, waits).await;
                drop(hold.take());
                outcome.map(Some)
            }
        };
        let active = match (outcome, observer) {
            (Ok(active), Observer::Caller(caller)) => {
                drop(caller.send(Ok(active.iter().map(Active::text).collect())));
                active
            }
            (Ok(active), Observer::Report(id)) => {
                self.not_struck.borrow_mut().remove(&id);
                active
            }
            (Ok(active), Observer::Nobody) => active,
            (Err(error), observer) => {
                match observer {
                    Observer::Caller(caller) => drop(caller.send(Err(error))),
                    Observer::Report(id) => self.note_not_struck(id, planned, &error.to_string()),
                    Observer::Nobody => {}
                }
                return false;
            }
        };
        if planned.fault.can_last() {
            task.last(planned.lasts).await;
        }
        if let Some(active) = active {
            self.injector.heal(active).await;
        }
        true
    }

    async fn inject(
        &self,
        task: &Task,
        planned: &Planned,
        waits_for_target: bool,
    ) -> Result<Active, ChaosError> {
        let deadline = Instant::now() + TARGET_TIMEOUT;
        loop {
            match self.injector.strike(planned).await {
                Err(error) if waits_for_target && Instant::now() < deadline => {
                    task.unless_healed(sleep(POLL)).await.ok_or(error)?
                }
                outcome => return outcome,
            }
        }
    }

    /// Adds a line to the saved story.
    pub fn save(&self, line: &str) {
        if let Some(Err(error)) = self.saved.as_ref().map(|mut it| writeln!(it, "{line}")) {
            self.injector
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
        let history = self.injector.relay.history.borrow();
        let commits = [
            OffsetCommitRequest::API.key,
            ShareAcknowledgeRequest::API.key,
        ];
        let is_on_commit = planned.on.is_some_and(|it| commits.contains(&it.key));
        matches!(planned.fault, Fault::Process(_, Target::App))
            && !is_on_commit
            && !history.commits.groups.is_empty()
            && history.commits.count == 0
            && history.timeline.now() < FIRST_COMMIT
    }

    /// Schedules a seed's faults, each when its time has come.
    pub fn follow(self: &Rc<Self>, seeded: Seeded) {
        let (this, task) = (self.clone(), self.task());
        let (mut seeded, mut latest) = (seeded.peekable(), BTreeMap::<_, JoinHandle<()>>::new());
        // Faults must not pile up for an API that the application does not use.
        let mut spawn = move |this: &Rc<Faults>, planned: Planned| {
            let is_of_request = matches!(planned.fault, Fault::Request(_));
            let key = planned.on.map(|it| (it.key, is_of_request));
            if key
                .and_then(|it| latest.get(&it))
                .is_none_or(JoinHandle::is_finished)
            {
                let handle = this.spawn(planned, Source::Seed, Observer::Nobody);
                latest.extend(key.map(|it| (it, handle)));
            }
        };
        while let Some(planned) = seeded.next_if(|it| it.at.is_none()) {
            spawn(self, planned);
        }
        spawn_local(async move {
            let all = async {
                let began = this.injector.relay.beginning().await;
                for planned in seeded {
                    sleep_until(began + planned.at.unwrap_or_default()).await;
                    if !this.preempts_commit(&planned) {
                        spawn(&this, planned);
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
        self.injector.cluster.wait_until_in_sync().await
    }
}
