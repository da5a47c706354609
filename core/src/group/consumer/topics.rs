//! Resolves a consumer group's subscriptions, by name and by regular expression, to topics.
//!
//! A client chooses the expression and there may be many topics, so matching proceeds in bounded steps. Kafka stores
//! the matches in the log. Seedlog recomputes them after a load, and keeps the assignment unchanged until then.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use std::ops::Bound::{Excluded, Unbounded};

use regex_lite::{Regex, RegexBuilder};
use siphasher::sip::SipHasher13;

use crate::api::{AclOperation, AclResourceType};
use crate::authorizer::Authorizer;
use crate::group::deadlines::GroupTimer;
use crate::group::record::MemberValue;
use crate::group::state::{ConsumerGroup, KEY_BYTES};
use crate::group::step::Step;
use crate::ids::Uuid;
use crate::image::{AuthorizerMode, Image};
use crate::principal::Identity;
use crate::time::Instant;

/// The size limits that compilation tries, in bytes. At worst, the time to match one byte grows with the size.
const SIZES: [usize; 2] = [4 << 10, 64 << 10];
/// The most capture groups in an expression: a search keeps memory for each of them in every state.
const CAPTURES_MAX: usize = 32;
/// The most bytes in an expression: parsing takes time even if the compiled result is small. Half as many literal
/// letters already compile to the largest size.
const LENGTH_MAX: usize = 4 << 10;
/// The matching budget of one decision, in bytes of topic names times compiled size: about 10 ms at worst.
const WORK_MAX: usize = 64 << 20;

/// Compiles an expression to match whole topic names. Returns it with the size limit that it fits.
pub fn compile(pattern: &str) -> Option<(Regex, usize)> {
    if pattern.len() > LENGTH_MAX {
        return None;
    }
    let pattern = &super::re2::rewrite(pattern)?;
    SIZES.into_iter().find_map(|size| {
        let build = |pattern: &str| RegexBuilder::new(pattern).size_limit(size).build().ok();
        // Compile it alone first: `a)|(b` is invalid, but would be valid in parentheses.
        build(pattern)
            .and_then(|_| build(&format!("^(?:{pattern})$")))
            .filter(|it| it.captures_len() <= 1 + CAPTURES_MAX)
            .zip(Some(size))
    })
}

/// The topics that one regular expression matches.
#[derive(Clone, Debug, Default)]
struct Matches {
    /// The result of the last complete search, and the metadata offset at which that search began.
    known: Option<(BTreeSet<Uuid>, i64)>,
    /// The search in progress: its matches so far, its metadata offset, and the last name that it has tried.
    search: Option<(BTreeSet<Uuid>, i64, String)>,
}

impl Matches {
    /// Continues the search while `work` is left. Returns true if the search is complete.
    fn continue_search(&mut self, image: &Image, pattern: &str, work: &mut usize) -> bool {
        let fresh = (BTreeSet::new(), image.changed_at(), String::new());
        let (mut found, offset, mut last) = self.search.take().unwrap_or(fresh);
        let compiled = compile(pattern);
        *work = work.saturating_sub(WORK_MAX / 64 * (1 + pattern.len() / 512));
        for (name, id) in image.names().range((Excluded(last.clone()), Unbounded)) {
            let Some((regex, size)) = &compiled else {
                break;
            };
            if *work == 0 {
                self.search = Some((found, offset, last));
                return false;
            }
            *work = work.saturating_sub(size * name.len());
            found.extend(regex.is_match(name).then_some(*id));
            last.clone_from(name);
        }
        self.known = Some((found, offset));
        true
    }
}

/// The soft state of a consumer group.
#[derive(Clone, Debug, Default)]
pub struct Subscribed {
    patterns: BTreeMap<String, Matches>,
    /// The metadata offset and group epoch at which the subscribed topics were last compared with the stored hash.
    pub(super) checked: Option<(i64, i32)>,
    /// The earliest time for the next target assignment.
    pub(super) assigns_at: Instant,
}

impl Subscribed {
    /// Continues matching the group's expressions. Returns true if each has a result, even one from older metadata.
    pub(in crate::group) fn resolve(&mut self, step: &mut Step, group: &ConsumerGroup) -> bool {
        let image = step.image();
        let mut work = WORK_MAX;
        self.patterns
            .retain(|pattern, _| group.patterns.contains_key(pattern));
        for pattern in group.patterns.keys() {
            let known = self.patterns.get(pattern).and_then(|it| it.known.as_ref());
            if known.is_some_and(|(_, offset)| {
                *offset == image.changed_at() || planted!(step, RegexMatchedOnce)
            }) {
                continue;
            }
            if work == 0
                || !self
                    .patterns
                    .entry(pattern.clone())
                    .or_default()
                    .continue_search(image, pattern, &mut work)
            {
                step.set(GroupTimer::Patterns, 1);
                break;
            }
            self.checked = None;
        }
        group.patterns.keys().all(|it| self.matched(it).is_some())
    }

    fn matched(&self, pattern: &str) -> Option<&BTreeSet<Uuid>> {
        let (topics, _) = self.patterns.get(pattern)?.known.as_ref()?;
        Some(topics)
    }

