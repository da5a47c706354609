//! Hands the responses to proxied requests from the shards to the HTTP thread.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use seedlog_core::contract::peer::ProxiedResponse;
use tokio::sync::oneshot::{Sender, channel};

type Senders = BTreeMap<u64, Sender<Vec<Bytes>>>;

/// The requests that wait, by token.
#[derive(Debug, Default)]
pub struct AwaitedResponses(Mutex<Senders>);

/// Forgets a request whose caller has given up.
struct Registration<'a>(&'a AwaitedResponses, u64);

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.0.senders().remove(&self.1);
    }
}

impl AwaitedResponses {
    fn senders(&self) -> MutexGuard<'_, Senders> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `send`, and waits for the frame of the response with this token. It may never come.
    pub async fn wait(&self, token: u64, send: impl FnOnce()) -> Vec<Bytes> {
        let (sender, receiver) = channel();
        self.senders().insert(token, sender);
        let _registration = Registration(self, token);
        send();
        receiver.await.unwrap_or_default()
    }

    /// Wakes the caller, if it still waits.
    pub fn deliver(&self, response: ProxiedResponse) {
        let sender = self.senders().remove(&response.token);
        if let Some(sender) = sender {
            let _ = sender.send(response.frame);
        }
    }
}
