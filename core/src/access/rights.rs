//! The trait for an API's authorization rule, and the queries that a rule can make about its client's rights.

use std::fmt::Debug;

use super::granted::Granted;
use crate::api::table::ApiRequest;
use crate::api::{AclOperation, AclResourceType, CLUSTER_RESOURCE, OPERATIONS_OMITTED, TopicRef};
use crate::authorizer::Authorizer;
use crate::codec::truncated;
use crate::config::Config;
use crate::contract::{AuditEvent, Denial};
use crate::error_code::ErrorCode;
use crate::image::Image;
use crate::planted::Knobs;
use crate::principal::Identity;
use crate::turn::Turn;

/// The error message of every refusal. It must not depend on whether the resource exists.
pub const REFUSED: &str = "Authorization failed.";
/// The most denials of one request that the audit log lists, and the most bytes of a resource name in each.
const AUDITED_DENIALS: usize = 32;
const AUDITED_NAME_BYTES: usize = 256;

/// The authorization rule of one API. No method has a default, so that none can be forgotten.
pub trait Guarded: ApiRequest {
    /// The state that `check` passes to `filter`: usually the error responses for the removed parts.
    type Kept: Clone + Debug;

    /// Removes the parts that the client is not authorized for.
    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept>;

    /// Appends the removed parts' errors after the other parts, as Kafka does, and hides what the client must not see.
    fn filter(response: &mut Self::Response, kept: Self::Kept, rights: &Rights);
}

/// The outcome of [`Guarded::check`].
pub enum Verdict<K> {
    /// The remaining parts of the request run.
    Run(K),
    /// No part remains, so the filter completes an empty response.
    Answer(K),
    /// The whole request fails with this error.
    Refuse(ErrorCode),
}

impl<K> Verdict<K> {
    pub fn map<T>(self, convert: impl FnOnce(K) -> T) -> Verdict<T> {
        match self {
            Verdict::Run(kept) => Verdict::Run(convert(kept)),
            Verdict::Answer(kept) => Verdict::Answer(convert(kept)),
            Verdict::Refuse(error) => Verdict::Refuse(error),
        }
    }
}

impl Verdict<()> {
    /// Runs the whole request, or refuses it.
    pub fn whole(outcome: Result<(), ErrorCode>) -> Verdict<()> {
        outcome.map_or_else(Verdict::Refuse, Verdict::Run)
    }
}

impl<R> Verdict<Vec<R>> {
    /// Removes the items for which `refuse` returns a refusal. The request runs unless all its items were refused.
    pub fn each<T>(items: &mut Vec<T>, refuse: impl FnMut(&T) -> Option<R>) -> Verdict<Vec<R>> {
        let refused = remove(items, refuse);
        if items.is_empty() && !refused.is_empty() {
            Verdict::Answer(refused)
        } else {
            Verdict::Run(refused)
        }
    }
}

/// Removes the items for which `refuse` returns a refusal, and returns the refusals.
pub fn remove<T, R>(items: &mut Vec<T>, mut refuse: impl FnMut(&T) -> Option<R>) -> Vec<R> {
    let mut refused = Vec::new();
    items.retain(|item| refuse(item).map(|it| refused.push(it)).is_none());
    refused
}

fn error_of(resource: AclResourceType) -> ErrorCode {
    match resource {
        AclResourceType::Topic => ErrorCode::TopicAuthorizationFailed,
        AclResourceType::Group => ErrorCode::GroupAuthorizationFailed,
        AclResourceType::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
        _ => ErrorCode::ClusterAuthorizationFailed,
    }
}

/// The rights of one client at one metadata offset, and the denials of its current request.
pub struct Rights<'a> {
    image: &'a Image,
    config: &'a Config,
    identity: &'a Identity,
    authorizer: Authorizer<'a>,
    is_current: bool,
    granted: Option<&'a mut Granted>,
    denials: Vec<Denial>,
    omitted: u64,
}

