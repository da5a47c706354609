//! Follows each partition's progress, and writes it to the target.

use std::collections::BTreeMap;
use std::thread::{self, JoinHandle};

use seedlog_client::clock::{now, now_ms};
use seedlog_client::error::ClientError;
use seedlog_core::ids::Uuid;
use seedlog_net::consumer::TopicPartition;
use seedlog_net::mirror::{self, Copier, Stop};

use super::cluster::{Brokers, Cluster};
use super::progress::{self, Progress, Progresses, WRITTEN_EVERY_MS};
use super::round::Round;
use super::topics::{Copy, Standing, Standings};
use super::verify::{Verified, compare, may_lack_tombstone};

/// An election takes less, so an error that has lasted this long is worth a line.
const TROUBLE_MS: u64 = 15_000;
/// Each partition adds this to the pause between the reports of idle ones.
const WRITTEN_MS_EACH: i64 = 30;
/// Three rounds. With a shorter `delete.retention.ms`, a running mirror would otherwise verify all the time.
const TOMBSTONE_MS_MIN: i64 = 15_000;

#[derive(Default)]
struct Tracked {
    /// The id of the copy.
    id: Uuid,
    progress: Progress,
    written: Option<Progress>,
    /// A high watermark of the source that the copy has yet to reach, and the time at which it was read.
    goal: Option<(i64, i64)>,
    /// When this process last knew that the source had dropped no tombstone unseen.
    verified_ms: Option<i64>,
    /// Why the last verification has failed.
    unverified: Option<String>,
}

struct Verification {
    partition: TopicPartition,
    id: Uuid,
    thread: JoinHandle<Result<Verified, ClientError>>,
}

pub struct Reporter {
    /// What the target had stored at the start.
    stored: Progresses,
    tracked: BTreeMap<TopicPartition, Tracked>,
    /// When this process created each topic.
    created_ms: BTreeMap<String, i64>,
    verification: Option<Verification>,
}

impl Tracked {
    fn follow(&mut self, copied: &mirror::Progress) {
        let progress = &mut self.progress;
        progress.end = copied.end.unwrap_or(progress.end);
        progress.source_end = progress.source_end.max(copied.source_end);
        let lasting = copied
            .trouble
            .as_ref()
            .filter(|it| now().millis_since(it.0) >= TROUBLE_MS);
        progress.trouble = lasting
            .map(|it| it.1.to_string())
            .or(self.unverified.clone());
    }

    /// Records a goal that the copy has reached. Returns false if that must wait for a verification: a deleted key
    /// would live on in a copy that has missed its tombstone.
    fn reach(&mut self, end: Option<i64>, tombstone_ms: Option<i64>) -> bool {
        let Some((_, read_ms)) = self.goal.filter(|it| end >= Some(it.0)) else {
            return true;
        };
        let sound_ms = self.verified_ms.or(self.progress.copied_ms);
        let least_ms = self.verified_ms.map_or(0, |_| TOMBSTONE_MS_MIN);
        if may_lack_tombstone(sound_ms, tombstone_ms.map(|it| it.max(least_ms))) {
            return false;
        }
        (self.progress.copied_ms, self.goal) = (Some(read_ms), None);
        self.verified_ms = self.verified_ms.max(Some(read_ms));
        true
    }
}

impl Reporter {
    pub fn new(stored: Progresses) -> Reporter {
        Reporter {
            stored,
            tracked: BTreeMap::new(),
            created_ms: BTreeMap::new(),
            verification: None,
        }
    }

    pub fn created(&mut self, topic: &str) {
        self.stored.retain(|it, _| it.topic != topic);
        self.created_ms.insert(topic.into(), now_ms());
    }

    /// Follows the partitions of these topics, and no others.
    pub fn set_topics(&mut self, standings: &Standings) {
        let mut before = std::mem::take(&mut self.tracked);
        for (name, copy) in standings
            .iter()
            .filter_map(|(name, it)| Some((name, it.copy()?)))
        {
            let (id, created_ms) = (copy.topic.target.id, self.created_ms.remove(name));
            for partition in
                (0..copy.topic.partitions).map(|it| TopicPartition::new(name, it as i32))
            {
                let mut tracked = before
                    .remove(&partition)
                    .filter(|it| it.id == id)
                    .unwrap_or_else(|| Tracked {
                        id,
                        progress: self.stored.remove(&partition).unwrap_or_default(),
                        verified_ms: created_ms,
                        ..Tracked::default()
                    });
                tracked.progress.compacted |= copy.topic.compacts;
                self.tracked.insert(partition, tracked);
            }
        }
        // A topic that cannot be described for a while must not forget that it has stopped.
        before.retain(|it, _| matches!(standings.get(&it.topic), Some(Standing::Refused(_))));
        self.tracked.append(&mut before);
    }

