//! The broker's lives: start, stop, and what its disk does when it dies.

use seedlog_core::config::{Config, Knobs};
use seedlog_core::ids::{ShardId, Uuid};
use seedlog_core::limits::Limits;
use seedlog_core::shard;

use super::event::Event;
use super::node::{Node, Process};
use super::view::View;
use crate::disk::SimDisk;
use crate::draws::Draws;
use crate::kernel::{self, Host, SMALL_POOLS};

impl View<'_> {
    pub(super) fn start_broker(&mut self) {
        if self.node.is_up() {
            return;
        }
        self.history.life = self.node.life + 1;
        self.node.starts_since = Some(self.now_us);
        self.node.troubles.process_starts();
        self.look_at_clock();
        let running = shards_to_run(self.node.wanted, &self.node.disk);
        let configs =
            (0..=running).map(|shard| config(self.node, running, shard, self.settings.knobs));
        let configs = configs.collect();
        self.node.monitor.begins();
        kernel::start(self, self.plan.seed, configs);
    }

    /// The broker's process ends of itself.
    pub(super) fn stop_broker(&mut self) {
        self.kill_broker(&mut self.draws_of("stop", self.node.life));
    }

    /// The broker's process is no more. What became of the disk operations it had under way is drawn.
    pub(super) fn kill_broker(&mut self, draws: &mut Draws) {
        if !self.node.is_up() {
            return;
        }
        self.node.monitor.forget_hosts();
        kernel::kill(self, draws);
        self.node.process = Process::default();
        self.history.life = self.node.life;
        self.node.starts_since = None;
        self.take_disk_events(u64::MAX);
        for client in 0..self.clients.len() {
            self.lose_connection(client);
        }
        let after = self.draws.of("restart", 0).between(10_000, 200_000);
        self.at(self.now_us + after, Event::Restart);
    }

    /// The disk as another process would find it if this one died now, with the power if `cut`.
    pub(super) fn fork_disk(&self, draws: &mut Draws, cut: bool) -> SimDisk {
        let mut disk = self.node.disk.clone();
        disk.abandon(&self.node.disk_requests(self.events()), draws);
        disk.heal();
        if cut {
            disk.power_loss(draws);
        }
        disk
    }
}

/// Shards to run on this disk where so many are wanted.
pub(super) fn shards_to_run(wanted: u16, disk: &SimDisk) -> u16 {
    let files = disk.list("journal");
    shard::shards_to_run(wanted, files.iter().map(|(name, _)| &name[..]))
}

/// What clients may make a simulated shard hold: so little that it is used up.
pub(super) const LIMITS: Limits = Limits {
    row_bytes: 4 << 10,
    key_bytes: 2 << 10,
    rows_per_page: 12,
    segments: 292,
    tail_batches: 60,
    // A run gives out a dozen: shards must ask for more than one block.
    producer_id_block: 3,
    ..SMALL_POOLS
};

/// The same for the copies that are read by the oracle alone, everything at once.
pub(super) const ORACLE_LIMITS: Limits = Limits {
    fetch_bytes: 64 << 20,
    segments: LIMITS.segments,
    ..Limits::DEFAULT
};

/// The config of a shard of this node, where so many run.
pub fn config(node: &Node, running: u16, shard: u16, knobs: Knobs) -> Config {
    Config {
        node: node.id,
        cluster_id: Uuid([1; 16]),
        directory_id: Uuid([2; 16]),
        shard: ShardId(shard),
        shards: node.wanted,
        running,
        advertised: None,
        auto_create_topics: true,
        default_partitions: 1,
        settings: node.settings,
        data_dir: "/data".into(),
        limits: Limits {
            // On every other shard all compressed batches are heavy work.
            light_growth: LIMITS.light_growth * u64::from(shard % 2),
            tail_bytes: if node.has_little_memory {
                16 << 10
            } else {
                LIMITS.tail_bytes
            },
            through_bytes: node.through_bytes,
            ..LIMITS
        },
        voters: Vec::new(),
        peer_address: String::new(),
        rack: None,
        is_broker: true,
        journal_initial_bytes: 128 << 10,
        journal_max_bytes: 256 << 10,
        knobs,
    }
}
