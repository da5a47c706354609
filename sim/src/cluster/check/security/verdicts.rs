//! Checks each response and its audit events against the rights that the model gives the client.

use seedlog_core::api::AclOperation::{Describe, Read};
use seedlog_core::api::{FetchRequest, FetchResponse, Request, Response};
use seedlog_core::contract::AuditEvent;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::AuthorizerMode;

use super::exchange::Exchange;
use super::model::{Offsets, Policy};
use super::needs::{COUNTERS, Need};
use super::needs::{error_for, hides_last_need, name_of, needs, topic, transaction};
use crate::cluster::history::tenancy::{PASSING, ROOT, TOPICS};
use crate::cluster::report::findings::{Findings, Verdict, require};

impl Exchange<'_> {
    pub fn check_rights(&self, findings: &mut Findings) -> Verdict {
        let needs = needs(self.model, self.request);
        match (self.request, self.response) {
            (Request::Fetch(request), Response::Fetch(response)) => {
                self.check_fetch(request, response, findings)?
            }
            _ => self.check_verdict(&needs)?,
        }
        self.check_audit(&needs, findings)?;
        self.check_acls()?;
        if let Response::ListTransactions(response) = self.response {
            for listed in &response.transactions {
                let right = transaction(Describe, &listed.transactional_id);
                require!(
                    self.model
                        .ever_permits(&self.at_gateway(), self.peer, &right),
                    "hidden-name",
                    "{self}"
                );
            }
        }
        let is_enforced = self.model.at(self.sent.offset).mode == AuthorizerMode::Enforce;
        let counters = COUNTERS.iter().find(|it| it.0 == self.request.api().key);
        if let Some((_, counters)) = counters.filter(|_| is_enforced) {
            let is_tenant = self.peer.login != ROOT.login;
            let counter = counters[usize::from(self.refusal().is_some())];
            findings.count_if(counter, is_tenant);
        }
        Ok(())
    }

    /// Returns the error for the first need that this policy does not meet.
    fn expected(&self, policy: &Policy, needs: &[Need]) -> Option<ErrorCode> {
        let is_met = |need: &&Need| need.iter().any(|it| policy.permits(self.peer, it));
        needs.iter().find(|it| !is_met(it)).map(error_for)
    }

    fn check_verdict(&self, needs: &[Need]) -> Verdict {
        let holds = |offsets: Offsets, needs: &[Need], refusal: Option<ErrorCode>| {
            let mut policies = self.model.during(&offsets);
            policies.any(|it| self.expected(it, needs) == refusal)
        };
        let is_forwarded = self.request.needs_controller();
        let errors = self.errors();
        if let refusal @ Some(_) = self.refusal() {
            // A refusal for a later need shows that the broker has not checked an earlier one.
            let is_permitted = holds(self.at_gateway(), needs, None);
            require!(
                holds(self.at_gateway(), needs, refusal)
                    || (is_forwarded && holds(self.at_controller(), needs, refusal))
                    || self.may_have_hidden_assignment(),
                if is_permitted {
                    "wrongly-denied"
                } else {
                    "unauthorized"
                },
                "{self}"
            );
            return Ok(());
        }
        // A broker that does not know a topic id cannot know the rights on that topic.
        if errors.contains(&ErrorCode::UnknownTopicId) {
            return Ok(());
        }
        let needs = &needs[..needs.len() - usize::from(hides_last_need(self.response))];
        require!(
            holds(self.at_gateway(), needs, None),
            "unauthorized",
            "{self}"
        );
        require!(
            !is_forwarded || !errors.is_empty() || holds(self.at_controller(), needs, None),
            "unauthorized",
            "the controller, at {:?}: {self}",
            self.at_controller()
        );
        Ok(())
    }

    /// Whether a ConsumerGroupDescribe may be refused because a member has a topic that the client may not describe.
    fn may_have_hidden_assignment(&self) -> bool {
        let is_visible = |name| {
            let right = topic(Describe, name);
            self.model
                .always_permits(&self.turn.offsets, self.peer, &right)
        };
        matches!(self.request, Request::ConsumerGroupDescribe(_))
            && self.refusal() == Some(ErrorCode::TopicAuthorizationFailed)
            && !TOPICS.into_iter().chain([PASSING]).all(is_visible)
    }

    /// Checks each served partition against the ACLs of the responding turn, however long the fetch has waited.
    fn check_fetch(
        &self,
        request: &FetchRequest,
        response: &FetchResponse,
        findings: &mut Findings,
    ) -> Verdict {
        let model = self.model;
        let peer = self.peer;
        for fetched in &response.topics {
            let right = topic(Read, name_of(model, &fetched.topic));
            match fetched.partitions[0].error {
                ErrorCode::UnknownTopicId => {}
                ErrorCode::TopicAuthorizationFailed => {
                    let is_denied = !model.always_permits(&self.at_gateway(), peer, &right);
                    require!(is_denied, "wrongly-denied", "{self}");
                    let was_permitted = model.at(self.sent.offset).permits(peer, &right);
                    findings.count_if("revoked-during-fetch", was_permitted);
                    findings.count_if("revoked-in-session", request.session_epoch > 0);
                }
                _ => {
                    let is_permitted = model.ever_permits(&self.turn.offsets, peer, &right);
                    require!(is_permitted, "unauthorized", "{self}");
                }
            }
        }
        Ok(())
    }

    /// Checks that the audit log has a denial exactly if the client lacks a right, also in the mode `log`.
    fn check_audit(&self, needs: &[Need], findings: &mut Findings) -> Verdict {
        let names_all = !matches!(self.request, Request::Fetch(it) if it.session_epoch > 0);
        if !names_all || self.errors().contains(&ErrorCode::UnknownTopicId) {
            return Ok(());
        }
        let lacks = |policy: &Policy| {
            let is_met = |need: &Need| need.iter().any(|it| policy.gives(self.peer, it));
            let is_enforced = policy.mode == AuthorizerMode::Enforce;
            (!needs.iter().all(is_met)).then_some(is_enforced)
        };
        let audited = self.audits.iter().find_map(|event| match event {
            AuditEvent::Denied {
                api, is_enforced, ..
            } if *api == self.request.api().name => Some(*is_enforced),
            _ => None,
        });
        require!(
            self.model
                .during(&self.at_gateway())
                .any(|it| lacks(it) == audited),
            "audit-log",
            "a denial is missing or wrong: {self}"
        );
        findings.count_if("denial-logged", audited == Some(false));
        Ok(())
    }

    /// Checks that an acknowledged change of ACLs is committed, and that DescribeAcls lists the committed ACLs.
    fn check_acls(&self) -> Verdict {
        let mut committed = self.model.during(&self.at_controller());
        let holds = match (self.request, self.response) {
            _ if !self.errors().is_empty() => true,
            (Request::CreateAcls(request), _) => {
                committed.any(|policy| request.creations.iter().all(|it| policy.acls.contains(it)))
            }
            (_, Response::DeleteAcls(response)) => committed.any(|policy| {
                let mut deleted = response.results.iter().flat_map(|it| &it.matching);
                deleted.all(|it| !policy.acls.contains(&it.acl))
            }),
            (_, Response::DescribeAcls(response)) => {
                self.model.during(&self.at_gateway()).any(|policy| {
                    response.bindings().count() == policy.acls.len()
                        && response.bindings().all(|it| policy.acls.contains(&it))
                })
            }
            _ => true,
        };
        require!(holds, "acl-change", "{self}");
        Ok(())
    }
}
