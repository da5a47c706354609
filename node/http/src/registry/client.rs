//! Reads and changes the registry with the rights of one client.

use std::cell::{LazyCell, Ref};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use seedlog_core::api::AclOperation::{self, AlterConfigs, Describe};
use seedlog_handle::brokers::Brokers;
use seedlog_schema::decoder::Lookup;
use seedlog_schema::error::{Error, Result};
use seedlog_schema::job::Runner;
use seedlog_schema::state::{
    Candidate, Decision, Deleted, Mode, Moment, Proposal, State, Verdict, Version,
};
use seedlog_schema::wire::SchemaId;
use tokio::time::Instant;

use super::rights;
use super::runners::Child;
use super::store::Store;
use crate::client::Client;

/// After this time without a leader, memory answers what cannot have changed much, so that clients can still start.
const FROM_MEMORY_AFTER: Duration = Duration::from_secs(1);
/// Some clients give up after 5 s, and then do not retry.
const READ_TIMEOUT: Duration = Duration::from_secs(4);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// A known id changes only with a permanent delete or with the whole topic, so not every fetch catches up.
const DECODING_AGE_MAX: Duration = Duration::from_secs(1);
const FIRST_VERSIONS: usize = 8;

fn change_deadline() -> Instant {
    Instant::now() + CHANGE_TIMEOUT
}

pub struct Registry {
    store: Store,
    /// Schemas and records have a child each, so that a search delays no registration.
    for_schemas: Child,
    for_records: Child,
}

impl Registry {
    pub fn new(brokers: Rc<Brokers>) -> Registry {
        Registry {
            store: Store::new(brokers),
            for_schemas: Child::default(),
            for_records: Child::default(),
        }
    }
}

#[derive(Clone)]
pub struct RegistryClient {
    registry: Rc<Registry>,
    client: Client,
}

/// All versions with this id or GUID, soft-deleted ones too.
fn versions_of(state: &State, id: SchemaId) -> impl Iterator<Item = Version> + '_ {
    let ids = match id {
        SchemaId::Id(id) => vec![id],
        SchemaId::Guid(guid) => state.ids_with_guid(guid).collect(),
    };
    ids.into_iter()
        .flat_map(|id| state.versions_with_id(id, Deleted::Included))
}

impl RegistryClient {
    pub fn new(registry: Rc<Registry>, client: Client) -> RegistryClient {
        RegistryClient { registry, client }
    }

