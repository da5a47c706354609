//! Scripted clients take their steps, and what the coordinators have is compared with what a start would find.

use seedlog_core::shard::Shard;

use super::event::Event;
use super::fork::Fork;
use super::view::View;
use crate::load::moment::Moment;
use crate::load::ops::Op;
use crate::load::script::Next;

impl View<'_> {
    /// A scripted client has a connection, and nothing under way.
    pub(super) fn follow_script(&mut self, number: usize) {
        let now_us = self.now_us;
        let at = Moment {
            sent_us: now_us,
            now_us,
            troubles: &self.node.troubles,
        };
        let next = match self.progress.created {
            true => {
                self.clients[number].scripted(at, self.history, |script, scene| script.next(scene))
            }
            false => Some(Next::Wait(now_us + 10_000)),
        };
        match next {
            Some(Next::Send(request, version)) => self.send(number, Op::Scripted(request, version)),
            Some(Next::Wait(until_us)) => {
                self.clients[number]
                    .script
                    .iter_mut()
                    .for_each(|it| it.wakes_us = until_us);
                self.at(until_us, Event::Act { client: number });
            }
            Some(Next::Done) | None => {
                self.clients[number].left = 0;
                self.maybe_audit();
            }
        }
    }

    /// P7 of groups: after a power cut each coordinator that can load has what this one has.
    pub(super) fn compare_groups(&mut self) {
        let shards = || self.node.broker.iter().flat_map(|broker| &broker.shards);
        let ids = shards().flat_map(Shard::replicas).map(|it| it.log().id());
        let loaded = Vec::from_iter(
            ids.filter_map(|id| Some((id, shards().find_map(|it| it.durable_groups(id))?))),
        );
        if loaded.is_empty() {
            return;
        }
        let fork = Fork::boot(self, self.fork_disk(&mut self.draws_of("groups", 0), true));
        let pairs = loaded.iter().filter_map(|(id, live)| {
            Some((
                *live,
                fork.shards.iter().find_map(|it| it.durable_groups(*id))?,
            ))
        });
        let verdicts = Vec::from_iter(pairs.map(|(live, found)| {
            (live != found).then(|| format!("{live:?}, and after a power cut {found:?}"))
        }));
        for verdict in verdicts {
            match verdict {
                Some(text) => self.history.violate("P7", text),
                None => self.mark("groups-compared"),
            }
        }
    }
}
