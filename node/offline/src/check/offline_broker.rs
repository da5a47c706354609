//! Runs a broker's shards on one thread, with a simulated clock and a disk that keeps changes in memory.
//!
//! The offline commands use it, so that recovery has only one implementation: the core's.

use std::collections::{BTreeSet, VecDeque};
use std::mem;

use seedlog_base::logging::events;
use seedlog_core::api::{Request, Response};
use seedlog_core::config::Config;
use seedlog_core::contract::peer::VoterSet;
use seedlog_core::contract::{Effects, Halt, HaltCause, Input, Origin, ShardEvent};
use seedlog_core::ids::{ConnId, RequestId, ShardId};
use seedlog_core::principal::Identity;
use seedlog_core::shard::{Shard, shards_to_run};
use seedlog_core::time::{Instant, Now};
use seedlog_core::work;
use seedlog_disk::data_dir::DataDir;
use seedlog_disk::shard_config::{JournalSize, shard_config};

use super::error::{CheckError, Refusal};
use super::overlay::Overlay;

/// The widest limits that a broker accepts, because the existing journals may have any of these sizes.
const JOURNAL_BYTES: JournalSize = JournalSize {
    initial: 128 << 10,
    max: 64 << 30,
};
/// An operation that takes this long on the simulated clock is stuck. The clock skips ahead whenever the shards are
/// idle.
const STUCK_AFTER_MS: u64 = 600_000;
/// The only client.
const CLIENT: ConnId = ConnId(1);

/// A broker that runs on the calling thread.
#[derive(Debug)]
pub struct OfflineBroker {
    /// The data directory, with the changes that recovery makes.
    pub disk: Overlay,
    /// The lines that a real broker would log.
    log_lines: BTreeSet<String>,
    /// The data shards, followed by the metadata shard.
    pub shards: Vec<Shard>,
    inputs: VecDeque<(ShardId, Input)>,
    /// The shard that may read its journal now. Later ones get no inputs, because a shard holds its whole journal in
    /// memory while it recovers.
    admitted: usize,
    now: Now,
    /// The broker has sent a datagram to another node.
    has_peers: bool,
    calls: u64,
    response: Option<Response>,
    halts: Vec<(ShardId, Halt)>,
}

impl OfflineBroker {
    /// Recovers a data directory of the current format. Fails where a real start would.
    pub fn start(data_dir: &DataDir) -> Result<OfflineBroker, CheckError> {
        let mut this = OfflineBroker::new(data_dir);
        this.recover(data_dir, data_dir.shards_to_run(1)?)?;
        Ok(this)
    }

    /// Recovers as many shards as possible, and returns the reasons why a real start would fail. If there are any, the
    /// broker has only the shards that have recovered, and cannot run any further.
    pub fn salvage(data_dir: &DataDir) -> Result<(OfflineBroker, Vec<Refusal>), CheckError> {
        let mut this = OfflineBroker::new(data_dir);
        let Err(first) = this.recover(data_dir, data_dir.shards_to_run(1)?) else {
            return Ok((this, Vec::new()));
        };
        let deadline = this.now.mono.plus_millis(STUCK_AFTER_MS);
        while this.recovering().next().is_some() && this.now.mono <= deadline {
            this.turn();
        }
        let mut refusals = Vec::from_iter(this.halt_causes().map(Refusal::from));
        if refusals.is_empty() {
            refusals.push(first);
        } else if this.recovering().next().is_some() {
            refusals.push(this.stuck());
        }
        this.shards.retain(Shard::has_recovered);
        Ok((this, refusals))
    }

    fn new(data_dir: &DataDir) -> OfflineBroker {
        OfflineBroker {
            disk: Overlay::new(&data_dir.path),
            log_lines: BTreeSet::new(),
            shards: Vec::new(),
            inputs: VecDeque::new(),
            admitted: 0,
            // The clock starts long before any record, so that retention removes nothing before it is checked.
            now: Now::default(),
            has_peers: false,
            calls: 0,
            response: None,
            halts: Vec::new(),
        }
    }

