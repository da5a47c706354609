//! Decides who gets and who loses the mark of a mirror topic. Only a new topic can get it.

use super::config_checks::Set;
use super::space::{Refusal, invalid_config};
use crate::image::mirror::MIRROR_FEATURE;
use crate::image::record::value_of;
use crate::image::{
    ConfigEntry, Image, MIRROR_SOURCE, RESTORE_FROM, Record, TopicRecord, is_internal,
};

/// Validates the configs of a new topic, as its request has them.
pub(super) fn check_new_topic(name: &str, set: &Set) -> Result<(), Refusal> {
    let what = match set.get(MIRROR_SOURCE) {
        Some(_) if is_internal(name) => "an internal topic",
        Some(_) if set.contains_key(RESTORE_FROM) => "a restored topic",
        _ => return Ok(()),
    };
    Err(invalid_config(format!("{what} cannot be a mirror")))
}

/// The record that must precede the first mirror topic. It keeps the cluster from going below the level of mirrors,
/// whose builds expect that every stored record has been validated.
pub(super) fn first_use(image: &Image, topic: &TopicRecord) -> Option<Record> {
    (topic.is_mirror() && !image.has_used(MIRROR_FEATURE)).then(|| image.using(MIRROR_FEATURE))
}

/// Refuses a new or another mark on an existing topic. AlterConfigs `replaces` all configs, but keeps the mark.
pub(super) fn check_change<'a>(
    before: &'a [ConfigEntry],
    set: &mut Set<'a>,
    replaces: bool,
) -> Result<(), Refusal> {
    let mark = value_of(before, MIRROR_SOURCE);
    if set.get(MIRROR_SOURCE).is_some_and(|it| Some(*it) != mark) {
        return Err(invalid_config(format!(
            "{MIRROR_SOURCE} can only be set when the topic is created"
        )));
    }
    set.extend(mark.filter(|_| replaces).map(|it| (MIRROR_SOURCE, it)));
    Ok(())
}
