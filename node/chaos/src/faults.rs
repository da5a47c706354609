//! Schedules faults, strikes with them, and heals them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::File;
use std::future::{Future, pending};
use std::io::Write;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::error::ChaosError;
use crate::injector::{Active, Injector};
use crate::relay::Fired;
use crate::story::{Fault, Length, Planned, Seeded, parse_fault};

/// The most written faults that may wait, or have failed to strike.
const NOT_STRUCK_MAX: usize = 10_000;
/// A service with a steady input has stalled if it reads and writes nothing for so long.
const STALLED: Duration = Duration::from_secs(2);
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

/// A fault that has come into effect.
struct Struck {
    text: String,
    /// The instance of the command that has sent its request.
    instance: Option<usize>,
}

/// A fault of a seed that is in effect, until its time is over or this is dropped.
pub struct Running {
    instance: Option<usize>,
    task: JoinHandle<()>,
    keeps: watch::Sender<()>,
}

impl Running {
    /// The sender of the fault's request, as a target.
    pub fn app(&self) -> String {
        self.instance.map_or("app".into(), |it| format!("app/{it}"))
    }

    /// Waits until the fault has had its time, and is healed.
    pub async fn ended(self) {
        let _ = self.task.await;
    }

    /// Heals the fault now.
    pub async fn end(self) {
        drop(self.keeps);
        let _ = self.task.await;
    }
}

/// Who learns whether a fault has struck.
enum Observer {
    /// A caller waits for the fault.
    Caller(oneshot::Sender<Result<Struck, ChaosError>>),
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
    /// Each fault of the story holds a receiver until it is over.
    of_story: watch::Sender<()>,
    /// The written faults that have not struck, each with the reason.
    not_struck: RefCell<BTreeMap<u64, String>>,
    next_id: Cell<u64>,
    /// The story in `--out`, which also gets the faults of seeds and of the control API.
    saved: Option<File>,
}

/// A fault's share in the schedule.
struct Task {
    heals: watch::Receiver<()>,
    /// The fault also ends when this closes.
    kept: Option<watch::Receiver<()>>,
    _running: watch::Receiver<()>,
}