    /// Returns the existing topics that these names and expressions select, each with its partition count.
    fn topics<'a>(
        &self,
        image: &Image,
        names: impl IntoIterator<Item = &'a String>,
        patterns: impl IntoIterator<Item = &'a String>,
    ) -> BTreeMap<Uuid, u32> {
        let named = names.into_iter().filter_map(|name| image.names().get(name));
        let matched = patterns.into_iter().filter_map(|it| self.matched(it));
        named
            .chain(matched.flatten())
            .filter_map(|id| Some((*id, image.topics().get(id)?.partitions())))
            .collect()
    }

    /// Returns the topics that this member subscribes to, each with its partition count.
    pub(super) fn of_member(&self, step: &Step, member: &MemberValue) -> BTreeMap<Uuid, u32> {
        let mut topics = self.visible_matches(step, member);
        topics.extend(self.topics(step.image(), &member.topic_names, []));
        topics
    }

    /// Returns the topics that match this member's regular expression, and that the member may describe.
    fn visible_matches(&self, step: &Step, member: &MemberValue) -> BTreeMap<Uuid, u32> {
        let image = step.image();
        let identity = Identity::from_texts(&member.principal, &member.address);
        let authorizer = Authorizer::new(image.security(), &identity, step.knobs());
        let mut topics = self.topics(image, [], &member.topic_regex);
        if authorizer.is_enforced() && !planted!(step, RegexIgnoresRights) {
            let name = |id: &Uuid| image.topics().get(id).map_or("", |it| it.name());
            topics.retain(|id, _| {
                authorizer.permits(AclOperation::Describe, AclResourceType::Topic, name(id))
            });
        }
        topics
    }

    /// Hashes the subscribed topics, to detect that one is created, deleted or given more partitions. A topic that no
    /// member may describe must not change the hash, because the new epoch would reveal that topic.
    pub(super) fn hash(&self, step: &Step, group: &ConsumerGroup) -> i64 {
        let image = step.image();
        let mut hasher = SipHasher13::new();
        let mut add = |topics: BTreeMap<Uuid, u32>| {
            for (id, partitions) in topics {
                hasher.write(&id.0);
                hasher.write(&partitions.to_be_bytes());
            }
        };
        if image.security().mode() == AuthorizerMode::Enforce {
            add(self.topics(image, group.topics.keys(), []));
            let members = group.members.values().filter(|it| it.topic_regex.is_some());
            let distinct = members.map(|it| ((&it.topic_regex, &it.principal, &it.address), it));
            for member in BTreeMap::from_iter(distinct).into_values() {
                add(self.visible_matches(step, member));
            }
        } else {
            add(self.topics(image, group.topics.keys(), group.patterns.keys()));
        }
        hasher.finish() as i64
    }

    /// Whether a member subscribes to this topic, or might because an expression has no result yet.
    pub fn reads(&self, image: &Image, group: &ConsumerGroup, name: &str) -> bool {
        let matches = |pattern: &String| {
            let id = image.names().get(name);
            self.matched(pattern)
                .is_none_or(|topics| id.is_some_and(|id| topics.contains(id)))
        };
        group.topics.contains_key(name) || group.patterns.keys().any(matches)
    }

    /// Whether there is any state to keep.
    pub fn is_used(&self) -> bool {
        self.checked.is_some() || !self.patterns.is_empty()
    }

    /// Estimates the bytes of memory that the matches take.
    pub fn memory(&self) -> u64 {
        let known = self.patterns.values().filter_map(|it| it.known.as_ref());
        known
            .map(|(topics, _)| KEY_BYTES + 64 * topics.len() as u64)
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expression_matches_whole_names_and_is_bounded() {
        let matches = |pattern, name| compile(pattern).map(|(regex, _)| regex.is_match(name));
        assert_eq!(matches("(^a.*)|b", "ab"), Some(true));
        assert_eq!(matches("a|b", "ab"), Some(false));
        assert_eq!(matches("a)|(b", "ab"), None);
        assert_eq!(matches("(.{100}){100}", "ab"), None);
        for (count, wanted) in [(2_000, Some(false)), (2_100, None)] {
            let pattern = format!("(?:{}){{0}}", r"\W".repeat(count));
            assert_eq!(
                compile(&pattern).map(|(regex, _)| regex.is_match("a")),
                wanted
            );
        }
        assert!(compile(&"a".repeat(LENGTH_MAX / 2 + 1)).is_none());
    }

    #[test]
    fn many_topics_are_gone_through_in_pieces() {
        let mut image = Image::default();
        for number in 0..5_000u128 {
            image.add_topic(Uuid(number.to_be_bytes()), &format!("topic-{number}"), 1);
        }
        let mut matches = Matches::default();
        let pieces =
            (1..).find(|_| matches.continue_search(&image, "topic-.*7", &mut WORK_MAX.clone()));
        assert_eq!(
            (pieces, matches.known.map(|it| it.0.len())),
            (Some(4), Some(500))
        );
    }
}
