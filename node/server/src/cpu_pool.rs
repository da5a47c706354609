//! The thread pool for the core's CPU jobs, such as decompression, which would stall a shard's turn.
//!
//! All shards share one thread per core for light jobs, and one low-priority thread for heavy jobs. Jobs may complete
//! in any order; the core restores the order where it matters.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;

use seedlog_core::contract::Input;
use seedlog_core::ids::ShardId;
use seedlog_core::work::{Weight, WorkJob, WorkRequest, run};
use seedlog_handle::event::Event;
use tokio::sync::mpsc::UnboundedSender;

/// Threads at most, however many cores there are: the shards need some too.
const THREADS_MAX: usize = 16;
/// The niceness of the thread for heavy jobs, so that a client that causes many of them gets only spare CPU time. Linux
/// applies nice(2) per thread.
const HEAVY_NICE: i32 = 10;

/// A fairness class: one shard's timestamp lookups, or all its other jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Source {
    shard: ShardId,
    lookup: bool,
}

/// The queued jobs. Sources are served round-robin, so that none waits for all jobs of another. Each shard bounds its
/// own number of jobs.
#[derive(Debug, Default)]
struct Pending {
    order: VecDeque<Source>,
    jobs: BTreeMap<Source, VecDeque<WorkJob>>,
    is_closed: bool,
}

impl Pending {
    fn push(&mut self, shard: ShardId, job: WorkJob) {
        let source = Source {
            shard,
            lookup: matches!(job.request, WorkRequest::FindTimestamp { .. }),
        };
        let jobs = self.jobs.entry(source).or_default();
        if jobs.is_empty() {
            self.order.push_back(source);
        }
        jobs.push_back(job);
    }

    fn next(&mut self) -> Option<(ShardId, WorkJob)> {
        let source = self.order.pop_front()?;
        let jobs = self.jobs.get_mut(&source)?;
        let job = jobs.pop_front()?;
        if !jobs.is_empty() {
            self.order.push_back(source);
        }
        Some((source.shard, job))
    }
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Mutex<Pending>,
    more: Condvar,
}

impl Queue {
    /// Waits for the next job. Returns `None` once the queue is closed and empty.
    fn wait(&self) -> Option<(ShardId, WorkJob)> {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            match waiting.next() {
                None if waiting.is_closed => return None,
                None => {
                    let woken = self.more.wait(waiting);
                    waiting = woken.unwrap_or_else(PoisonError::into_inner);
                }
                job => return job,
            }
        }
    }
}

/// Closes the queue when the last shard drops it, which ends the threads.
#[derive(Debug)]
struct QueueHandle(Arc<Queue>);

impl Drop for QueueHandle {
    fn drop(&mut self) {
        let waiting = self.0.waiting.lock();
        waiting.unwrap_or_else(PoisonError::into_inner).is_closed = true;
        self.0.more.notify_all();
    }
}

/// The queues for light and for heavy jobs.
#[derive(Clone, Debug)]
pub struct Jobs([Arc<QueueHandle>; 2]);

impl Jobs {
    /// Queues a job. Its result goes to `shard`.
    pub fn send(&self, shard: ShardId, job: WorkJob) {
        let queue = &self.0[job.weight as usize].0;
        let waiting = queue.waiting.lock();
        waiting
            .unwrap_or_else(PoisonError::into_inner)
            .push(shard, job);
        queue.more.notify_one();
    }
}

/// Starts the threads, which send their results to these shards.
pub fn start(shards: &[UnboundedSender<Event>]) -> io::Result<Jobs> {
    let cores = thread::available_parallelism().map_or(1, |cores| cores.get());
    Ok(Jobs([
        threads(Weight::Light, cores.min(THREADS_MAX), shards)?,
        threads(Weight::Heavy, 1, shards)?,
    ]))
}

/// Starts `count` threads for jobs of this weight.
fn threads(
    weight: Weight,
    count: usize,
    shards: &[UnboundedSender<Event>],
) -> io::Result<Arc<QueueHandle>> {
    let queue = Arc::new(Queue::default());
    for _ in 0..count {
        let (queue, shards) = (Arc::clone(&queue), shards.to_vec());
        let work = move || {
            if weight == Weight::Heavy {
                seedlog_base::os::nice_thread(HEAVY_NICE);
            }
            while let Some((shard, job)) = queue.wait() {
                let result = run(&job.request);
                let done = Event::Input(Input::Work { id: job.id, result });
                // This fails only if the shard has ended, and then the broker is stopping.
                let _ = shards[usize::from(shard.0)].send(done);
            }
        };
        thread::Builder::new().name("work".into()).spawn(work)?;
    }
    Ok(Arc::new(QueueHandle(queue)))
}

#[cfg(test)]
mod tests {
    use seedlog_core::batch::{BatchSpec, RecordRules, build_batch, parse_header};
    use seedlog_core::ids::WorkId;

    use super::*;

    fn job(id: u64, lookup: bool) -> WorkJob {
        let batch = build_batch(BatchSpec::plain(5), &[(None, &b"x"[..])]);
        let head = parse_header(&batch).expect("a head");
        let records = batch;
        let request = if lookup {
            WorkRequest::FindTimestamp {
                head,
                records,
                from: 0,
                timestamp: 5,
                youngest: false,
                plain_max: 100,
            }
        } else {
            WorkRequest::CheckBatch {
                head,
                records,
                bounds: RecordRules::NONE,
                plain_max: 100,
            }
        };
        WorkJob {
            id: WorkId(id),
            weight: Weight::Light,
            request,
        }
    }

    #[test]
    fn shards_and_kinds_of_jobs_take_turns() {
        let mut waiting = Pending::default();
        for id in 0..3 {
            waiting.push(ShardId(0), job(id, true));
        }
        waiting.push(ShardId(0), job(3, false));
        waiting.push(ShardId(1), job(4, false));
        waiting.push(ShardId(1), job(5, false));
        let order = std::iter::from_fn(|| waiting.next()).map(|(_, job)| job.id.0);
        assert_eq!(order.collect::<Vec<_>>(), [0, 3, 4, 1, 5, 2]);
    }
}
