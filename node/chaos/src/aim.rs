//! Brings the [dangerous moments](Moment) of a service about, one after another.
//!
//! Each moment is a few lines of a story, so a saved story can replay it. The next moment waits until the application
//! has dealt with the last one, because a crash or a rebalance would otherwise rewind past the mistake.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::faults::{Faults, Running};
use crate::history::{FIRST_COMMIT, History, Moment, Workload};
use crate::story::Draws;

/// How often a run with a bound tries each moment.
const TRIES: u32 = 3;
/// The seconds for which a moment's request is awaited, after it has failed to come so often in a row. The last wait
/// exceeds the commit interval of Kafka Streams.
const WAITS: [u64; 3] = [7, 14, 35];
/// How late responses come: just after the timeouts that programs often set.
const DELAYS_MS: [u64; 3] = [5_500, 2_500, 3_500];
/// The longest time for which output is held until a commit.
const HOLD_MAX: Duration = Duration::from_secs(15);
/// A run with a bound ends its faults if the application reads and writes nothing for so long. A member whose leave was
/// lost holds its group up for a session of 45 s.
pub const IDLE_MAX: Duration = Duration::from_secs(50);
/// The time in which a program shows all that it does, and the least time for which its output is held.
const SHORT: Duration = Duration::from_secs(1);
/// A member of a classic group sends a heartbeat within this time, and has rejoined.
const REJOIN: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(10);

/// Why no more moments are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Done,
    Idle,
}

pub struct Aim {
    faults: Rc<Faults>,
    draws: Draws,
    /// The moment to try next, if it is on the list.
    next: usize,
    misses: BTreeMap<Moment, usize>,
}

/// Both moments of a commit wait for the same request.
fn miss_key(moment: Moment) -> Moment {
    match moment {
        Moment::CrashBeforeCommit => Moment::CrashAfterCommit,
        other => other,
    }
}

impl Aim {
    pub fn new(faults: Rc<Faults>, seed: u64) -> Aim {
        Aim {
            faults,
            draws: Draws::new(seed, 1),
            // A short run meets only a few moments, so consecutive seeds begin with different ones.
            next: (seed % Moment::NAMES.len() as u64) as usize,
            misses: BTreeMap::new(),
        }
    }

    fn read<T>(&self, read: impl FnOnce(&History) -> T) -> T {
        read(&self.faults.injector.relay.history.borrow())
    }

    fn now(&self) -> Duration {
        self.read(|it| it.timeline.now())
    }

    /// Returns whether the condition has come true in time.
    async fn wait(&self, limit: Duration, condition: impl Fn(&History) -> bool) -> bool {
        let polling = async {
            while !self.read(&condition) {
                sleep(POLL).await;
            }
        };
        timeout(limit, polling).await.is_ok()
    }

    /// Waits until one of the workload's times has passed `since`.
    async fn wait_for(
        &self,
        limit: Duration,
        since: Duration,
        time: fn(&Workload) -> Option<Duration>,
    ) -> bool {
        self.wait(limit, |it| time(&it.workload) > Some(since))
            .await
    }

    async fn wait_for_work(&self, limit: Duration) -> bool {
        let since = self.now();
        let is_at_work = |it: &History| {
            it.workload.worked_at() > Some(since) && !it.workload.is_starting(&it.timeline)
        };
        if !self.wait(limit, is_at_work).await {
            return false;
        }
        // Each crash uses up an attempt of the records that a worker holds, so it must finish those first.
        if self.read(|it| it.workload.has_queue) {
            self.wait_for(FIRST_COMMIT, since, |it| it.committed_at)
                .await;
        }
        true
    }