    fn recover(&mut self, data_dir: &DataDir, wanted: u16) -> Result<(), Refusal> {
        loop {
            let journals = self.disk.list("journal").map_err(Refusal::ListJournals)?;
            let names = journals.iter().map(|(name, _)| name.as_str());
            let running = shards_to_run(wanted, names);
            self.boot((0..=running).map(|shard| Config {
                voters: vec![data_dir.stamp.node],
                ..shard_config(data_dir, shard, wanted, running, JOURNAL_BYTES)
            }));
            let has_ended = |it: &OfflineBroker| {
                let ended = it.halts.iter().filter(|it| it.1 == Halt::Again);
                ended.count() == it.shards.len()
            };
            match self.run_until(|it| it.voters().is_some() || has_ended(it)) {
                // The broker had stopped while resharding. That has now finished, so boot again.
                Ok(()) if has_ended(self) => {}
                // The voters and the shard count are not known here. The start compares them last, after it has found
                // that nothing is lost.
                Ok(())
                | Err(Refusal::Halted(HaltCause::OtherVoters | HaltCause::ShardCountFixed(_))) => {
                    return Ok(());
                }
                Err(refusal) => return Err(refusal),
            }
        }
    }

    /// The shards that have neither recovered nor halted.
    fn recovering(&self) -> impl Iterator<Item = &Shard> {
        self.shards.iter().filter(|it| self.is_recovering(it))
    }

    fn is_recovering(&self, shard: &Shard) -> bool {
        !shard.has_recovered() && self.halts.iter().all(|it| it.0 != shard.config().shard)
    }