impl Task {
    /// Returns `None` if the faults are healed first.
    async fn unless_healed<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut heals = self.heals.clone();
        let mut kept = self.kept.clone().unwrap_or(heals.clone());
        tokio::select! {
            biased;
            _ = heals.changed() => None,
            _ = kept.changed() => None,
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
            of_story: watch::Sender::new(()),
            not_struck: RefCell::default(),
            next_id: Cell::new(0),
            saved,
        })
    }

    fn task(&self) -> Task {
        Task {
            heals: self.heals.subscribe(),
            kept: None,
            _running: self.tasks.subscribe(),
        }
    }

    pub fn not_struck(&self) -> Vec<String> {
        self.not_struck.borrow().values().cloned().collect()
    }

    /// Waits until each fault of the story has struck and has had its time.
    pub async fn story_ended(&self) {
        self.of_story.closed().await
    }

    /// Strikes now, and returns when the fault is in effect.
    pub async fn strike(self: &Rc<Self>, planned: Planned) -> Result<String, ChaosError> {
        let (sender, outcome) = oneshot::channel();
        self.spawn(
            self.task(),
            planned,
            Source::Control,
            Observer::Caller(sender),
        );
        let ended = || ChaosError::Failed("all faults were ended meanwhile".into());
        outcome
            .await
            .unwrap_or_else(|_| Err(ended()))
            .map(|it| it.text)
    }

    /// Strikes with this line for a seed. Returns when the fault is in effect, or `None` if it cannot strike.
    pub async fn start(self: &Rc<Self>, line: &str) -> Option<Running> {
        let planned = parse_fault(&format!("at {}ms {line}", self.now().as_millis()))?;
        let ((keeps, kept), (sender, outcome)) = (watch::channel(()), oneshot::channel());
        let kept = Some(kept);
        let task = Task {
            kept,
            ..self.task()
        };
        let task = self.spawn(task, planned, Source::Seed, Observer::Caller(sender));
        let struck = outcome.await.ok()?.ok()?;
        let has_several = self.injector.app.instances().len() > 1;
        Some(Running {
            instance: struck.instance.filter(|_| has_several),
            task,
            keeps,
        })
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
        self.spawn(self.task(), planned, source, Observer::Report(id));
        Ok(())
    }

    pub fn now(&self) -> Duration {
        self.injector.relay.history.borrow().timeline.now()
    }

    /// Gives a fault a task of its own, which heals it even if its caller goes away.
    fn spawn(
        self: &Rc<Self>,
        task: Task,
        planned: Planned,
        source: Source,
        observer: Observer,
    ) -> JoinHandle<()> {
        let this = self.clone();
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
        let of_story = (source == Source::Story).then(|| self.of_story.subscribe());
        spawn_local(async move {
            let _of_story = of_story;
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
            let Some(Ok(fired)) = task.unless_healed(due).await else {
                return;
            };
            let struck_at = this.now();
            if this.run(&task, &planned, observer, fired).await && source != Source::Story {
                this.save_fault(&planned, at, struck_at);
            }
        })
    }

    fn note_not_struck(&self, id: u64, planned: &Planned, why: &str) {
        let at = planned.at.map(|it| match it.subsec_millis() {
            0 => format!("at {} ", humantime::format_duration(it)),
            _ => format!("at {}ms ", it.as_millis()),
        });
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
        mut fired: Option<Fired>,
    ) -> bool {
        let instance = fired.as_ref().map(|it| it.instance);
        let outcome = match planned.fault {
            // The relay has struck already, and holds the response for as long as the fault lasts.
            Fault::Request(_) => Ok(None),
            _ => {
                let waits = matches!(observer, Observer::Report(_));
                let outcome = self.inject(task, planned, instance, waits).await;
                drop(fired.take());
                outcome.map(Some)
            }
        };
        let active = match (outcome, observer) {
            (Ok(active), Observer::Caller(caller)) => {
                let text = active.iter().map(Active::text).collect();
                drop(caller.send(Ok(Struck { text, instance })));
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
        if planned.fault.can_last() || planned.lasts.is_some() {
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
        sender: Option<usize>,
        waits_for_target: bool,
    ) -> Result<Active, ChaosError> {
        let deadline = Instant::now() + TARGET_TIMEOUT;
        loop {
            match self.injector.strike(planned, sender).await {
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

    /// Whether a seed's fault would strike a broker while a service starts. librdkafka may then wait for minutes, whatever
    /// its application does.
    fn meets_start(&self, planned: &Planned) -> bool {
        let history = self.injector.relay.history.borrow();
        matches!(planned.fault, Fault::Process(..) | Fault::MoveLeader(_))
            && history.workload.is_starting(&history.timeline)
    }

    /// Whether the application has read or written records just now.
    fn is_at_work(&self) -> bool {
        let worked_at = self.injector.relay.history.borrow().workload.worked_at();
        worked_at.is_some_and(|it| it + STALLED >= self.now())
    }

    /// Schedules a seed's faults, each when its time has come. `service` is their length, if the command is a service.
    pub fn follow(self: &Rc<Self>, seed: u64, service: Option<Length>) {
        let (is_service, is_bound) = (service.is_some(), service.is_some_and(|it| it.is_bound));
        let (this, task, seeded) = (self.clone(), self.task(), Seeded::new(seed, is_service));
        let (mut seeded, mut latest) = (seeded.peekable(), BTreeMap::<_, JoinHandle<()>>::new());
        // Faults must not pile up for an API that the application does not use.
        let mut spawn = move |this: &Rc<Faults>, planned: Planned| {
            let key = planned.on.map(|it| it.requests);
            if key
                .and_then(|it| latest.get(&it))
                .is_none_or(JoinHandle::is_finished)
            {
                let handle = this.spawn(this.task(), planned, Source::Seed, Observer::Nobody);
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
                    // Further faults could keep a slow client from ever reaching its next dangerous moment.
                    let is_stalled = is_bound && !this.is_at_work();
                    if !(is_stalled || (is_service && this.meets_start(&planned))) {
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
