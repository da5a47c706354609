//! What checkers and reports see of a shard.

use super::Shard;
use crate::contract::Appetite;
use crate::group::Groups;
use crate::ids::PartitionId;
use crate::metadata::{Image, METADATA};
use crate::partition::Replica;
use crate::pools::Pools;

impl Shard {
    /// How much client work the shard takes now.
    pub fn appetite(&self) -> Appetite {
        self.gateway.appetite()
    }

    /// Connections that this shard knows.
    pub fn connections(&self) -> usize {
        self.gateway.connections()
    }

    /// What clients make this shard hold.
    pub fn pools(&self) -> &Pools {
        self.gateway.pools()
    }

    /// Its logs are read back, and it has not halted: what its replicas say is so.
    pub fn has_recovered(&self) -> bool {
        self.storage.is_ready()
    }

    /// How far this shard is.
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

    /// The voters as they are durable here, on the quorum's shard of a cluster.
    pub fn voters(&self) -> Option<&crate::contract::peer::VoterSet> {
        self.member.as_ref().map(|it| it.voters())
    }

    /// Committed metadata in force here, once the quorum has told.
    pub fn image(&self) -> Option<&Image> {
        self.image.as_ref()
    }

    /// The ledger's state, if it is hosted here and all of it is durable.
    pub fn durable_metadata(&self) -> Option<&Image> {
        self.controller
            .hard(METADATA)
            .filter(|_| self.controller.is_committed(METADATA))
    }

    /// The groups of this partition, if they are loaded here and all of them is durable.
    pub fn durable_groups(&self, id: PartitionId) -> Option<&Groups> {
        self.groups
            .hard(id)
            .filter(|_| self.groups.is_committed(id))
    }

    /// Assert all invariants, after `settle`.
    pub fn check(&self) {
        self.check_turn();
        if self.storage.is_ready() {
            self.storage.check_index();
        }
    }

    /// Those of them for which nothing has to be built anew: the simulator asserts them after each turn.
    pub fn check_turn(&self) {
        if self.storage.is_ready() {
            self.storage.check();
            self.check_clients();
        }
    }

    /// [`Shard::check`] at a cost that does not grow with the partitions, for a broker at work. `after` is what the
    /// last call returned: each partition has its turn.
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

    /// Why this shard is not at rest, if it is not. At rest, once clients have stopped and the disk works,
    /// nothing is held of what clients asked for, nothing is on its way to the disk, and no file is left
    /// that may go.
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
            .chain(self.storage.rows());
        let forwarded = self.member.as_ref().map_or(0, |it| it.unfinished());
        let own = [
            ("requests for the controller", forwarded),
            (
                "partitions that wait for peers",
                self.replication.unfinished(),
            ),
            ("messages to itself", self.mailbox.len()),
            ("requests about groups", self.groups.unfinished()),
            (
                "answers of the controller",
                self.controller.unfinished() + self.publisher.unfinished(),
            ),
        ];
        let mut all = clients.chain(hosted).chain(own);
        match all.find(|(_, count)| *count > 0) {
            Some((name, count)) => Some(format!("{count} {name}")),
            None => self.storage.busy(),
        }
    }
}
