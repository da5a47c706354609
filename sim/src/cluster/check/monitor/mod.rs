//! The monitor inspects a shard after each of its turns, and sees every datagram between brokers.

mod datagrams;

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::contract::peer::{Address, IsrChange};
use seedlog_core::ids::{NodeId, PartitionId, Uuid};
use seedlog_core::metadata::{Image, METADATA, PartitionState, Topic, shard_of};
use seedlog_core::partition::Replica;
use seedlog_core::shard::Shard;

use super::commits::{Commits, LastSeen, ReplicaOffsets};
use super::configs::{Limits, number_in, setting};
use super::voters::Voters;
use crate::cluster::report::facts::{Contradicted, Fact};
use crate::cluster::report::findings::{Findings, Verdict, require};
use crate::cluster::report::words::InWords;
use crate::cluster::scenario::plan::Cue;
use crate::cluster::scenario::workload::UNCLEAN;
use crate::cluster::world::node::{ShardAddress, replicas_of};

const MIN_ISR: &str = "min.insync.replicas";
static NO_IMAGE: Image = Image::NONE;

/// The state that the monitor has observed on all brokers so far.
#[derive(Clone, Debug, Default)]
pub struct Monitor {
    pub commits: BTreeMap<PartitionId, Commits>,
    /// The events of the last turn that can trigger a waiting fault.
    pub cues: Vec<Cue>,
    /// The partitions whose replica changed its role or offsets in the last turn.
    pub changed: Vec<PartitionId>,
    /// The time at which the newest image appeared.
    pub changed_us: u64,
    pub voters: Voters,
    pub contradicted: Contradicted,
    pub images: BTreeMap<i64, Image>,
    /// The name of every topic that has ever existed.
    pub names: BTreeMap<Uuid, String>,
    /// Every topic that has ever existed, with its latest configs.
    pub topics: BTreeMap<Uuid, Topic>,
    pub lowest_local_retention: BTreeMap<Uuid, Limits>,
    /// The times at which a shard last applied a topic's creation and its deletion, by node and topic name. Each comes
    /// with the topic's number of partitions then.
    pub created_us: BTreeMap<(usize, String), (u64, u32)>,
    pub deleted_us: BTreeMap<(usize, String), (u64, u32)>,
    /// The partitions that may lose records to an unclean election. Their logs are not tracked.
    pub lossy: BTreeSet<PartitionId>,
    /// The leader epochs that a replica of the topic with unclean elections has had, each with its first offset. A replica
    /// may be deleted at such an election, so the earlier epochs count too.
    pub lossy_epochs: BTreeSet<(PartitionId, i32, i64)>,
    /// The offset of each shard's image, by node, incarnation and shard.
    applied: BTreeMap<(usize, u64, usize), i64>,
    /// The current directory id of each node.
    directories: Vec<Uuid>,
    /// The last epoch and vote that a node has announced, by directory id.
    pub votes: BTreeMap<Uuid, (i32, NodeId)>,
    incarnations: BTreeMap<NodeId, u64>,
    /// The bit mask of the wiped nodes whose new directory has no committed registration yet.
    pub unadmitted: u8,
    /// The bit mask of the nodes whose last status said that they may not vote. A node learns of its admission late.
    pub voteless: u8,
    /// The last replica that was proposed for each ISR.
    joining: BTreeMap<PartitionId, IsrChange>,
    /// The requests that were forwarded to a controller after its successor's first commit, by sender and token.
    too_late: BTreeSet<(Address, u64)>,
    /// The number of empty fetch responses, by second, follower, session, partition and epoch.
    empty_fetches: BTreeMap<(u64, Address, u64, PartitionId, i32), u32>,
}

/// Returns the cluster's `min.insync.replicas`, which it lacks until it has three brokers.
pub fn default_min_isr(image: &Image) -> Option<u64> {
    number_in(image.cluster_configs(), MIN_ISR)
}

/// Computes the effective `min.insync.replicas` without the core's code. Returns 0 if there is no such partition.
pub fn min_isr(image: &Image, id: PartitionId) -> usize {
    let set = image
        .topic_of(id)
        .and_then(|it| setting(it, MIN_ISR))
        .or_else(|| default_min_isr(image));
    image.partition(id).map_or(0, |it| {
        (it.replicas.len() - usize::from(it.adding)).min(set.unwrap_or(1) as usize)
    })
}

pub fn partitions_of(image: &Image) -> impl Iterator<Item = (PartitionId, &PartitionState)> {
    image.topics().iter().flat_map(|(&topic, it)| {
        it.states()
            .map(move |(index, state)| (PartitionId { topic, index }, state))
    })
}

