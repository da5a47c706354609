//! The blocking driver of the sans-IO producer.

use std::thread;

use seedlog_core::api::{Request, Response};
use seedlog_core::error_code::ErrorCode;
use seedlog_net::proxy::{Action, Producer};

use crate::clock;
use crate::error::{ClientError, Retries, check_code};
use crate::records::{base_offset, produce_timeout_ms};
use crate::routing::Client;

/// Runs a producer with a session until its only request has finished. Adds the acknowledged records to `count`.
pub fn flush(
    client: &mut Client,
    producer: &mut Producer,
    count: &mut u64,
) -> Result<(), ClientError> {
    let mut retries = Retries::default();
    let mut last_result = Ok(());
    loop {
        // One batch of the request is in flight at a time, so there is at most one action.
        match producer.poll(clock::now()).pop() {
            Some(Action::Send {
                attempt,
                target: (topic, _),
                request,
                ..
            }) => {
                let result = send(client, &topic, request);
                match &result {
                    Err(error) if retries.allow(error) => {
                        producer.responded(clock::now(), attempt, Err(ErrorCode::RequestTimedOut));
                        continue;
                    }
                    Err(error) => producer.abandon(attempt, error.code()),
                    Ok(response) => producer.responded(clock::now(), attempt, Ok(response.clone())),
                }
                retries = Retries::default();
                last_result = result.map(drop);
            }
            Some(Action::Finish(_, outcomes)) => {
                *count += outcomes.iter().flatten().count() as u64;
                // Without an attempt, the records fail if an earlier request has failed in their partition.
                let unsent = outcomes
                    .into_iter()
                    .find_map(Result::err)
                    .map(|it| it.error);
                return last_result.and(check_code(unsent.unwrap_or_default(), "produce", None));
            }
            Some(Action::RequestProducerId) => unreachable!("a session has its producer id"),
            None => thread::sleep(clock::until(producer.next_deadline().unwrap_or_default())),
        }
    }
}

fn send(client: &mut Client, topic: &str, mut request: Request) -> Result<Response, ClientError> {
    if let Request::Produce(it) = &mut request {
        it.timeout_ms = produce_timeout_ms();
    }
    let response = client.call_with_reconnect(&request)?;
    match base_offset(topic, &response) {
        // The disk may be full, and an operator may be freeing space.
        Err(error) if error.code() == ErrorCode::KafkaStorageError => Err(error.retriable()),
        checked => checked.map(|_| response),
    }
}
