//! Closes connections that are idle or stalled, and those that hold scarce memory without progress.
//!
//! After a pause of the broker itself, clients get a grace period, because their bytes may be waiting in the sockets.

use std::cmp::Reverse;

use super::state::{Connection, Held};
use crate::contract::CloseReason;
use crate::gateway::Gateway;
use crate::ids::ConnId;
use crate::pools::Pool;
use crate::time::Instant;
use crate::turn::Turn;

/// A turn that is so late follows a pause of the whole process, such as SIGSTOP or a suspended machine.
const LATE_MS: u64 = 1_000;
/// The grace period after such a pause.
const SPARED_MS: u64 = 1_000;
/// The least time between two grace periods, so that a shard that is merely slow still closes stalled connections.
const SPARED_AGAIN_MS: u64 = 10_000;

/// A gap of this length between turns may be a shorter pause, which can end just at a client's deadline.
const AWAY_MS: u64 = 100;
/// So the shard must have been running this long before it closes a connection.
const AWAKE_MS: u64 = 50;

impl Gateway {
    /// Brings the connection's next check forward to its deadline, if that is earlier.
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

    /// Detects a pause of the shard, and grants clients a grace period after it.
    ///
    /// A shard whose every turn is late is merely slow, and grants it only every second turn. Two late turns with quick
    /// ones between them are two pauses, and both count. A third does not, or alternating slow and quick turns would
    /// keep a stalled client forever.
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
            self.timeouts.sparing_until = turn.after_ms(SPARED_MS);
            self.timeouts.spared = true;
        } else if away && (!spared || may_be_second_stop) {
            self.timeouts.is_second_stop = spared;
            self.timeouts.recheck_at = turn.after_ms(AWAKE_MS);
        }
    }

    /// Records when the next turn is due, to detect that it is late.
    pub fn awaits(&mut self, due: Option<Instant>) {
        self.timeouts.awaited = due;
    }

    /// When the shard must wake up to enforce this deadline of a client.
    pub fn turn_for(&self, at: Instant) -> Instant {
        let at = at
            .max(self.timeouts.sparing_until)
            .max(self.timeouts.recheck_at);
        if self.timeouts.turned_at.plus_millis(AWAY_MS) < at {
            at.minus_millis(AWAKE_MS)
        } else {
            at
        }
    }

    /// Closes idle and stalled connections.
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
            if at <= turn.now.mono {
                self.close(turn, conn, why)
            } else {
                self.watch(turn, conn)
            }
        }
        self.close_stalled_holders(turn);
    }

    /// Closes connections that hold memory of a nearly full pool and have stalled.
    fn close_stalled_holders(&mut self, turn: &mut Turn) {
        self.evict_blocking(turn);
        let check_at = self.timeouts.pressure_check_at;
        if check_at.is_some_and(|at| at > turn.now.mono) {
            return;
        }
        self.timeouts.pressure_check_at = None;
        let mut decodes = true;
        for held in Held::ALL {
            if matches!(held, Held::Request) && !decodes {
                // The requests that waited for that memory are decoded first.
                let most_ms = turn.config.limits.pressed_stall_ms;
                let again = turn.after_ms(most_ms);
                self.timeouts.pressure_check_at.get_or_insert(again);
                continue;
            }
            while self.is_scarce(held) && self.close_stalled(turn, held) {
                if matches!(held, Held::Waiting { .. }) {
                    // Its requests release their memory before the next turn, which may be enough.
                    decodes = false;
                    self.timeouts.pressure_check_at = Some(turn.now.mono);
                    break;
                }
            }
        }
    }

    /// Whether clients hold so much of this memory that a stalled one must be closed.
    fn is_scarce(&self, held: Held) -> bool {
        let pool = self.pool_of(held);
        match held {
            // Reservations of running fetches do not count: they are large but brief.
            Held::Response(0) if pool.is_nearly_full() => {
                let unread = self.conns.values().map(|it| it.unsent[0]).sum();
                pool.holding(unread).is_nearly_full()
            }
            // A complete request that waits to be decoded is not its client's fault, and closing would not help.
            Held::Request if pool.is_nearly_full() => {
                let stalls = |connection: &&Connection| connection.stalled_with(held).is_some();
                let connections = self.conns.values().filter(stalls);
                pool.holding(connections.map(|connection| connection.receiving).sum())
                    .is_nearly_full()
            }
            _ => pool.is_nearly_full(),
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

    /// The connection that has stalled longest with this memory, and since when. When no more bytes may arrive, most
    /// requests stall through no fault of their own, so the largest holder is chosen, unless it is known to wait for
    /// the shard. The partial requests of clients that have not logged in go before all others.
    fn stalled_longest(&self, turn: &Turn, held: Held) -> Option<(Instant, ConnId)> {
        let closed = matches!(held, Held::Request) && !self.pools.frames.has_space();
        let stalled = self.conns.iter().filter_map(|(conn, connection)| {
            let is_unauthenticated =
                matches!(held, Held::Request) && connection.login.deadline().is_some();
            let since = connection.stalled_with(held)?;
            let waits = connection.is_left_unread
                && turn.now.mono < since.plus_millis(turn.config.limits.pressed_stall_ms);
            let most = if closed && !is_unauthenticated && !waits {
                connection.receiving
            } else {
                0
            };
            Some((Reverse((is_unauthenticated, most)), since, *conn))
        });
        stalled.min().map(|(_, since, conn)| (since, conn))
    }

    /// Closes the connection that has stalled longest if that is too long. Otherwise sets a timer for when it will be.
    fn close_stalled(&mut self, turn: &mut Turn, held: Held) -> bool {
        let Some((since, conn)) = self.stalled_longest(turn, held) else {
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
        let check_at = self.timeouts.pressure_check_at.get_or_insert(at);
        *check_at = at.min(*check_at);
        false
    }
}