/// Returns the cues for an election and a commit in this log, and the counters for an election and a truncation.
fn cues_and_counters(id: PartitionId) -> (Cue, Cue, &'static str, &'static str) {
    match id {
        METADATA => (
            Cue::Controls,
            Cue::CommitsMetadata,
            "controller-elected",
            "metadata-truncated",
        ),
        _ => (Cue::Leads, Cue::Commits, "leader-elected", "truncated"),
    }
}

impl Monitor {
    pub fn new(directories: Vec<Uuid>) -> Monitor {
        Monitor {
            directories,
            ..Monitor::default()
        }
    }

    /// Returns the newest image that any shard has had.
    pub fn newest(&self) -> &Image {
        self.images.values().next_back().unwrap_or(&NO_IMAGE)
    }

    pub fn partitions(&self) -> impl Iterator<Item = (PartitionId, &PartitionState)> {
        partitions_of(self.newest())
    }

    pub fn name_of(&self, id: PartitionId) -> &str {
        self.names.get(&id.topic).map_or("", String::as_str)
    }

    /// Whether this partition's topic is compacted, by its latest configs.
    pub fn compacts(&self, id: PartitionId) -> bool {
        let topic = self.topics.get(&id.topic);
        topic.is_some_and(|it| it.effective().compacts)
    }

    /// Returns the last observed offsets of this node's replica.
    pub fn offsets_on(&self, node: usize, id: PartitionId) -> Option<ReplicaOffsets> {
        Some(self.commits.get(&id)?.held.get(&node)?.offsets)
    }

    /// Returns the metadata offset that every shard of this incarnation has applied.
    pub fn applied_by(&self, ShardAddress { node, life, .. }: ShardAddress) -> i64 {
        let shards = self.applied.range((node, life, 0)..(node, life + 1, 0));
        shards.map(|(_, offset)| *offset).min().unwrap_or(-1)
    }

    /// Returns the node that has led in the highest epoch.
    pub fn last_leader(&self, id: PartitionId) -> Option<usize> {
        Some(self.commits.get(&id)?.leaders.values().next_back()?.0)
    }

    /// Whether this address belongs to an earlier incarnation of its broker.
    pub fn is_past(&self, address: Address) -> bool {
        address.incarnation != 0
            && self.incarnations.get(&address.node) != Some(&address.incarnation)
    }

    pub fn wiped(&mut self, node: usize, directory: Uuid) {
        self.directories[node] = directory;
        self.votes.remove(&directory);
        self.incarnations.remove(&NodeId(node as i32));
        self.unadmitted |= 1 << node;
        for commits in self.commits.values_mut() {
            commits.forget(node);
        }
    }

    /// Checks that the offsets below `end`, which a producer got acknowledged, are committed and so on enough disks.
    pub fn acknowledged(&self, id: PartitionId, end: i64) -> Verdict {
        let committed = self.commits.get(&id).map_or(0, |it| it.end);

        require!(
            end <= committed,
            "early-ack",
            "{id:?}: {end}, and {committed} is committed"
        );
        Ok(())
    }

    /// Records an acknowledged DeleteRecords, and checks that every eligible replica has synced the new log start.
    pub fn trimmed(&mut self, id: PartitionId, start: i64) -> Verdict {
        let commits = self.commits.entry(id).or_default();
        commits.deleted_to = commits.deleted_to.max(start);
        self.check_complete(id)
    }

    /// Checks the eligible replicas of a partition, and keeps the fact that a failure contradicts.
    fn check_complete(&mut self, id: PartitionId) -> Verdict {
        let verdict = self.is_complete(id);
        if verdict.is_err() {
            self.note_contradiction(&verdict, id, None);
        }
        verdict
    }

    /// Whether the controller may still accept this ISR change.
    fn may_be_granted(&self, change: &IsrChange) -> bool {
        let state = self.newest().partition(change.id);
        let member = self.newest().members().get(&change.node);
        state.is_some_and(|it| it.partition_epoch == change.partition_epoch)
            && member.is_some_and(|it| it.incarnation == change.incarnation)
    }

