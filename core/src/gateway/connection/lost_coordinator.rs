//! Wakes a transactional librdkafka producer that waits for a group coordinator which has left.
//!
//! librdkafka drops a broker that Metadata no longer lists, but keeps it as its cached coordinator. It then sends no
//! TxnOffsetCommit, and looks for the new coordinator only when one of its connections opens or closes. So after a
//! fencing, the gateway closes a connection that falls silent after AddOffsetsToTxn. Other producers just reconnect.

use crate::api::Response;
use crate::error_code::ErrorCode;
use crate::gateway::Gateway;
use crate::ids::ConnId;
use crate::image::Record;
use crate::turn::Turn;

/// librdkafka ignores the changes of its connections during the first second of its wait.
const SILENT_MS: u64 = 2_000;
/// librdkafka forgets a coordinator that it has not used for so long (`metadata.max.age.ms`).
const CACHED_MS: u64 = 15 * 60_000;

impl Gateway {
    /// Looks for a fencing in new metadata. A `whole` image may hide one.
    pub fn note_fencing(&mut self, turn: &mut Turn, whole: bool, records: &[Record]) {
        let fences = |it: &Record| {
            matches!(it, Record::Member(it) if it.fenced_at >= 0)
                || matches!(it, Record::Unregister(_))
        };
        if (whole && !turn.is_only_node()) || records.iter().any(fences) {
            self.fenced_at = Some(turn.now.mono);
            let conns = self.conns.iter();
            let waiting = conns.filter(|(_, it)| it.has_added_offsets && !it.gone);
            for conn in Vec::from_iter(waiting.map(|(conn, _)| *conn)) {
                self.close_if_silent(turn, conn);
            }
        }
    }

    /// Watches the responses of a connection for a successful AddOffsetsToTxn.
    pub(super) fn note_added_offsets(
        &mut self,
        turn: &mut Turn,
        conn: ConnId,
        response: &Response,
    ) {
        if !matches!(response, Response::AddOffsetsToTxn(it) if it.error == ErrorCode::None) {
            return;
        }
        let connection = self.conns.get_mut(&conn);
        let Some(connection) = connection.filter(|it| !it.gone && !it.has_queued()) else {
            return;
        };
        connection.has_added_offsets = true;
        let cached_until = self.fenced_at.map(|at| at.plus_millis(CACHED_MS));
        if cached_until.is_some_and(|until| turn.now.mono < until) {
            self.close_if_silent(turn, conn);
        }
    }

    fn close_if_silent(&mut self, turn: &mut Turn, conn: ConnId) {
        if let Some(connection) = self.conns.get_mut(&conn) {
            connection.idle_at = Some(turn.after_ms(SILENT_MS));
            self.watch(turn, conn);
        }
    }
}
