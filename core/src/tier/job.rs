//! The work that a leader does for one partition. It does one job at a time, and a job ends with at most one commit.

use std::task::{Poll, ready};

use super::collector::Garbage;
use super::comparison::Comparison;
use super::context::Context;
use super::indexing::Indexing;
use super::same_store::SameStoreCheck;
use super::store::{Failure, Progress};
use super::upload::{Gathering, Putting};
use crate::image::Pointer;
use crate::partition::Replica;
use crate::storage::TierUpdate;

/// What a partition needs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    Comparison,
    Retention,
    Upload,
    /// An upload of so few bytes that it need not wait for one of the few places for objects.
    SmallUpload,
    Index,
}

#[derive(Clone, Debug)]
pub enum Job {
    Comparing(Comparison),
    /// Finds the objects that retention lets go.
    Expiring,
    /// Makes sure that an upload up to this offset can end in a commit, and that the other replicas can read it.
    Checking(SameStoreCheck, i64),
    Gathering(Gathering),
    Putting(Putting),
    Indexing(Indexing),
}

/// The result of a job.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The pointer to commit, if there is one.
    pub pointer: Option<Pointer>,
    /// What nothing needs after that.
    pub garbage: Garbage,
    /// After that, the store is known not to be ahead of the pointer.
    pub is_compared: bool,
}

impl Job {
    pub fn new(need: Need, cx: &Context) -> Job {
        match need {
            Need::Comparison => Job::Comparing(Comparison::new(cx)),
            Need::Retention => Job::Expiring,
            Need::Upload | Need::SmallUpload => Job::Checking(
                SameStoreCheck::default(),
                cx.replica().map_or(0, Replica::uploadable_end),
            ),
            Need::Index => Job::Indexing(Indexing::new(None)),
        }
    }

    /// Whether the job may hold the bytes of an object.
    pub fn is_upload(&self) -> bool {
        matches!(
            self,
            Job::Checking(..) | Job::Gathering(_) | Job::Putting(_)
        )
    }

    pub fn poll(&mut self, cx: &mut Context) -> Progress<Outcome> {
        let mut outcome = Outcome::default();
        loop {
            *self = match self {
                Job::Checking(node_keys, until) => {
                    ready!(check(cx, node_keys))?;
                    Job::Gathering(Gathering::new(cx, *until)?)
                }
                Job::Gathering(it) => Job::Putting(ready!(it.poll(cx))?),
                Job::Putting(it) => Job::Indexing(Indexing::new(Some(ready!(it.poll(cx))?))),
                Job::Indexing(it) => {
                    outcome.pointer = Some(ready!(it.poll(cx))?);
                    outcome.garbage = std::mem::take(&mut it.garbage);
                    break;
                }
                Job::Comparing(it) => {
                    (outcome.pointer, outcome.is_compared) = (ready!(it.poll(cx))?, true);
                    break;
                }
                Job::Expiring => break ready!(expire(cx))?,
            };
        }
        Poll::Ready(Ok(outcome))
    }

    /// Returns the keys that a failed job leaves behind, or `None` if the job must be polled again after a pause.
    pub fn failed(&mut self) -> Option<Vec<String>> {
        match self {
            Job::Indexing(it) => it.failed(),
            Job::Putting(it) => Some(vec![it.key().into()]),
            Job::Comparing(_) | Job::Expiring | Job::Checking(..) | Job::Gathering(_) => {
                Some(Vec::new())
            }
        }
    }
}

/// Finds the key of each member of the ISR, and reads the committed index.
fn check(cx: &mut Context, node_keys: &mut SameStoreCheck) -> Progress<()> {
    let state = cx.turn.image.partition(cx.id).ok_or(Failure::Outdated)?;
    ready!(node_keys.poll(cx.turn, cx.node_keys, cx.loader.store, &state.isr))?;
    let pointer = cx.pointer()?;
    if let Some(part) = pointer.index.as_ref().filter(|_| !pointer.is_empty()) {
        ready!(cx.loader.index(part))?;
    }
    Poll::Ready(Ok(()))
}

fn expire(cx: &mut Context) -> Progress<()> {
    let pointer = cx.pointer()?;
    let index = ready!(
        cx.loader
            .index(pointer.index.as_ref().ok_or(Failure::Outdated)?)
    )?;
    let mut retention = cx
        .storage
        .archive_retention(cx.turn, cx.id, pointer)
        .ok_or(Failure::Outdated)?;
    let expired = index
        .entries
        .iter()
        .take_while(|it| retention.lets_go(it.bytes, it.aged_from_ms));
    let start = expired.last().ok_or(Failure::Outdated)?.end;
    cx.update(TierUpdate::Start(start));
    Poll::Ready(Ok(()))
}
