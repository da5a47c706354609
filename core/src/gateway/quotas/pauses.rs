//! Charges a connection's requests and responses to its quotas, and pauses it while they are in debt.

use std::sync::Arc;

use super::buckets::ClientQuotas;
use crate::api::*;
use crate::contract::{CloseReason, QuotaUse};
use crate::gateway::Gateway;
use crate::gateway::connection::state::Pace;
use crate::ids::{ConnId, ShardId};
use crate::image::{QuotaBucket, QuotaKind};
use crate::time::Instant;
use crate::turn::Turn;

/// The longest pause for one request. Clients give up on a connection that stays silent for longer.
const PAUSE_MAX_MS: u64 = 30_000;
/// A new connection that would have to wait longer for its address's quota is closed, as in Kafka.
const CONNECT_PAUSE_MAX_MS: u64 = 1_000;
/// A fetch may return this part of a second's quota even from an empty bucket, so that it can still wait for records.
const FETCH_FLOOR_PART: u64 = 10;

impl Gateway {
    pub fn set_client_id(&mut self, conn: ConnId, id: String) {
        if let Some(connection) = self.conns.get_mut(&conn) {
            connection.quotas = ClientQuotas::new(id);
        }
    }

    fn bucket_of(
        &mut self,
        turn: &Turn,
        conn: ConnId,
        kind: QuotaKind,
    ) -> Option<Arc<QuotaBucket>> {
        let connection = self.conns.get_mut(&conn)?;
        connection
            .quotas
            .bucket(turn, &connection.login.identity().principal, kind)
    }

    /// Charges a new connection to the quota of its address.
    pub fn charge_connection(&mut self, turn: &mut Turn, conn: ConnId) {
        let connection = self.conns.get(&conn);
        let address = connection.and_then(|it| it.login.identity().address);
        let quotas = turn.image.security().quotas();
        let address = address.filter(|_| !quotas.all().is_empty());
        let Some(bucket) = address.and_then(|it| quotas.of_address(it)).map(Arc::new) else {
            return;
        };
        if self.buckets.solvent_at(&bucket) < turn.after_ms(CONNECT_PAUSE_MAX_MS) {
            self.charge(turn, conn, &bucket, 1)
        } else {
            self.close(turn, conn, CloseReason::ConnectionRate)
        }
    }

    /// Charges a Produce request that starts, or cuts a Fetch request down to its balance.
    pub fn charge_request(&mut self, turn: &mut Turn, conn: ConnId, request: &mut Request) {
        match request {
            Request::Produce(it) => {
                if let Some(bucket) = self.bucket_of(turn, conn, QuotaKind::Produce) {
                    self.charge(turn, conn, &bucket, it.record_bytes());
                }
            }
            Request::Fetch(FetchRequest { max_bytes, .. })
            | Request::ShareFetch(ShareFetchRequest { max_bytes, .. }) => {
                if let Some(bucket) = self.bucket_of(turn, conn, QuotaKind::Fetch) {
                    let balance = self.buckets.balance(turn.now.mono, &bucket);
                    let most = balance.max(bucket.rate.div_ceil(FETCH_FLOOR_PART));
                    *max_bytes = most.try_into().unwrap_or(i32::MAX).min(*max_bytes);
                }
            }
            _ => {}
        }
    }

    /// Charges the records of a Fetch response, and tells the client for how long it is paused.
    pub fn charge_response(&mut self, turn: &mut Turn, conn: ConnId, response: &mut Response) {
        let throttle_time_ms = match response {
            Response::Produce(it) => &mut it.throttle_time_ms,
            Response::Fetch(it) => {
                if let Some(bucket) = self.bucket_of(turn, conn, QuotaKind::Fetch) {
                    let parts = it.topics.iter().flat_map(|it| &it.partitions);
                    let bytes: usize = parts.map(PartitionFetched::bytes).sum();
                    self.charge(turn, conn, &bucket, bytes as u64);
                }
                &mut it.throttle_time_ms
            }
            Response::ShareFetch(it) => {
                if let Some(bucket) = self.bucket_of(turn, conn, QuotaKind::Fetch) {
                    let parts = it.topics.iter().flat_map(|it| &it.partitions);
                    let bytes: usize = parts.map(SharePartitionFetched::bytes).sum();
                    self.charge(turn, conn, &bucket, bytes as u64);
                }
                &mut it.throttle_time_ms
            }
            _ => return,
        };
        let until = self.conns.get(&conn).and_then(|it| it.paused_until);
        *throttle_time_ms = until.map_or(0, |it| it.millis_since(turn.now.mono) as i32);
    }

    fn charge(&mut self, turn: &mut Turn, conn: ConnId, bucket: &Arc<QuotaBucket>, amount: u64) {
        if amount == 0 {
            return;
        }
        self.buckets.take(turn, bucket, amount);
        let now = turn.now.mono;
        let solvent_at = self.buckets.solvent_at(bucket);
        let until = solvent_at.min(now.plus_millis(PAUSE_MAX_MS));
        let Some(connection) = self.conns.get_mut(&conn).filter(|it| !it.gone) else {
            return;
        };
        if until > connection.paused_until.unwrap_or(now) {
            let before = connection.paused_until.replace(until);
            self.pauses.shift(before, Some(until), conn);
            turn.out
                .pauses
                .extend(before.is_none().then_some((conn, true)));
        }
    }

    /// Releases the connections whose pauses are over. The time of a pause does not count as a stall.
    pub fn end_pauses(&mut self, turn: &mut Turn) {
        let now = turn.now.mono;
        while let Some(conn) = self.pauses.pop_due(now) {
            if let Some(connection) = self.conns.get_mut(&conn) {
                connection.paused_until = None;
                (connection.heard_at, connection.received_at) = (now, now);
                connection.pace_in = Pace::new(now);
                turn.out.pauses.push((conn, false));
                self.watch(turn, conn);
            }
        }
    }

    /// See [`super::buckets::Buckets::report`].
    pub fn report_quota_use(&mut self, turn: &mut Turn) {
        self.buckets.report(turn);
    }

    /// See [`super::buckets::Buckets::reported`].
    pub fn quota_used(&mut self, turn: &mut Turn, from: ShardId, used: QuotaUse) {
        self.buckets.reported(turn, from, used);
    }

    /// See [`super::buckets::Buckets::correct`].
    pub fn quota_level(&mut self, bucket: Arc<QuotaBucket>, full_at: Instant) {
        self.buckets.correct(&bucket, full_at);
    }
}
