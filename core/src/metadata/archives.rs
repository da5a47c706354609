//! Decides when a topic gets and loses its archive, and which pointers are committed.

use super::config_checks::Set;
use super::space::{Budget, Refusal, invalid_config};
use crate::contract::CommitTier;
use crate::format::archive::Key;
use crate::ids::{NodeId, Uuid};
use crate::image::archives::Source;
use crate::image::quote::Quote;
use crate::image::record::TIERING_SINCE;
use crate::image::tiering_config::{DELETE_ON_DISABLE, ENABLE, TieringConfig, is_set};
use crate::image::{
    Archive, ArchiveName, ConfigEntry, Image, PartitionsRecord, Pointer, RESTORE_BEFORE,
    RESTORE_FROM, Record, TopicConfig, TopicRecord, is_internal,
};
use crate::planted::Knobs;

/// The configs that decide whether a topic can be tiered.
fn of_tiering(configs: &[ConfigEntry]) -> impl Iterator<Item = &ConfigEntry> {
    let starts = [
        "remote.",
        "retention.",
        "local.retention.",
        "cleanup.policy",
    ];
    configs
        .iter()
        .filter(move |it| starts.iter().any(|start| it.key.starts_with(start)))
}

/// Validates the complete configs of a new or changed topic.
pub(super) fn check_topic(
    image: &Image,
    name: &str,
    before: &[ConfigEntry],
    configs: &[ConfigEntry],
) -> Result<(), Refusal> {
    // A later default of the cluster may contradict the topic's limits. That must not block a throttle.
    if of_tiering(before).eq(of_tiering(configs)) {
        return Ok(());
    }
    if !is_set(configs, ENABLE) {
        if is_set(before, ENABLE) && !is_set(configs, DELETE_ON_DISABLE) {
            return Err(invalid_config(format!(
                "turning {ENABLE} off deletes the topic's records in the remote store, and needs {DELETE_ON_DISABLE}=true. To keep them, set remote.log.copy.disable=true instead"
            )));
        }
        return Ok(());
    }
    if image.level() < TIERING_SINCE {
        return Err(invalid_config(format!(
            "{ENABLE} needs a higher feature level: run `seedlog cluster upgrade` first"
        )));
    }
    if is_internal(name) {
        return Err(invalid_config(format!(
            "an internal topic cannot have {ENABLE}=true"
        )));
    }
    let for_all = image.cluster_configs();
    let whole = effective(name, configs, for_all);
    let checked = TieringConfig::of(configs, for_all, &whole).check(&whole);
    checked.map_err(invalid_config)
}

fn effective(name: &str, configs: &[ConfigEntry], for_all: &[ConfigEntry]) -> TopicConfig {
    let topic = TopicRecord {
        name: name.into(),
        configs: configs.to_vec(),
        ..TopicRecord::default()
    };
    TopicConfig::of(&topic, for_all)
}

/// Refuses defaults for topics that would compact a tiered one.
pub(super) fn check_defaults(image: &Image, for_all: &[ConfigEntry]) -> Result<(), Refusal> {
    let mut tiered = image.tiered_topics();
    match tiered.find(|it| effective(it.name(), it.configs(), for_all).compacts) {
        Some(topic) => Err(invalid_config(format!(
            "this default would compact the tiered topic {}: set its cleanup.policy first",
            topic.name()
        ))),
        None => Ok(()),
    }
}