impl<'a> Rights<'a> {
    /// Returns the client's rights according to this shard's committed metadata.
    pub fn new(turn: &Turn<'a>, identity: &'a Identity) -> Rights<'a> {
        let rights = Rights::by(turn.image, turn.config, identity);
        Rights {
            is_current: !rights.authorizer.is_enforcing()
                || turn.has_lease()
                || planted!(turn, EnforcedFetchWithoutLease),
            ..rights
        }
    }

    /// Returns the client's rights according to `image`, such as the controller's metadata.
    pub fn by(image: &'a Image, config: &'a Config, identity: &'a Identity) -> Rights<'a> {
        Rights {
            image,
            config,
            identity,
            authorizer: Authorizer::new(image.security(), identity, &config.knobs),
            is_current: true,
            granted: None,
            denials: Vec::new(),
            omitted: 0,
        }
    }

    /// Attaches the connection's cache of granted rights.
    pub fn remembering(mut self, granted: &'a mut Granted) -> Rights<'a> {
        if !self.authorizer.is_open() {
            granted.move_to(planted!(self, GrantOutlivesAcls => 0, else self.image.changed_at()));
            self.granted = Some(granted);
        }
        self
    }

    /// Returns the event for the audit log, if the request was denied a right.
    pub fn into_audit(self, api: &'static str) -> Option<AuditEvent> {
        (!self.denials.is_empty()).then(|| AuditEvent::Denied {
            api,
            is_enforced: self.authorizer.is_enforced(),
            denials: self.denials,
            omitted: self.omitted,
        })
    }

    pub(super) fn knobs(&self) -> &Knobs {
        self.authorizer.knobs()
    }

    pub(super) fn image(&self) -> &'a Image {
        self.image
    }

    pub(super) fn auto_creates_topics(&self) -> bool {
        self.config.auto_create_topics
    }

    pub(super) fn identity(&self) -> &Identity {
        self.identity
    }

    pub fn authorizer(&self) -> &Authorizer<'a> {
        &self.authorizer
    }

    /// Whether the ACLs are known to be current. An enforcing broker without a lease may have missed a revocation.
    pub(super) fn is_current(&self) -> bool {
        self.is_current
    }

    /// Returns the error for the request's first denial.
    pub(super) fn first_error(&self) -> Option<ErrorCode> {
        self.denials.first().map(|it| error_of(it.resource_type))
    }

    /// Checks a right that a part of the request needs. A denial is audited, even in the mode `log`.
    pub fn require(
        &mut self,
        operation: AclOperation,
        resource_type: AclResourceType,
        name: &str,
    ) -> Result<(), ErrorCode> {
        let is_topic = resource_type == AclResourceType::Topic;
        let granted = self.granted.as_deref_mut().filter(|_| is_topic);
        let has_right = |it: &Granted| it.contains(operation, name);
        if granted.as_deref().is_some_and(has_right) {
            return Ok(());
        }
        let Err(rule) = self.authorizer.decide(operation, resource_type, name) else {
            granted
                .into_iter()
                .for_each(|it| it.insert(operation, name));
            return Ok(());
        };
        if self.denials.len() < AUDITED_DENIALS {
            self.denials.push(Denial {
                operation,
                resource_type,
                name: truncated(name, AUDITED_NAME_BYTES).into(),
                rule: rule.cloned(),
            })
        } else {
            self.omitted += 1
        }
        if self.authorizer.is_enforced() {
            return Err(error_of(resource_type));
        }
        Ok(())
    }

    pub(super) fn require_on_cluster(&mut self, operation: AclOperation) -> Result<(), ErrorCode> {
        self.require(operation, AclResourceType::Cluster, CLUSTER_RESOURCE)
    }

    pub(super) fn require_on_name(
        &mut self,
        operation: AclOperation,
        topic: &str,
    ) -> Result<(), ErrorCode> {
        let is_absent = || !self.image.names().contains_key(topic);
        if planted!(self, ExistenceCheckedFirst) && is_absent() && operation != AclOperation::Create
        {
            return Ok(());
        }
        self.require(operation, AclResourceType::Topic, topic)
    }

    /// Checks the right to create this topic, which the cluster's right includes.
    pub(super) fn require_creation(&mut self, topic: &str) -> Result<(), ErrorCode> {
        if self.has_on_cluster(AclOperation::Create) {
            return Ok(());
        }
        self.require_on_name(AclOperation::Create, topic)
    }

    /// Checks a right on a topic that is given by name or by id. An unknown id fails here, because another shard may
    /// know it already.
    pub(super) fn require_on_topic(
        &mut self,
        operation: AclOperation,
        topic: &TopicRef,
        by_id: bool,
    ) -> Result<(), ErrorCode> {
        if self.authorizer.is_open() {
            return Ok(());
        }
        if !by_id && topic.id.is_zero() {
            return self.require_on_name(operation, &topic.name);
        }
        match self.image.resolve(topic, true) {
            Ok((_, known)) => self.require_on_name(operation, known.name()),
            Err(error) if self.authorizer.is_enforced() => Err(error),
            Err(_) => Ok(()),
        }
    }

    /// Whether the ACLs grant this cluster right, which can stand in for others. Ignores the mode, and audits nothing.
    pub(super) fn has_on_cluster(&self, operation: AclOperation) -> bool {
        let verdict = self
            .authorizer
            .decide(operation, AclResourceType::Cluster, CLUSTER_RESOURCE);
        verdict.is_ok()
    }

    /// Whether the client may see this topic in a listing. Nothing is audited.
    pub(super) fn sees_topic(&self, name: &str) -> bool {
        self.authorizer
            .permits(AclOperation::Describe, AclResourceType::Topic, name)
    }

    /// Clears the operations that the client lacks from an authorized operations field (KIP-430).
    pub(super) fn restrict(&self, operations: &mut i32, resource: AclResourceType, name: &str) {
        if *operations == OPERATIONS_OMITTED || !self.authorizer.is_enforced() {
            return;
        }
        let is_told =
            resource != AclResourceType::Cluster || self.has_on_cluster(AclOperation::Describe);
        for operation in AclOperation::VALUES {
            let bit = 1 << operation.code();
            if *operations & bit != 0
                && !(is_told && self.authorizer.permits(*operation, resource, name))
            {
                *operations &= !bit;
            }
        }
    }
}
