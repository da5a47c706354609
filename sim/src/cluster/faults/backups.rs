//! Restores from the remote store, each in a copy of the world.
//!
//! With `restore-cluster` all nodes go back to a backup, and the store does not. The brokers cannot know that. They must
//! work again, and must not destroy what the store has gained since. With `restore-topic` a new cluster has only the store.

use seedlog_core::ids::PartitionId;
use seedlog_core::image::ArchiveName;

use crate::choices::Choices;
use crate::cluster::clients::Client;
use crate::cluster::history::Phase;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::scenario::plan::{Kind, Plan};
use crate::cluster::world::node::{CLUSTER_ID, Node};
use crate::cluster::world::{Backups, Event, Options, World};
use crate::kernel::queue::Queue;

/// The time in which a new cluster must have restored and served a topic.
const RESTORED_WITHIN_MS: u64 = 60_000;
/// The time for which a cluster that is restored from backups may lack its store.
const OUTAGE_US: u64 = 2_900_000;
const RESTORED_PARTITIONS_MAX: u32 = 8;

impl World {
    pub(super) fn back_up_cluster(&mut self, until_us: u64) {
        let is_whole =
            |it: &Node| it.has_served && !it.is_resharding && it.damaged_journal.is_none();
        if self.nodes.iter().all(is_whole) && self.damage.damaged_files.is_empty() {
            let backups = Backups {
                disks: Vec::from_iter(
                    (0..self.nodes.len()).map(|it| self.disk_after_power_cut(it)),
                ),
                nodes: Vec::from_iter(self.nodes.iter().map(|it| (it.wipes, it.wanted_shards))),
                tiers: self.tiers.clone(),
            };
            self.queue
                .push(until_us, Event::RestoreCluster(Box::new(backups)));
        } else {
            let why = "restore-cluster: a directory was not fit for a backup";
            self.findings.not_as_planned.push(why.into());
        }
    }

    pub fn restore_cluster(&mut self, backups: Backups) -> Verdict {
        let all = Vec::from_iter(0..self.nodes.len());
        let mut fork = self.after_takeover(&all, backups.disks);
        fork.tiers = self.tiers.after_recovery(Some(&backups.tiers));
        fork.history.forget_producer_ids();
        fork.history
            .decommissioned
            .clone_from(&self.history.decommissioned);
        for (node, (wipes, shards)) in fork.nodes.iter_mut().zip(backups.nodes) {
            (node.wipes, node.wanted_shards) = (wipes, shards);
            node.was_resharded = self.nodes[node.index].was_resharded;
        }
        // Clients then use offsets again before a leader can compare its pointer with the store.
        let mut draw = Choices::new(self.now_us, "restore-cluster", 0);
        if draw.chance(2, 3) {
            fork.inject_store_fault(Kind::StoreOutage, 0, self.now_us + OUTAGE_US, draw);
        }
        let verdict = fork.run();
        self.findings.count("cluster-restored");
        self.count_forks_of(&fork);
        self.end_fork(fork, verdict, "a restore of all backups")
    }

    pub fn restore_topic(&mut self, value: u64) -> Verdict {
        let (image, mut draw) = (self.monitor.newest(), Choices::new(value, "restore", 0));
        let tiered = Vec::from_iter(image.topics().iter().filter_map(|(id, topic)| {
            let archive = image.archives().of_topic(*id)?;
            archive
                .pointer(0)
                .filter(|it| it.number > 1 && topic.partitions() <= RESTORED_PARTITIONS_MAX)?;
            Some((*id, topic.partitions(), archive.id()))
        }));
        if tiered.is_empty() {
            let why = "restore-topic: no topic had an archive";
            self.findings.not_as_planned.push(why.into());
            return Ok(());
        }
        let (topic, count, archive) = draw.pick(&tiered);
        let name = ArchiveName::new(CLUSTER_ID, archive);
        let each = (0..count).map(|index| {
            self.tiers
                .restorable(&self.store.objects, &name, PartitionId { topic, index })
        });
        let partitions = each.collect::<Result<Vec<_>, _>>()?;
        let mut fork = self.new_cluster(Client::restorer(name, partitions), &mut draw);
        let verdict = fork.run_restorer();
        self.findings.count("topic-restored");
        self.end_fork(fork, verdict, "a restore in a new cluster")
    }

    /// Returns a cluster that has only this client, and a copy of the store.
    fn new_cluster(&self, client: Client, draw: &mut Choices) -> World {
        let mut plan = Plan {
            seed: draw.below(u64::MAX),
            brokers: draw.pick(&[1, 3]),
            pace_ms: 1,
            chaos_ms: RESTORED_WITHIN_MS,
            ..Plan::default()
        };
        plan.workload.tiering = self.plan.workload.tiering;
        let options = Options {
            clients_only: true,
            ..self.options
        };
        let mut fork = World::new(&plan, options);
        (fork.clients, fork.store) = (vec![client], self.store.healed());
        fork.history.is_recovered = true;
        fork.queue = Queue::default();
        (0..fork.nodes.len()).for_each(|it| fork.after(0, Event::Start(it)));
        fork.after(0, Event::Act(0));
        fork.after(0, Event::Look);
        fork
    }

    fn run_restorer(&mut self) -> Verdict {
        while !self.clients[0].is_done(Phase::Chaos) {
            require!(
                self.now_us < (RESTORED_WITHIN_MS - 1_000) * 1_000,
                "tier-lost",
                "the restored topic cannot be read or written"
            );
            self.step()?;
        }
        Ok(())
    }

    /// Takes over the count of forks, which begin only in copies of the world.
    pub(super) fn count_forks_of(&mut self, fork: &World) {
        let forks = fork.findings.counters.get_key_value("tier-forked");
        self.findings.counters.extend(forks);
    }
}