    pub fn look(&mut self, place: ShardAddress, shard: &Shard, findings: &mut Findings) -> Verdict {
        let image = shard.image().unwrap_or(&NO_IMAGE);
        let key = (place.node, place.life, place.shard);
        let before = self.applied.insert(key, image.offset()).unwrap_or(-1);
        require!(
            before <= image.offset(),
            "image",
            "{} goes back from offset {before}",
            place.words()
        );
        let newest = self.newest().offset();
        let mut verdict = Ok(());
        if before < image.offset() {
            verdict = self.look_at_image(image, findings);
            self.forget_removed(place, shard, image);
            self.note_topics(place.node, before, image, findings.now_us);
        }
        let old = self.voters.of(place.node);
        if let Some(set) = shard.voters() {
            let commits = self.commits.entry(METADATA).or_default();
            let is_change = self.voters.look(place.node, set, commits);
            self.cues
                .extend((is_change == Ok(true)).then_some(Cue::ChangesVoters));
            verdict = verdict.and(is_change.map(drop));
        }
        let new = self.voters.of(place.node);
        for replica in replicas_of(shard) {
            let id = replica.log().id();
            let offsets = ReplicaOffsets::of(replica, place.life);
            self.note_lossy_epoch(id, offsets);
            if !self.has_changed(place, shard, id, offsets) {
                continue;
            }
            // A commit in this turn may have used any image and either voter set that the shard had during the turn.
            let images = self.images.range(before..=image.offset());
            let copies = match id {
                METADATA => ((old & new).count_ones() as usize / 2 + 1, old | new),
                _ => (
                    images.map(|(_, it)| min_isr(it, id)).min().unwrap_or(0),
                    u8::MAX,
                ),
            };
            self.changed.push(id);
            self.commits
                .entry(id)
                .or_default()
                .note_offsets(place.node, offsets, findings.now_us);
            let found = self.look_at_replica(place, replica, copies, findings);
            let found =
                found.map_err(|(rule, text)| (rule, format!("{id:?} on n{}: {text}", place.node)));
            verdict = verdict.and(found).and(self.is_complete(id));
            self.note_contradiction(&verdict, id, offsets.leads);
        }
        if before < image.offset() {
            let committed = self.commits.get(&METADATA).map_or(0, |it| it.end);
            require!(
                image.offset() <= committed,
                "image",
                "{} is beyond the commit at {committed}",
                place.words()
            );
            verdict = verdict.and(self.judge_moves(newest));
            let is_lacking = |(id, _): &(PartitionId, _)| self.is_complete(*id).is_err();
            let lacking = self.partitions().find(is_lacking).map(|(id, _)| id);
            if let Some(id) = lacking {
                verdict = verdict.and_then(|()| self.check_complete(id));
            }
        }
        verdict
    }

    fn note_topics(&mut self, node: usize, before: i64, image: &Image, now_us: u64) {
        let before = self.images.get(&before).unwrap_or(&NO_IMAGE);
        for (times, with, without) in [
            (&mut self.created_us, image, before),
            (&mut self.deleted_us, before, image),
        ] {
            let names = with.names().iter();
            let changed = names.filter(|(_, id)| !without.topics().contains_key(id));
            times.extend(changed.map(|(name, id)| {
                let partitions = with.topics()[id].partitions();
                ((node, name.clone()), (now_us, partitions))
            }));
        }
    }

    fn note_lossy_epoch(&mut self, id: PartitionId, offsets: ReplicaOffsets) {
        if let Some((epoch, start)) = offsets.last_epoch.filter(|_| self.name_of(id) == UNCLEAN) {
            self.lossy_epochs.insert((id, epoch, start));
        }
    }

    /// Whether a replica is fully recovered, and has changed since it was last inspected.
    fn has_changed(
        &mut self,
        place: ShardAddress,
        shard: &Shard,
        id: PartitionId,
        offsets: ReplicaOffsets,
    ) -> bool {
        let held = self.commits.entry(id).or_default().held.get(&place.node);
        // A shard that has stopped does not count as recovered, but its last turn may have committed records.
        let is_whole =
            shard.has_recovered() || held.is_some_and(|it| it.offsets.life == place.life);
        // While a partition moves to another shard, that shard has a second copy which is still incomplete.
        let is_moving = shard.image().is_none()
            && held.is_some_and(|it| {
                it.offsets.life == place.life && offsets.watermark < it.offsets.watermark
            });
        is_whole
            && !is_moving
            && !self.lossy.contains(&id)
            && held.is_none_or(|it| it.offsets != offsets)
    }

    /// Keeps the commit or the election that this verdict contradicts. `leads` is the epoch of the replica at fault.
    fn note_contradiction(&mut self, verdict: &Verdict, id: PartitionId, leads: Option<i32>) {
        let end = self.commits[&id].end;
        let fact = match verdict {
            Err(("two-leaders", _)) => leads.map(|epoch| Fact::Leader(id, epoch)),
            Err(("leader-lacks" | "isr-lacks" | "diverged", _)) => {
                Some(Fact::Committed(id, end - 1..end))
            }
            Err(("undeleted", _)) => Some(Fact::LogStart(id)),
            _ => None,
        };
        self.contradicted.0 = self.contradicted.0.take().or(fact);
    }

