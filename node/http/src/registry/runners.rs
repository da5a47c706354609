//! Gives the requests their turns with a child process.

use std::cell::OnceCell;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use seedlog_core::principal::Principal;
use seedlog_schema::error::{Error, Result};
use seedlog_schema::job::{Converted, Job, Runner};
use seedlog_schema::process::Process;
use tokio::sync::{Mutex, oneshot};
use tokio::time::timeout;

use crate::memory::UserLocks;

/// The child ends after this time without a job, which frees its memory.
const IDLE: Duration = Duration::from_secs(60);
/// A turn starts no further job after this time, and a request waits twice as long for its own.
const TURN: Duration = Duration::from_secs(5);

type Task = Box<dyn FnOnce(&mut Process) + Send>;

/// One child, and the thread that waits for it. Both start on demand.
#[derive(Default)]
pub struct Child {
    thread: OnceCell<Sender<Task>>,
    /// A user has one request in the queue, so that slow schemas delay the others by one turn.
    users: UserLocks,
    turn: Arc<Mutex<()>>,
}

struct Turn<'a> {
    process: &'a mut Process,
    until: Instant,
}

impl Runner for Turn<'_> {
    fn run(&mut self, job: &Job, records: &[&[u8]]) -> Result<Vec<Converted>> {
        if Instant::now() >= self.until {
            return Err(Error::timeout(format!(
                "its schemas take more than {} s",
                TURN.as_secs()
            )));
        }
        self.process.run(job, records)
    }
}

fn serve(tasks: Receiver<Task>) {
    while let Ok(first) = tasks.recv() {
        let (mut process, mut next) = (Process::default(), Ok::<_, RecvTimeoutError>(first));
        while let Ok(task) = next {
            task(&mut process);
            next = tasks.recv_timeout(IDLE);
        }
    }
}

impl Child {
    fn thread(&self) -> Result<&Sender<Task>> {
        if let Some(started) = self.thread.get() {
            return Ok(started);
        }
        let (sender, tasks) = channel();
        let started = std::thread::Builder::new()
            .name("schemas".into())
            .spawn(|| serve(tasks));
        started.map_err(|it| Error::timeout(format!("cannot start a thread: {it}")))?;
        Ok(self.thread.get_or_init(|| sender))
    }

    /// Runs `work` on the thread. It outlives a client that leaves, and keeps the turn until it ends.
    pub async fn run<T: Send + 'static>(
        &self,
        user: &Principal,
        work: impl FnOnce(&mut dyn Runner) -> T + Send + 'static,
    ) -> Result<T> {
        let queued = async {
            (
                self.users.lock(user).await,
                self.turn.clone().lock_owned().await,
            )
        };
        let turn = timeout(2 * TURN, queued)
            .await
            .map_err(|_| Error::timeout("the broker is busy with other schemas"))?;
        let (sender, result) = oneshot::channel();
        let task = move |process: &mut Process| {
            let _ = sender.send(work(&mut Turn {
                process,
                until: Instant::now() + TURN,
            }));
            drop(turn);
        };
        let _ = self.thread()?.send(Box::new(task));
        result.await.map_err(Error::timeout)
    }
}
