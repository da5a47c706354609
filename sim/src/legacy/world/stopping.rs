//! How a broker ends. It halts for what failed it in this life, and for nothing else. After a clean stop every
//! call that it had heard is answered, and what the shards held is there even after a power cut.

use seedlog_core::contract::{Halt, Input};
use seedlog_core::shard::LOCAL_STORE;

use super::event::Event;
use super::view::View;
use crate::disk::concerns;
use crate::kernel::{Host, Link};

/// A clean stop takes no longer, whatever the disk is at; from the end of a `long-stall`, if it meets one.
const STOP_WITHIN_US: u64 = 10_000_000;
/// The last answers are with their clients after this time.
const ANSWERS_US: u64 = 50_000;

impl View<'_> {
    pub(super) fn is_stopping(&self) -> bool {
        self.node.stopping_since.is_some()
    }

    /// The operator stops the broker. From now on it reads what clients send, and answers no new call.
    pub(super) fn ask_to_stop(&mut self) {
        if !self.node.is_up() || self.is_stopping() {
            return;
        }
        self.node.stopping_since = Some(self.now_us);
        self.node.process.served = self.node.is_ready();
        let shards = self.node.shards.len();
        self.mark("clean-stop");
        for shard in 0..shards {
            self.deliver(shard, Input::Shutdown);
        }
        let life = self.node.life;
        self.at(self.now_us + STOP_WITHIN_US, Event::Stopped { life });
    }

    /// A shard has ended. With the last one the broker has, once its answers have arrived.
    pub(super) fn halted_cleanly(&mut self) {
        self.node.process.over += 1;
        if self.node.process.over < self.node.shards.len() {
            return;
        }
        let asked_us = self.node.stopping_since.unwrap_or_default();
        // Of connections that clients have not given up, and on which they take their answers since the stop
        // was asked for: what comes behind answers that nobody takes is not begun.
        let open = |(conn, link): &(&_, &Link)| {
            let client = &self.clients[link.client];
            let takes = !link.is_full() && !link.reads_nothing(asked_us);
            client.conn == Some(**conn) && !client.cut && takes
        };
        let open = self.node.links.iter().filter(open);
        let owed = open.map(|(_, link)| link.server.pending_calls() - link.too_late);
        let owed: usize = owed.sum();
        if owed > 0 && self.node.process.served {
            let text = format!("{owed} calls were never answered");
            self.history.violate("clean-stop", text);
        }
        let disk = self.fork_disk(&mut self.draws_of("stopped", self.node.life), true);
        self.compare_with_replay(disk);
        self.mark("stopped-cleanly");
        let life = self.node.life;
        self.at(self.now_us + ANSWERS_US, Event::Stopped { life });
    }

    /// A shard's reason to halt names what it failed at, and there a fault did strike it in this life. It can go
    /// on without any file but those in `journal/` and the local store.
    fn may_halt(&self, shard: usize, reason: &str) -> bool {
        let name = reason.split(": ").next().unwrap_or_default();
        let needed = name == LOCAL_STORE || name == "journal" || name.starts_with("journal/");
        if !needed {
            return false;
        }
        self.node.threads[shard]
            .failed
            .iter()
            .any(|it| concerns(it, name))
    }

    pub(super) fn halted(&mut self, shard: usize, halt: Halt) {
        if let (Halt::Fatal(reason), true) = (&halt, self.progress.ending.is_on()) {
            return self.refused(reason);
        }
        match halt {
            Halt::Clean if self.is_stopping() => return self.halted_cleanly(),
            Halt::Again => {
                self.node.process.over += 1;
                if self.node.process.over < self.node.shards.len() {
                    return;
                }
                self.judge_start();
                self.mark("resharded");
            }
            Halt::Fatal(reason) if self.may_halt(shard, &reason) => self.mark("halt"),
            halt => self.history.violate("halt", format!("{halt:?}")),
        }
        self.stop_broker();
    }

    pub(super) fn stopped(&mut self) {
        if self.node.process.over < self.node.shards.len() {
            let (life, due_us) = (self.node.life, self.node.long_stall_until + STOP_WITHIN_US);
            if due_us > self.now_us {
                return self.at(due_us, Event::Stopped { life });
            }
            let text = format!("not over after {} s", STOP_WITHIN_US / 1_000_000);
            self.history.violate("clean-stop", text);
        }
        self.stop_broker();
    }
}