    pub fn begin(&mut self, round: &Round) {
        for (partition, watermark) in &round.watermarks {
            if let Some(tracked) = self.tracked.get_mut(partition) {
                tracked.goal.get_or_insert((*watermark, round.began_ms));
                tracked.progress.source_end = Some(*watermark);
            }
        }
    }

    /// Takes the copier's state. It may begin a verification, and stops the topic of one that has found a difference.
    pub fn update(&mut self, copier: &mut Copier, standings: &Standings, brokers: [&Brokers; 2]) {
        self.end_verification(copier);
        for (name, standing) in standings {
            let Some(copy) = standing.copy() else {
                continue;
            };
            let id = copy.topic.target.id;
            let stop = matches!(standing, Standing::Recreated(_)).then_some(&Stop::Recreated);
            let stop = stop
                .or(copier.stop_of(id))
                .filter(|it| **it != Stop::Promoted);
            let mut copied = copier.progress(id);
            let range = TopicPartition::new(name, 0)..=TopicPartition::new(name, i32::MAX);
            for (partition, tracked) in self.tracked.range_mut(range) {
                let copied = copied.next().cloned().unwrap_or_default();
                tracked.follow(&copied);
                let progress = &mut tracked.progress;
                progress.stopped = progress.stopped.take().or(stop.map(Stop::to_string));
                if progress.stopped.is_some() {
                    progress.trouble = None;
                } else if matches!(standing, Standing::Orphaned(_)) {
                    progress.trouble = Some("the source has no such topic".into());
                } else if !tracked.reach(copied.end, copy.tombstone_ms)
                    && self.verification.is_none()
                {
                    self.verification = Some(verification(partition, copy, brokers));
                }
            }
        }
    }

    fn end_verification(&mut self, copier: &mut Copier) {
        let Some(done) = self.verification.take_if(|it| it.thread.is_finished()) else {
            return;
        };
        let tracked = self
            .tracked
            .get_mut(&done.partition)
            .filter(|it| it.id == done.id);
        let (Some(tracked), Ok(result)) = (tracked, done.thread.join()) else {
            return;
        };
        tracked.unverified = result
            .as_ref()
            .err()
            .map(|it| format!("it cannot be verified: {it}"));
        match result.map(|it| it.difference) {
            Ok(Some(difference @ Stop::Differs(..))) => copier.stop(done.id, difference),
            // The copier has kept up meanwhile, however long that took.
            Ok(None) => tracked.verified_ms = Some(now_ms()),
            // The next round sets a new goal, so the other partitions get their turn.
            _ => tracked.goal = None,
        }
    }

    pub fn progresses(&self) -> Progresses {
        let each = self.tracked.iter();
        each.map(|(partition, it)| (partition.clone(), it.progress.clone()))
            .collect()
    }

    /// Writes the progress that has changed in more than its times, or that is old.
    pub fn write(&mut self, target: &mut Cluster) -> Result<(), ClientError> {
        let written_ms = now_ms();
        let every_ms = WRITTEN_EVERY_MS.min(self.tracked.len() as i64 * WRITTEN_MS_EACH);
        let mut due = Progresses::new();
        for (partition, tracked) in &self.tracked {
            let (progress, written) = (&tracked.progress, &tracked.written);
            let is_current = written.as_ref().is_some_and(|it| {
                let timeless = Progress {
                    copied_ms: progress.copied_ms,
                    written_ms: progress.written_ms,
                    ..it.clone()
                };
                timeless == *progress
                    && it.copied_ms.is_some() == progress.copied_ms.is_some()
                    && (0..every_ms).contains(&(written_ms - it.written_ms))
            });
            due.extend((!is_current).then(|| {
                (
                    partition.clone(),
                    Progress {
                        written_ms,
                        ..progress.clone()
                    },
                )
            }));
        }
        if !due.is_empty() {
            progress::write(target, &due)?;
        }
        for (partition, progress) in due {
            self.tracked
                .entry(partition)
                .and_modify(|it| it.written = Some(progress));
        }
        Ok(())
    }
}

fn verification(partition: &TopicPartition, copy: &Copy, brokers: [&Brokers; 2]) -> Verification {
    let [mut source, mut target] = brokers.map(|it| Cluster::new(it.clone()));
    let (topic, index) = (copy.topic.clone(), partition.index as u32);
    Verification {
        partition: partition.clone(),
        id: topic.target.id,
        thread: thread::spawn(move || {
            compare(
                &mut [&mut source, &mut target],
                &topic,
                index,
                i64::MAX,
                |_, _| {},
            )
        }),
    }
}
