//! When a connection is given up: it is idle or stalled, or it holds what others need and does not move.

use std::cmp::Reverse;

use super::state::{Connection, Held};
use crate::contract::CloseReason;
use crate::gateway::Gateway;
use crate::ids::ConnId;
use crate::pools::Pool;
use crate::time::Instant;
use crate::turn::Turn;

/// A turn that comes so long after it was due follows a stop of the whole process: SIGSTOP, a machine that
/// was suspended. What clients sent or took meanwhile is in sockets that nobody has looked at yet.
const LATE_MS: u64 = 1_000;
/// Then nobody is given up for so long.
const SPARED_MS: u64 = 1_000;
/// But not again within so long: a shard that is only slow must give up who stalls all the same.
const SPARED_AGAIN_MS: u64 = 10_000;

/// A turn that comes so long after the last one may follow a shorter stop, also where nothing was due in it:
/// a client's deadline and the end of a stop can come together.
const AWAY_MS: u64 = 100;
/// So the shard is awake so long before it gives a client up, and if it was not, looks again so long after.
const AWAKE_MS: u64 = 50;

impl Gateway {
    /// Look at a connection when it would be given up, if that is sooner than it is looked at anyway.
    pub fn watch(&mut self, turn: &mut Turn, conn: ConnId) {
        let limits = turn.config.limits;
        let Some(connection) = self.conns.get_mut(&conn) else {
            return;
        };
        let (at, _) = connection.deadline(&limits);
        if at < connection.check_at {
            self.timeouts.deadlines.cancel(connection.check_at, conn);
            connection.check_at = at;
            self.timeouts.deadlines.set(at, conn);
        }
    }

    /// A turn begins. If it is late, the shard was away, and clients are spared until their sockets have
    /// been looked at. One whose every turn comes so late is only slow: it spares them in every second one.
    /// With quick turns between them two such are two stops, and both spare. A third does not: else slow and quick
    /// turns in alternation would keep a stalled client for ever.
    pub fn begin_turn(&mut self, turn: &Turn) {
        self.allow_large();
        let turned_at = std::mem::replace(&mut self.timeouts.turned_at, turn.now.mono);
        let away = turn.now.mono > turned_at.plus_millis(AWAY_MS);
        let spared = self.timeouts.spared;
        self.timeouts.spared &= turn.now.mono < self.timeouts.recheck_at;
        let may_be_second_stop = self.timeouts.is_quick && !self.timeouts.is_second_stop;
        if turn.now.mono > turned_at {
            self.timeouts.is_quick = !away;
        }
        let due = self.timeouts.awaited.take();
        let late = due.is_some_and(|due| turn.now.mono > due.plus_millis(LATE_MS));
        if late && turn.now.mono >= self.timeouts.sparing_until.plus_millis(SPARED_AGAIN_MS) {
            self.timeouts.sparing_until = turn.now.mono.plus_millis(SPARED_MS);
            self.timeouts.spared = true;
        } else if away && (!spared || may_be_second_stop) {
            self.timeouts.is_second_stop = spared;
            self.timeouts.recheck_at = turn.now.mono.plus_millis(AWAKE_MS);
        }
    }

    /// When the next turn is due.
    pub fn awaits(&mut self, due: Option<Instant>) {
        self.timeouts.awaited = due;
    }

    /// When there is to be a turn for this deadline of a client.
    pub fn turn_for(&self, at: Instant) -> Instant {
        let at = at
            .max(self.timeouts.sparing_until)
            .max(self.timeouts.recheck_at);
        match self.timeouts.turned_at.plus_millis(AWAY_MS) < at {
            true => at.minus_millis(AWAKE_MS),
            false => at,
        }
    }

    /// Give up connections that are idle or stalled.
    pub fn expire_connections(&mut self, turn: &mut Turn) {
        if turn.now.mono < self.timeouts.sparing_until {
            return;
        }
        while self.timeouts.deadlines.is_due(turn.now.mono) {
            if self.timeouts.recheck_at > turn.now.mono {
                self.timeouts.spared = true;
                break;
            }
            let limits = turn.config.limits;
            let conn = self.timeouts.deadlines.pop_due(turn.now.mono);
            let connection = conn.and_then(|conn| Some((conn, self.conns.get_mut(&conn)?)));
            let Some((conn, connection)) = connection else {
                continue;
            };
            connection.check_at = Instant(u64::MAX);
            let (at, why) = connection.deadline(&limits);
            match at <= turn.now.mono {
                true => self.close(turn, conn, why),
                false => self.watch(turn, conn),
            }
        }
        self.close_stalled_holders(turn);
    }