    /// Tries the moments in turn. With `idle_max`, it ends once each has had its tries, or the application is idle for
    /// so long. Without, it goes on for ever.
    pub async fn run(mut self, idle_max: Option<Duration>) -> End {
        let limit = idle_max.unwrap_or(Duration::MAX);
        // A short feed may have been read by now.
        if !self
            .wait(limit, |it| it.workload.worked_at().is_some())
            .await
        {
            return End::Idle;
        }
        sleep(SHORT).await;
        while self.wait_for_work(limit).await {
            let Some(moment) = self.choose(idle_max.map_or(u32::MAX, |_| TRIES)) else {
                match idle_max {
                    Some(_) => return End::Done,
                    None => continue,
                }
            };
            let tries = |it: &History| it.tries.get(&moment).copied().unwrap_or(0);
            let before = self.read(tries);
            self.bring_about(moment, before).await;
            let has_missed = self.read(tries) == before;
            let misses = self.misses.entry(miss_key(moment)).or_default();
            *misses = if has_missed { *misses + 1 } else { 0 };
        }
        End::Idle
    }

    fn misses(&self, moment: Moment) -> usize {
        self.misses.get(&miss_key(moment)).copied().unwrap_or(0)
    }

    fn choose(&mut self, tries_max: u32) -> Option<Moment> {
        let listed = self.read(History::moments).into_iter();
        let open = listed.filter(|it| it.1 < tries_max && self.misses(it.0) < WAITS.len());
        let moment = open
            .map(|it| it.0)
            .min_by_key(|it| ((*it as usize) < self.next, *it))?;
        self.next = moment as usize + 1;
        Some(moment)
    }

    /// Returns `None` if a fault has not struck.
    async fn bring_about(&mut self, moment: Moment, tries: u32) -> Option<()> {
        let interval = self.read(|it| it.workload.commit_interval());
        let patience = Duration::from_secs(WAITS[self.misses(moment)])
            .max(2 * interval.unwrap_or_default() + SHORT);
        // A program may commit twice for one batch: its transaction, and then its offsets.
        let nth = 1 + u32::from(tries % 2 == 1 && interval.is_some_and(|it| it < SHORT));
        let down = format!("for {}ms", self.draws.within(100..400));
        match moment {
            Moment::LostResponse => {
                self.strike("on produce 1 lose-response", patience).await?;
                self.wait_for(patience, self.now(), |it| it.written_at)
                    .await;
            }
            Moment::OvertakenRetry => {
                let line = "on produce 1 error NOT_LEADER_OR_FOLLOWER for 500ms";
                self.strike(line, patience).await?.ended().await;
            }
            Moment::LateResponse => {
                let line = format!(
                    "on produce 1 delay for {}ms",
                    DELAYS_MS[tries as usize % DELAYS_MS.len()]
                );
                self.strike(&line, patience).await?.ended().await;
                // A crash would abort the transaction that has the repeats.
                if self.read(|it| it.workload.has_transactions) {
                    self.wait_for(patience, self.now(), |it| it.committed_at)
                        .await;
                }
            }
            Moment::Abort => {
                self.strike("on produce 1 error TRANSACTION_ABORTABLE", patience)
                    .await?;
                self.wait_for(patience, self.now(), |it| it.committed_at)
                    .await;
            }
            Moment::CrashAfterCommit => {
                let line = format!("on any-commit {nth} crash app {down}");
                self.strike(&line, patience).await?.ended().await;
            }
            Moment::CrashBeforeCommit => {
                let line = format!("before any-commit {nth} crash app {down}");
                self.strike(&line, patience).await?.ended().await;
            }
            Moment::CrashBeforeOutput => {
                let (app, held) = self.pile_up_work(patience).await?;
                if held.is_some() {
                    self.wait_for_early_commit(interval).await;
                }
                let crash = self.strike(&format!("crash {app} {down}"), patience).await;
                drop(held);
                crash?.ended().await;
            }
            Moment::Shutdown => self.shut_down(&down, patience).await?,
            Moment::Zombie => self.make_zombie(patience).await?,
            Moment::Rebalance => self.rebalance(tries, patience).await?,
        }
        Some(())
    }

    /// Returns once the fault is in effect. Dropping the result ends it.
    async fn strike(&self, line: &str, patience: Duration) -> Option<Running> {
        timeout(patience, self.faults.start(line)).await.ok()?
    }