/// Removes the entries of a restore from a new topic's configs, and sets the defaults of a restored topic. The caller
/// knows the number of partitions.
pub(super) fn take_source(image: &Image, set: &mut Set) -> Result<Option<Source>, Refusal> {
    let Some(text) = set.remove(RESTORE_FROM) else {
        return Ok(None);
    };
    let invalid =
        |key, what, text| invalid_config(format!("{key} is {what}, not '{}'", Quote(text)));
    let name =
        ArchiveName::parse(text).ok_or_else(|| invalid(RESTORE_FROM, "CLUSTER/ARCHIVE", text))?;
    if image
        .archives()
        .get(name.id())
        .is_some_and(Archive::is_deleted)
    {
        return Err(invalid_config(format!("the archive {name} is deleted")));
    }
    let before_ms = match set.remove(RESTORE_BEFORE) {
        Some(it) => it
            .parse()
            .map_err(|_| invalid(RESTORE_BEFORE, "a time in ms", it))?,
        None => u64::MAX,
    };
    if let Some(other) = set
        .insert(ENABLE, "true")
        .filter(|it| !it.eq_ignore_ascii_case("true"))
    {
        return Err(invalid(ENABLE, "true in a restored topic", other));
    }
    // The cluster's defaults could delete the restored records at once.
    for limit in ["retention.ms", "retention.bytes"] {
        set.entry(limit).or_insert("-1");
    }
    Ok(Some(Source {
        name,
        before_ms,
        partitions: 0,
    }))
}

/// Reserves the space of a new archive, if these configs turn tiering on.
pub(super) fn reserve(
    budget: &mut Budget,
    before: &[ConfigEntry],
    after: &[ConfigEntry],
    partitions: u32,
) -> Result<(), Refusal> {
    if is_set(before, ENABLE) || !is_set(after, ENABLE) {
        return Ok(());
    }
    budget.take_archive(partitions)
}

/// The record that must follow this topic's, if it turns tiering on or off.
pub(super) fn archive_record(
    image: &Image,
    topic: &TopicRecord,
    source: Option<Source>,
    ids: &mut dyn FnMut() -> Uuid,
) -> Option<Record> {
    match (
        image.archives().of_topic(topic.id),
        is_set(&topic.configs, ENABLE),
    ) {
        (None, true) => Some(Archive::new(ids(), topic.id, source).record()),
        (Some(archive), false) => Some(archive.deletion()),
        _ => None,
    }
}

/// Returns the records for a proposal. It counts only from the partition's leader, and only on the current pointer.
pub(crate) fn commit(
    knobs: &Knobs,
    image: &Image,
    from: NodeId,
    commit: &CommitTier,
) -> Vec<Record> {
    let Some(archive) = image.archives().get(commit.archive) else {
        return Vec::new();
    };
    if commit.pointer.is_empty() {
        let is_empty = image.archives().to_empty().any(|it| it == archive.id());
        return Vec::from_iter(is_empty.then(|| archive.removal()));
    }
    let id = commit.id;
    let current = archive.pointer(id.index);
    let is_current = image.archives().of_topic(id.topic).map(Archive::id) == Some(commit.archive)
        && (commit.base == Pointer::base(current) || planted!(knobs, CommitIgnoresBase));
    let state = image.partition(id);
    let state = state.filter(|it| (it.leader, it.leader_epoch) == (from, commit.leader_epoch));
    let (Some(state), Some(pointer), true) = (state, Pointer::parse(&commit.pointer), is_current)
    else {
        return Vec::new();
    };
    let mut pointer = pointer.raised_to(current.map_or(0, |it| it.start));
    // A topic that was restored from this one may still borrow what this one has let go.
    if let Some(current) = current.filter(|it| it.adopted_number > pointer.adopted_number)
        && image
            .archives()
            .restored_from(archive.id())
            .next()
            .is_some()
    {
        pointer.adopted_number = current.adopted_number;
    }
    let mut records = Vec::new();
    // New records must not reuse an epoch of the adopted ones.
    let index = pointer.index.as_ref().and_then(|it| Key::parse(&it.key));
    let adopted_epoch = index.map_or(-1, |it| it.name.leader_epoch);
    if archive.awaits_adoption(id.index) && adopted_epoch >= state.leader_epoch {
        let mut state = state.clone();
        state.leader_epoch = adopted_epoch.saturating_add(1);
        state.partition_epoch = state.partition_epoch.saturating_add(1);
        records.push(Record::Partitions(PartitionsRecord {
            topic: id.topic,
            first: id.index,
            count: 1,
            state,
        }));
    }
    if current != Some(&pointer) {
        records.push(archive.pointer_record(id.index, &pointer));
    }
    records
}