    /// Treats each replica that was reassigned away from this shard as wiped.
    fn forget_removed(&mut self, place: ShardAddress, shard: &Shard, image: &Image) {
        let config = shard.config();
        let ids = partitions_of(image).map(|(id, _)| id);
        for id in ids.filter(|it| shard_of(*it, config.shards) == config.shard.0) {
            let is_gone = shard.replicas().all(|it| it.log().id() != id);
            if let Some(commits) = self.commits.get_mut(&id).filter(|_| is_gone) {
                commits.forget(place.node);
            }
        }
    }

    /// Judges the decisions since `from` one by one, if any has removed a replica. The monitor sees images only at the
    /// ends of turns, and min ISR may have had another value between two of them.
    fn judge_moves(&self, from: i64) -> Verdict {
        let old = self.images.get(&from).unwrap_or(&NO_IMAGE);
        let new = self.newest();
        let has_shrunk = |(id, was): (PartitionId, &PartitionState)| {
            new.partition(id)
                .is_some_and(|now| was.replicas.iter().any(|it| !now.replicas.contains(it)))
        };
        if from == new.offset() || !partitions_of(old).any(has_shrunk) {
            return Ok(());
        }
        let image = self.commits[&METADATA].judge_each_decision(old, new, Self::keeps_copies)?;
        require!(
            image.topics() == new.topics(),
            "image",
            "the topics at offset {} differ from their records",
            new.offset()
        );
        Ok(())
    }

    /// Checks, after the start of the metadata log has moved, that the remaining records rebuild the whole image.
    pub fn check_snapshot(&mut self, node: usize) -> Verdict {
        let log = &self.commits[&METADATA];
        let newest = self.newest();
        let start = log.held.get(&node).map_or(0, |it| it.offsets.start);
        if start <= log.start || newest.offset() < log.end {
            return Ok(());
        }
        let mut empty = Image::default();
        empty.apply(&[], start);
        let replayed = log.judge_each_decision(&empty, newest, |_, _| Ok(()))?;
        require!(
            replayed == *newest,
            "image",
            "the snapshot at offset {start} differs from the metadata before it"
        );
        self.commits.entry(METADATA).or_default().start = start;
        Ok(())
    }

    /// Checks that a reassignment, or its cancellation, removes an ISR or ELR member only if the ISR keeps min ISR.
    fn keeps_copies(old: &Image, image: &Image) -> Verdict {
        for (id, state) in partitions_of(image) {
            let before = old
                .partition(id)
                .filter(|it| it.partition_epoch + 1 == state.partition_epoch);
            let has_lost = before.is_some_and(|it| {
                let mut eligible = it.isr.iter().chain(&it.elr);
                eligible.any(|it| !state.replicas.contains(it))
            });
            let least = min_isr(old, id).min(min_isr(image, id));
            require!(
                !has_lost || state.isr.len() >= least,
                "moved-too-soon",
                "{id:?} had {}, and has {}",
                before.words(),
                state.words()
            );
        }
        Ok(())
    }

    fn look_at_image(&mut self, image: &Image, findings: &mut Findings) -> Verdict {
        let offset = image.offset();
        if offset > self.newest().offset() {
            self.changed_us = findings.now_us;
            self.trace_changes(image, findings);
            let unclean = image.named(UNCLEAN).map(|(topic, _)| topic);
            let lossy = partitions_of(image)
                .filter(|(id, state)| state.loss.is_some() && Some(id.topic) == unclean);
            self.lossy.extend(lossy.map(|(id, _)| id));
            for (node, broker) in image.brokers() {
                let process = image.members().get(node).map(|it| &it.incarnation);
                if broker.directory == self.directories[node.0 as usize]
                    && process == self.incarnations.get(node)
                {
                    self.unadmitted &= !(1 << node.0);
                }
            }
        }
        let known = self.images.entry(offset).or_insert_with(|| image.clone());
        require!(
            known == image,
            "image",
            "two shards differ at offset {offset}"
        );
        Ok(())
    }