    /// The instance that has worked last, as a target.
    fn busiest(&self) -> String {
        self.read(|it| match it.timeline.starts.len() {
            1 => "app".into(),
            _ => format!("app/{}", it.workload.busiest()),
        })
    }

    fn fetch_word(&self) -> &'static str {
        if self.read(|it| it.workload.has_queue) {
            "share-fetch"
        } else {
            "fetch"
        }
    }

    /// Lets an instance have records whose output is not stored. Returns its name as a target, and the fault that holds
    /// its output.
    async fn pile_up_work(&mut self, patience: Duration) -> Option<(String, Option<Running>)> {
        if self.read(|it| it.workload.produces) {
            let held = self.strike("on produce 1 hold", patience).await?;
            sleep(SHORT / 4).await;
            return Some((held.app(), Some(held)));
        }
        // No fault reaches a database. But a late fetch is followed by a large one, which takes a while to store.
        let line = format!("on {} 1 delay for 500ms", self.fetch_word());
        let delay = self.strike(&line, patience).await?;
        let app = delay.app();
        delay.ended().await;
        sleep(Duration::from_millis(self.draws.within(2..30))).await;
        Some((app, None))
    }

    /// Gives an application whose output is held the time to commit all the same.
    async fn wait_for_early_commit(&self, interval: Option<Duration>) {
        let commits = self.read(|it| it.workload.commits());
        let until_next = interval.unwrap_or(FIRST_COMMIT).min(HOLD_MAX);
        let limit = SHORT / 2 + if commits { until_next } else { Duration::ZERO };
        self.wait_for(limit, self.now(), |it| it.committed_at).await;
    }

    /// Sends SIGTERM to an instance that has work in flight, and holds its output for a moment.
    async fn shut_down(&mut self, down: &str, patience: Duration) -> Option<()> {
        // A program that does not write at once collects records. Its next Produce would leave it with none.
        let produces = self.read(|it| it.workload.produces);
        let piled = self
            .pile_up_work(if produces { SHORT / 10 } else { patience })
            .await;
        let (app, held) = piled.unwrap_or_else(|| (self.busiest(), None));
        let stop = self.strike(&format!("stop {app} {down}"), patience).await?;
        let mut ended = std::pin::pin!(stop.ended());
        if timeout(SHORT, &mut ended).await.is_err() {
            drop(held);
            ended.await;
        }
        Some(())
    }

    /// Pauses an instance in the middle of its work, until another has taken its partitions over.
    async fn make_zombie(&self, patience: Duration) -> Option<()> {
        let produces = self.read(|it| it.workload.produces);
        let request = if produces { "produce" } else { "fetch" };
        let paused = self
            .strike(&format!("on {request} 1 pause app"), patience)
            .await?;
        let since = self.now();
        self.strike(&format!("evict members of {}", paused.app()), patience)
            .await?;
        self.wait_for(REJOIN, since, |it| it.assigned_at).await;
        sleep(SHORT).await;
        let since = self.now();
        paused.end().await;
        self.wait_for(REJOIN, since, |it| it.assigned_at).await;
        Some(())
    }

    /// Takes partitions away in order and by force, in turn. Only the former lets a member commit as it gives them up.
    async fn rebalance(&mut self, tries: u32, patience: Duration) -> Option<()> {
        let (value, since) = (self.draws.within(0..1_000), self.now());
        // A join may meet a change of the coordinator, or an assignor that leaves every partition where it is.
        let joined = match (tries % 2, self.misses(Moment::Rebalance)) {
            (0, ..2) => {
                self.strike(&format!("rebalance value {value}"), patience)
                    .await
            }
            _ => None,
        };
        let fault = match joined {
            Some(it) => it,
            None => {
                self.strike(&format!("evict value {value}"), patience)
                    .await?
            }
        };
        self.wait_for(REJOIN, since, |it| it.assigned_at).await;
        fault.end().await;
        Some(())
    }
}
