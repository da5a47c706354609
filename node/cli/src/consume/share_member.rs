//! The membership of `seedlog consume --queue` in its share group, and the acknowledgements of what it has fetched.

use std::collections::BTreeMap;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use seedlog_client::error::{ClientError, check_response, with_retries};
use seedlog_client::response;
use seedlog_client::routing::Client;
use seedlog_client::security::Security;
use seedlog_client::topics::check_topic_id;
use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use seedlog_net::consumer::{Outcomes, Worker, is_fenced};

/// The longest time between two renewals. A lock ends with its connection, and a broker closes an idle one.
const RENEWAL_MAX: Duration = Duration::from_secs(10);
/// The time between two heartbeats during a long job. It is below every session timeout.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

pub struct ShareMember {
    pub worker: Worker,
    epoch: i32,
    heartbeat_at: Instant,
    assigned: Vec<i32>,
    has_joined: bool,
    /// Dropping it ends the thread that sends the heartbeats during a long job.
    heartbeats: Option<Sender<()>>,
}

/// The locks that one fetch has taken at a leader.
pub struct Locks {
    pub leader: NodeId,
    /// The epoch of the share session's last request.
    session_epoch: i32,
    renewal_interval: Duration,
    /// `None` once a renewal has failed.
    renew_at: Option<Instant>,
}

impl Locks {
    pub fn of(leader: NodeId, response: &ShareFetchResponse) -> Locks {
        let lock = Duration::from_millis(response.lock_timeout_ms.unsigned_abs().into());
        let renewal_interval = RENEWAL_MAX.min(lock / 3);
        Locks {
            leader,
            session_epoch: 0,
            renewal_interval,
            renew_at: Some(Instant::now() + renewal_interval),
        }
    }
}

impl ShareMember {
    pub fn new(worker: Worker) -> ShareMember {
        ShareMember {
            worker,
            epoch: 0,
            heartbeat_at: Instant::now(),
            assigned: Vec::new(),
            has_joined: false,
            heartbeats: None,
        }
    }

    fn send_heartbeat(&mut self, client: &mut Client) -> Result<(), ClientError> {
        let response = client.call_with_reconnect(&self.worker.heartbeat(self.epoch))?;
        match check_response(&response, &format!("member of group {}", self.worker.group)) {
            Err(failure) if is_fenced(failure.code()) && self.epoch != 0 => {
                self.epoch = 0;
                return Ok(());
            }
            other => other?,
        }
        let response = response!(ShareGroupHeartbeat, response);
        (self.epoch, self.has_joined) = (response.member_epoch, true);
        self.heartbeat_at = Instant::now()
            + Duration::from_millis(response.heartbeat_interval_ms.unsigned_abs().into());
        if let Some(Assigned { topics }) = response.assignment {
            let own = topics
                .into_iter()
                .filter(|it| it.topic_id == self.worker.topic.id);
            self.assigned = own.flat_map(|it| it.partitions).collect();
            // The topic may have been recreated, or the coordinator may not know it yet.
            if self.assigned.is_empty() {
                check_topic_id(client, &self.worker.topic)?;
            }
        }
        Ok(())
    }

    /// Sends a heartbeat if one is due, or if `is_urgent`.
    pub fn heartbeat(&mut self, client: &mut Client, is_urgent: bool) -> Result<(), ClientError> {
        self.heartbeats = None;
        if is_urgent || Instant::now() >= self.heartbeat_at {
            with_retries(|| self.send_heartbeat(client))?;
        }
        Ok(())
    }

    /// A member that cannot leave is removed after its session timeout.
    pub fn leave(&mut self, client: &mut Client) {
        if self.has_joined {
            self.epoch = LEAVES;
            let _ = self.heartbeat(client, true);
        }
    }

    /// The assigned partitions that have a leader.
    pub fn by_leader(
        &self,
        client: &mut Client,
    ) -> Result<BTreeMap<NodeId, Vec<i32>>, ClientError> {
        let (mut all, mut leaderless) = (BTreeMap::<_, Vec<_>>::new(), None);
        for index in &self.assigned {
            match client.leader(&self.worker.topic.name, *index) {
                Ok(leader) => all.entry(leader).or_default().push(*index),
                Err(failure) => leaderless = Some(failure),
            }
        }
        leaderless.filter(|_| all.is_empty()).map_or(Ok(all), Err)
    }

    pub fn acknowledge(
        &self,
        client: &mut Client,
        locks: &mut Locks,
        outcomes: &BTreeMap<i32, Outcomes>,
        what: &str,
    ) -> Result<(), ClientError> {
        locks.session_epoch += 1;
        let mut request = self.worker.acknowledge(outcomes);
        request.session_epoch = locks.session_epoch;
        let request = Request::ShareAcknowledge(request);
        check_response(&client.call_at(locks.leader, &request)?, what)
    }

    /// Releases everything that the member holds at a leader, without an attempt.
    pub fn give_back(&self, client: &mut Client, leader: NodeId) {
        // Otherwise the locks end with the connection.
        let _ = client.call_at(
            leader,
            &Request::ShareAcknowledge(self.worker.give_back_all()),
        );
    }

    /// Hands the heartbeats to a thread until the next one of the member's own. A stalled coordinator must not delay a renewal.
    pub fn keep_membership(&mut self, bootstrap: &str, security: &Security) {
        if self.heartbeats.is_some() || Instant::now() < self.heartbeat_at {
            return;
        }
        let (worker, bootstrap, security) =
            (self.worker.clone(), bootstrap.to_string(), security.clone());
        let (sender, ended) = channel();
        // The thread joins each time, and so does the member afterwards. That gets it the assignment which it has missed.
        (self.heartbeats, self.epoch) = (Some(sender), 0);
        thread::spawn(move || {
            let (mut client, mut wait) = (None, Duration::ZERO);
            while ended.recv_timeout(wait) == Err(RecvTimeoutError::Timeout) {
                client = client.or_else(|| Client::connect(&bootstrap, &security).ok());
                client = client.and_then(|mut it| it.call(&worker.heartbeat(0)).ok().map(|_| it));
                wait = HEARTBEAT_INTERVAL;
            }
        });
    }

    /// Renews the locks, if that is due. After an error it never is again.
    pub fn renew(
        &self,
        client: &mut Client,
        locks: &mut Locks,
        renewals: &BTreeMap<i32, Outcomes>,
        what: &str,
    ) -> Result<(), ClientError> {
        let now = Instant::now();
        if locks.renew_at.take_if(|at| *at <= now).is_some() {
            self.acknowledge(client, locks, renewals, what)?;
            locks.renew_at = Some(now + locks.renewal_interval);
        }
        Ok(())
    }
}
