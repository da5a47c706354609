//! Read-only views of a shard for drivers, metrics and the simulator's checkers.

use super::Shard;
use crate::contract::{Effects, JournalReport, QueueReport, QuorumReport, ReadBudget};
use crate::group::Groups;
use crate::ids::{ConnId, NodeId, PartitionId};
use crate::image::Image;
use crate::metadata::METADATA;
use crate::partition::Replica;
use crate::pools::Pools;
use crate::principal::Identity;
use crate::time::{Instant, Now};
use crate::transaction::Transactions;
use crate::turn::Turn;

impl Shard {
    /// How many more bytes of requests the shard accepts now.
    pub fn read_budget(&self) -> ReadBudget {
        self.gateway.read_budget()
    }

    /// The number of client connections.
    pub fn connections(&self) -> usize {
        self.gateway.connections()
    }

    /// Who the client of a connection is; `None` until it has logged in, if its listener asks for that.
    pub fn identity(&self, conn: ConnId) -> Option<&Identity> {
        self.gateway.identity(conn)
    }

    /// The memory pools that count what clients make this shard hold.
    pub fn pools(&self) -> &Pools {
        self.gateway.pools()
    }

    /// When a parked request last had to respond early, and the pools at that moment. The end of a turn no longer shows
    /// that they were full.
    #[doc(hidden)]
    pub fn last_eviction(&self) -> Option<(Instant, Pools)> {
        self.gateway.last_eviction()
    }

    /// Whether the shard has recovered its logs and has not halted. Only then are its replicas meaningful.
    pub fn has_recovered(&self) -> bool {
        self.storage.is_ready()
    }

    /// The name of the storage's current stage, for reports.
    pub fn stage_name(&self) -> String {
        self.storage.stage_name()
    }

    /// The replicas of topics hosted here.
    pub fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.storage.replicas().filter(|_| !self.config.is_quorum())
    }

    /// The metadata log, if it is hosted here.
    pub fn metadata_replica(&self) -> Option<&Replica> {
        self.storage.replica(METADATA)
    }

    /// The durable voter set. Only the metadata shard has one.
    pub fn voters(&self) -> Option<&crate::contract::peer::VoterSet> {
        self.metadata.member.as_ref().map(|it| it.voters())
    }

    /// The quorum as this node sees it. Only the metadata shard knows it, once it has joined.
    pub fn quorum(&self) -> Option<QuorumReport> {
        self.metadata.member.as_ref().map(|it| it.report())
    }

    /// How full the shard's journal is.
    pub fn journal(&self) -> JournalReport {
        self.storage.journal_report()
    }

    /// What the queues of share groups hold, and what they have done.
    pub fn queues(&self) -> QueueReport {
        self.queues.report()
    }

    /// Whether the shard cannot write its segments for lack of space.
    pub fn is_out_of_space(&self) -> bool {
        self.storage.is_out_of_space()
    }

    /// The durable end of a follower of a partition that this shard leads; `None` while that follower does not fetch.
    pub fn follower_end(&self, now: Now, id: PartitionId, follower: NodeId) -> Option<i64> {
        let turn = Turn {
            now,
            config: &self.config,
            image: self.image.as_ref()?,
            lease: self.lease,
            out: &mut Effects::default(),
            mailbox: &mut Default::default(),
            next_op: &mut 0,
        };
        self.replication
            .follower_end(&turn, &self.storage, follower, id)
    }

    /// The committed metadata that this shard acts on, once it has been published.
    pub fn image(&self) -> Option<&Image> {
        self.image.as_ref()
    }

    /// The controller's image, if the controller runs here and all its records are committed.
    pub fn durable_metadata(&self) -> Option<&Image> {
        self.metadata
            .controller
            .hard(METADATA)
            .filter(|_| self.metadata.controller.is_committed(METADATA))
    }

    /// The groups of this partition, if they are loaded here and all their records are committed.
    pub fn durable_groups(&self, id: PartitionId) -> Option<&Groups> {
        self.groups
            .hard(id)
            .filter(|_| self.groups.is_committed(id))
    }

    /// The transactional ids of this partition, if they are loaded here and all their records are committed.
    pub fn durable_transactions(&self, id: PartitionId) -> Option<&Transactions> {
        let hard = self.transactions.hard(id);
        hard.filter(|_| self.transactions.is_committed(id))
    }

    /// Asserts all invariants. Call it after `settle`.
    pub fn check(&self) {
        self.check_turn();
        if self.storage.is_ready() {
            self.storage.check_index();
        }
    }

    /// Asserts the invariants that need no index to be rebuilt. The simulator calls this after every turn.
    pub fn check_turn(&self) {
        if self.storage.is_ready() {
            self.storage.check();
            self.check_clients();
            self.requests.check_sessions(&self.storage);
            self.queues.check(&self.storage);
        }
    }

    /// [`Shard::check`] at a cost that does not grow with the number of partitions, for a live broker. Pass the
    /// previous result as `after`, so that the calls cycle through all partitions.
    pub fn check_sample(&self, after: Option<PartitionId>) -> Option<PartitionId> {
        if !self.storage.is_ready() {
            return None;
        }
        self.check_clients();
        self.storage.check_sample(after)
    }

    fn check_clients(&self) {
        self.gateway.check();
        self.requests.check(|id| self.storage.replica(id).is_some());
    }

    /// The reason why this shard is not at rest, if any. A shard at rest holds nothing for clients, has no write in
    /// flight, and has no file left to remove.
    pub fn unrest(&self) -> Option<String> {
        if !self.is_ready() {
            return Some("it does not serve".into());
        }
        let clients = self
            .gateway
            .held()
            .into_iter()
            .chain(self.gateway.pending_counts());
        let hosted = self
            .requests
            .pending_counts()
            .into_iter()
            .chain(self.storage.pending_counts());
        let forwarded = self
            .metadata
            .member
            .as_ref()
            .map_or(0, |it| it.unfinished());
        let has_ended = |shard, conn| shard == self.config.shard && self.gateway.is_gone(conn);
        let own = [
            (
                "partitions of ended fetch sessions",
                self.requests.fetch_sessions().leaked(has_ended),
            ),
            ("requests for the controller", forwarded),
            (
                "partitions that wait for peers",
                self.replication.unfinished(),
            ),
            ("messages to itself", self.mailbox.len()),
            ("requests about groups", self.groups.unfinished()),
            (
                "requests about transactions",
                self.transactions.unfinished(),
            ),
            ("requests about queues", self.queues.unfinished()),
            ("jobs for the remote store", self.tiers.unfinished()),
            ("prepared transactions", self.marker_sender.unfinished()),
            ("markers and grants", self.participants.unfinished()),
            (
                "responses of the controller",
                self.metadata.controller.unfinished() + self.metadata.publisher.unfinished(),
            ),
        ];
        let mut all = clients.chain(hosted).chain(own);
        match all.find(|(_, count)| *count > 0) {
            Some((name, count)) => Some(format!("{count} {name}")),
            None => self.storage.busy_partition(),
        }
    }
}
