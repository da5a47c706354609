//! Checks that a connection learns nothing of the topics and groups that its client may not describe.

use seedlog_core::api::AclOperation::Describe;
use seedlog_core::api::{AclResourceType, Request, Response};

use super::exchange::Exchange;
use super::model::Right;
use super::needs::{cluster, group, needs, topic};
use crate::cluster::history::tenancy::{ABSENT, GROUPS, HIDDEN, PASSING, TOPICS};
use crate::cluster::report::findings::{Findings, Verdict, require};

#[derive(Clone, Debug, Default)]
pub struct Visibility {
    /// The names that the last response must not contain. `received` has the bytes of that response so far.
    hidden: Vec<&'static str>,
    received: Vec<u8>,
    /// The API, the refusal as text and the metadata offset of the last request, if that request named [`HIDDEN`].
    twin: Option<(String, String, i64)>,
}

impl Visibility {
    pub fn check(&mut self, exchange: &Exchange, findings: &mut Findings) -> Verdict {
        let request = format!("{:?}", exchange.request);
        self.received.clear();
        self.hidden = hidden_names(exchange);
        self.hidden.retain(|name| !request.contains(name));
        check_list(exchange, findings)?;
        self.check_twin(exchange, request, findings)
    }

    /// Takes more bytes of the last response, and checks that they contain no hidden name.
    pub fn receive(&mut self, bytes: &[u8]) -> Verdict {
        self.received.extend_from_slice(bytes);
        let text = String::from_utf8_lossy(&self.received);
        let leaked = self.hidden.iter().find(|name| text.contains(**name));
        require!(
            leaked.is_none(),
            "hidden-name",
            "a response names {}",
            leaked.unwrap_or(&"")
        );
        Ok(())
    }

    /// Checks that the refusals for a hidden topic and for an absent one differ only in the name.
    fn check_twin(
        &mut self,
        exchange: &Exchange,
        request: String,
        findings: &mut Findings,
    ) -> Verdict {
        let twin = self.twin.take();
        let mut response = exchange.response.clone();
        match &mut response {
            _ if exchange.refusal().is_none() => return Ok(()),
            // These responses carry the coordinator's state beside the refusal.
            Response::OffsetFetch(_) | Response::OffsetDelete(_) => return Ok(()),
            Response::DescribeShareGroupOffsets(it) => {
                for group in it.groups.iter_mut().filter(|it| !it.topics.is_empty()) {
                    (group.error, group.error_message) = Default::default();
                }
            }
            Response::Produce(it) => it.throttle_time_ms = 0,
            Response::Fetch(it) => it.throttle_time_ms = 0,
            _ => {}
        }
        let api = exchange.request.api().name;
        let response = format!("{response:?}");
        if request.contains(HIDDEN) {
            self.twin = Some((api.into(), response, exchange.sent.offset));
        } else if let Some((_, hidden, _)) = twin.filter(|(twin_api, _, offset)| {
            request.contains(ABSENT) && twin_api == api && offset == exchange.turn.offsets.end()
        }) {
            require!(
                hidden.replace(HIDDEN, ABSENT) == response,
                "hidden-name",
                "a hidden topic gets another refusal than an absent one: {exchange}"
            );
            findings.count("hidden-like-absent");
        }
        Ok(())
    }
}

fn hidden_names(exchange: &Exchange) -> Vec<&'static str> {
    let is_on_cluster = |it: &Right| matches!(it, Right::On(_, AclResourceType::Cluster, _));
    let needs = needs(exchange.model, exchange.request);
    // A right on the cluster reveals all names, and a fetch session repeats the names that its client has sent.
    if needs.iter().any(|it| it.iter().all(is_on_cluster))
        || matches!(exchange.request, Request::Fetch(it) if it.session_epoch > 0)
    {
        return Vec::new();
    }
    let offsets = exchange.at_gateway();
    let lacks = |right: Right| !exchange.model.ever_permits(&offsets, exchange.peer, &right);
    let topics = TOPICS.into_iter().chain([PASSING]);
    let topics = topics.filter(|name| lacks(topic(Describe, name)));
    let groups = GROUPS.into_iter();
    let groups = groups.filter(|id| lacks(group(Describe, id)) && lacks(cluster(Describe)));
    topics.chain(groups).collect()
}

/// Checks that a Metadata response for all topics omits none that the client may describe.
fn check_list(exchange: &Exchange, findings: &mut Findings) -> Verdict {
    let (Request::Metadata(request), Response::Metadata(response)) =
        (exchange.request, exchange.response)
    else {
        return Ok(());
    };
    let model = exchange.model;
    let offsets = exchange.at_gateway();
    let lasting = model.topics.values().filter(|(name, created)| {
        request.topics.is_none() && TOPICS.contains(&&name[..]) && created <= offsets.start()
    });
    for (name, _) in lasting {
        let is_listed = response.topics.iter().any(|it| it.name() == name);
        let is_visible = model.always_permits(&offsets, exchange.peer, &topic(Describe, name));
        require!(
            is_listed || !is_visible,
            "wrongly-denied",
            "{name} is missing: {exchange}"
        );
        findings.count_if("topic-left-out", !is_listed);
    }
    Ok(())
}

/// Checks that a regex subscription gets only topics that the member could describe at some time since it joined.
pub fn check_assignment(exchange: &Exchange, joined: i64, findings: &mut Findings) -> Verdict {
    let Response::ConsumerGroupHeartbeat(response) = exchange.response else {
        return Ok(());
    };
    let model = exchange.model;
    let peer = exchange.peer;
    let assigned = response.assignment.iter().flat_map(|it| &it.topics);
    for (name, _) in assigned.filter_map(|it| model.topics.get(&it.topic_id)) {
        require!(
            model.ever_permits(&(joined..=model.end()), peer, &topic(Describe, name)),
            "hidden-name",
            "{name} is assigned: {exchange}"
        );
        findings.count("assigned-by-regex");
    }
    Ok(())
}