    /// A pool that is nearly used up: whoever holds some of it and has not moved for long lets go.
    fn close_stalled_holders(&mut self, turn: &mut Turn) {
        self.evict_blocking(turn);
        if self
            .timeouts
            .pressed_until
            .is_some_and(|at| at > turn.now.mono)
        {
            return;
        }
        self.timeouts.pressed_until = None;
        let mut decodes = true;
        for held in Held::ALL {
            if matches!(held, Held::Request) && !decodes {
                // Requests that waited for that room are decoded now.
                let most_ms = turn.config.limits.pressed_stall_ms;
                let again = turn.now.mono.plus_millis(most_ms);
                self.timeouts.pressed_until.get_or_insert(again);
                continue;
            }
            while self.is_pressed(held) && self.close_stalled(turn, held) {
                if matches!(held, Held::Waiting { .. }) {
                    // What its calls hold is given back before the next turn: that may be enough.
                    decodes = false;
                    self.timeouts.pressed_until = Some(turn.now.mono);
                    break;
                }
            }
        }
    }

    /// Clients hold so much of this that one who does not move must go.
    fn is_pressed(&self, held: Held) -> bool {
        let pool = self.pool_of(held);
        match held {
            // What fetches have reserved is not what readers hold: it may be much, and is soon given back.
            Held::Response(0) if pool.is_pressed() => {
                let unread = self
                    .conns
                    .values()
                    .map(|connection| connection.unsent[0])
                    .sum();
                pool.holding(unread).is_pressed()
            }
            // A whole request that waits to be decoded is no fault of its client, nor of those that are not read
            // meanwhile: closing them would not help.
            Held::Request if pool.is_pressed() => {
                let stalls = |connection: &&Connection| connection.stalled_with(held).is_some();
                let connections = self.conns.values().filter(stalls);
                pool.holding(connections.map(|connection| connection.receiving).sum())
                    .is_pressed()
            }
            _ => pool.is_pressed(),
        }
    }

    fn pool_of(&self, held: Held) -> &Pool {
        match held {
            Held::Request => &self.pools.frames,
            Held::Response(0) => &self.pools.fetches,
            Held::Response(1) => &self.pools.replies,
            Held::Response(_) => &self.pools.large_replies,
            Held::Waiting { produce: true } => &self.pools.produces,
            Held::Waiting { produce: false } => &self.pools.requests,
        }
    }

    /// Who has stalled longest with some of this, and since when. Where no more may arrive, most requests stand
    /// still through no fault of their clients: who holds most then lets others go on.
    fn stalled_longest(&self, held: Held) -> Option<(Instant, ConnId)> {
        let closed = matches!(held, Held::Request) && !self.pools.frames.has_room();
        let stalled = self.conns.iter().filter_map(|(conn, connection)| {
            let most = if closed { connection.receiving } else { 0 };
            Some((Reverse(most), connection.stalled_with(held)?, *conn))
        });
        stalled.min().map(|(_, since, conn)| (since, conn))
    }

    /// Give up who has stalled longest with some of this, if that is too long; else come back when it
    /// will be.
    fn close_stalled(&mut self, turn: &mut Turn, held: Held) -> bool {
        let Some((since, conn)) = self.stalled_longest(held) else {
            return false;
        };
        let at = since.plus_millis(turn.config.limits.pressed_stall_ms);
        self.timeouts.spared |= at <= turn.now.mono && self.timeouts.recheck_at > turn.now.mono;
        let at = at.max(self.timeouts.recheck_at);
        if at <= turn.now.mono {
            let connection = self.conns.get(&conn);
            let why = match held {
                Held::Request if connection.is_some_and(Connection::is_receiving) => {
                    CloseReason::StalledRequest
                }
                _ => CloseReason::StalledReader,
            };
            self.close(turn, conn, why);
            return true;
        }
        let sooner = self.timeouts.pressed_until.is_none_or(|before| at < before);
        if sooner {
            self.timeouts.pressed_until = Some(at);
        }
        false
    }
}