    fn trace_changes(&mut self, image: &Image, findings: &mut Findings) {
        for (id, topic) in image.topics() {
            let known = self.topics.get(id);
            if known.is_none_or(|it| it.configs() != topic.configs()) {
                self.topics.insert(*id, Topic::clone(topic));
                self.lowest_local_retention
                    .entry(*id)
                    .or_default()
                    .lower_to_local(topic);
            }
        }
        for (name, id) in image.names() {
            self.names.entry(*id).or_insert_with(|| name.clone());
        }
        let old = self.newest();
        let offset = image.offset();
        for (node, broker) in image.brokers() {
            if old.brokers().get(node) != Some(broker) {
                findings.trace("image", format_args!("@{offset} {broker:?}"));
            }
        }
        for (id, state) in partitions_of(image) {
            let before = old.partition(id);
            let least = min_isr(image, id);
            if before != Some(state) || least != min_isr(old, id) {
                let text = format_args!("@{offset} {id:?} min {least} {state:?}");
                findings.trace("image", text);
            }
            match before {
                Some(it) if it.replicas.iter().any(|it| !state.replicas.contains(it)) => {
                    findings.count("replica-removed")
                }
                Some(it) if it.elr.contains(&state.leader) => findings.count("elected-from-elr"),
                Some(it) if it.isr.len() > state.isr.len() => findings.count("isr-shrunk"),
                Some(it) if it.isr.len() < state.isr.len() => findings.count("isr-grown"),
                _ => {}
            }
        }
    }

    fn look_at_replica(
        &mut self,
        place: ShardAddress,
        replica: &Replica,
        copies: (usize, u8),
        findings: &mut Findings,
    ) -> Verdict {
        let id = replica.log().id();
        let node = place.node;
        let offsets = ReplicaOffsets::of(replica, place.life);
        let topic = self.newest().topic_of(id);
        let compacts = topic.is_some_and(|it| it.effective().compacts);
        let commits = self.commits.entry(id).or_default();
        let epochs = replica.log().epochs().to_vec();
        let before = commits.held.insert(node, LastSeen { offsets, epochs });
        let before = before.filter(|it| it.offsets.life == place.life);
        let before = before.unwrap_or_default().offsets;
        let is_same_role = (before.leads, before.follows) == (offsets.leads, offsets.follows);
        let kind = if is_same_role { "log" } else { "role" };
        findings.trace(kind, format_args!("n{node} {id:?} {offsets:?}"));
        let (leads, commit, elected, truncated) = cues_and_counters(id);
        if offsets.end < before.end {
            self.cues.push(Cue::Truncates);
            findings.count(truncated);
        }
        if offsets.start > before.start && is_same_role {
            self.cues.push(Cue::MovesStart);
        }
        let mut verdict = commits.compare(replica, before.watermark.max(offsets.start), compacts);
        if let Some(epoch) = offsets.leads.filter(|_| !is_same_role) {
            self.cues.push(leads);
            findings.count(elected);
            commits.elected_us = findings.now_us;
            if id == METADATA {
                verdict = verdict.and(self.voters.have_elected(node, epoch));
            }
            verdict = commits.elect(epoch, (node, place.life)).and(verdict);
        }
        if offsets.watermark > commits.end {
            self.cues.push(commit);
            commits.ends.push(findings.now_us, offsets.watermark);
            verdict = verdict.and(commits.advance(node, copies, self.unadmitted));
            // A majority alone does not protect an earlier epoch's batch from truncation (Raft, 5.4.2).
            let is_own =
                id != METADATA || offsets.leads.is_none() || offsets.leads == commits.last_epoch;
            require!(
                is_own,
                "earlier-epoch",
                "in epoch {} it commits a batch of epoch {}",
                offsets.leads.words(),
                commits.last_epoch.words()
            );
        }
        require!(
            offsets.watermark >= before.watermark,
            "watermark-back",
            "it was {}, and is {}",
            before.watermark,
            offsets.watermark
        );
        verdict
    }

    fn is_complete(&self, id: PartitionId) -> Verdict {
        let is_tracked = !self.lossy.contains(&id);
        let Some(commits) = self.commits.get(&id).filter(|_| is_tracked) else {
            return Ok(());
        };
        let state = self.newest().partition(id);
        let members = state.iter().flat_map(|it| it.isr.iter().chain(&it.elr));
        // Until a wiped broker has registered, the metadata refers to its old directory.
        let is_meant = |node: &&NodeId| self.unadmitted & 1 << node.0 == 0;
        let joins = self.joining.get(&id).filter(|it| self.may_be_granted(it));
        let eligible = members
            .chain(joins.map(|it| &it.node))
            .filter(is_meant)
            .map(|it| it.0 as usize);
        let verdict = commits.are_complete(eligible);
        verdict.map_err(|(rule, text)| (rule, format!("{id:?}: {text}")))
    }
}
