//! A consumer's connection to one broker. It reads at the tail in an incremental fetch session (KIP-227).

use std::collections::BTreeMap;

use seedlog_client::connection::BrokerConnection;
use seedlog_client::error::ClientError;
use seedlog_client::records::fetch_request;
use seedlog_client::topics::{Isolation, topic_ref};
use seedlog_core::api::{Request, Response};
use seedlog_core::batch::BatchHeader;
use seedlog_core::error_code::ErrorCode;

use crate::bench::load::BenchFlags;

/// The session epochs that open and close a session.
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

pub struct Fetcher<'a> {
    pub connection: BrokerConnection,
    common: &'a BenchFlags,
    /// The next offset of each partition.
    next: BTreeMap<i32, i64>,
    /// The offsets that have advanced since the last request.
    changed: BTreeMap<i32, i64>,
    session_id: i32,
    session_epoch: i32,
}

impl<'a> Fetcher<'a> {
    /// Opens a session on these partitions, without waiting for records.
    pub fn open(
        connection: BrokerConnection,
        common: &'a BenchFlags,
        next: BTreeMap<i32, i64>,
    ) -> Result<Fetcher<'a>, ClientError> {
        let mut fetcher = Fetcher {
            connection,
            common,
            next,
            changed: BTreeMap::new(),
            session_id: 0,
            session_epoch: INITIAL_EPOCH,
        };
        let mut request = fetcher.request();
        if let Request::Fetch(it) = &mut request {
            it.max_wait_ms = 0;
        }
        let response = fetcher.connection.call(&request)?;
        fetcher.take(response, |_, _| {})?;
        Ok(fetcher)
    }

    fn request(&mut self) -> Request {
        let offsets = match self.session_epoch {
            INITIAL_EPOCH => &self.next,
            _ => &self.changed,
        };
        let mut request = fetch_request(
            topic_ref(&self.common.topic),
            offsets,
            Isolation::ReadUncommitted,
        );
        if let Request::Fetch(it) = &mut request {
            (it.session_id, it.session_epoch) = (self.session_id, self.session_epoch);
        }
        self.changed.clear();
        request
    }

    /// Sends the next fetch.
    pub fn send(&mut self) -> Result<(), ClientError> {
        let request = self.request();
        self.connection.send(&request).map(drop)
    }

    /// Takes the response to the last fetch. Passes the partition and the header of each batch to `received`.
    pub fn take(
        &mut self,
        response: Response,
        mut received: impl FnMut(i32, BatchHeader),
    ) -> Result<(), ClientError> {
        let Response::Fetch(response) = response else {
            return Err(ClientError::unexpected(&response));
        };
        let is_evicted = matches!(
            response.error,
            ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch
        );
        if is_evicted && self.session_epoch != INITIAL_EPOCH {
            (self.session_id, self.session_epoch) = (0, INITIAL_EPOCH);
            return Ok(());
        }
        if self.session_epoch == INITIAL_EPOCH {
            self.session_id = response.session_id;
        }
        // A broker whose session cache is full grants none. The next fetch then lists all partitions again.
        if self.session_id != 0 {
            self.session_epoch = self.session_epoch.checked_add(1).unwrap_or(1);
        }
        self.common.each_batch(response, |index, header| {
            if let Some(next) = self.next.get_mut(&index) {
                *next = header.next_offset();
                self.changed.insert(index, *next);
                received(index, header);
            }
        })
    }
}

/// Closes the sessions, so that repeated runs do not fill the brokers' session caches. A failure here does not affect
/// the results.
pub fn close(fetchers: &mut [Fetcher]) {
    let sent = fetchers.iter_mut().filter_map(|fetcher| {
        fetcher.session_epoch = FINAL_EPOCH;
        let request = fetcher.request();
        Some((fetcher.connection.send(&request).ok()?, fetcher))
    });
    for (correlation, fetcher) in Vec::from_iter(sent) {
        while fetcher
            .connection
            .receive()
            .is_ok_and(|it| it.0 != correlation)
        {}
    }
}