    fn halt_causes(&self) -> impl Iterator<Item = HaltCause> + '_ {
        self.halts.iter().filter_map(|(shard, halt)| match halt {
            Halt::Fatal(reason) => {
                let cause = self.shards[usize::from(shard.0)].halt_cause().cloned();
                Some(cause.unwrap_or_else(|| HaltCause::Other(reason.clone())))
            }
            Halt::Clean | Halt::Again => None,
        })
    }

    fn stuck(&self) -> Refusal {
        let stages = Vec::from_iter(self.shards.iter().map(Shard::stage_name)).join("; ");
        Refusal::Stuck { stages }
    }

    fn voters(&self) -> Option<&VoterSet> {
        self.shards.last()?.voters()
    }

    /// Runs the recovered broker until it serves. Returns false if its cluster has another node.
    pub fn serve_without_peers(&mut self) -> Result<bool, Refusal> {
        if self.voters().is_none_or(|it| it.nodes.len() > 1) {
            return Ok(false);
        }
        self.run_until(|it| it.has_peers || it.shards.iter().all(Shard::is_ready))?;
        Ok(!self.has_peers)
    }

    fn boot(&mut self, configs: impl Iterator<Item = Config>) {
        self.shards.clear();
        self.inputs.clear();
        self.halts.clear();
        self.admitted = 0;
        for config in configs {
            let (me, mut out) = (config.shard, Effects::default());
            // A fixed seed is safe, because no client can observe this broker.
            let seed = [0; 32];
            self.shards
                .push(Shard::boot(config, seed, self.now, &mut out));
            self.dispatch_effects(me, out);
        }
    }

    /// Sends a client request, and runs the broker until it responds.
    pub fn call(&mut self, request: Request) -> Result<Response, Refusal> {
        let home = ShardId(0);
        if self.calls == 0 {
            // ACLs would hide topics from a client, and quotas would cut its fetches.
            let origin = Box::new(Origin {
                identity: Identity::BROKER,
                ..Origin::default()
            });
            self.inputs.push_back((
                home,
                Input::ConnectTo {
                    conn: CLIENT,
                    origin,
                },
            ));
        }
        self.calls += 1;
        let input = Input::Client {
            conn: CLIENT,
            call: RequestId(self.calls),
            request,
            held: 0,
        };
        self.inputs.push_back((home, input));
        self.run_until(|it| it.response.is_some())?;
        let response = self.response.take().ok_or(Refusal::EmptyResponse)?;
        let taken = Input::Sent {
            conn: CLIENT,
            bytes: response.held_bytes(),
        };
        self.inputs.push_back((home, taken));
        Ok(response)
    }

    /// Returns lines for the operator: failed disk operations, what a real start would log, and unlisted files.
    pub fn remarks(&self) -> Vec<String> {
        let lines = self.disk.errors.iter().chain(&self.log_lines).cloned();
        lines.chain(self.unlisted()).collect()
    }

    /// Returns a line for each partition directory that has files which the journal does not list.
    fn unlisted(&self) -> Vec<String> {
        let replicas = self.shards.iter().flat_map(Shard::replicas);
        let lines = replicas.filter_map(|replica| {
            let names = replica
                .log()
                .segments()
                .iter()
                .map(|segment| segment.name());
            let names = names.chain(
                replica
                    .log()
                    .to_drop()
                    .iter()
                    .chain(replica.log().to_unlink())
                    .copied(),
            );
            let known = names.flat_map(|name| {
                [
                    replica.log().segment_path(name),
                    replica.log().index_path(name),
                ]
            });
            let known: BTreeSet<_> = known.collect();
            let files = self.disk.stored(replica.log().dir());
            let unlisted = files
                .filter(|name| !known.contains(format!("{}/{name}", replica.log().dir()).as_str()));
            let unlisted: Vec<String> = unlisted.collect();
            (!unlisted.is_empty()).then(|| {
                format!(
                    "{}: not listed by the journal: {}",
                    replica.log().dir(),
                    unlisted.join(" ")
                )
            })
        });
        lines.collect()
    }

    fn run_until(&mut self, done: impl Fn(&OfflineBroker) -> bool) -> Result<(), Refusal> {
        let deadline = self.now.mono.plus_millis(STUCK_AFTER_MS);
        while !done(self) {
            if let Some(cause) = self.halt_causes().next() {
                return Err(cause.into());
            }
            if self.now.mono > deadline {
                return Err(self.stuck());
            }
            self.turn();
        }
        Ok(())
    }

    /// Runs one turn of every shard. If none has work, the clock first skips to the next deadline.
    fn turn(&mut self) {
        while self
            .shards
            .get(self.admitted)
            .is_some_and(|it| !self.is_recovering(it))
        {
            self.admitted += 1;
        }
        let is_admitted = |(to, _): &(ShardId, Input)| usize::from(to.0) <= self.admitted;
        let inputs: VecDeque<_>;
        (inputs, self.inputs) = mem::take(&mut self.inputs)
            .into_iter()
            .partition(is_admitted);
        let due = |shard: &Shard, now: Now| shard.next_deadline().is_some_and(|at| at <= now.mono);
        if inputs.is_empty() && !self.shards.iter().any(|shard| due(shard, self.now)) {
            let next = self.shards.iter().filter_map(Shard::next_deadline).min();
            self.now.mono = next.unwrap_or(Instant(u64::MAX));
        }
        let mut outs: Vec<Effects> = Vec::new();
        outs.resize_with(self.shards.len(), Effects::default);
        for (to, input) in inputs {
            let at = usize::from(to.0);
            self.shards[at].handle(self.now, input, &mut outs[at]);
        }
        for (at, mut out) in outs.into_iter().enumerate() {
            self.shards[at].settle(self.now, &mut out);
            self.dispatch_effects(ShardId(at as u16), out);
        }
        self.now.mono.0 += 1;
    }

    fn dispatch_effects(&mut self, me: ShardId, out: Effects) {
        for op in out.disk {
            let result = self.disk.execute(&op.request);
            self.inputs
                .push_back((me, Input::Disk { op: op.op, result }));
        }
        for job in out.work {
            let result = work::run(&job.request);
            self.inputs
                .push_back((me, Input::Work { id: job.id, result }));
        }
        for (to, message) in out.neighbours {
            self.inputs
                .push_back((to, Input::Neighbour { from: me, message }));
        }
        for (_, _, response) in out.replies {
            self.response = Some(response);
        }
        self.has_peers |= !out.peers.is_empty();
        for note in out.notes {
            if matches!(note, ShardEvent::Controller { .. }) {
                continue;
            }
            self.log_lines.extend(
                events::line(self.shards[usize::from(me.0)].config(), &note).map(|it| it.message),
            );
        }
        self.halts.extend(out.halt.map(|halt| (me, halt)));
    }
}