    /// See [`Store::state`].
    pub(super) fn state(&self) -> Ref<'_, State> {
        self.registry.store.state()
    }

    pub(super) async fn catch_up(&self) -> Result<()> {
        self.registry
            .store
            .catch_up(Instant::now() + READ_TIMEOUT)
            .await
    }

    /// Catches up, and searches the state. Without a leader, an older state will do if it has the answer.
    async fn find<T>(&self, search: impl AsyncFn() -> Result<Option<T>>) -> Result<Option<T>> {
        let (store, began) = (&self.registry.store, Instant::now());
        match store.catch_up(began + FROM_MEMORY_AFTER).await {
            Err(error) if error.code == Error::TIMEOUT => {
                if let (Some(_), Ok(Some(found))) = (store.age(), search().await) {
                    return Ok(Some(found));
                }
                store.catch_up(began + READ_TIMEOUT).await?;
            }
            other => other?,
        }
        search().await
    }

    pub(super) async fn change<T>(
        &self,
        mut decide: impl FnMut(&State) -> Result<Decision<T>>,
    ) -> Result<T> {
        self.registry
            .store
            .change(change_deadline(), |state, _| decide(state))
            .await
    }

    pub(super) async fn with_schemas<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut dyn Runner) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.registry
            .for_schemas
            .run(&self.client.identity.principal, work)
            .await?
    }

    pub(super) async fn with_records<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut dyn Runner) -> T + Send + 'static,
    ) -> Result<T> {
        self.registry
            .for_records
            .run(&self.client.identity.principal, work)
            .await
    }

    pub(super) async fn require(
        &self,
        operation: AclOperation,
        subject: Option<&str>,
    ) -> Result<()> {
        rights::require(&self.client, operation, subject).await
    }

    pub(super) async fn visible<T>(
        &self,
        items: Vec<T>,
        subject_of: impl Fn(&T) -> &str,
    ) -> Result<Vec<T>> {
        rights::visible(&self.client, items, subject_of).await
    }

    /// Checks that the client may describe a subject, and catches up.
    pub(super) async fn open(&self, subject: &str) -> Result<()> {
        self.require(Describe, Some(subject)).await?;
        self.catch_up().await
    }

    /// Those of the first `count` versions of each id that the client may describe.
    async fn visible_versions(
        &self,
        ids: &[SchemaId],
        count: usize,
    ) -> Result<Vec<(SchemaId, Version)>> {
        let of_id = |id: &SchemaId| {
            Vec::from_iter(
                versions_of(&self.state(), *id)
                    .take(count)
                    .map(|it| (*id, it)),
            )
        };
        self.visible(ids.iter().flat_map(of_id).collect(), |it| &it.1.subject)
            .await
    }

    /// For each id, a version that the client may describe. Thousands of subjects may share an id, and one of the first
    /// usually serves.
    async fn any_visible(&self, ids: &[SchemaId]) -> Result<BTreeMap<SchemaId, Version>> {
        let mut found = BTreeMap::from_iter(
            self.visible_versions(ids, FIRST_VERSIONS)
                .await?
                .into_iter()
                .rev(),
        );
        let hidden = Vec::from_iter(ids.iter().copied().filter(|it| !found.contains_key(it)));
        found.extend(self.visible_versions(&hidden, usize::MAX).await?);
        Ok(found)
    }

    /// Catches up. Without a leader, an older state will do if it has all these ids.
    async fn catch_up_for(&self, ids: &[SchemaId]) -> Result<()> {
        self.find(async || Ok(self.has_all(ids).then_some(())))
            .await
            .map(drop)
    }

    fn has_all(&self, ids: &[SchemaId]) -> bool {
        ids.iter()
            .all(|it| versions_of(&self.state(), *it).next().is_some())
    }

    /// A hidden id looks like an unknown one, but its denial is audited.
    async fn not_found(&self, id: SchemaId) -> Error {
        let hidden = versions_of(&self.state(), id).next();
        if let Some(it) = hidden {
            let _ = self.require(Describe, Some(&it.subject)).await;
        }
        Error::no_schema(id)
    }

    /// The versions with this id that the client may describe. There is at least one.
    pub(super) async fn all_by_id(&self, id: SchemaId) -> Result<Vec<Version>> {
        self.catch_up_for(&[id]).await?;
        match self.visible_versions(&[id], usize::MAX).await? {
            none if none.is_empty() => Err(self.not_found(id).await),
            all => Ok(all.into_iter().map(|it| it.1).collect()),
        }
    }

    /// One such version, and if possible one of `subject`.
    pub(super) async fn by_id(&self, id: SchemaId, subject: &str) -> Result<Version> {
        let candidates = || {
            let state = self.state();
            let has_id =
                |it: &Version| [SchemaId::Id(it.id), SchemaId::Guid(it.guid)].contains(&id);
            let own = state.versions(subject, Deleted::Included).rfind(has_id);
            Vec::from_iter(
                own.into_iter()
                    .chain(versions_of(&state, id).take(FIRST_VERSIONS)),
            )
        };
        let (before, ids) = (candidates(), [id]);
        // Both ask a shard, and the candidates seldom change.
        let (shown, caught_up) = tokio::join!(
            self.visible(before.clone(), |it| &it.subject),
            self.catch_up_for(&ids)
        );
        caught_up?;
        let now = candidates();
        let shown = if now == before {
            shown?
        } else {
            self.visible(now, |it| &it.subject).await?
        };
        let found = match shown
            .into_iter()
            .min_by_key(|it| (*it.subject != *subject, it.is_deleted))
        {
            None => self.any_visible(&ids).await?.remove(&id),
            found => found,
        };
        match found {
            Some(version) => Ok(version),
            None => Err(self.not_found(id).await),
        }
    }

    /// The schemas for the records of a fetch. It fails while the registry cannot tell whether one exists, because a
    /// filter would otherwise miss records in silence.
    pub(super) async fn schemas(&self, ids: Vec<SchemaId>) -> Result<BTreeMap<SchemaId, Lookup>> {
        if !self.has_all(&ids)
            || self
                .registry
                .store
                .age()
                .is_none_or(|it| it > DECODING_AGE_MAX)
        {
            self.catch_up_for(&ids).await?;
        }
        let mut found = self.any_visible(&ids).await?;
        let lookup = |id| {
            (
                id,
                found
                    .remove(&id)
                    .map(|it| (it.id, it.schema))
                    .ok_or_else(|| Error::no_schema(id).message),
            )
        };
        Ok(ids.into_iter().map(lookup).collect())
    }

    async fn require_references(&self, proposal: &Proposal) -> Result<()> {
        for it in &proposal.references {
            self.require(Describe, Some(&it.subject)).await?;
        }
        Ok(())
    }

    /// Returns a proposal beside the current versions of its subject.
    pub(super) async fn candidate(&self, subject: &str, proposal: &Proposal) -> Result<Candidate> {
        self.require_references(proposal).await?;
        self.catch_up().await?;
        self.state().candidate(subject, proposal, Deleted::Hidden)
    }

    /// Finds a schema in its subject, which the client must be able to describe.
    pub(super) async fn look_up(
        &self,
        subject: &str,
        proposal: &Proposal,
        deleted: Deleted,
    ) -> Result<Option<Version>> {
        self.require_references(proposal).await?;
        let search = async || {
            let candidate = self.state().candidate(subject, proposal, deleted)?;
            if let Some(found) = candidate.exact_match() {
                return Ok(Some(found.clone()));
            }
            Ok(
                match self
                    .with_schemas(move |runner| candidate.look_up(runner))
                    .await?
                {
                    Verdict::Exists(found) => Some(found),
                    Verdict::New(_) => None,
                },
            )
        };
        self.find(search).await
    }

    async fn import(&self, subject: &str, proposal: &Proposal, id: i32) -> Result<Version> {
        self.require(AlterConfigs, None).await?;
        self.require_references(proposal).await?;
        let decide = |state: &State, now| match state.mode(Some(subject)) {
            Mode::Import => state.import(subject, proposal, id, now),
            _ => Err(Error::not_permitted(format!(
                "Subject {subject} is not in import mode"
            ))),
        };
        self.registry.store.change(change_deadline(), decide).await
    }

    /// Registers a schema for a client that may write the subject.
    pub(super) async fn register(&self, subject: &str, proposal: &Proposal) -> Result<Version> {
        if let Some(id) = proposal.id {
            self.catch_up().await?;
            if self.state().mode(Some(subject)) == Mode::Import {
                return self.import(subject, proposal, id).await;
            }
        }
        let found = self.look_up(subject, proposal, Deleted::Hidden).await?;
        if let Some(found) = found.filter(|it| proposal.id.is_none_or(|id| id == it.id)) {
            return Ok(found);
        }
        // The first checks have a limit of their own, and take nothing from the time for the change.
        let until = LazyCell::new(change_deadline);
        loop {
            // The checks run outside the broker's turn to change, because they may take seconds.
            let checked = self.state().candidate(subject, proposal, Deleted::Hidden)?;
            let (candidate, name) = (checked.clone(), subject.to_string());
            let verdict = self
                .with_schemas(move |runner| candidate.check(&name, runner))
                .await?;
            let decide = |state: &State, now: Moment| {
                if state.candidate(subject, proposal, Deleted::Hidden)? != checked {
                    return Ok(Decision {
                        change: None,
                        answer: None,
                    });
                }
                let Decision { change, answer } =
                    state.register(subject, proposal, verdict.clone(), now)?;
                Ok(Decision {
                    change,
                    answer: Some(answer),
                })
            };
            if let Some(version) = self.registry.store.change(*until, decide).await? {
                return Ok(version);
            }
        }
    }
}
