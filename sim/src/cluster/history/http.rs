//! Judges the batches that the HTTP API's producer sends, and its responses to HTTP clients.

use std::collections::BTreeMap;

use seedlog_core::api::Request;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::principal::Identity;
use seedlog_net::proxy::{Action, Attempt, Outcome};
use seedlog_net::records::Record;

use super::proxy::{HttpRequest, INVALID_TIMESTAMP, batch_of, identity_of};
use super::{History, Phase, Promise, records_of};
use crate::cluster::report::findings::{Findings, Verdict, require};
use crate::cluster::report::words::InWords;

impl History {
    /// Polls the producer, and judges its actions.
    pub fn poll_proxy(&mut self, findings: &mut Findings) -> Verdict {
        let now_us = findings.now_us;
        for action in self.proxy.poll(now_us) {
            match &action {
                Action::Finish(ticket, outcomes) => {
                    let waiting = self.proxy.waiting.remove(ticket);
                    let (_, request) =
                        waiting.ok_or(("unanswered", "a request is answered twice".into()))?;
                    self.judge_proxy_response(&request, outcomes, findings)?;
                    continue;
                }
                Action::Send {
                    attempt,
                    identity,
                    request,
                    ..
                } => self.judge_batch(*attempt, identity, request, findings)?,
                Action::RequestProducerId => {}
            }
            self.proxy.queue(now_us, action);
        }
        for (deadline_us, _) in self.proxy.waiting.values() {
            require!(
                now_us < *deadline_us,
                "unanswered",
                "a request has timed out at {deadline_us} us"
            );
        }
        Ok(())
    }

    fn judge_batch(
        &mut self,
        attempt: Attempt,
        identity: &Identity,
        request: &Request,
        findings: &mut Findings,
    ) -> Verdict {
        let (records, _) = records_of(&[batch_of(request)])?;
        for record in &records {
            let client = record.key.as_ref().and_then(|it| it.last().copied());
            require!(
                client.map(identity_of).as_ref() == Some(identity),
                "wrong-identity",
                "a record is sent as {}, or from another client's address",
                identity.principal.name()
            );
        }
        if Some(attempt) <= self.proxy.last_attempt {
            findings.count("http-resent");
            return Ok(());
        }
        self.proxy.last_attempt = Some(attempt);
        let is_in_batch = |record: &Record| records.iter().any(|it| it.value == record.value);
        let requests = self.proxy.waiting.values().map(|it| &it.1);
        let merged = requests
            .filter(|it| it.producer.is_none() && it.records.iter().any(|it| is_in_batch(&it.1)));
        findings.count_if("http-merged", merged.count() > 1);
        Ok(())
    }

    fn judge_proxy_response(
        &mut self,
        request: &HttpRequest,
        outcomes: &[Outcome],
        findings: &mut Findings,
    ) -> Verdict {
        require!(
            outcomes.len() == request.records.len(),
            "answer-shape",
            "{} records have {} outcomes",
            request.records.len(),
            outcomes.len()
        );
        let mut last_offsets = BTreeMap::new();
        for ((id, record), outcome) in request.records.iter().zip(outcomes) {
            let offset = match outcome {
                Ok(written) => written.offset,
                Err(failure) if failure.is_in_doubt => {
                    findings.count("http-in-doubt");
                    continue;
                }
                Err(_) if request.is_repeated => continue,
                Err(failure) => {
                    require!(
                        failure.error != ErrorCode::InvalidTimestamp
                            || record.timestamp == INVALID_TIMESTAMP,
                        "implausible",
                        "{id:?}: a valid record fails for another's timestamp"
                    );
                    findings.count("http-failed");
                    self.refused(record)?;
                    continue;
                }
            };
            findings.count("http-acknowledged");
            let record = record.clone();
            self.acknowledged(*id, &Record { offset, ..record })?;
            self.promises.push(Promise::Committed(*id, offset + 1));
            let before = last_offsets.insert(*id, offset);
            require!(
                before < Some(offset),
                "reordered",
                "{id:?}: a request's record is at {offset}, and the one before it at {}",
                before.words()
            );
            if self.phase == Phase::Writing {
                self.proxy.served.insert((request.client, *id));
            }
            if let Some(producer) = request.producer {
                let last = self.proxy.last_sequenced.replace((*id, producer));
                let is_again = before.is_none() && last == self.proxy.last_sequenced;
                findings.count_if("http-repeated", is_again);
            }
        }
        Ok(())
    }
}
