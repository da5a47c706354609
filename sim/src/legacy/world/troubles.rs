//! What faults reach, told to the checks: stored ranges, the disk, and time that the broker stood still. A
//! call that nothing explains must be answered in time.

use seedlog_core::disk::DiskRequest;
use seedlog_core::partition::Replica;
use seedlog_core::shard::Shard;

use super::clients::ANSWERED_WITHIN_US;

use super::node::SLOWEST_US;
use super::paths::part_of;
use super::view::View;
use crate::kernel::Link;
use crate::kernel::paths::base_of;
use crate::legacy::check::part::Part;
use crate::legacy::load::client::{Client, Waiting};
use crate::legacy::load::moment::SLOW_US;
use crate::legacy::load::ops::Op;
use crate::legacy::load::script::{KEYED, OFFSETS};

/// A start takes no longer, microseconds, but for the time that the disk or the process stands still: a folder
/// that could not be removed is tried again after 5 s, and nobody waits for that.
const STARTS_WITHIN_US: u64 = 4_000_000;

impl View<'_> {
    /// A stored file was damaged: what offsets it may hold.
    pub(super) fn note_damage(&mut self, path: &str) {
        let (Some(part), Some((dir, name))) = (part_of(path), path.rsplit_once('/')) else {
            return;
        };
        let Some(from) = base_of(path) else {
            return;
        };
        // Compaction gives the offsets of one file to another, and makes one of several.
        if matches!(part.0, KEYED | OFFSETS) {
            return self.node.troubles.damage(part, (from, i64::MAX));
        }
        let served = self.node.machine.shards.iter();
        let served = served.filter(|shard| shard.is_ready());
        let mut all = served.flat_map(Shard::replicas);
        let rows = name.ends_with(".seal");
        let Some(replica) = all.find(|replica| replica.log().dir() == dir) else {
            return match rows && self.node.is_up() {
                true => self.node.troubles.damage_rows(part, from),
                false => self.node.troubles.damage_open(part, from),
            };
        };
        // The last one may be written to at this time.
        let last = replica
            .log()
            .segments()
            .last()
            .is_none_or(|it| it.base == from);
        let segment = replica.log().segments().iter().find(|it| it.base == from);
        match (segment, rows && last) {
            (_, true) => self.node.troubles.damage_rows(part, from),
            (Some(segment), _) if !last => self.node.troubles.damage(part, (from, segment.end)),
            _ => self.node.troubles.damage(part, (from, replica.log().end())),
        }
    }

    /// A shard serves: it knows where damaged segments end.
    fn settle_damage(&mut self) {
        let open: Vec<Part> = self.node.troubles.open().collect();
        let shards = self.node.machine.shards.iter();
        for replica in shards.flat_map(Shard::replicas) {
            let part = part_of(replica.log().dir()).filter(|part| open.contains(part));
            let log = replica.log();
            let end = |base| {
                let segment = log.segments().iter().find(|it| it.base == base)?;
                let goes_on = log.file_of(segment.end) == Some(segment.name());
                Some(if goes_on {
                    log.through_end()
                } else {
                    segment.end
                })
            };
            if let Some(part) = part {
                self.node.troubles.settle(part, end);
            }
        }
    }

    /// Segments whose rows are damaged end where others have begun by now.
    pub(super) fn close_damage(&mut self, shard: usize) {
        let open: Vec<Part> = self.node.troubles.open().collect();
        if open.is_empty() || !self.node.is_up() {
            return;
        }
        let may_be = |it: &&Replica| open.iter().any(|part| part.1 == it.log().id().index as i32);
        for replica in self.node.machine.shards[shard].replicas().filter(may_be) {
            let part = part_of(replica.log().dir()).filter(|part| open.contains(part));
            let bases = replica.log().segments().iter().map(|segment| segment.base);
            if let Some(part) = part {
                let bases: Vec<i64> = bases.collect();
                self.node.troubles.close(part, &bases);
            }
        }
    }

    /// A fault of the disk has struck: what it may do to requests.
    pub(super) fn reaches(&mut self, fault: &str) {
        match fault {
            "name-too-long" => self
                .history
                .violate("name", "no file system takes a name so long".into()),
            "read-error" | "short-read" | "misdirected-read" => {
                self.node.troubles.bad_read(self.now_us)
            }
            "write-error" | "short-write" | "sync-error" | "list-error" | "rename-error"
            | "sync-dir-error" | "unlink-error" | "growth-error" => {
                self.node.troubles.no_writes(self.now_us, self.now_us);
            }
            _ => {}
        }
    }

    /// The process stands still.
    pub(super) fn pause_until(&mut self, until_us: u64) {
        self.stands_still(self.node.paused_until, until_us);
        self.node.paused_until = until_us;
    }

    /// The disk answers nothing.
    pub(super) fn stall_until(&mut self, until_us: u64) {
        self.stands_still(self.node.stalled_until, until_us);
        self.stall(until_us - self.now_us);
        self.node.troubles.no_writes(self.now_us, until_us);
    }

    /// Operations take so many times as long: what waits for the disk may wait all that time.
    pub(super) fn goes_slowly(&mut self, until_us: u64, times: u64) {
        self.stands_still(self.node.slow.0, until_us);
        self.node.troubles.no_writes(self.now_us, until_us);
        self.node.slow = (until_us, times);
        self.node.slow_end = self.node.slow_end.max(until_us + SLOWEST_US * times);
    }

    /// When this operation ends, if it is one of the reads that are late. What waits behind it may wait that long.
    pub(super) fn late_read(&mut self, request: &DiskRequest) -> Option<u64> {
        let DiskRequest::Read { file, .. } = request else {
            return None;
        };
        if self.now_us >= self.node.reads_late_until || part_of(file) != Some((KEYED, 0)) {
            return None;
        }
        let mut draw = self.draws.of("late-read", 0);
        // Rows are seldom read.
        if !draw.chance(1, if file.ends_with(".seal") { 2 } else { 8 }) {
            return None;
        }
        let done = self.now_us.max(self.node.stalled_until) + draw.between(20_000, 200_000);
        self.mark("late-reads");
        self.stands_still(self.node.stalled_until, done);
        self.node.troubles.no_writes(self.now_us, done);
        Some(done)
    }

    /// The broker stands still until then, which is later than it would have.
    fn stands_still(&mut self, before_us: u64, until_us: u64) {
        self.node
            .troubles
            .stands_still(before_us.max(self.now_us), until_us);
    }

    /// A shard serves; with the last one the broker does.
    pub(super) fn serves(&mut self) {
        if self.node.is_ready() {
            self.settle_damage();
            self.judge_start();
            let since = self.node.starts_since.take().unwrap_or(self.now_us);
            self.node.troubles.process_serves(since, self.now_us);
        }
    }

    /// The broker has started, or has moved its partitions and starts again. Nothing but a disk or a process that
    /// stands still holds that up for long: no file or folder that cannot be removed.
    pub(super) fn judge_start(&mut self) {
        let Some(since) = self.node.starts_since else {
            return;
        };
        let stood = self.node.troubles.idle_us(self.now_us) - self.node.troubles.idle_us(since);
        let took = (self.now_us - since).saturating_sub(stood);
        if took > STARTS_WITHIN_US {
            let text = format!("it took {} ms", took / 1_000);
            self.history.violate("slow-start", text);
        }
    }

    /// See [`crate::legacy::check::troubles::Troubles::idle_us`], the present start and the time that this client
    /// did not read counted.
    pub(super) fn idle_us(&self, client: usize) -> u64 {
        let since = self.node.starts_since.unwrap_or(self.now_us);
        self.node.troubles.idle_us(self.now_us)
            + (self.now_us - since)
            + self.clients[client].slow_us
    }

    /// A call that writes waits for room where the disk takes nothing, as long as the broker lets any call
    /// wait; others of its connection wait behind it. What waits holds room: a connection that is not read
    /// for want of it may wait for another client's.
    fn waits_for_room(&self, number: usize) -> u64 {
        let mut waits = self.writes_wait(&self.clients[number]);
        if let Some(link) = self.link_of(number).filter(|link| link.blocked) {
            // Or for that of one who is gone: what it asked for goes on.
            let first = self.clients[number].waiting.front();
            waits |=
                first.is_some_and(|it| self.node.troubles.writes_since(it.sent_us, self.now_us));
            let others = (0..self.clients.len()).filter(|other| {
                let other = self.link_of(*other);
                other.is_some_and(|other| other.shard == link.shard)
            });
            waits |= others
                .map(|other| &self.clients[other])
                .any(|other| self.writes_wait(other));
        }
        if waits { SLOW_US } else { 0 }
    }

    /// A call of this client's that writes waits, and the disk has taken nothing meanwhile. A batch that
    /// asks for no answer waits as well, and what was asked after it waits behind it.
    fn writes_wait(&self, client: &Client) -> bool {
        let silent = client.silent;
        let reads = |op: &Op| matches!(op, Op::Fetch { .. } | Op::Audit { .. });
        let behind = |it: &&Waiting| silent.is_some() || !reads(&it.op);
        let calls = client.waiting.iter().filter(behind).map(|it| it.sent_us);
        let closing = silent.filter(|it| it.bad && client.waiting.is_empty());
        let mut all = calls.chain(closing.map(|it| it.since_us));
        all.any(|since_us| self.node.troubles.writes_since(since_us, self.now_us))
    }

    fn link_of(&self, number: usize) -> Option<&Link> {
        let conn = self.clients[number].conn?;
        self.node.links.get(&conn)
    }

    /// A client has waited: too long, unless the world stood still meanwhile. Then it gives up.
    pub(super) fn timed_out(&mut self, number: usize) {
        let timer = &mut self.clients[number].timer_us;
        if timer.take_if(|at| *at == self.now_us).is_none() {
            return;
        }
        let client = &self.clients[number];
        if client.due_us > self.now_us {
            return self.answer_within(number, client.due_us - self.now_us);
        }
        let silent = client.silent.filter(|silent| silent.bad);
        let waiting = (client.waiting.front(), client.waiting.back());
        let (since, due, idle) = match (waiting, silent) {
            ((Some(first), Some(last)), _) => {
                (first.sent_us, last.sent_us + last.within_us, last.idle_us)
            }
            // It waits for its connection to be closed.
            (_, Some(silent)) => {
                let since = silent.since_us;
                (since, since + ANSWERED_WITHIN_US, silent.idle_us)
            }
            _ => return,
        };
        let busy = self.node.troubles.busy_us(since, self.now_us);
        let due = due + (self.idle_us(number) - idle) + self.waits_for_room(number) + busy;
        if due > self.now_us {
            return self.answer_within(number, due - self.now_us);
        }
        let text = format!("client {number}: {:?}", client.waiting.front());
        let explained = self.is_stopping() || client.cut;
        if !explained {
            self.history.violate("hung-call", text);
        }
        self.lose_connection(number);
    }
}
