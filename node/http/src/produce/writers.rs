//! Refuses a client that may not write a topic, before its request takes memory or a stream.
//!
//! The refusal is the same for a hidden topic and an absent one. The leaders still check each batch.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::principal::Identity;
use seedlog_net::consumer::{metadata_request, topic_ref};
use tokio::time::Instant;

use crate::client::{Client, permits};
use crate::error::ApiError;

/// A client's right is looked up again after at most this time.
const KEPT: Duration = Duration::from_secs(1);

/// The clients that were recently allowed to write each topic.
#[derive(Default)]
pub struct Writers {
    allowed: RefCell<BTreeSet<(Identity, String)>>,
    cleared_at: Cell<Option<Instant>>,
}

impl Writers {
    /// Fails unless the client may write the topic, which need not exist.
    pub async fn check(&self, client: &Client, topic: &str) -> Result<(), ApiError> {
        if self.cleared_at.get().is_none_or(|it| it.elapsed() >= KEPT) {
            self.allowed.take();
            self.cleared_at.set(Some(Instant::now()));
        }
        let key = (client.identity.clone(), topic.to_string());
        if self.allowed.borrow().contains(&key) {
            return Ok(());
        }
        let mut request = metadata_request([topic]);
        request.topic_operations = true;
        let mut topics = client.metadata(request).await?.topics;
        let described = topics.pop().unwrap_or_default();
        if !permits(described.operations, AclOperation::Write) {
            return produce_nothing(client, topic).await;
        }
        if described.error == ErrorCode::None {
            self.allowed.borrow_mut().insert(key);
        }
        Ok(())
    }
}

/// Sends a Produce without records, so that the core makes the refusal and writes it to the audit log.
async fn produce_nothing(client: &Client, topic: &str) -> Result<(), ApiError> {
    let nothing = PartitionProduce {
        index: -1,
        records: None,
    };
    let request = Request::Produce(ProduceRequest {
        acks: -1,
        topics: vec![TopicProduce::new(topic_ref(topic), vec![nothing])],
        ..ProduceRequest::default()
    });
    let mut outcome = Ok(());
    client.call(request).await?.for_each_error(|error| {
        if error == ErrorCode::TopicAuthorizationFailed {
            let subject = format!("the record was not written; topic {topic}");
            outcome = Err(ApiError::kafka(error, &subject, None));
        }
    });
    outcome
}
